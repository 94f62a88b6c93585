//! Logs and counts the core's events, and passes them to the components that follow them.

use paxos::Event;
use tracing::{debug, info, warn};

use super::Driver;

impl Driver {
    pub(super) fn report_event(&mut self, event: Event) {
        let configuration = self.replica.configuration();
        let region = |node| configuration.member(node).map_or("", |member| member.region.as_str());
        let now = self.clock.now();
        self.metrics.record(&event, now, region);
        self.recorder.on_event(now, &event);

        match &event {
            // These are only measurements, which need neither a log line nor a new status.
            Event::ChosenAt { .. } | Event::ReadsTaken { .. } | Event::PhaseOne { .. } | Event::Called(_) => return,
            Event::Misaddressed(from) => {
                debug!(from = %from.node, "dropped message addressed to another incarnation or cluster")
            }
            Event::Canvassing => info!("leader is silent, starting pre-vote"),
            Event::Preparing(ballot) => info!(%ballot, "starting election (phase 1)"),
            Event::Leading(ballot) => info!(%ballot, "became leader"),
            Event::Following(ballot) => info!(%ballot, "following leader"),
            Event::SteppedDown { from, to } => info!(%from, %to, "stepping down for a higher ballot"),
            Event::Overtaken { from, slot } => {
                info!(%from, %slot, "stepping down: a higher ballot chose a different value for this slot");
            }
            Event::HandingOver { to } => info!(%to, "leadership transfer started"),
            Event::HandedOver { to, took } => info!(%to, ?took, "leadership transfer complete"),
            Event::HandOverFailed { to, reason } => match to {
                Some(to) => warn!(%to, %reason, "leadership transfer failed"),
                None => warn!(%reason, "leadership transfer failed"),
            },
            Event::PrepareWithheld { ballot, wait } => {
                debug!(%ballot, ?wait, "delaying promise to candidate until the leader lease has expired");
            }
            Event::RelayBypassed { member, relay } => {
                debug!(member = %member.node, relay = %relay.node, "bypassing unreliable relay, sending directly to member");
            }
            Event::Rejected { ballot, promised } => {
                info!(%ballot, %promised, "ballot rejected: an acceptor has promised a higher one")
            }
            Event::ClockBeyond { node, parts } => {
                warn!(%node, drift_ppm = %parts, "clock drift exceeds reads.clock_drift_ppm, read leases disabled for this peer (its clock is faster if drift_ppm is positive)");
            }
            Event::ClockWithin { node } => info!(%node, "peer clock drift is within reads.clock_drift_ppm again"),
            Event::QuorumLost => {
                warn!("leader lost its phase 2 quorum, rejecting proposals");
            }
            Event::QuorumRegained => info!("leader regained its phase 2 quorum"),
            Event::OutOfReach { trimmed } => {
                info!(%trimmed, "peers have trimmed the missing log entries, requesting a snapshot");
            }
            Event::ReaderLetGo { peer, reason } => {
                info!(%peer, ?reason, "stopped retaining log entries for a peer that fetched a snapshot");
            }
            Event::SpaceExhausted => {
                warn!("disk full: this node does not accept writes, vote or lead until space is freed");
            }
            Event::SpaceRegained => info!("disk space available again, resuming voting"),
            Event::Stalled { since } => {
                warn!(?since, "stepping down: disk write stalled, or storage cannot keep up");
            }
            Event::SnapshotBegun { peer, snapshot } => {
                info!(%peer, slot = %snapshot.slot, "snapshot transfer started, fetching a copy of the peer's state");
                self.snapshots.begin(*peer);
            }
            Event::SnapshotAbandoned { peer, reason } => {
                warn!(%peer, ?reason, "snapshot transfer failed, will retry if a snapshot is still needed");
                self.snapshots.abandon(*peer, *reason, self.replica.status().applied);
            }
            Event::ChangeChosen { epoch, slot, from } => {
                self.peers.sync_with_core(&self.replica, &self.transport);
                info!(%epoch, %slot, %from, "configuration change committed, takes effect at a later slot");
            }
            Event::ChangeVoid { slot, objection } => {
                warn!(%slot, reason = %objection, "configuration change committed but invalid, ignoring it");
            }
            Event::ConfigurationOpened { epoch } => {
                info!(%epoch, "phase 1 complete in the new configuration")
            }
            Event::InForce { epoch } => info!(%epoch, "new configuration is in effect"),
            Event::ConfigurationRetired { epoch, left } => {
                info!(%epoch, ?left, "previous configuration retired");
            }
            Event::MayStop { epoch } => {
                warn!(%epoch, "this node was removed from the configuration of this log")
            }
            Event::LeftOut { epoch } => {
                info!(%epoch, "stepping down: the current configuration does not allow this node to lead")
            }
        }

        self.publish();
    }
}
