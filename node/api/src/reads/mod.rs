//! Reads of this node's state: on which thread they run, and how much memory their answers take.
//!
//! | module | job |
//! |---|---|
//! | [`reading`] | chooses the thread; begin here |
//! | [`short_reads`], [`readers`] | short reads; threads for long ones |
//! | [`answer`], [`range_stream`] | a range as one message, or in pieces |
//! | [`budget`] | a bound for answers on their way |
//! | [`store`] | what the API asks of the state |

pub(crate) mod answer;
pub(crate) mod budget;
pub(crate) mod range_stream;
pub(crate) mod readers;
pub(crate) mod reading;
pub(crate) mod short_reads;
pub(crate) mod store;
