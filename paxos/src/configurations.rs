//! Which configuration governs which slot: `config(s)` of the protocol (R1, R2).
//!
//! A configuration chosen in slot `r` governs the slots from `r + α` on. Whether a change takes effect depends only on
//! the log before it, so every node that knows the log up to `r` reaches the same result. The core, the state machine
//! and the checkers all call [`Configurations::validate_change`].

use alloc::vec;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use quorum::{Configuration, NodeSet, Phase, QuorumSystem};

use crate::ballot::Slot;
use crate::change::{ChangeRejection, ConfigChange};
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated, wrong};

/// The maximum number of configurations kept: one in force and one pending.
const MAX_CONFIGURATIONS: usize = 2;

/// The newest configuration, and the one before it, each with the first slot that it governs; oldest first.
///
/// The value describes the configurations as of one slot of the log, and is stored with the state. Replaying earlier
/// slots leaves it unchanged: a change that was already applied no longer has the next epoch, and a change that was
/// rejected is rejected again (R2).
#[derive(Clone, PartialEq, Debug)]
pub struct Configurations {
    from: Vec<(Slot, Configuration)>,
}

impl Configurations {
    /// Creates the configurations of a cluster with an empty log.
    #[must_use]
    pub fn new(genesis: Configuration) -> Configurations {
        Configurations {
            from: vec![(Slot(1), genesis)],
        }
    }

    /// Rebuilds the value from the result of [`Configurations::entries`]. Returns `None` if the entries are
    /// inconsistent.
    #[must_use]
    pub fn from_entries(entries: Vec<(Slot, Configuration)>) -> Option<Configurations> {
        let is_consecutive = |pair: &[(Slot, Configuration)]| {
            pair[0].0 < pair[1].0
                && pair[1].1.epoch().0 == pair[0].1.epoch().0 + 1
                && pair[1].1.alpha() == pair[0].1.alpha()
        };
        let is_valid = (1..=MAX_CONFIGURATIONS).contains(&entries.len()) && entries.windows(2).all(is_consecutive);
        is_valid.then_some(Configurations { from: entries })
    }

    /// Returns the configurations and the first slots that they govern, oldest first; one or two.
    #[must_use]
    pub fn entries(&self) -> &[(Slot, Configuration)] {
        &self.from
    }

    /// Returns whichever of `self` and `other` has the higher epoch. Both must come from the same log.
    #[must_use]
    pub fn newer(self, other: Configurations) -> Configurations {
        if other.newest().epoch() > self.newest().epoch() {
            other
        } else {
            self
        }
    }

    /// R2: checks whether a change chosen in `slot` takes effect, and returns the first slot that it would govern. Call
    /// this in slot order.
    ///
    /// # Errors
    /// The [`ChangeRejection`] that makes the change a no-op.
    pub fn validate_change(&self, slot: Slot, change: &ConfigChange) -> Result<Slot, ChangeRejection> {
        let (from, newest) = &self.from[self.from.len() - 1];
        let next = &change.configuration;

        // The epoch makes a change a compare-and-swap: a repeated or concurrent one has no effect.
        if next.epoch().0 != newest.epoch().0 + 1 {
            return Err(ChangeRejection::Epoch { newest: newest.epoch() });
        }
        if *from > slot {
            return Err(ChangeRejection::Pending { from: *from });
        }
        // With a smaller window, a leader could already have proposed in slots that the change then governs (R1).
        if next.alpha() != newest.alpha() {
            return Err(ChangeRejection::Alpha { alpha: newest.alpha() });
        }
        for member in next.members() {
            if let Some(before) = newest.member(member.node)
                && before.incarnation > member.incarnation
            {
                return Err(ChangeRejection::EarlierLife { node: member.node });
            }
        }

        Ok(slot.plus(self.alpha()))
    }

    /// R2: applies a change chosen in `slot`, and returns the first slot that it governs.
    ///
    /// # Errors
    /// The [`ChangeRejection`] that makes the change a no-op.
    pub fn apply_change(&mut self, slot: Slot, change: &ConfigChange) -> Result<Slot, ChangeRejection> {
        let from = self.validate_change(slot, change)?;
        self.put(from, change.configuration.clone());
        Ok(from)
    }

    /// Adds a configuration that governs the slots from `from` on.
    pub(crate) fn put(&mut self, from: Slot, configuration: Configuration) {
        self.from.push((from, configuration));
        // Only the last two configurations are needed. The new one was chosen in a slot that its predecessor governs,
        // so all slots of older configurations are already chosen.
        let forgotten = self.from.len().saturating_sub(MAX_CONFIGURATIONS);
        self.from.drain(..forgotten);
    }

    /// R6: retires every configuration before the newest one.
    pub(crate) fn retire(&mut self) {
        let older = self.from.len() - 1;
        self.from.drain(..older);
    }

    /// Returns whether the configuration of this slot is still known. If not, it is retired (R6).
    pub(crate) fn covers(&self, slot: Slot) -> bool {
        self.from[0].0 <= slot
    }

    /// Returns the configuration that governs `slot`, or the oldest known one if that configuration is retired.
    #[must_use]
    pub fn of(&self, slot: Slot) -> &Configuration {
        let at = self.from.partition_point(|(first, _)| *first <= slot).max(1) - 1;
        &self.from[at].1
    }

    /// Returns the newest configuration, in force or pending.
    #[must_use]
    pub fn newest(&self) -> &Configuration {
        &self.from[self.from.len() - 1].1
    }

    /// Returns the first slot that the newest configuration governs.
    #[must_use]
    pub fn newest_from(&self) -> Slot {
        self.from[self.from.len() - 1].0
    }

    /// Returns the oldest configuration that is not retired, as far as is known here.
    #[must_use]
    pub fn oldest(&self) -> &Configuration {
        &self.from[0].1
    }

    /// Returns the window α, which is fixed when the cluster is bootstrapped (R2).
    #[must_use]
    pub fn alpha(&self) -> u64 {
        self.from[0].1.alpha()
    }

    /// R6: returns whether a configuration before the newest one is not retired yet.
    pub(crate) fn has_unretired(&self) -> bool {
        self.from.len() > 1
    }

    /// Returns the known configurations that govern slots after `chosen`, oldest first. Each comes with the first such
    /// slot. The result is never empty.
    ///
    /// R10: this includes a configuration that begins beyond the window. A restarted node can know one, because its
    /// journal may record a configuration without the chosen prefix (A10).
    pub(crate) fn governing(&self, chosen: Slot) -> impl Iterator<Item = (Slot, &Configuration)> {
        let next = chosen.next();
        let mut last = Slot(u64::MAX);
        wrong!(DistantConfigurationIgnored => last = chosen.plus(self.alpha()));

        let first = self.from.partition_point(|(from, _)| *from <= next).max(1) - 1;
        let later = self.from[first + 1..].iter().take_while(move |(from, _)| *from <= last);
        let later = later.map(|(from, configuration)| (*from, configuration));
        core::iter::once((next, &self.from[first].1)).chain(later)
    }

    /// Returns whether the newest configuration has this member.
    pub(crate) fn knows_newest(&self, member: MemberId) -> bool {
        index_of(self.newest(), member).is_some()
    }

    /// Returns whether every configuration that governs a slot after `chosen` has a quorum. `acks` returns
    /// the acknowledging members of a given configuration.
    pub(crate) fn all_have_quorum(&self, chosen: Slot, phase: Phase, acks: impl Fn(&Configuration) -> NodeSet) -> bool {
        let phase = match phase {
            Phase::One if mutated(Mutant::PhaseTwoTwice) => Phase::Two,
            phase => phase,
        };
        self.governing(chosen)
            .all(|(_, configuration)| configuration.is_quorum(phase, acks(configuration)))
    }

    /// Returns the members of all configurations that are not retired, each once.
    pub(crate) fn member_ids(&self) -> Vec<MemberId> {
        let mut members: Vec<MemberId> = self
            .from
            .iter()
            .flat_map(|(_, configuration)| configuration.members())
            .map(MemberId::of)
            .collect();
        members.sort();
        members.dedup();
        members
    }

    /// Returns whether a configuration that is not retired has this member.
    pub(crate) fn knows(&self, member: MemberId) -> bool {
        self.from
            .iter()
            .any(|(_, configuration)| index_of(configuration, member).is_some())
    }

    /// Returns whether this member may lead in a configuration that governs a slot after `chosen`.
    pub(crate) fn may_lead(&self, chosen: Slot, member: MemberId) -> bool {
        self.governing(chosen)
            .any(|(_, configuration)| may_lead(configuration, member))
    }
}

impl Hash for Configurations {
    fn hash<H: Hasher>(&self, into: &mut H) {
        for (from, configuration) in &self.from {
            (from, configuration.fingerprint()).hash(into);
        }
    }
}

/// A8: returns the index of this member. Another incarnation of the same node is not a member (L3, L5).
pub(crate) fn index_of(configuration: &Configuration, member: MemberId) -> Option<u8> {
    let exact = configuration.index_of(member.node, member.incarnation);
    exact.or_else(|| {
        let known = configuration.member(member.node)?;
        let index = configuration.index_of(known.node, known.incarnation);
        index.filter(|_| mutated(Mutant::EarlierLivesCounted))
    })
}

/// Returns whether this member votes in a configuration, and may lead.
pub(crate) fn may_lead(configuration: &Configuration, member: MemberId) -> bool {
    index_of(configuration, member).is_some_and(|index| configuration.may_lead(index))
}
