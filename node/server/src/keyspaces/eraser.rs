//! S8: erases the replicas of the keyspaces that are placed elsewhere, and reports that to the catalogue.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use paxos::MemberId;
use settings::keyspace::KeyspaceRecord;
use storage::machine::{Erasure, Keyspace, PlacementCommand};
use tokio::task::{JoinHandle, block_in_place};
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::KeyspaceRoster;
use super::serving::{KeyspaceContext, RESTART_DELAY};

/// The erasures that this node has to make or to report.
pub(super) struct ReplicaEraser {
    shared: Arc<KeyspaceContext>,
    /// By keyspace number.
    pending: BTreeMap<u64, PendingErasure>,
    reporting: Option<JoinHandle<()>>,
}

struct PendingErasure {
    erasure: Erasure,
    is_erased: bool,
    retry_at: Instant,
}

impl ReplicaEraser {
    pub(super) fn new(shared: Arc<KeyspaceContext>) -> ReplicaEraser {
        ReplicaEraser {
            shared,
            pending: BTreeMap::new(),
            reporting: None,
        }
    }

    /// Takes note of a catalogue entry that is new to this process, or has changed. An erasure that is already reported
    /// is repeated, because a crash may have undone it.
    pub(super) fn update(&mut self, keyspace: &Keyspace, roster: &KeyspaceRoster) {
        self.pending.remove(&keyspace.number);
        if let Some(erasure) = keyspace.erasure(self.shared.disk.node, roster.member(keyspace.number)) {
            let pending = PendingErasure {
                erasure,
                is_erased: false,
                retry_at: Instant::now(),
            };
            self.pending.insert(keyspace.number, pending);
        }
    }

    /// Forgets the keyspaces for which `exists` returns false.
    pub(super) fn retain(&mut self, exists: impl Fn(u64) -> bool) {
        self.pending.retain(|number, _| exists(*number));
    }

    pub(super) fn is_pending(&self, number: u64) -> bool {
        self.pending.contains_key(&number)
    }

    /// Erases the replica of a keyspace, which must have stopped, and reports that. Failures are retried by later calls.
    pub(super) fn advance(&mut self, keyspace: &Keyspace, roster: &mut KeyspaceRoster) {
        let (name, number, node) = (&keyspace.name, keyspace.number, self.shared.disk.node);
        let pending = self.pending.get_mut(&number);
        let Some(pending) = pending.filter(|pending| pending.retry_at <= Instant::now()) else {
            return;
        };
        let incarnation = pending.erasure.incarnation;
        if !pending.is_erased {
            let member = MemberId { node, incarnation };
            if let Err(error) = block_in_place(|| erase(&self.shared, roster, keyspace, member)) {
                warn!(keyspace = name, %error, "failed to erase replica, will retry");
                pending.retry_at = Instant::now() + RESTART_DELAY;
                return;
            }
            pending.is_erased = true;
        }
        if pending.erasure.is_reported {
            self.pending.remove(&number);
        } else if self.reporting.as_ref().is_none_or(JoinHandle::is_finished) {
            let command = PlacementCommand::Erased {
                number,
                node,
                incarnation,
            };
            let default = self.shared.default.requests.clone();
            let timeout = self.shared.settings.timing.request_timeout;
            self.reporting = Some(tokio::spawn(async move {
                if let Err(error) = default.propose(command.encode(), timeout).await {
                    debug!(%error, number, "failed to report erased replica, will retry");
                }
            }));
        }
    }
}

fn erase(
    shared: &KeyspaceContext,
    roster: &mut KeyspaceRoster,
    keyspace: &Keyspace,
    member: MemberId,
) -> io::Result<()> {
    let (data_dir, number) = (&shared.settings.data_dir, keyspace.number);
    // The roster comes first, so that a half-erased directory is never opened.
    roster.mark_left(number, member)?;
    let has_replica = KeyspaceRecord::dir(data_dir, number).exists();
    KeyspaceRecord::remove(data_dir, number)?;
    if has_replica {
        info!(
            keyspace = keyspace.name,
            number, "erased replica of keyspace that is placed elsewhere"
        );
    }
    Ok(())
}
