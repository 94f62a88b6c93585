//! Decides whether a node that has left the cluster can be shut down.

/// A node's replica of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalReplica {
    /// The name of the keyspace.
    pub log: String,
    /// R6: whether the log has reported that no configuration needs this replica.
    pub is_retired: bool,
}

/// M1: returns the logs that still need a node, which can be shut down only if there are none. `replicas` are those
/// that run or are starting on the node, including that of `default`.
///
/// Only the logs themselves can tell, because a removed node gets no more updates of the catalogue.
#[must_use]
pub fn logs_needing_node(replicas: impl IntoIterator<Item = LocalReplica>) -> Vec<String> {
    let needed = replicas.into_iter().filter(|replica| !replica.is_retired);
    needed.map(|replica| replica.log).collect()
}
