//! Injects deliberate bugs, to verify that the checks detect them. The injected actions are not recorded in the
//! histories, so they look like bugs in the cluster.

use clap::ValueEnum;
use quorum::NodeId;
use status::OutOfService;
use test_common::random::Random;

use crate::cluster::Cluster;
use crate::key_history::OpenOperation;
use crate::node_process::{DiskFault, NodeState};
use crate::watch_history::WatchEvent;
use crate::wire::{Connection, KvOutcome, KvRequest, KvResponse, NO_SPACE, ResponseBody};

/// A bug that is injected on purpose, to verify that the checks detect it.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DeliberateBug {
    /// An acknowledged write is removed
    LostWrite,
    /// An element is appended a second time
    DoubledAppend,
    /// Reads are answered from one node's own state, which may be old
    StaleRead,
    /// All disks are rolled back by a few seconds
    Rollback,
    /// A watcher that reconnects skips a revision
    MissedEvent,
    /// A watcher that reconnects receives known events again
    RepeatedEvent,
    /// Events are reported in the wrong order
    SwappedEvents,
    /// Leases are revoked by another client
    EarlyEnd,
    /// Keys are detached from their leases
    KeptKey,
    /// Clients take the lock without waiting for it
    SharedLock,
    /// A lock is released while its client holds it
    ReleasedLock,
    /// Acknowledged keys of a tenant are removed; needs an odd seed
    LostTenantKey,
    /// The backup for the rollback to etcd is taken before writes stop; needs an odd seed, and etcd
    EarlyBackup,
    /// Nodes get a maintenance permit although the log needs them; also with --verdicts
    ForcedLeave,
    /// Nodes outside the placement keep the keyspace's directory; needs --placements
    KeptReplica,
    /// A region is partitioned for good during a quorum change; needs --quorum-changes
    IsolatedRegion,
    /// A write that was rejected because of a full disk is applied
    FullDiskWrite,
    /// A node whose disk hangs answers reads from its own state
    HangingDiskRead,
    /// A node with a failed link answers reads from its own state; best with --partial-partitions
    FailedLinkRead,
    /// The verdict on `default` is given for all keyspaces; needs --verdicts
    DefaultOnlyVerdict,
    /// One replica gets an additional key, without a change of its digest
    DivergedReplica,
}

impl DeliberateBug {
    /// Returns whether the bug needs a faulty disk, which is then the round's only fault.
    pub(crate) fn needs_disk_fault(self) -> bool {
        matches!(self, DeliberateBug::FullDiskWrite | DeliberateBug::HangingDiskRead)
    }

    /// Returns the request to send instead of the recorded one.
    pub(crate) fn replace_request(self, ask: &KvRequest, cluster: &Cluster, node: NodeId) -> KvRequest {
        let is_stale = match self {
            DeliberateBug::StaleRead => true,
            DeliberateBug::HangingDiskRead => matches!(cluster.process(node).disk_fault, Some(DiskFault::Hanging(_))),
            DeliberateBug::FailedLinkRead => cluster.plan.nodes().any(|peer| cluster.relay.is_cut(peer, node)),
            _ => false,
        };
        match ask {
            KvRequest::Get { key, .. } if is_stale => KvRequest::Get {
                key: key.clone(),
                stale: true,
            },
            _ => ask.clone(),
        }
    }

    /// Sometimes injects the fault after an operation has been answered.
    pub(crate) async fn after_operation(
        self,
        job: &OpenOperation,
        outcome: &KvOutcome,
        link: &mut Connection,
        random: &mut Random,
    ) {
        let KvOutcome::Done(KvResponse { body: response, .. }) = outcome else {
            return;
        };
        match (self, &job.request, response) {
            (DeliberateBug::LostWrite, KvRequest::Put { key, .. }, ResponseBody::Put) if random.chance(50) => {
                link.request(&KvRequest::Delete(key.clone())).await;
            }
            (DeliberateBug::DoubledAppend, KvRequest::PutIf { key, values, .. }, ResponseBody::Compared(true))
                if key.starts_with('l') && random.chance(100) =>
            {
                let values = [&values[..], &values[values.len() - 1..]].concat();
                link.request(&KvRequest::Put {
                    key: key.clone(),
                    values,
                })
                .await;
            }
            _ => {}
        }
    }

    /// Injects the fault after a request has been rejected for this reason.
    pub(crate) async fn after_rejection(self, request: &KvRequest, reason: &str, cluster: &Cluster) {
        let is_full = reason.ends_with(NO_SPACE) || reason.ends_with(&OutOfService::DiskFull.to_string());
        if self == DeliberateBug::FullDiskWrite && is_full {
            let mut nodes = cluster.nodes_in(&[NodeState::Up]).into_iter();
            if let Some(node) = nodes.find(|node| cluster.process(*node).disk_fault.is_none())
                && let Some(mut connection) = Connection::open(node.0, cluster.port(node)).await
            {
                connection.request(request).await;
            }
        }
    }

    /// Returns the revision at which a watcher resumes its watch. The correct revision is `next`.
    pub(crate) fn watch_start(self, next: i64) -> i64 {
        match self {
            // Leave a watcher's first watch unchanged, because there is no earlier event to repeat.
            DeliberateBug::MissedEvent if next > 2 => next + 1,
            DeliberateBug::RepeatedEvent if next > 2 => next - 1,
            _ => next,
        }
    }

    /// Changes the events that a watcher has received.
    pub(crate) fn corrupt_events(self, events: &mut [WatchEvent]) {
        if self == DeliberateBug::SwappedEvents {
            events.reverse();
        }
    }

    /// Injects the fault after a client has kept its lease alive.
    pub(crate) async fn after_keep_alive(self, lease: i64, link: &mut Connection, random: &mut Random) {
        if self == DeliberateBug::EarlyEnd && random.chance(300) {
            // If this request is lost, a later one will succeed.
            let _ = link.revoke(lease).await;
        }
    }

    /// Injects the fault after a client has attached a key to its lease.
    pub(crate) async fn after_attach(self, key: &str, link: &mut Connection) {
        if self == DeliberateBug::KeptKey {
            // If this request is lost, a later one will succeed.
            let _ = link.attach(key, 0).await;
        }
    }
}
