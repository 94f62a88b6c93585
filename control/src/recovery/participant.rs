//! A node's part in recoveries: which logs must not run, which attempt may write to them, and who is fenced.
//!
//! # The executor's contract
//!
//! 1. A change of [`Participant::record`] is durable before it has any effect. The seal is not stored.
//! 2. No core runs for a log while [`Participant::is_sealed`] holds. Its writes are durable before the node reports on
//!    it, and it keeps no received snapshot or queued message.
//! 3. R14: the node accepts connections and calls only of its [`Participant::generation`]. When that changes, it closes
//!    the connections of all nodes but the survivors. It drops what they have sent earlier before it releases a log.
//! 4. [`Participant::check_installing`] and the journal access that it guards are one atomic step.

use std::collections::BTreeSet;

use paxos::MemberId;
use quorum::Member;

use super::error::SupersededError;
use super::progress::RejoinProgress;
use super::record::{RecoveryPhase, RecoveryRecord};
use crate::mutant::{ControlMutant, mutated};

/// One process's state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Participant {
    record: Option<RecoveryRecord>,
    /// The latest attempt, and the logs that it has stopped.
    seal: Option<(u64, BTreeSet<u64>)>,
}

/// What a peer's record means for a node.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum PeerRecordEffect {
    /// The node goes on, possibly with that record.
    Continue,
    /// The cluster has gone on without this disk, which must never be used again.
    Fenced,
    /// Both sides of a partition were recovered. Only an administrator can choose one.
    Diverged,
}

impl Participant {
    /// Creates the state of a new process from its stored record.
    #[must_use]
    pub fn new(record: Option<RecoveryRecord>) -> Participant {
        Participant { record, seal: None }
    }

    /// Returns the last recovery that this node knows.
    #[must_use]
    pub fn record(&self) -> Option<&RecoveryRecord> {
        self.record.as_ref()
    }

    /// Returns the ID of that recovery, or 0 if there was none.
    #[must_use]
    pub fn generation(&self) -> u64 {
        match self.record() {
            Some(record) if !mutated(ControlMutant::RecoveryUnfenced) => record.id(),
            _ => 0,
        }
    }

    /// R13, R16: returns whether the core of this log must not run.
    #[must_use]
    pub fn is_sealed(&self, log: u64) -> bool {
        // R16: the stored record outlasts a restart. Otherwise this node could run the log while another survivor still
        // lacks its new entries.
        if let Some(record) = self.record()
            && !mutated(ControlMutant::RecoverySealVolatile)
            && record.unfinished(log).is_some()
        {
            return true;
        }

        self.seal.as_ref().is_some_and(|(_, logs)| logs.contains(&log))
    }

    /// Stops these logs for an attempt, and ends any earlier attempt.
    pub fn seal(&mut self, attempt: u64, logs: BTreeSet<u64>) {
        self.seal = Some((attempt, logs));
    }

    /// Ends an attempt that has failed or timed out, unless it has stored its record here.
    pub fn unseal(&mut self, attempt: u64) {
        if !self.has_record_of(attempt) {
            self.seal.take_if(|(holder, _)| *holder == attempt);
        }
    }

    /// Takes the record of the attempt that holds the seal.
    ///
    /// # Errors
    /// R13: fails if the logs may have run since that attempt got its report.
    pub fn fence(&mut self, mut record: RecoveryRecord) -> Result<(), SupersededError> {
        if !self.is_held_by(record.id()) || !record.descends_from(self.record()) {
            return Err(SupersededError);
        }
        if let Some(earlier) = self.record() {
            record.merge_confirmations(earlier);
        }
        self.record = Some(record);
        Ok(())
    }

    /// Checks that this attempt may read and write the journal of `log`.
    ///
    /// # Errors
    /// R13: fails unless the attempt has held the seal since its report.
    pub fn check_installing(&self, attempt: u64, log: u64) -> Result<(), SupersededError> {
        let is_sealed = self.record().is_some_and(|record| record.unfinished(log).is_some());
        if !is_sealed || !self.is_held_by(attempt) || !self.has_record_of(attempt) {
            return Err(SupersededError);
        }
        Ok(())
    }

    /// Records that a recovery has reached `phase`.
    ///
    /// # Errors
    /// Fails if this node has the record of another one.
    pub fn advance(&mut self, attempt: u64, phase: RecoveryPhase) -> Result<(), SupersededError> {
        let record = self.record.as_mut().filter(|record| record.id() == attempt);
        let record = record.ok_or(SupersededError)?;

        // Peers report their phases in any order, and a late one must not seal the logs again.
        record.phase = record.phase.max(phase);
        if phase > RecoveryPhase::Installing {
            self.seal.take_if(|(holder, _)| *holder == attempt);
        }
        Ok(())
    }

    /// R21: records progress of the rejoin after this recovery, unless the node has the record of another one.
    pub fn add_progress(&mut self, recovery: u64, progress: &RejoinProgress) {
        if let Some(record) = self.record.as_mut().filter(|record| record.id() == recovery) {
            record.progress.merge(progress);
        }
    }

    /// R23: handles the record with which an [unconfirmed](RecoveryRecord::list_unconfirmed) survivor of this recovery
    /// has responded. The call must have gone directly to the member's own address.
    pub fn confirm(&mut self, recovery: u64, survivor: &Member, response: Option<&RecoveryRecord>) {
        if let Some(record) = &mut self.record {
            record.confirm(recovery, survivor, response);
        }
    }

    /// R14: handles a record that this node [accepts](super::RecordRecipient::accepts), or whose proof holds. `disk` is
    /// its identity in `default`, and `is_empty` tells whether that disk has never taken part in a log.
    pub fn on_peer_record(&mut self, peer: &RecoveryRecord, disk: MemberId, is_empty: bool) -> PeerRecordEffect {
        if let Some(own) = &mut self.record {
            own.merge_confirmations(peer);
        }
        self.add_progress(peer.id(), &peer.progress);
        if self.advance(peer.id(), peer.phase).is_ok() || self.record().is_some_and(|own| own.descends_from(Some(peer)))
        {
            return PeerRecordEffect::Continue;
        }

        // An unfinished attempt decides nothing: the cluster may have healed without the nodes that it has reached.
        if peer.phase == RecoveryPhase::Installing {
            return PeerRecordEffect::Continue;
        }

        if let Some(own) = self.record().filter(|own| own.is_rival_of(peer)) {
            // Of two rivals with a common survivor, at most one can finish.
            let is_abandoned = own.phase == RecoveryPhase::Installing && peer.shares_survivor_with(own);
            return if is_abandoned {
                PeerRecordEffect::Fenced
            } else {
                PeerRecordEffect::Diverged
            };
        }

        // A survivor that lacks the record runs on an outdated copy of its disk, so it is fenced too.
        if !is_empty || peer.excludes(disk.node, disk.incarnation) {
            return PeerRecordEffect::Fenced;
        }

        self.record = Some(peer.clone());
        PeerRecordEffect::Continue
    }

    fn is_held_by(&self, attempt: u64) -> bool {
        self.seal.as_ref().is_some_and(|(holder, _)| *holder == attempt)
            || mutated(ControlMutant::RecoverySealUnchecked)
    }

    fn has_record_of(&self, attempt: u64) -> bool {
        self.record().is_some_and(|record| record.id() == attempt)
    }
}
