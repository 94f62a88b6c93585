//! A search over transitions that is guided by state coverage.
//!
//! The search remembers one run for each abstract state that it has reached. It picks a state that few runs have
//! reached, repeats that state's run up to it, and continues with other faults. So a violation that needs several
//! unlikely faults in a row is approached one fault at a time.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use crate::mutant::Mutant;
use crate::plan::swarm::Plan;
use crate::plan::transitions::Branch;
use crate::random::{Random, RandomStream};
use crate::run::{RunFailure, run};
use crate::world::cluster::{RunSummary, Visit};

/// The share of runs that start from a new seed, per mille.
const NEW_SEED_RATE: u32 = 100;

/// No run branches after this event, because repeating it would take too long.
const LAST_BRANCH_EVENT: u64 = 1_200;

/// The search picks the least visited of some random states. This is their maximum number.
const MAX_TOURNAMENT_SIZE: u64 = 128;

/// The probability that a run replaces the remembered run of a state although it takes longer to reach it, per mille.
const REPLACEMENT_RATE: u32 = 100;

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

/// An abstract state, and a run that reaches it.
struct KnownState {
    schedule: Rc<Schedule>,
    event: u64,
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
        let mut schedule = Schedule::clone(&state.schedule);
        schedule.branches.push(Branch {
            event: state.event,
            seed,
        });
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
                states.push(KnownState {
                    schedule: schedule.clone(),
                    event,
                    runs: 0,
                });
                states.len() - 1
            });
            let known = &mut states[at];
            known.runs += 1;
            if event < known.event || self.random.chance(REPLACEMENT_RATE) {
                (known.schedule, known.event) = (schedule.clone(), event);
            }
        }
    }
}
