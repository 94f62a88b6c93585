//! The answers of a cluster's nodes, put together for commands and for the console.
//!
//! * [`live`]: the status of the reachable nodes and of the members that they name
//! * [`one_log`]: endpoints for commands about the log of one keyspace
//! * [`get`]: requests to a node's port for operators
//! * [`keyspaces`]: a line for each keyspace
//! * [`now`]: whether writes and elections work with the members that vote
//! * [`estimate`]: the latency of commits and elections, from measured round trips
//! * [`reads`]: what reads at every node would save, and writes pay
//! * [`around`]: the addresses of members that the caller did not name
//! * [`region`]: whether the loss of one region could lose acknowledged writes

pub mod around;
pub mod estimate;
pub mod get;
pub mod keyspaces;
pub mod live;
pub mod now;
pub mod one_log;
pub mod reads;
pub mod region;
