//! Reads of this node's state: which thread runs them, and how much memory their responses may use.
//!
//! | module | job |
//! |---|---|
//! | [`scheduling`] | chooses the thread for a read; start here |
//! | [`short_reads`], [`readers`] | runs short reads; the thread pool for long reads |
//! | [`range_encoder`] | encodes a range response |
//! | [`budget`] | the memory limit for unsent responses |

pub(crate) mod budget;
pub(crate) mod range_encoder;
pub(crate) mod readers;
pub(crate) mod scheduling;
pub(crate) mod short_reads;
