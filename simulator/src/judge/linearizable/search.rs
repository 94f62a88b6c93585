//! Searches for a valid order of the operations on one key, using Wing and Gong's algorithm with Lowe's cache.
//!
//! Calls and replies are kept in a linked list, sorted by time. A call may be placed next if no reply precedes it,
//! because a completed operation must be ordered first. Placing an operation unlinks its call and its reply.
//! Backtracking relinks them at their old positions, which works because all later removals have been undone by then.

use std::collections::HashSet;

use crate::judge::linearizable::flaw::{Flaw, flawed};
use crate::judge::linearizable::history::Operation;
use crate::judge::linearizable::model::Model;
use crate::judge::linearizable::placed::Placed;

/// The result of a search.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(super) enum Outcome {
    /// A valid order exists.
    Ordered,
    /// No valid order exists.
    Impossible,
    /// The search exceeded its step limit.
    Undecided,
}

/// A possible state after all answered operations.
pub(super) struct Standing<'a, M: Model> {
    pub(super) state: M::State,
    /// The unanswered operations that have not taken effect yet.
    pub(super) left: Vec<&'a Operation<M>>,
}

/// The index of the sentinel of the circular list.
const HEAD: usize = 0;

#[derive(Copy, Clone)]
enum Mark {
    Head,
    Call(usize),
    Answer,
}

/// A placement that backtracking can undo.
struct Choice<S> {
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
    marks: Vec<Mark>,
    next: Vec<usize>,
    previous: Vec<usize>,
    /// For each operation, the list index of its reply.
    answers: Vec<Option<usize>>,
    state: M::State,
    placed: Placed,
    choices: Vec<Choice<M::State>>,
    entered: HashSet<(Box<[u64]>, M::State)>,
}

impl<'a, M: Model> Search<'a, M> {
    /// Creates a search that starts in `state`.
    pub(super) fn new(state: M::State, operations: &[&'a Operation<M>]) -> Search<'a, M> {
        let mut operations = operations.to_vec();
        if flawed(Flaw::DropUnknown) {
            operations.retain(|operation| operation.answered.is_some());
        }
        operations.sort_by_key(|operation| (operation.answered.is_none(), operation.called));
        let answered = operations.partition_point(|operation| operation.answered.is_some());
        // At equal times calls sort before replies, so operations that only touch count as concurrent.
        let calls = operations.iter().enumerate().map(|(at, op)| (op.called, false, at));
        let answers = operations[..answered].iter().enumerate();
        let mut events: Vec<_> = calls.chain(answers.map(|(at, op)| (op.returned(), true, at))).collect();
        events.sort_unstable();
        let mut marks = vec![Mark::Head];
        let mut places = vec![None; operations.len()];
        for (_, is_answer, at) in events {
            if is_answer {
                places[at] = Some(marks.len());
                marks.push(Mark::Answer);
            } else {
                marks.push(Mark::Call(at));
            }
        }
        let len = marks.len();
        Search {
            placed: Placed::none(answered, operations.len() - answered),
            open: answered,
            operations,
            answered,
            next: (0..len).map(|at| (at + 1) % len).collect(),
            previous: (0..len).map(|at| (at + len - 1) % len).collect(),
            marks,
            answers: places,
            state,
            choices: Vec::new(),
            entered: HashSet::new(),
        }
    }

    /// Searches for a valid order of all answered operations, including unanswered ones where needed. Decrements
    /// `steps`, and gives up when it reaches zero.
    pub(super) fn find(&mut self, steps: &mut u64) -> Outcome {
        self.run(steps, |_| true)
    }

    /// Returns all possible states after the answered operations, or `None` if the step limit is exceeded.
    pub(super) fn ends(&mut self, steps: &mut u64) -> Option<Vec<Standing<'a, M>>> {
        let mut ends = Vec::new();
        let outcome = self.run(steps, |search| {
            let left = (search.answered..search.operations.len())
                .filter(|at| !search.placed.contains(Placed::bit(*at, search.answered)));
            ends.push(Standing {
                state: search.state.clone(),
                left: left.map(|at| search.operations[at]).collect(),
            });
            false
        });
        (outcome == Outcome::Impossible).then_some(ends)
    }

    /// Enumerates valid orders until `enough` accepts one.
    fn run(&mut self, steps: &mut u64, mut enough: impl FnMut(&Self) -> bool) -> Outcome {
        let mut entry = self.next[HEAD];
        loop {
            if self.is_complete() {
                if enough(self) {
                    return Outcome::Ordered;
                }
                match self.take_back() {
                    Some(next) => entry = next,
                    None => return Outcome::Impossible,
                }
            }
            entry = match self.marks[entry] {
                Mark::Call(at) => {
                    if *steps == 0 {
                        return Outcome::Undecided;
                    }
                    *steps -= 1;
                    if self.place(entry, at) {
                        self.next[HEAD]
                    } else {
                        self.next[entry]
                    }
                }
                Mark::Answer if flawed(Flaw::IgnoreRealTime) => self.next[entry],
                Mark::Answer | Mark::Head => match self.take_back() {
                    Some(next) => next,
                    None => return Outcome::Impossible,
                },
            };
        }
    }

    fn is_complete(&self) -> bool {
        self.open == 0 && (!flawed(Flaw::DemandUnknown) || self.next[HEAD] == HEAD)
    }

    /// Places the operation next in the order, if it fits and leads to an unvisited state. Returns whether it was
    /// placed.
    fn place(&mut self, entry: usize, at: usize) -> bool {
        let operation = self.operations[at];
        let reply = operation.reply().filter(|_| !flawed(Flaw::IgnoreReplies));
        let Some(after) = M::step(&self.state, &operation.op, reply) else {
            return false;
        };
        let idle = after == self.state;
        if idle && operation.answered.is_none() && !flawed(Flaw::PlaceUnknownAtOnce) && !flawed(Flaw::DemandUnknown) {
            // The operation could equally have happened later, or never.
            return false;
        }
        let bit = Placed::bit(at, self.answered);
        self.placed.insert(bit);
        // An answered operation that changes nothing cannot conflict with another, so placing it now excludes no valid
        // order.
        let at_once = idle || flawed(Flaw::PlaceWritesAtOnce);
        if !at_once && !self.enter(&after) {
            self.placed.remove(bit);
            return false;
        }
        self.take_out(entry);
        if let Some(answer) = self.answers[at] {
            self.take_out(answer);
            self.open -= 1;
        }
        let before = std::mem::replace(&mut self.state, after);
        self.choices.push(Choice { entry, before, at_once });
        true
    }

    /// Marks the pair of `state` and the placed operations as visited. Returns whether it is new.
    fn enter(&mut self, state: &M::State) -> bool {
        let placed = if flawed(Flaw::ForgetPlaced) {
            Box::default()
        } else {
            self.placed.key()
        };
        let state = if flawed(Flaw::ForgetState) {
            M::State::default()
        } else {
            state.clone()
        };
        self.entered.insert((placed, state))
    }

    /// Undoes decisions up to the last one that has an alternative. Returns the list index at which to continue.
    fn take_back(&mut self) -> Option<usize> {
        loop {
            let choice = self.choices.pop().filter(|_| !flawed(Flaw::NeverBacktrack))?;
            let Mark::Call(at) = self.marks[choice.entry] else {
                unreachable!("only calls are chosen")
            };
            if let Some(answer) = self.answers[at] {
                self.put_back(answer);
                self.open += 1;
            }
            self.put_back(choice.entry);
            self.placed.remove(Placed::bit(at, self.answered));
            if !flawed(Flaw::KeepState) {
                self.state = choice.before;
            }
            if !choice.at_once {
                return Some(self.next[choice.entry]);
            }
        }
    }

    fn take_out(&mut self, entry: usize) {
        let (previous, next) = (self.previous[entry], self.next[entry]);
        self.next[previous] = next;
        self.previous[next] = previous;
    }

    fn put_back(&mut self, entry: usize) {
        let (previous, next) = (self.previous[entry], self.next[entry]);
        self.next[previous] = entry;
        self.previous[next] = entry;
    }
}
