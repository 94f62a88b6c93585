//! # `resources`: the operating system's limits on this process
//!
//! | module | purpose |
//! |---|---|
//! | [`limits`] | shares open files and threads between keyspaces and clients |
//! | [`client_memory`] | limits the memory of connections and watches |
//! | [`memory`] | reads the memory limit and the resident memory |
//! | [`cpu`] | reads the CPU limits, and how long the kernel has throttled the process |

mod cgroup;
pub mod client_memory;
pub mod cpu;
pub mod limits;
pub mod memory;
