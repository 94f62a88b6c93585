//! A breadth-first search that visits each state once, so the first violation that it finds has a shortest path.

use std::collections::{BTreeSet, HashSet, VecDeque};

use crate::explorer::bounds::{Bounds, BoundsError};
use crate::explorer::fingerprint::{ByPrint, Print};
use crate::explorer::rules::{Next, Rules};
use crate::explorer::story;
use crate::explorer::world::{Action, World};
use crate::judge::checker::Violation;
use crate::judge::coverage::Counts;
use crate::mutant::Mutant;

/// The reason why an exploration ended.
#[derive(Clone, Debug)]
pub enum Ending {
    /// Every state within the bounds was visited, and none violates a property.
    Exhausted,
    /// A state violates a property.
    Violated(Violation, Vec<String>),
    /// The search is incomplete because it reached the depth limit.
    TooDeep,
    /// The search is incomplete because it reached the state limit.
    TooMany,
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
    /// How often each [`CoverageGoal`](super::CoverageGoal) was reached, counted over distinct pairs of a history and a
    /// node transition.
    pub reached: Counts,
    /// Every distinct assignment of chosen values and ballots to slots, as text.
    pub outcomes: BTreeSet<String>,
    /// How often the mutated code ran.
    pub asked: u64,
    /// The reason why the exploration ended.
    pub ending: Ending,
}

/// For each state, the parent state and the action by which the search first reached it.
#[derive(Default)]
struct Paths(Vec<(u32, Action)>);

impl Paths {
    /// Returns the actions that lead to `state` from the initial state, which has number 0.
    fn to(&self, mut state: u32) -> Vec<Action> {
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
struct Waiting {
    world: World,
    number: u32,
    depth: u32,
}

/// Explores all states within `bounds`. Calls `should_continue` periodically with the number of distinct states and the
/// current depth, and stops if it returns false.
///
/// # Errors
/// [`BoundsError`] if the bounds are invalid.
pub fn explore(bounds: &Bounds, mut go_on: impl FnMut(u64, u32) -> bool) -> Result<Exploration, BoundsError> {
    let mut rules = Rules::new(bounds)?;
    Mutant::set(bounds.mutant);
    let start = rules.start();
    let mut seen: HashSet<Print, ByPrint> = HashSet::default();
    seen.insert(start.print());
    let mut paths = Paths::default();
    let mut waiting = VecDeque::from([Waiting {
        world: start.clone(),
        number: 0,
        depth: 0,
    }]);
    let (mut steps, mut deepest, mut explored) = (0, 0, 0_u64);
    let mut ending = Ending::Exhausted;
    'search: while let Some(Waiting { world, number, depth }) = waiting.pop_front() {
        deepest = depth;
        explored += 1;
        if explored.is_multiple_of(1 << 14) && !go_on(seen.len() as u64, depth) {
            ending = Ending::Stopped;
            break;
        }
        if bounds.depth.is_some_and(|limit| depth >= limit) {
            ending = Ending::TooDeep;
            continue;
        }
        for action in rules.actions(&world) {
            steps += 1;
            match rules.next(&world, action) {
                Next::Nowhere => {}
                Next::World(world) => {
                    if !seen.insert(world.print()) {
                        continue;
                    }
                    if seen.len() as u64 > u64::from(bounds.states) {
                        ending = Ending::TooMany;
                        break 'search;
                    }
                    paths.0.push((number, action));
                    waiting.push_back(Waiting {
                        world,
                        number: paths.0.len() as u32,
                        depth: depth + 1,
                    });
                }
                Next::Violated(violation) => {
                    deepest = depth + 1;
                    let mut actions = paths.to(number);
                    actions.push(action);
                    let lines = story::tell(&mut rules, &start, &actions);
                    ending = Ending::Violated(violation, lines);
                    break 'search;
                }
            }
        }
    }
    let asked = Mutant::asked();
    Mutant::set(None);
    Ok(Exploration {
        states: seen.len() as u64,
        steps,
        depth: deepest,
        node_states: rules.nodes.len(),
        messages: rules.messages.len(),
        outcomes: rules.outcomes(),
        reached: rules.reached,
        asked,
        ending,
    })
}
