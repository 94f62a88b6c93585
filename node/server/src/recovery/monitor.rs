//! R14: asks the peers for a recovery that this node has missed, or whose end it has missed.
//!
//! The peers are the members at their recorded addresses (R22), and the nodes that connect from elsewhere, whose
//! records need a proof (R23, R24). The status reports a recovery that does not apply.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base::failure::{FatalError, during};
use control::recovery::{
    PeerRecordEffect, ProofVerdict, RecordRecipient, RecordSource, RecoveryPhase, RecoveryProof, RecoveryRecord,
    RejoinProgress,
};
use paxos::{Ballot, MemberId, Slot};
use quorum::{Configuration, NodeId};
use settings::Settings;
use status::NodeStatus;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::warn;
use transport::{PeerAddress, Transport};

use super::{addresses, fenced};
use crate::calls;
use crate::calls::recovery_messages::{RecoveryCall, RecoveryReply};
use crate::cluster_logs::ClusterLogs;
use crate::recovery_state::RecoveryState;

/// The minimum time between two rounds of calls, and the time between them while lost nodes have yet to rejoin.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const REJOIN_INTERVAL: Duration = Duration::from_secs(30);

/// The time between calls to a survivor whose address is not confirmed.
const CONFIRMATION_INTERVAL: Duration = Duration::from_secs(5);

/// How long a starting node waits for the other regions before it serves, and how long if one has another generation.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(1);
const MISMATCH_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A peer to ask for its record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Query {
    node: NodeId,
    /// The member's recorded address, or the one from which the peer has connected.
    address: String,
    /// The address to dial for that one, which `[[dial]]` may have overridden.
    dialled: String,
}

/// The record that a peer has sent.
struct PeerRecord {
    record: Box<RecoveryRecord>,
    /// Whether the peer has responded at the query's address itself.
    is_direct: bool,
    /// The proof in the record, if the survivors have not refuted it.
    proof: Option<RecoveryProof>,
}

impl PeerRecord {
    fn source<'q>(&self, query: &'q Query) -> RecordSource<'q> {
        RecordSource {
            node: query.node,
            address: self.is_direct.then_some(query.address.as_str()),
        }
    }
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
            never = self.confirm_recoveries() => match never {},
        }
    }

    /// R23: every node does this, because the command may have been interrupted, or run by release 0.8.
    async fn confirm_recoveries(&self) -> Infallible {
        let mut changes = self.state.subscribe();
        loop {
            let phase = changes.borrow_and_update().record().map(|record| record.phase);
            if let Some(cluster) = self.cluster() {
                addresses::confirm_survivors(&self.state, &self.logs.caller, &cluster).await;
            }

            let interval = match phase {
                Some(RecoveryPhase::Finished) => base::polling::scale(CONFIRMATION_INTERVAL),
                _ => Duration::MAX,
            };
            let _ = timeout(interval, changes.changed()).await;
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
                    for query in self.list_queries() {
                        if pending.insert(query.clone()) {
                            calls.spawn(self.clone().fetch_record(query));
                        }
                    }
                }
                Some(Ok((query, received))) = calls.join_next() => {
                    pending.remove(&query);
                    let Some(received) = received else { continue };
                    if let Err(error) = self.apply(&query, received).await {
                        return error;
                    }
                }
                _ = changes.changed() => {}
            }
        }
    }

    /// Returns a peer's last recovery. A peer that does not respond is called again at its next rejected connection.
    async fn fetch_record(self, query: Query) -> (Query, Option<PeerRecord>) {
        let (caller, call) = (&self.logs.caller, || calls::Recovery(RecoveryCall::Record));
        let peer = PeerAddress {
            node: query.node,
            address: query.dialled.clone(),
        };
        let direct = caller.call_directly(&peer, call()).await;

        // The progress of this node's own recovery needs no confirmation, so it may also take a detour.
        let awaits_progress = (self.state.record()).is_some_and(|own| own.phase < RecoveryPhase::Rejoined);
        let (reply, is_direct) = match direct {
            Err(_) if awaits_progress => (caller.call(&peer, call()).await, false),
            reply => (reply, true),
        };

        // A fenced node sends no record, so a node that was fenced by mistake stops no other.
        let Ok(RecoveryReply::Record(Some(record))) = reply else {
            return (query, None);
        };
        if record.cluster_id != self.logs.cluster_id.0 {
            return (query, None);
        }

        let mut received = PeerRecord {
            record,
            is_direct,
            proof: None,
        };
        match self.test_proof(&received.record, received.source(&query)).await {
            Ok(proof) => received.proof = proof,
            Err(error) => warn!(%error, "failed to check a peer's recovery"),
        }
        (query, Some(received))
    }

    /// R24: returns the proof in a record that needs one, if it holds.
    async fn test_proof(
        &self,
        peer: &RecoveryRecord,
        source: RecordSource<'_>,
    ) -> Result<Option<RecoveryProof>, FatalError> {
        let Some(cluster) = self.cluster() else {
            return Ok(None);
        };
        let proof = {
            let (guard, own) = (self.state.lock().await, self.state.record());
            let recipient = self.describe_recipient(&cluster, own.as_ref())?;
            let proof = recipient.find_proof(peer, source.node, guard.refuted());
            proof.filter(|_| !recipient.accepts(peer, source))
        };
        let Some(proof) = proof else {
            return Ok(None);
        };

        match addresses::test_proof(&self.logs, &proof).await {
            ProofVerdict::Holds => Ok(Some(proof)),
            ProofVerdict::Pending => Ok(None),
            ProofVerdict::Refuted => {
                let stored = self.state.lock().await.refute(proof.recovery);
                stored.map(|()| None).map_err(during("cannot store its refutation"))
            }
        }
    }

    /// Acts on a peer's record. Fails if this node is fenced, but cannot restart as such.
    async fn apply(&self, query: &Query, received: PeerRecord) -> Result<(), FatalError> {
        let Some(cluster) = self.cluster() else {
            return Ok(());
        };
        let (source, record) = (received.source(query), *received.record);

        match self.compare(&cluster, source, &record, received.proof).await {
            Ok(Some(PeerRecordEffect::Continue)) => self.state.foreign.forget(record.id()),
            Ok(Some(PeerRecordEffect::Fenced)) => return Err(fenced::enter(&self.settings, record, source.node)),
            Ok(None | Some(PeerRecordEffect::Diverged)) => {
                // An unfinished attempt decides nothing.
                if let Some(address) = source.address.filter(|_| record.phase > RecoveryPhase::Installing) {
                    self.state
                        .foreign
                        .record(record.id(), source.node, address, Instant::now());
                }
            }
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

    /// Returns `None` if the record does not apply to this node.
    async fn compare(
        &self,
        cluster: &Configuration,
        source: RecordSource<'_>,
        peer: &RecoveryRecord,
        tested: Option<RecoveryProof>,
    ) -> Result<Option<PeerRecordEffect>, FatalError> {
        let (guard, own) = (self.state.lock().await, self.state.record());
        let recipient = self.describe_recipient(cluster, own.as_ref())?;
        // This side may have moved or replaced a survivor during the test.
        let is_proved = tested.is_some() && tested == recipient.find_proof(peer, source.node, guard.refuted());
        if !is_proved && !recipient.accepts(peer, source) {
            return Ok(None);
        }

        let effect = guard.update(|participant| participant.on_peer_record(peer, self.me, recipient.is_empty));
        effect.map(Some).map_err(during("cannot store the record"))
    }

    fn describe_recipient<'r>(
        &self,
        cluster: &'r Configuration,
        record: Option<&'r RecoveryRecord>,
    ) -> Result<RecordRecipient<'r>, FatalError> {
        Ok(RecordRecipient {
            disk: self.me,
            is_empty: self.is_disk_empty()?,
            cluster,
            record,
        })
    }

    /// Returns whether this node has never taken part in `default`, and so in no other log either (S3).
    fn is_disk_empty(&self) -> Result<bool, FatalError> {
        let log = self.state.log(self.logs.cluster_id.0);
        let log = log.ok_or_else(|| FatalError("the node is stopping".to_owned()))?;
        let marks = log.journal.read_marks(log.state.applied());
        let marks = marks.map_err(during("cannot read the journal"))?;
        Ok((marks.promised, marks.chosen) == (Ballot::ZERO, Slot::ZERO))
    }

    /// Returns the members, and the nodes that have just connected from other addresses.
    fn list_queries(&self) -> Vec<Query> {
        let (caller, cluster) = (&self.logs.caller, self.cluster());
        let members = cluster.iter().flat_map(Configuration::members);
        let mut queries = Vec::from_iter(members.filter_map(|member| {
            let peer = caller.peers([member]).pop()?;
            Some(Query {
                node: member.node,
                address: member.address.clone(),
                dialled: peer.address,
            })
        }));

        for peer in caller.inbound_peers() {
            let is_listed = |query: &Query| query.node == peer.node && query.dialled == peer.address;
            if !queries.iter().any(is_listed) {
                queries.push(Query {
                    node: peer.node,
                    address: peer.address.clone(),
                    dialled: peer.address,
                });
            }
        }
        queries
    }

    /// Returns the newest configuration of `default` that this node knows.
    fn cluster(&self) -> Option<Configuration> {
        let known = self.logs.default.status().active_configurations().into_iter();
        known
            .chain(self.settings.introduced.clone())
            .max_by_key(Configuration::epoch)
    }
}
