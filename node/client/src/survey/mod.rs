//! Queries the nodes of a cluster and combines their responses, for the CLI and the console.
//!
//! * [`cluster_status`]: the status of the given nodes and of the other members
//! * [`keyspace_endpoints`]: endpoints for commands that act on one keyspace
//! * [`keyspaces`]: a summary of each keyspace
//! * [`verdict`]: the verdict over all keyspaces
//! * [`placement`]: the regions that a keyspace is restricted to
//! * [`availability`]: the summary line and the tables that show a verdict
//! * [`connections`]: why nodes cannot connect to each other
//! * [`estimate`]: commit and election latency, predicted from measured round trips
//! * [`reads`]: the effect of local reads on read and write latency
//! * [`discovery`]: the likely admin addresses of members that the caller did not name
//! * [`region`]: whether the loss of one region could lose acknowledged writes

pub mod availability;
pub mod cluster_status;
pub mod connections;
pub mod discovery;
pub mod estimate;
pub mod keyspace_endpoints;
pub mod keyspaces;
pub mod leadership;
#[cfg(test)]
mod name_tests;
pub mod placement;
pub mod reads;
pub mod region;
mod report;
pub mod verdict;
