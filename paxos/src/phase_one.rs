//! Collects promises for a candidate, and later for the leader when it opens a new configuration (L3 ii, L7, L9, R3).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorum::{Configuration, Member, NodeSet, Phase, QuorumSystem};

use crate::ballot::{Ballot, Slot};
use crate::configurations::index_of;
use crate::lease::LeaseRelease;
use crate::message::{MemberId, Vote};
use crate::mutant::{Mutant, mutated, wrong};
use crate::value::Value;

/// The promises of one ballot.
#[derive(Clone, Hash, Debug)]
pub(crate) struct PhaseOne {
    ballot: Ballot,
    /// The first slot that the `Prepare`s cover.
    from: Slot,
    /// E4: the lease release sent with the `Prepare`s, after a leadership transfer.
    release: Option<LeaseRelease>,
    /// R3: the members whose promise was requested only for a new configuration, each with the first slot that its
    /// promise covers.
    newcomers: BTreeMap<MemberId, Slot>,
    /// L9: for each member, the slot at which the next page of its promise must begin.
    pages: BTreeMap<MemberId, Slot>,
    /// Members with a complete promise.
    promised: Vec<MemberId>,
    /// The highest-ballot vote of each slot among the promises (L3 iii).
    votes: BTreeMap<Slot, (Ballot, Value)>,
    /// L7: the prefix that each member has reported as decided. Its promise has no votes for those slots.
    decided: BTreeMap<MemberId, Slot>,
}

impl PhaseOne {
    /// Starts collecting promises of `ballot` for the slots from `from` on. The earlier slots are known to be chosen.
    pub(crate) fn new(ballot: Ballot, from: Slot, release: Option<LeaseRelease>) -> PhaseOne {
        PhaseOne {
            ballot,
            from,
            release,
            newcomers: BTreeMap::new(),
            pages: BTreeMap::new(),
            promised: Vec::new(),
            votes: BTreeMap::new(),
            decided: BTreeMap::new(),
        }
    }

    pub(crate) fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// E4: returns the lease release sent with the `Prepare`s.
    pub(crate) fn release(&self) -> Option<LeaseRelease> {
        self.release
    }

    /// L7: returns whether the member's promise reports `slot` as decided, and therefore lacks its vote there.
    pub(crate) fn reports_decided(&self, member: MemberId, slot: Slot) -> bool {
        self.decided.get(&member).is_some_and(|decided| *decided >= slot)
    }

    /// L11: drops the member's complete promise if it reports `first` as decided, so that it is requested again. The
    /// member may have restarted, and hold only a vote for a slot that it knew to be chosen. No node can serve that slot.
    pub(crate) fn discard_if_ahead(&mut self, member: MemberId, first: Slot) {
        if self.promised.contains(&member)
            && self.reports_decided(member, first)
            && !mutated(Mutant::PromiseNotRenewed)
            && !mutated(Mutant::LatePromiseAwaited)
        {
            self.promised.retain(|other| *other != member);
            self.pages.remove(&member);
            self.decided.remove(&member);
        }
    }

    /// Returns the members whose promise is complete.
    pub(crate) fn promised(&self) -> &[MemberId] {
        &self.promised
    }

    /// Returns whether a phase-1 quorum of `configuration` has promised for the slots from `first` on.
    pub(crate) fn has_quorum(&self, configuration: &Configuration, first: Slot) -> bool {
        let mut phase = Phase::One;
        wrong!(PhaseTwoTwice => phase = Phase::Two);
        configuration.is_quorum(phase, self.promisers(configuration, first)) || mutated(Mutant::PhaseOneSkipped)
    }

    /// L9: returns the first slot of the page that is missing from a promise.
    fn expected(&self, from: MemberId) -> Slot {
        let first = self.newcomers.get(&from).copied().unwrap_or(self.from);
        self.pages.get(&from).copied().unwrap_or(first)
    }

    /// R3: limits the promise of a member that has not responded yet to the slots from `first` on.
    pub(crate) fn add_newcomer(&mut self, member: MemberId, first: Slot) {
        if !self.pages.contains_key(&member) {
            self.newcomers.entry(member).or_insert(first);
        }
    }

    /// L9: returns the `members` whose promise is incomplete, each with the first slot of the missing page.
    pub(crate) fn missing(&self, members: impl IntoIterator<Item = MemberId>) -> Vec<(MemberId, Slot)> {
        let missing = members.into_iter().filter(|member| !self.promised.contains(member));
        missing.map(|member| (member, self.expected(member))).collect()
    }

    /// L3 ii, L7: returns the members of `configuration` whose promise covers every slot from `first` on.
    fn promisers(&self, configuration: &Configuration, first: Slot) -> NodeSet {
        let covers_first = |member: &&MemberId| self.newcomers.get(member).is_none_or(|from| *from <= first);
        // A promise omits its votes in decided slots. If it counted there, a chosen slot could appear to be free.
        let has_votes = |member: &&MemberId| !self.reports_decided(**member, first) || mutated(Mutant::DecidedIgnored);
        let counted = self.promised.iter().filter(covers_first).filter(has_votes);
        counted.filter_map(|member| index_of(configuration, *member)).collect()
    }

    /// L3 ii, L9: adds a page of a promise. Returns `Some(Some(slot))` if another page must be requested from `slot`
    /// (mutant `partial-promise`), and `Some(None)` if the promise is complete. Returns `None` if the page is from an
    /// older ballot (`old-promise-counted`), a duplicate (`promise-counted-twice`), or not the expected one.
    pub(crate) fn add_page(
        &mut self,
        from: MemberId,
        ballot: Ballot,
        (first, to): (Slot, Option<Slot>),
        votes: Vec<Vote>,
        decided: Slot,
    ) -> Option<Option<Slot>> {
        // A promise of another ballot does not bind its sender to this one, and a skipped page could hide a vote for a
        // chosen value.
        let is_other_ballot = self.ballot != ballot && !mutated(Mutant::OldPromiseCounted);
        let is_repeated = self.promised.contains(&from);
        if (is_other_ballot || is_repeated || first != self.expected(from))
            && !(is_repeated && mutated(Mutant::PromiseCountedTwice))
        {
            return None;
        }

        let reported = self.decided.entry(from).or_default();
        *reported = decided.max(*reported);

        let highest = votes.iter().map(|vote| vote.ballot).max();
        for vote in votes {
            wrong!(AdoptByAcceptor if Some(vote.ballot) < highest => continue);
            let known = self.votes.get(&vote.slot).map(|(ballot, _)| *ballot);
            let best = self.votes.entry(vote.slot).or_insert((vote.ballot, Value::Noop));
            let is_newcomer = self.newcomers.contains_key(&from);
            if outranks(vote.ballot, known) || (is_newcomer && mutated(Mutant::LatecomerBelieved)) {
                *best = (vote.ballot, vote.value);
            }
        }

        match to {
            Some(last) if !mutated(Mutant::PartialPromise) => {
                self.pages.insert(from, last.next());
                Some(Some(last.next()))
            }
            _ => {
                self.promised.push(from);
                Some(None)
            }
        }
    }

    /// L3 iii: returns the values that must be proposed again in the slots from `first` to `to`, which are those of the
    /// highest-ballot votes. The votes are kept with their ballots, because members of a new configuration (R3) may
    /// later report a vote of a higher ballot.
    pub(crate) fn bound(&mut self, first: Slot, to: Slot) -> impl Iterator<Item = (Slot, &Value)> {
        // The earlier slots are already proposed or chosen.
        self.votes = self.votes.split_off(&first);
        wrong!(AdoptNone => self.votes.clear());

        let votes = self.votes.range(first..).take_while(move |(slot, _)| **slot <= to);
        votes.map(|(slot, (_, value))| (*slot, value))
    }

    /// L3 iii: returns the value that must be proposed again in `slot`, if any vote was reported for it.
    pub(crate) fn bound_to(&self, slot: Slot) -> Option<&Value> {
        self.votes.get(&slot).map(|(_, value)| value)
    }

    /// Removes and returns the recovered value of a slot that is now being proposed or has been chosen.
    pub(crate) fn take_bound(&mut self, slot: Slot) -> Option<Value> {
        self.votes.remove(&slot).map(|(_, value)| value)
    }

    /// For a mutant: counts a promise of a member that gave none.
    pub(crate) fn invent_promise(&mut self, members: &[Member]) {
        let mut members = members.iter().map(MemberId::of);
        let absent = members.find(|other| !self.promised.contains(other));
        self.promised.extend(absent);
    }
}

/// L3 iii: returns whether a vote of ballot `vote` replaces the best vote reported for its slot so far. The highest
/// ballot wins: once a value is chosen, every higher ballot proposes that value, while a lower one may have any.
fn outranks(vote: Ballot, best: Option<Ballot>) -> bool {
    match best {
        None => !mutated(Mutant::AdoptConfirmed),
        Some(best) if vote < best => mutated(Mutant::AdoptAny) || mutated(Mutant::AdoptLowest),
        Some(best) if vote > best => !mutated(Mutant::AdoptFirst) && !mutated(Mutant::AdoptLowest),
        Some(_) => true,
    }
}
