//! A breadth-first search that visits each state once, so the first violation that it finds has a shortest path.

use std::collections::{BTreeSet, HashSet, VecDeque};

use crate::explorer::bounds::{Bounds, BoundsError};
use crate::explorer::fingerprint::{BuildIdentityHasher, Fingerprint};
use crate::explorer::state::{Action, GlobalState};
use crate::explorer::transcript;
use crate::explorer::transitions::{StepResult, TransitionTable};
use crate::mutant::Mutant;
use crate::verification::checker::Violation;
use crate::verification::coverage::Counts;

/// The reason why an exploration ended.
#[derive(Clone, Debug)]
pub enum SearchOutcome {
    /// Every state within the bounds was visited, and none violates a property.
    Exhausted,
    /// A state violates a property.
    Violated(Violation, Vec<String>),
    /// The search is incomplete because it reached the depth limit.
    TooDeep,
    /// The search is incomplete because it reached the state limit.
    TooManyStates,
    /// The search is incomplete because the caller stopped it.
    Stopped,
}

/// The result of an exploration.
#[derive(Clone, Debug)]
pub struct Exploration {
    /// The number of distinct states.
    pub states: u64,
    /// The number of steps taken, including those that led to a known state.
    pub steps: u64,
    /// The number of steps from the initial state to the deepest one.
    pub depth: u32,
    /// The number of distinct states of individual nodes.
    pub node_states: usize,
    /// The number of distinct messages.
    pub messages: usize,
    /// How often each [`CoverageGoal`](super::CoverageGoal) was reached. A node transition is counted once for each
    /// distinct history to which it was applied.
    pub reached: Counts,
    /// The distinct outcomes, as text. An outcome lists the chosen value and its ballot for each slot.
    pub outcomes: BTreeSet<String>,
    /// How often the mutated code ran.
    pub mutant_hits: u64,
    /// The reason why the exploration ended.
    pub ending: SearchOutcome,
}

/// For each state, the parent state and the action by which the search first reached it.
#[derive(Default)]
struct ParentTable(Vec<(u32, Action)>);

impl ParentTable {
    /// Returns the actions that lead to `state` from the initial state, which has number 0.
    fn path_to(&self, mut state: u32) -> Vec<Action> {
        let mut actions = Vec::new();
        while let Some(before) = state.checked_sub(1) {
            let (from, action) = self.0[before as usize];
            actions.push(action);
            state = from;
        }
        actions.reverse();
        actions
    }
}

/// A state that waits to be explored.
struct QueuedState {
    world: GlobalState,
    number: u32,
    depth: u32,
}

/// Explores all states within `bounds`. Calls `should_continue` periodically with the number of distinct states and the
/// current depth, and stops if it returns false.
///
/// # Errors
/// [`BoundsError`] if the bounds are invalid.
pub fn explore(bounds: &Bounds, mut should_continue: impl FnMut(u64, u32) -> bool) -> Result<Exploration, BoundsError> {
    let mut rules = TransitionTable::new(bounds)?;
    Mutant::enable(bounds.mutant);
    let start = rules.start();
    let mut seen: HashSet<Fingerprint, BuildIdentityHasher> = HashSet::default();
    seen.insert(start.fingerprint());
    let mut paths = ParentTable::default();
    let mut waiting = VecDeque::from([QueuedState {
        world: start.clone(),
        number: 0,
        depth: 0,
    }]);
    let (mut steps, mut deepest, mut explored) = (0, 0, 0_u64);
    let mut ending = SearchOutcome::Exhausted;
    'search: while let Some(QueuedState { world, number, depth }) = waiting.pop_front() {
        deepest = depth;
        explored += 1;
        if explored.is_multiple_of(1 << 14) && !should_continue(seen.len() as u64, depth) {
            ending = SearchOutcome::Stopped;
            break;
        }
        if bounds.depth.is_some_and(|limit| depth >= limit) {
            ending = SearchOutcome::TooDeep;
            continue;
        }
        for action in rules.actions(&world) {
            steps += 1;
            match rules.next(&world, action) {
                StepResult::Disabled => {}
                StepResult::World(world) => {
                    if !seen.insert(world.fingerprint()) {
                        continue;
                    }
                    if seen.len() as u64 > u64::from(bounds.states) {
                        ending = SearchOutcome::TooManyStates;
                        break 'search;
                    }
                    paths.0.push((number, action));
                    waiting.push_back(QueuedState {
                        world,
                        number: paths.0.len() as u32,
                        depth: depth + 1,
                    });
                }
                StepResult::Violated(violation) => {
                    deepest = depth + 1;
                    let mut actions = paths.path_to(number);
                    actions.push(action);
                    let lines = transcript::format_path(&mut rules, &start, &actions);
                    ending = SearchOutcome::Violated(violation, lines);
                    break 'search;
                }
            }
        }
    }
    let mutant_hits = Mutant::hits();
    Mutant::enable(None);
    Ok(Exploration {
        states: seen.len() as u64,
        steps,
        depth: deepest,
        node_states: rules.nodes.len(),
        messages: rules.messages.len(),
        outcomes: rules.outcomes(),
        reached: rules.reached,
        mutant_hits,
        ending,
    })
}
