//! Keyspaces of which no replica remains, as after a recovery with the risk `no-quorum`. Only a restore helps them.

use quorum::Member;
use storage::machine::Keyspace;

use super::record::{KeyspaceVerdict, RecoveryRecord};
use crate::view::LogView;

/// Returns whether the `cluster` has replaced the disks of a keyspace's members, except those that it has removed.
#[must_use]
pub fn lacks_replicas(row: &Keyspace, cluster: &[Member]) -> bool {
    let Some(newest) = row.newest() else {
        return false;
    };

    // A removed node may still run, so removals alone prove nothing.
    let is_replaced = |member: &Member| {
        let current = cluster.iter().find(|current| current.node == member.node)?;
        Some(row.disk_of(member).is_some_and(|disk| disk < current.incarnation))
    };
    newest.members().iter().filter_map(is_replaced).min() == Some(true)
}

/// Says how to get such a keyspace back.
#[must_use]
pub fn restore_advice(name: &str) -> String {
    format!(
        "No replica of {name} remains, so it must be restored from a backup. If a recovery has fenced its nodes, \
         export their data instead: synod recover --inspect DATA_DIR --settings FILE --out DIR. If a removed node \
         had a replica, its disk may be newer than the backup: synod recover --unsafe --keyspace {name} --settings \
         FILE --from DATA_DIR --out FILE. Then run, with --regions if it was placed: synod keyspace delete {name} \
         --accept-risk lost-writes && synod keyspace purge {name} && synod snapshot restore FILE --keyspace {name} \
         --home REGION"
    )
}

impl RecoveryRecord {
    /// Returns the advice for a keyspace that the recovery has left without a replica, until it is deleted.
    #[must_use]
    pub fn describe_missing_replicas(&self, log: &LogView) -> Option<String> {
        let verdict = self.logs.get(&self.id_of(log))?.verdict;
        let is_stopped = verdict == KeyspaceVerdict::NoReplica && !log.is_deleted() && log.voting.is_none();
        is_stopped.then(|| format!("WARNING: {}", restore_advice(log.name())))
    }
}
