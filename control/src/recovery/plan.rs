//! Plans the entries with which one log continues.
//!
//! ```text
//! longest chosen prefix │ votes, up to the first empty slot │ RecoveryCommand │ no-ops │ change │ α − 1 no-ops
//! ```
//!
//! The votes are kept even if writes may be lost. A node applies an entry only once its journal has it (C2), so no
//! survivor has then shown its clients or other logs anything that the recovery removes. The first no-ops replace all
//! later votes, and bring a pending change into force. Every prefix of a plan is a valid log, on which a later attempt
//! can build.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use paxos::{Batch, Command, ConfigChange, Configurations, JournalEntry, MemberId, Record, Slot, Value};
use quorum::{Configuration, ConfigurationErrors, Incarnation, Member, NodeId, Phase, Role, Voters};
use serde::{Deserialize, Serialize};
use storage::machine::RecoveryCommand;

use super::encoded;
use super::members::{majority_of, with_survivors_voting};
use super::merge::{LogMerge, LossVerdict, Survivor};
use super::record::KeyspaceVerdict;
use super::report::ReplicaSummary;
use super::slot::ContradictionError;
use crate::mutant::{ControlMutant, mutated};

/// What one replica must write, in the order of the fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Installation {
    /// The slot to which a replica that no journal can bring up to date trims its own. It then votes, and fetches a
    /// snapshot (C3).
    pub trim: Option<u64>,
    /// The values to copy, in pages of any size, as [`chosen_records`].
    pub sources: Vec<SlotSource>,
    /// The new entries, without the no-ops between and after them.
    #[serde(with = "encoded")]
    entries: BTreeMap<Slot, JournalEntry>,
    #[serde(with = "encoded")]
    configurations: Configurations,
}

/// Consecutive slots, and a survivor whose journal has their values.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotSource {
    /// The survivor, which may be the reader itself.
    pub node: NodeId,
    /// The first slot.
    #[serde(with = "encoded")]
    pub from: Slot,
    /// The last slot.
    #[serde(with = "encoded")]
    pub to: Slot,
}

/// Returns the atomic write that extends a chosen prefix with `values`, from the slot `from` on.
#[must_use]
pub fn chosen_records(from: Slot, values: Vec<Value>) -> Vec<Record> {
    let end = Slot(from.0 + values.len() as u64 - 1);
    let learned = (from.0..)
        .map(Slot)
        .zip(values)
        .map(|(slot, value)| Record::Learned { slot, value });
    learned.chain([Record::Chosen(end)]).collect()
}

impl Installation {
    /// Returns the last atomic write, with the new entries.
    #[must_use]
    pub fn final_records(&self) -> Vec<Record> {
        let end = self.configurations.newest_from();
        let first = self.entries.keys().next().copied().unwrap_or(end);
        let value = |slot| {
            self.entries
                .get(&Slot(slot))
                .map_or(Value::Noop, |entry| entry.value().clone())
        };
        let mut records = chosen_records(first, (first.0..end.0).map(value).collect());
        records.push(Record::Configurations(self.configurations.clone()));
        records
    }
}

/// The surviving replicas of one log.
pub(super) struct LogReplicas<'r> {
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
    votes: Vec<SlotSource>,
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
    /// Returns `None` unless one of the replicas can bring its state up to date.
    pub(super) fn new(all: Vec<&'r ReplicaSummary>) -> Option<LogReplicas<'r>> {
        let replicas = LogReplicas {
            chosen: all.iter().map(|replica| replica.chosen).max()?,
            configurations: all
                .iter()
                .map(|replica| replica.configurations.clone())
                .reduce(Configurations::newer)?,
            all,
        };
        let is_usable = replicas.all.iter().any(|replica| replicas.is_complete(replica));
        is_usable.then_some(replicas)
    }

    /// Returns whether these replicas form a quorum of every open slot, with a member that may lead.
    pub(super) fn have_quorum(&self, phase: Phase) -> bool {
        let open = [self.configurations.of(self.chosen.next()), self.configurations.newest()];
        open.into_iter().all(|known| {
            let survives = |node| {
                known
                    .member(node)
                    .is_some_and(|member| self.replica_of(member).is_some())
            };
            let can_lead = known
                .members()
                .iter()
                .any(|member| member.role.leads() && survives(member.node));
            can_lead && Voters::new(slice::from_ref(known), survives).has_quorum(phase)
        })
    }

    /// Returns the leader, if it commits with these replicas.
    pub(super) fn working_leader(&self) -> Option<NodeId> {
        let leader = self.all.iter().find(|replica| replica.is_leading)?;
        self.have_quorum(Phase::Two).then_some(leader.member.node)
    }

    /// R11, R12: decides the slots after the chosen prefix, up to the first one for which no replica has an entry.
    pub(super) fn merge(&self) -> Result<KeptLog, ContradictionError> {
        let survivors = self.all.iter().map(|replica| Survivor {
            member: replica.member,
            chosen: replica.chosen,
            trimmed: replica.trimmed,
            configurations: Some(replica.configurations.clone()),
            is_intact: self.all.iter().all(|peer| replica.is_confirmed_by(peer)),
        });
        let mut merge = LogMerge::new(self.configurations.oldest(), survivors.collect(), self.chosen);
        let (mut configurations, mut votes) = (self.configurations.clone(), Vec::<SlotSource>::new());
        loop {
            let slot = merge.next_slot();
            let entries = Vec::from_iter(self.all.iter().map(|replica| replica.entries.get(&slot).cloned()));
            let outcome = merge.decide_next(&entries)?;
            let has_value = |entry: &Option<JournalEntry>| {
                entry
                    .as_ref()
                    .is_some_and(|entry| Some(entry.value()) == outcome.value())
            };
            let holder = entries
                .iter()
                .position(has_value)
                .filter(|_| !mutated(ControlMutant::RecoveryDropsVotes));
            let Some(node) = holder.map(|index| self.all[index].member.node) else {
                break;
            };
            match votes.last_mut() {
                Some(last) if last.node == node => last.to = slot,
                _ => votes.push(SlotSource {
                    node,
                    from: slot,
                    to: slot,
                }),
            }
            if let Some(Value::Reconfigure(change)) = outcome.value() {
                // R2: a change that is rejected has no effect.
                let _ = configurations.apply_change(slot, change);
            }
        }
        let verdict = match merge.verdict() {
            LossVerdict::NoLoss => KeyspaceVerdict::NoLoss,
            LossVerdict::PossibleLossAfter(_) => KeyspaceVerdict::PossibleLoss {
                after_revision: self
                    .all
                    .iter()
                    .map(|replica| replica.revision)
                    .max()
                    .unwrap_or_default(),
            },
        };
        Ok(KeptLog {
            verdict,
            configurations,
            votes,
        })
    }

    /// Returns the new configuration, and what each node must write.
    pub(super) fn plan(
        &self,
        kept: &KeptLog,
        next: &Continuation,
    ) -> Result<(Configuration, Vec<(NodeId, Installation)>), ConfigurationErrors> {
        let id = RecoveryCommand::id(next.attempt);
        let mark = Batch::pack([&Command {
            id,
            payload: next.command.encode(),
        }]);
        let first = kept.votes.last().map_or(self.chosen, |source| source.to).next();
        let mut entries = BTreeMap::from([(first, JournalEntry::Learned(Value::Commands(mark)))]);
        let last_vote = self
            .all
            .iter()
            .filter_map(|replica| replica.entries.keys().next_back().copied());
        let after_votes = last_vote.fold(first, Slot::max).next();
        let mut configurations = kept.configurations.clone();
        let last_epoch = configurations.newest().epoch().0.max(next.referenced_epoch) + 1;
        while configurations.newest().epoch().0 < last_epoch {
            let (present, slot) = (configurations.newest(), after_votes.max(configurations.newest_from()));
            let configuration = majority_of(present, self.members(present, next.replaceable))?;
            let change = Box::new(ConfigChange { id, configuration });
            configurations
                .apply_change(slot, &change)
                .expect("R2: the change follows the configuration in force");
            entries.insert(slot, JournalEntry::Learned(Value::Reconfigure(change)));
        }
        let installations = self.all.iter().map(|replica| {
            let prefix = self.prefix_sources(replica);
            let installation = Installation {
                trim: prefix.is_none().then_some(self.chosen.0),
                sources: [&prefix.unwrap_or_default()[..], &kept.votes].concat(),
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
            for former in known
                .flat_map(|(_, known)| known.members())
                .filter(|member| is_complete(member))
            {
                if members.iter().all(|member| member.node != former.node) {
                    members.push(former.clone());
                }
            }
        }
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
        let (mut sources, mut end) = (Vec::new(), replica.chosen);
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
        Some(sources)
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
