//! # `base`: small utilities that all crates of the binary use
//!
//! Nothing in this crate knows about the replicated log, peers or clients.

pub mod audit;
pub mod blocking_pool;
pub mod clock;
pub mod failure;
pub mod format;
pub mod log_filter;
pub mod output;
pub mod polling;
pub mod random;
pub mod rate_limit;
pub mod renewed;
pub mod reserved_thread;
pub mod shell;
pub mod space;
pub mod task_pool;
pub mod text;
pub mod timer;
pub mod tls;
pub mod units;
pub mod worker;
