//! Reads configurations from the administrator's input, and describes them.

pub(crate) mod describe;
pub(crate) mod grid;
pub(crate) mod read_modes;
pub(crate) mod region_names;
pub(crate) mod target;
#[cfg(test)]
pub(crate) mod testing;
