//! Searches for a valid order of the operations on one key, using Wing and Gong's algorithm with Lowe's cache.
//!
//! Calls and replies are kept in a linked list, sorted by time. A call may be placed next if no reply precedes it,
//! because a completed operation must be ordered first. Placing an operation unlinks its call and its reply.
//! Backtracking relinks them at their old positions, which works because all later removals have been undone by then.

use std::collections::HashSet;

use crate::linearizable::history::Operation;
use crate::linearizable::model::Model;
use crate::linearizable::mutant::{SearchMutant, is_enabled};
use crate::linearizable::placed::PlacedSet;

/// The result of a search.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(super) enum SearchOutcome {
    /// A valid order exists.
    Ordered,
    /// No valid order exists.
    Impossible,
    /// The search exceeded its step limit.
    Undecided,
}

/// A state that the key can be in after all answered operations have been placed.
pub(super) struct EndState<'a, M: Model> {
    pub(super) state: M::State,
    /// The unanswered operations that have not taken effect yet.
    pub(super) left: Vec<&'a Operation<M>>,
}

/// The index of the sentinel of the circular list.
const HEAD: usize = 0;

#[derive(Copy, Clone)]
enum ListEntry {
    Head,
    Call(usize),
    Answer,
}

/// A placement that backtracking can undo.
struct Placement<S> {
    entry: usize,
    before: S,
    /// Whether the operation changed nothing, so that no alternative needs to be tried.
    at_once: bool,
}

/// A search over the operations on one key.
pub(super) struct Search<'a, M: Model> {
    /// The operations in the order of their calls, answered ones first.
    operations: Vec<&'a Operation<M>>,
    answered: usize,
    /// The number of replies that are still in the list.
    open: usize,
    marks: Vec<ListEntry>,
    next: Vec<usize>,
    previous: Vec<usize>,
    /// For each operation, the list index of its reply.
    answers: Vec<Option<usize>>,
    state: M::State,
    placed: PlacedSet,
    choices: Vec<Placement<M::State>>,
    visited: HashSet<(Box<[u64]>, M::State)>,
}

impl<'a, M: Model> Search<'a, M> {
    /// Creates a search that starts in `state`.
    pub(super) fn new(state: M::State, operations: &[&'a Operation<M>]) -> Search<'a, M> {
        let mut operations = operations.to_vec();
        if is_enabled(SearchMutant::DropUnknown) {
            operations.retain(|operation| operation.answered.is_some());
        }
        operations.sort_by_key(|operation| (operation.answered.is_none(), operation.called));
        let answered = operations.partition_point(|operation| operation.answered.is_some());
        // At equal times calls sort before replies, so an operation that begins exactly when another ends counts as
        // concurrent with it.
        let calls = operations.iter().enumerate().map(|(at, op)| (op.called, false, at));
        let answers = operations[..answered].iter().enumerate();
        let mut events: Vec<_> = calls.chain(answers.map(|(at, op)| (op.returned(), true, at))).collect();
        events.sort_unstable();
        let mut marks = vec![ListEntry::Head];
        let mut places = vec![None; operations.len()];
        for (_, is_answer, at) in events {
            if is_answer {
                places[at] = Some(marks.len());
                marks.push(ListEntry::Answer);
            } else {
                marks.push(ListEntry::Call(at));
            }
        }
        let len = marks.len();
        Search {
            placed: PlacedSet::empty(answered, operations.len() - answered),
            open: answered,
            operations,
            answered,
            next: (0..len).map(|at| (at + 1) % len).collect(),
            previous: (0..len).map(|at| (at + len - 1) % len).collect(),
            marks,
            answers: places,
            state,
            choices: Vec::new(),
            visited: HashSet::new(),
        }
    }

    /// Searches for a valid order of all answered operations, including unanswered ones where needed. Decrements
    /// `steps`, and gives up when it reaches zero.
    pub(super) fn find(&mut self, steps: &mut u64) -> SearchOutcome {
        self.run(steps, |_| true)
    }

    /// Returns all possible states after the answered operations, or `None` if the step limit is exceeded.
    pub(super) fn end_states(&mut self, steps: &mut u64) -> Option<Vec<EndState<'a, M>>> {
        let mut end_states = Vec::new();
        let outcome = self.run(steps, |search| {
            let left = (search.answered..search.operations.len())
                .filter(|at| !search.placed.contains(PlacedSet::bit(*at, search.answered)));
            end_states.push(EndState {
                state: search.state.clone(),
                left: left.map(|at| search.operations[at]).collect(),
            });
            false
        });
        (outcome == SearchOutcome::Impossible).then_some(end_states)
    }

    /// Enumerates valid orders until `enough` accepts one.
    fn run(&mut self, steps: &mut u64, mut enough: impl FnMut(&Self) -> bool) -> SearchOutcome {
        let mut entry = self.next[HEAD];
        loop {
            if self.is_complete() {
                if enough(self) {
                    return SearchOutcome::Ordered;
                }
                match self.backtrack() {
                    Some(next) => entry = next,
                    None => return SearchOutcome::Impossible,
                }
            }
            entry = match self.marks[entry] {
                ListEntry::Call(at) => {
                    if *steps == 0 {
                        return SearchOutcome::Undecided;
                    }
                    *steps -= 1;
                    if self.place(entry, at) {
                        self.next[HEAD]
                    } else {
                        self.next[entry]
                    }
                }
                ListEntry::Answer if is_enabled(SearchMutant::IgnoreRealTime) => self.next[entry],
                ListEntry::Answer | ListEntry::Head => match self.backtrack() {
                    Some(next) => next,
                    None => return SearchOutcome::Impossible,
                },
            };
        }
    }

    fn is_complete(&self) -> bool {
        self.open == 0 && (!is_enabled(SearchMutant::DemandUnknown) || self.next[HEAD] == HEAD)
    }

    /// Appends the operation to the order, if its reply matches the model and the resulting search state is unvisited.
    /// Returns whether it was placed.
    fn place(&mut self, entry: usize, at: usize) -> bool {
        let operation = self.operations[at];
        let reply = operation.reply().filter(|_| !is_enabled(SearchMutant::IgnoreReplies));
        let Some(after) = M::step(&self.state, &operation.op, reply) else {
            return false;
        };
        let idle = after == self.state;
        if idle
            && operation.answered.is_none()
            && !is_enabled(SearchMutant::PlaceUnknownAtOnce)
            && !is_enabled(SearchMutant::DemandUnknown)
        {
            // Placing an unanswered operation that has no effect is pointless, because it may also take effect later,
            // or never.
            return false;
        }
        let bit = PlacedSet::bit(at, self.answered);
        self.placed.insert(bit);
        // An answered operation that changes nothing cannot conflict with another, so placing it now excludes no valid
        // order.
        let at_once = idle || is_enabled(SearchMutant::PlaceWritesAtOnce);
        if !at_once && !self.visit(&after) {
            self.placed.remove(bit);
            return false;
        }
        self.unlink(entry);
        if let Some(answer) = self.answers[at] {
            self.unlink(answer);
            self.open -= 1;
        }
        let before = std::mem::replace(&mut self.state, after);
        self.choices.push(Placement { entry, before, at_once });
        true
    }

    /// Marks the pair of `state` and the placed operations as visited. Returns whether it is new.
    fn visit(&mut self, state: &M::State) -> bool {
        let placed = if is_enabled(SearchMutant::ForgetPlaced) {
            Box::default()
        } else {
            self.placed.key()
        };
        let state = if is_enabled(SearchMutant::ForgetState) {
            M::State::default()
        } else {
            state.clone()
        };
        self.visited.insert((placed, state))
    }

    /// Undoes decisions up to the last one that has an alternative. Returns the list index at which to continue.
    fn backtrack(&mut self) -> Option<usize> {
        loop {
            let choice = self
                .choices
                .pop()
                .filter(|_| !is_enabled(SearchMutant::NeverBacktrack))?;
            let ListEntry::Call(at) = self.marks[choice.entry] else {
                unreachable!("only calls are chosen")
            };
            if let Some(answer) = self.answers[at] {
                self.relink(answer);
                self.open += 1;
            }
            self.relink(choice.entry);
            self.placed.remove(PlacedSet::bit(at, self.answered));
            if !is_enabled(SearchMutant::KeepState) {
                self.state = choice.before;
            }
            if !choice.at_once {
                return Some(self.next[choice.entry]);
            }
        }
    }

    fn unlink(&mut self, entry: usize) {
        let (previous, next) = (self.previous[entry], self.next[entry]);
        self.next[previous] = next;
        self.previous[next] = previous;
    }

    fn relink(&mut self, entry: usize) {
        let (previous, next) = (self.previous[entry], self.next[entry]);
        self.next[previous] = entry;
        self.previous[next] = entry;
    }
}
