//! The edge: from the bytes of a connection to a call of a service, and back.
//!
//! | module | job |
//! |---|---|
//! | [`mod@serve`] | serves the connections of a port; begin here |
//! | [`entrance`] | which keyspace serves a request |
//! | [`fast_path`] | ordinary calls of KV, straight from the socket |
//! | [`connection`], [`http2`] | all other requests of a connection, through the libraries |
//! | [`dispatch`] | from a request's path to its service |
//! | [`gateway`] | the same calls in JSON |
//! | [`intake`], [`compression`] | the memory of incoming requests; gzip for answers |
//! | [`reflection`] | the API's description, for generic tools |

pub(crate) mod callers;
pub(crate) mod compression;
pub(crate) mod connection;
pub(crate) mod dispatch;
pub(crate) mod entrance;
pub(crate) mod fast_path;
pub(crate) mod gateway;
pub(crate) mod http2;
pub(crate) mod intake;
pub(crate) mod reflection;
pub(crate) mod serve;
