//! Reads of this node's state: which thread runs them, and how much memory their responses may use.
//!
//! | module | job |
//! |---|---|
//! | [`scheduling`] | chooses the thread for a read; start here |
//! | [`short_reads`], [`readers`] | runs short reads; the thread pool for long reads |
//! | [`range`], [`piecewise`] | reads a range within the budget; sends one that exceeds the memory |
//! | [`range_encoder`], [`chunks`], [`encoded_body`] | encodes a response; its buffers; hands it to the connection |
//! | [`reply`], [`reply_encoder`] | read and encode the keys in the response to a transaction or a write |
//! | [`budget`], [`ledger`] | the memory limit for responses; who gets memory next |

pub(crate) mod budget;
pub(crate) mod chunks;
pub(crate) mod encoded_body;
mod ledger;
mod piecewise;
pub(crate) mod range;
pub(crate) mod range_encoder;
pub(crate) mod readers;
mod reply;
mod reply_encoder;
pub(crate) mod scheduling;
pub(crate) mod short_reads;
