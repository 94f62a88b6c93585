//! Plans the entries with which one log continues.
//!
//! ```text
//! longest chosen prefix │ votes, up to the first empty slot │ RecoveryCommand │ no-ops │ change │ α − 1 no-ops
//! ```
//!
//! The votes are kept even if writes may be lost. A node applies an entry only once its journal has it (C2), so no
//! survivor has then shown its clients or other logs any command that the recovery removes. But the lost nodes may have
//! chosen other commands in their place, so they get new revisions (R20). The first no-ops replace all
//! later votes, and bring a pending change into force. Every prefix of a plan is a valid log, on which a later attempt
//! can build.

use std::collections::{BTreeMap, BTreeSet};

use paxos::{Batch, Command, ConfigChange, Configurations, JournalEntry, MemberId, Slot, Value};
use quorum::{Configuration, ConfigurationErrors, Incarnation, Member, NodeId, Phase, Role};
use storage::machine::RecoveryCommand;

use super::evidence::Lineage;
use super::installation::{Installation, SlotSource};
use super::members::{majority_of, with_survivors_voting};
use super::merge::{LogMerge, LossVerdict, can_lead, pending_changes};
use super::record::KeyspaceVerdict;
use super::report::ReplicaSummary;
use super::slot::ContradictionError;
use crate::mutant::{ControlMutant, mutated};

/// The surviving replicas of one log.
pub(super) struct LogReplicas<'r> {
    log: u64,
    lineage: Lineage<'r>,
    all: Vec<&'r ReplicaSummary>,
    /// The end of their longest chosen prefix.
    chosen: Slot,
    /// The newest configurations that any of them knows.
    pub(super) configurations: Configurations,
}

/// The part of a log that a recovery keeps.
pub(super) struct KeptLog {
    pub(super) verdict: KeyspaceVerdict,
    /// The configurations at its end.
    pub(super) configurations: Configurations,
    /// R19: the nodes whose replicas are no evidence.
    pub(super) defective: BTreeSet<NodeId>,
    votes: Vec<SlotSource>,
    /// R20: the first slot with commands whose revisions the lost nodes may have used for others.
    pub(super) first_uncertain: Option<Slot>,
}

/// What a recovery appends to a log.
pub(super) struct Continuation<'c> {
    pub(super) attempt: u64,
    pub(super) command: RecoveryCommand,
    /// R17: the highest epoch of this log that another log has recorded.
    pub(super) referenced_epoch: u64,
    /// The nodes that get a new, empty replica if they are members without one.
    pub(super) replaceable: &'c BTreeSet<NodeId>,
}

impl<'r> LogReplicas<'r> {
    /// Returns `None` if all replicas are empty, or none can bring its state up to date.
    pub(super) fn new(log: u64, lineage: Lineage<'r>, all: Vec<&'r ReplicaSummary>) -> Option<LogReplicas<'r>> {
        let replicas = LogReplicas {
            chosen: all.iter().map(|replica| replica.chosen).max()?,
            configurations: all
                .iter()
                .map(|replica| replica.configurations.clone())
                .reduce(Configurations::newer)?,
            log,
            lineage,
            all,
        };

        let is_usable = replicas.all.iter().any(|replica| replicas.is_complete(replica))
            && !replicas.all.iter().all(|replica| replica.is_empty());
        is_usable.then_some(replicas)
    }

    /// Returns whether these replicas form a quorum of every open slot, with a member that may lead.
    pub(super) fn have_quorum(&self, phase: Phase) -> bool {
        let open = [self.configurations.of(self.chosen.next()), self.configurations.newest()];
        open.into_iter().all(|known| self.can_lead(known, phase))
    }

    /// Returns whether these replicas can elect a leader, and commit.
    pub(super) fn can_elect(&self) -> bool {
        let proposed = self.all.iter().flat_map(|replica| replica.proposed_configurations());
        self.begin_merge().is_unaffected(proposed)
    }

    /// Returns the leader if it commits with these replicas, also after a change that it has proposed (R3).
    pub(super) fn working_leader(&self) -> Option<NodeId> {
        let leader = self.all.iter().find(|replica| replica.is_leading)?;
        let can_change = pending_changes(self.configurations.newest(), leader.proposed_configurations())
            .all(|next| Phase::BOTH.into_iter().all(|phase| self.can_lead(next, phase)));
        if !can_change || !self.have_quorum(Phase::Two) {
            return None;
        }
        Some(leader.member.node)
    }

    /// R11, R12: decides the slots after the chosen prefix, up to the first one for which no replica has an entry.
    pub(super) fn merge(&self) -> Result<KeptLog, ContradictionError> {
        let mut merge = self.begin_merge();
        let mut first_uncertain = None;
        let mut configurations = self.configurations.clone();
        let mut votes = Vec::<SlotSource>::new();

        loop {
            let slot = merge.next_slot();
            let entries = Vec::from_iter(self.all.iter().map(|replica| replica.entries.get(&slot).cloned()));
            let outcome = merge.decide_next(&entries)?;

            let has_value = |entry: &Option<JournalEntry>| {
                entry
                    .as_ref()
                    .is_some_and(|entry| Some(entry.value()) == outcome.value())
            };
            let node = match entries.iter().position(has_value) {
                Some(index) if !mutated(ControlMutant::RecoveryDropsVotes) => self.all[index].member.node,
                _ => break,
            };

            // The kept votes are written as chosen, and a chosen prefix has no gap.
            let end = votes.last().map_or(self.chosen, |last| last.to);
            assert!(
                slot == end.next(),
                "R12: slot {slot} does not follow the kept log, which ends at {end}"
            );
            match votes.last_mut() {
                Some(last) if last.node == node => last.to = slot,
                _ => votes.push(SlotSource {
                    node,
                    from: slot,
                    to: slot,
                }),
            }

            match outcome.value() {
                // R2: a change that is rejected has no effect.
                Some(Value::Reconfigure(change)) => _ = configurations.apply_change(slot, change),
                Some(Value::Commands(_)) if merge.may_have_diverged() => _ = first_uncertain.get_or_insert(slot),
                _ => {}
            }
        }

        let verdict = match merge.verdict() {
            LossVerdict::NoLoss => KeyspaceVerdict::NoLoss,
            LossVerdict::PossibleLossAfter(_) => {
                let revisions = self.all.iter().map(|replica| replica.revision);
                KeyspaceVerdict::PossibleLoss {
                    after_revision: revisions.max().unwrap_or_default(),
                }
            }
        };

        let defects = self.all.iter().zip(merge.defects());
        Ok(KeptLog {
            verdict,
            configurations,
            defective: defects
                .filter_map(|(replica, defect)| defect.map(|_| replica.member.node))
                .collect(),
            votes,
            first_uncertain,
        })
    }

    /// Returns the new configuration, and what each node must write.
    pub(super) fn plan(
        &self,
        kept: &KeptLog,
        next: &Continuation,
    ) -> Result<(Configuration, Vec<(NodeId, Installation)>), ConfigurationErrors> {
        let id = RecoveryCommand::id(next.attempt);
        let marker = Batch::pack([&Command {
            id,
            payload: next.command.encode(),
        }]);
        let first = kept.votes.last().map_or(self.chosen, |source| source.to).next();
        let mut entries = BTreeMap::from([(first, JournalEntry::Learned(Value::Commands(marker)))]);

        // L3 iii: no-ops replace every later vote, which the next leader would otherwise propose again.
        let last_vote = self
            .all
            .iter()
            .filter_map(|replica| replica.entries.keys().next_back().copied());
        let after_votes = last_vote.fold(first, Slot::max).next();

        // R17: a log rejects an epoch that is older than the one it has recorded (S4), so the epochs that were lost are
        // passed, one change at a time (R2).
        let mut configurations = kept.configurations.clone();
        let last_epoch = configurations.newest().epoch().0.max(next.referenced_epoch) + 1;
        while configurations.newest().epoch().0 < last_epoch {
            let present = configurations.newest();
            let slot = after_votes.max(configurations.newest_from());
            let configuration = majority_of(present, self.members(present, next.replaceable))?;
            let change = Box::new(ConfigChange { id, configuration });
            configurations
                .apply_change(slot, &change)
                .expect("R2: the change follows the configuration in force");

            let replaced = entries.insert(slot, JournalEntry::Learned(Value::Reconfigure(change)));
            assert!(replaced.is_none(), "the plan has two entries for slot {slot}");
        }

        let skips = !mutated(ControlMutant::RecoveryReusesRevisions);
        let skip_revisions_at = if skips { kept.first_uncertain } else { None };
        let installations = self.all.iter().map(|replica| {
            let prefix = self.prefix_sources(replica);
            let installation = Installation {
                trim: prefix.is_none().then_some(self.chosen.0),
                trimmed_configurations: prefix.is_none().then(|| self.configurations.clone()),
                sources: [&prefix.unwrap_or_default()[..], &kept.votes].concat(),
                skip_revisions_at: skip_revisions_at.map(|slot| slot.0),
                entries: entries.clone(),
                configurations: configurations.clone(),
            };
            (replica.member.node, installation)
        });
        Ok((configurations.newest().clone(), installations.collect()))
    }

    /// Returns the members after the recovery. One of them has a state, and may lead.
    fn members(&self, present: &Configuration, replaceable: &BTreeSet<NodeId>) -> Vec<Member> {
        let mut members = with_survivors_voting(present, |member| self.replica_of(member).is_some());
        let is_complete = |member: &Member| self.replica_of(member).is_some_and(|replica| self.is_complete(replica));
        if !members.iter().any(is_complete) {
            // The keyspace was moving to the lost nodes, and its earlier members still have their replicas.
            let known = self.all.iter().flat_map(|replica| replica.configurations.entries());
            let formers = known.flat_map(|(_, known)| known.members());
            for former in formers.filter(|member| is_complete(member)) {
                if members.iter().all(|member| member.node != former.node) {
                    members.push(former.clone());
                }
            }
        }

        // C3: a node without a state does not campaign, so the log needs a voter that has one.
        let has_leader = members.iter().any(|member| member.role.leads() && is_complete(member));
        for member in &mut members {
            if !has_leader && is_complete(member) {
                member.role = Role::Voter;
            } else if self.replica_of(member).is_none() && replaceable.contains(&member.node) {
                // Its directory lacks the plan, so it must not count if it reappears.
                let other = self.all.iter().find(|replica| replica.member.node == member.node);
                let unused = Incarnation(other.map_or(0, |other| other.member.incarnation.0 + 1));
                member.incarnation = present.next_incarnation(member.node).max(unused);
            }
        }
        members
    }

    /// Returns the journals from which `replica` can complete the chosen prefix, or `None` if it needs a snapshot.
    fn prefix_sources(&self, replica: &ReplicaSummary) -> Option<Vec<SlotSource>> {
        let mut sources = Vec::new();
        let mut end = replica.chosen;
        while end < self.chosen {
            let holders = self.all.iter().filter(|peer| peer.trimmed <= end && end < peer.chosen);
            let peer = holders.max_by_key(|peer| peer.chosen)?;
            sources.push(SlotSource {
                node: peer.member.node,
                from: end.next(),
                to: peer.chosen,
            });
            end = peer.chosen;
        }

        assert!(
            end == self.chosen,
            "the sources of node {} end at slot {end}, and the chosen prefix at {}",
            replica.member.node,
            self.chosen
        );
        Some(sources)
    }

    fn begin_merge(&self) -> LogMerge {
        let survivors = self.all.iter().map(|replica| replica.to_survivor()).collect();
        LogMerge::new(
            self.log,
            self.configurations.oldest(),
            survivors,
            self.lineage,
            self.chosen,
        )
    }

    fn can_lead(&self, configuration: &Configuration, phase: Phase) -> bool {
        let replica = |node| self.replica_of(configuration.member(node)?);
        can_lead(configuration, phase, |node| replica(node).is_some())
    }

    fn is_complete(&self, replica: &ReplicaSummary) -> bool {
        replica.has_state() && self.prefix_sources(replica).is_some()
    }

    fn replica_of(&self, member: &Member) -> Option<&ReplicaSummary> {
        self.all
            .iter()
            .copied()
            .find(|replica| replica.member == MemberId::of(member))
    }
}
