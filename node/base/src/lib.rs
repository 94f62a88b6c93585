//! # `base`: small tools that all parts of the program use
//!
//! Nothing here knows a log, a peer or a client.

pub mod clock;
pub mod failure;
pub mod format;
pub mod log_filter;
pub mod output;
pub mod rate_limit;
pub mod renewed;
pub mod space;
pub mod worker;
