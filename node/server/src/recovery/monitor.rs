//! R14: asks the peers for a recovery that this node has missed, or whose end it has missed.
//!
//! The peers are the known members and the nodes that connect, because all present members may have joined later.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base::failure::{FatalError, during};
use control::recovery::{PeerRecordEffect, RecordRecipient, RecoveryPhase, RecoveryRecord, RejoinProgress};
use paxos::{Ballot, MemberId, RecoveredState, Slot};
use quorum::{Configuration, Epoch, NodeId};
use settings::Settings;
use status::NodeStatus;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{error, warn};
use transport::{PeerAddress, Transport};

use super::fenced;
use crate::calls::recovery_messages::{RecoveryCall, RecoveryReply};
use crate::calls::{self, CallClient};
use crate::cluster_logs::ClusterLogs;
use crate::recovery_state::RecoveryState;

/// The minimum time between two rounds of calls, and the time between them while lost nodes have yet to rejoin.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const REJOIN_INTERVAL: Duration = Duration::from_secs(30);

/// How long a starting node waits for the other regions before it serves, and how long if one has another generation.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(1);
const MISMATCH_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long the members have to refute the record of a node that is none of them, or not at its address.
const REFUTATION_TIMEOUT: Duration = Duration::from_secs(2);

/// The record that a peer has sent.
struct PeerRecord {
    record: Box<RecoveryRecord>,
    /// The survivors of whose disks this node remembers a newer state than they have sealed.
    outdated: BTreeSet<NodeId>,
    /// The members that have then responded from this node's generation, if they were asked.
    responders: Option<BTreeSet<NodeId>>,
}

/// The records that this process has ignored.
#[derive(Default)]
struct IgnoredRecords {
    /// The peers that the log has reported.
    senders: BTreeSet<NodeId>,
    /// The recoveries that the members have refuted, each with their epoch. That outlasts the restart of a member.
    refuted: BTreeMap<u64, Epoch>,
}

/// Compares this node's record with those of its peers.
#[derive(Clone)]
pub(crate) struct GenerationMonitor {
    pub(crate) settings: Arc<Settings>,
    pub(crate) me: MemberId,
    pub(crate) state: Arc<RecoveryState>,
    pub(crate) logs: ClusterLogs,
    /// From [`Transport::watch_generation_mismatches`], before the transport had peers.
    pub(crate) mismatches: watch::Receiver<()>,
}

impl GenerationMonitor {
    /// Runs until this node is fenced, which replaces the process. Returns only if that fails.
    pub(crate) async fn run(self) -> FatalError {
        tokio::select! {
            error = self.compare_with_peers() => error,
            never = self.watch_removals() => match never {},
        }
    }

    async fn watch_removals(&self) -> Infallible {
        let mut changes = self.state.subscribe();
        loop {
            tokio::select! {
                _ = changes.changed() => {}
                () = self.record_removals() => {}
            }
        }
    }

    async fn compare_with_peers(&self) -> FatalError {
        let (mut changes, mut mismatches) = (self.state.subscribe(), self.mismatches.clone());
        self.logs
            .default
            .wait_for_status(|status| status.newest().is_some())
            .await;
        // A round does not wait for the one before, so that peers that are down cannot delay the fence.
        let (mut calls, mut pending, mut next_round) = (JoinSet::new(), BTreeSet::new(), Instant::now());
        let mut ignored = IgnoredRecords::default();
        loop {
            let interval = match changes.borrow_and_update().record() {
                Some(record) if record.phase == RecoveryPhase::Installing => Duration::ZERO,
                Some(record) if record.phase == RecoveryPhase::Finished => REJOIN_INTERVAL,
                _ => Duration::MAX,
            };
            let is_due = async {
                sleep_until(next_round).await;
                let _ = timeout(interval, mismatches.changed()).await;
            };
            tokio::select! {
                () = is_due => {
                    next_round = Instant::now() + MIN_INTERVAL;
                    for (peer, is_member) in self.list_peers() {
                        if pending.insert((peer.node, peer.address.clone())) {
                            calls.spawn(self.clone().fetch_record(peer, is_member));
                        }
                    }
                }
                Some(Ok((peer, record))) = calls.join_next() => {
                    pending.remove(&(peer.node, peer.address));
                    let Some(record) = record else { continue };
                    if let Err(error) = self.apply(peer.node, record, &mut ignored).await {
                        return error;
                    }
                }
                _ = changes.changed() => {}
            }
        }
    }

    /// Returns a peer's last recovery. A peer that does not respond is called again at its next rejected connection.
    async fn fetch_record(self, peer: PeerAddress, is_member: bool) -> (PeerAddress, Option<PeerRecord>) {
        let (caller, call) = (&self.logs.caller, calls::Recovery(RecoveryCall::Record));
        let reply = if is_member {
            caller.call(&peer, call).await
        } else {
            caller.call_directly(&peer, call).await
        };
        let Ok(RecoveryReply::Record(Some(record))) = reply else {
            return (peer, None);
        };

        let own = self.state.record();
        let outdated = match self.read_journal_marks() {
            Ok(marks) => record.find_outdated_survivors(own.as_ref(), &marks.heard),
            Err(error) => {
                warn!(%error, "failed to check a peer's recovery, will retry");
                return (peer, None);
            }
        };

        // A call to a member also tries the address that it has connected from, where a copy of its disk may run. The
        // second call takes time, so a survivor behind a NAT gets it only if there is evidence of a copy.
        let is_known = own.is_some_and(|own| own.descends_from(Some(&*record)));
        let needs_no_check = is_known
            || record.phase == RecoveryPhase::Installing
            || is_member && (outdated.is_empty() || self.has_record_at_address(&peer, &record).await);
        let responders = if needs_no_check {
            None
        } else {
            Some(self.find_responders().await)
        };
        (
            peer,
            Some(PeerRecord {
                record,
                outdated,
                responders,
            }),
        )
    }

    /// Returns whether the node at a member's own address knows this recovery.
    async fn has_record_at_address(&self, member: &PeerAddress, record: &RecoveryRecord) -> bool {
        let reply = self
            .logs
            .caller
            .call_directly(member, calls::Recovery(RecoveryCall::Record))
            .await;
        matches!(reply, Ok(RecoveryReply::Record(Some(found))) if found.descends_from(Some(record)))
    }

    /// Returns the members that respond from this node's generation.
    async fn find_responders(&self) -> BTreeSet<NodeId> {
        let caller = &self.logs.caller;
        let members = caller.peers(self.cluster().iter().flat_map(Configuration::members));
        caller.wait_for_first_lookups(&members).await;
        let calls = JoinSet::from_iter(members.into_iter().map(|peer| find_generation(caller.clone(), peer)));
        let responses = calls.join_all().await.into_iter().flatten();
        let own = responses.filter(|(_, generation)| *generation == caller.generation());
        own.map(|(node, _)| node).collect()
    }

    /// Acts on a peer's record. Fails if this node is fenced, but cannot restart as such.
    async fn apply(&self, peer: NodeId, received: PeerRecord, ignored: &mut IgnoredRecords) -> Result<(), FatalError> {
        let is_own_cluster = received.record.cluster_id == self.logs.cluster_id.0;
        let Some(cluster) = self.cluster().filter(|_| is_own_cluster) else {
            return Ok(());
        };
        let effect = self.compare(&cluster, peer, &received, &mut ignored.refuted).await;
        let record = *received.record;
        match effect {
            Ok(None) if ignored.senders.insert(peer) => warn!(
                %peer,
                recovery = record.name(),
                "ignoring a peer's recovery, which this side has not continued. If it was abandoned, stop that node"
            ),
            Ok(None | Some(PeerRecordEffect::Continue)) => {}
            Ok(Some(PeerRecordEffect::Fenced)) => {
                return Err(fenced::enter(&self.settings, record.received_from(peer, &cluster)));
            }
            Ok(Some(PeerRecordEffect::Diverged)) => error!(
                %peer,
                "split brain: this node and its peer were recovered separately. Choose one side, stop the other, and replace its disks"
            ),
            Err(error) => warn!(%error, "failed to adopt a peer's recovery, will retry"),
        }
        Ok(())
    }

    /// Gives each other region a moment to connect, so that a returning region is fenced before it serves a client.
    pub(crate) async fn wait_for_other_regions(&self, transport: &Transport) {
        let begun = Instant::now();
        let is_new = self.is_disk_empty().unwrap_or(false);
        let has_contact = || {
            let status = self.logs.default.status();
            let is_reached = |region: &str| {
                let mut members = status.members.iter().filter(|member| member.region == region);
                members.any(|member| member.node == status.node || transport.is_connected(member.node))
            };
            status.newest().is_some() && status.members.iter().all(|member| is_reached(&member.region))
        };
        let limit = || match self.mismatches.has_changed() {
            Ok(true) => MISMATCH_TIMEOUT,
            _ => CONTACT_TIMEOUT,
        };
        while !is_new && !has_contact() && begun.elapsed() < limit() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Records the next removal of lost nodes, whose numbers may be used again. The last one ends the recovery.
    async fn record_removals(&self) {
        let Some(record) = self
            .state
            .record()
            .filter(|record| record.phase == RecoveryPhase::Finished)
        else {
            return std::future::pending().await;
        };
        let lost = BTreeSet::from_iter(
            record
                .lost
                .iter()
                .map(|lost| lost.node)
                .filter(|node| record.has_lost(*node)),
        );
        let find_removed = |status: &NodeStatus| {
            let newest = status
                .newest()
                .filter(|_| status.is_current() && !status.is_joining())?;
            let removed = &lost - &newest.configuration.members.iter().map(|member| member.node).collect();
            (lost.is_empty() || !removed.is_empty()).then_some(removed)
        };
        self.logs
            .default
            .wait_for_status(|status| find_removed(status).is_some())
            .await;
        let Some(removed) = find_removed(&self.logs.default.status()) else {
            return;
        };
        let phase = if removed == lost {
            RecoveryPhase::Rejoined
        } else {
            record.phase
        };
        let progress = RejoinProgress {
            removed,
            ..RejoinProgress::default()
        };
        let recorded = self.state.lock().await.update(|participant| {
            participant.add_progress(record.id(), &progress);
            participant.advance(record.id(), phase)
        });
        if let Err(error) = recorded {
            warn!(%error, "failed to record the removal of lost nodes, will retry");
            sleep(MIN_INTERVAL).await;
        }
    }

    /// Returns `None` if the record of `sender` does not apply to this node.
    async fn compare(
        &self,
        cluster: &Configuration,
        sender: NodeId,
        received: &PeerRecord,
        refuted: &mut BTreeMap<u64, Epoch>,
    ) -> Result<Option<PeerRecordEffect>, FatalError> {
        let (guard, is_empty) = (self.state.lock().await, self.is_disk_empty()?);
        let own = self.state.record();
        let recipient = RecordRecipient {
            disk: self.me,
            is_empty,
            cluster,
            record: own.as_ref(),
        };
        let (peer, responders) = (&*received.record, received.responders.as_ref());
        if responders.is_some_and(|responders| recipient.is_refuted_by(peer, responders)) {
            refuted.insert(peer.id(), cluster.epoch());
        }
        // This result is not kept, because the record applies once it comes from a member's address.
        let is_copy =
            responders.is_some_and(|responders| recipient.ran_on_copies(peer, &received.outdated, responders));
        if is_copy || refuted.get(&peer.id()) == Some(&cluster.epoch()) || !recipient.accepts(peer, sender) {
            return Ok(None);
        }

        let effect = guard.update(|participant| participant.on_peer_record(peer, self.me, is_empty));
        effect.map(Some).map_err(during("cannot store the record"))
    }

    /// Returns whether this node has never taken part in `default`, and so in no other log either (S3).
    fn is_disk_empty(&self) -> Result<bool, FatalError> {
        let marks = self.read_journal_marks()?;
        Ok((marks.promised, marks.chosen) == (Ballot::ZERO, Slot::ZERO))
    }

    /// Returns what the journal of `default` has stored, without its entries.
    fn read_journal_marks(&self) -> Result<RecoveredState, FatalError> {
        let log = self.state.log(self.logs.cluster_id.0);
        let log = log.ok_or_else(|| FatalError("the node is stopping".to_owned()))?;
        let marks = log.journal.read_marks(log.state.applied());
        marks.map_err(during("cannot read the journal"))
    }

    /// Returns the nodes to ask, each with whether it is a known member at its known address.
    fn list_peers(&self) -> Vec<(PeerAddress, bool)> {
        let cluster = self.cluster();
        let members = self.logs.caller.peers(cluster.iter().flat_map(Configuration::members));
        let mut others = self.logs.caller.inbound_peers();
        others.retain(|peer| !members.contains(peer));
        let members = members.into_iter().map(|peer| (peer, true));
        members.chain(others.into_iter().map(|peer| (peer, false))).collect()
    }

    /// Returns the newest configuration of `default` that this node knows.
    fn cluster(&self) -> Option<Configuration> {
        let known = self.logs.default.status().active_configurations().into_iter();
        known
            .chain(self.settings.introduced.clone())
            .max_by_key(Configuration::epoch)
    }
}

/// Returns a member's number and generation, if it responds in time.
async fn find_generation(caller: CallClient, peer: PeerAddress) -> Option<(NodeId, u64)> {
    let call = calls::Recovery(RecoveryCall::Record);
    match caller.call_within(&peer, call, REFUTATION_TIMEOUT).await {
        Ok(RecoveryReply::Record(record)) => Some((peer.node, record.map_or(0, |record| record.id()))),
        _ => None,
    }
}
