//! # `resources`: the operating system's limits on this process
//!
//! | module | purpose |
//! |---|---|
//! | [`limits`] | shares open files and threads between keyspaces and clients |
//! | [`memory`] | reads the memory limit and the resident memory |
//! | [`cpu`] | reads the CPU limits, and how long the kernel has throttled the process |

mod cgroup;
pub mod cpu;
pub mod limits;
pub mod memory;
