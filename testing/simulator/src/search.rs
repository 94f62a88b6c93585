//! A search over transitions that is guided by state coverage.
//!
//! The search remembers a few runs for each abstract state that it has reached. It picks a state that few runs have
//! reached, repeats one of them up to it, and continues with other faults. So a violation that needs several
//! unlikely faults in a row is approached one fault at a time.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use test_common::random::{Random, RandomStream};

use crate::mutant::Mutant;
use crate::plan::swarm::Plan;
use crate::plan::transitions::Branch;
use crate::run::{RunFailure, run};
use crate::world::cluster::{RunSummary, Visit};

/// The share of runs that start from a new seed, per mille.
const NEW_SEED_RATE: u32 = 100;

/// No run branches after this event, because repeating it would take too long.
const LAST_BRANCH_EVENT: u64 = 1_200;

/// The search picks the least visited of some random states. This is their maximum number.
const MAX_TOURNAMENT_SIZE: u64 = 128;

/// How many runs the search remembers for a state, each from another seed. A single run may reach the state in a cluster
/// whose quorums or delays rule out the next step.
const RUNS_PER_STATE: usize = 8;

/// Identifies one run of the search.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// The seed of the plan.
    pub seed: u64,
    /// The branches that the run takes.
    pub branches: Vec<Branch>,
}

impl Schedule {
    /// Returns the plan of the run. It does not depend on the mutant.
    #[must_use]
    pub fn plan(&self, mutant: Option<Mutant>) -> Plan {
        let mut plan = Plan::for_transitions(self.seed, self.branches.clone());
        plan.mutant = mutant;
        plan
    }
}

/// Prints the arguments of `simulate transitions --replay`.
impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.seed)?;
        self.branches.iter().try_for_each(|branch| write!(f, " {branch}"))
    }
}

/// An abstract state, and some runs that reach it.
#[derive(Default)]
struct KnownState {
    /// The runs, each with the event after which it is in this state.
    examples: Vec<(Rc<Schedule>, u64)>,
    /// How many runs have reached the state or branched from it.
    runs: u64,
}

/// The known states of one abstraction. Their number is finite.
#[derive(Default)]
struct Corpus {
    states: Vec<KnownState>,
    positions: BTreeMap<u64, usize>,
}

/// A search in progress. Its seed determines all its runs.
pub struct TransitionSearch {
    random: Random,
    mutant: Option<Mutant>,
    corpora: [Corpus; Visit::ABSTRACTIONS],
}

impl TransitionSearch {
    /// Starts a search that knows no state yet.
    #[must_use]
    pub fn new(seed: u64, mutant: Option<Mutant>) -> TransitionSearch {
        TransitionSearch {
            random: Random::new(seed, RandomStream::Transitions),
            mutant,
            corpora: Default::default(),
        }
    }

    /// Returns the number of abstract states reached so far.
    #[must_use]
    pub fn states(&self) -> usize {
        self.corpora.iter().map(|corpus| corpus.states.len()).sum()
    }

    /// Executes one more run.
    ///
    /// # Errors
    /// The run's schedule and its [`RunFailure`], if it violates a property.
    pub fn run_next(&mut self) -> Result<RunSummary, (Schedule, Box<RunFailure>)> {
        let schedule = self.next_schedule();
        match run(&schedule.plan(self.mutant)) {
            Ok(mut summary) => {
                self.record(&Rc::new(schedule), std::mem::take(&mut summary.visits));
                Ok(summary)
            }
            Err(failure) => Err((schedule, failure)),
        }
    }

    fn next_schedule(&mut self) -> Schedule {
        let random = &mut self.random;
        let seed = random.below(1 << 32);
        let states = &mut self.corpora[random.index(Visit::ABSTRACTIONS)].states;
        if states.is_empty() || random.chance(NEW_SEED_RATE) {
            return Schedule {
                seed,
                branches: Vec::new(),
            };
        }
        let candidates = (0..random.magnitude(4, MAX_TOURNAMENT_SIZE)).map(|_| random.index(states.len()));
        let rarest = candidates.min_by_key(|at| states[*at].runs).unwrap_or_default();
        let state = &mut states[rarest];
        state.runs += 1;
        let (example, event) = random.pick(&state.examples);
        let mut schedule = Schedule::clone(example);
        schedule.branches.push(Branch { event: *event, seed });
        schedule
    }

    fn record(&mut self, schedule: &Rc<Schedule>, mut visits: Vec<Visit>) {
        visits.retain(|visit| visit.event <= LAST_BRANCH_EVENT);
        visits.sort_by_key(|visit| (visit.abstraction, visit.state));
        visits.dedup_by_key(|visit| (visit.abstraction, visit.state));
        for Visit {
            event,
            abstraction,
            state,
        } in visits
        {
            let Corpus { states, positions } = &mut self.corpora[abstraction as usize];
            let at = *positions.entry(state).or_insert_with(|| {
                states.push(KnownState::default());
                states.len() - 1
            });
            let KnownState { examples, runs } = &mut states[at];
            *runs += 1;
            if let Some(same_seed) = examples.iter().position(|(known, _)| known.seed == schedule.seed) {
                if event > examples[same_seed].1 && self.random.chance(700) {
                    // A shorter run is quicker to repeat.
                    continue;
                }
                examples.swap_remove(same_seed);
            } else if examples.len() == RUNS_PER_STATE {
                let [one, other] = [(); 2].map(|()| self.random.index(RUNS_PER_STATE));
                examples.swap_remove(std::cmp::max_by_key(one, other, |at| examples[*at].1));
            }
            examples.push((schedule.clone(), event));
        }
    }
}
