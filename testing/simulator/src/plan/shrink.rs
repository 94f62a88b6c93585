//! Shrinks a failed run: removes parts of its plan for as long as the run still violates the same property.
//!
//! The shrinker first tries the reductions that change the whole run (nodes, clients, requests, network profile), then
//! whole kinds of faults, then individual faults (halves, quarters and so on, as in delta debugging), and finally the
//! length of the fault phase. It undoes any reduction after which the failure disappears. The seed never changes.

use crate::plan::fault_scheduler::FaultKind;
use crate::plan::reduction::Reduction;
use crate::plan::swarm::Plan;
use crate::run::{RunFailure, find_violation, run};
use crate::verification::checker::Property;

/// The result of shrinking a failed run.
#[derive(Clone, Debug)]
pub struct ShrunkFailure {
    /// The removed parts.
    pub reduction: Reduction,
    /// The failure of the reduced run.
    pub failure: Box<RunFailure>,
    /// The number of runs that shrinking took.
    pub runs: u64,
}

struct Shrinker<'p, More> {
    plan: &'p Plan,
    property: Property,
    more: More,
    best: Reduction,
    events: u64,
    faults: u64,
    runs: u64,
}

/// Shrinks a failed run for as long as `more` returns true. Returns `None` if nothing could be removed.
pub fn shrink(plan: &Plan, failure: &RunFailure, more: impl FnMut() -> bool) -> Option<ShrunkFailure> {
    let mut shrinker = Shrinker {
        plan,
        property: failure.violation.property,
        more,
        best: Reduction::default(),
        events: failure.events,
        faults: failure.faults,
        runs: 0,
    };
    shrinker.simplify();
    shrinker.drop_kinds();
    shrinker.drop_faults();
    shrinker.shorten();
    let Shrinker {
        mut best, runs, events, ..
    } = shrinker;
    if plan.events > events && best.events.is_some_and(|left| left > events) {
        // The run fails before the fault phase ends, so the limit is redundant.
        best.events = None;
    }
    if best == Reduction::default() {
        return None;
    }
    let failure = run(&best.apply(plan)).err()?;
    Some(ShrunkFailure {
        reduction: best,
        failure,
        runs,
    })
}

impl<More: FnMut() -> bool> Shrinker<'_, More> {
    /// Applies `change` to the best reduction so far and runs the result. The change is kept if the same property still
    /// fails within twice the previous number of events. Returns whether it was kept.
    fn try_reduction(&mut self, change: impl FnOnce(&mut Reduction)) -> bool {
        let mut reduction = self.best.clone();
        change(&mut reduction);
        if reduction == self.best || !(self.more)() {
            return false;
        }
        let mut plan = reduction.apply(self.plan);
        plan.events = plan.events.min(self.events * 2);
        reduction.events = Some(plan.events).filter(|events| *events < self.plan.events);
        self.runs += 1;
        match find_violation(&plan) {
            Some((property, events, faults)) if property == self.property => {
                (self.best, self.events, self.faults) = (reduction, events, faults);
                true
            }
            _ => false,
        }
    }

    fn simplify(&mut self) {
        for nodes in 3..self.plan.nodes() {
            if self.try_reduction(|reduction| reduction.nodes = Some(nodes)) {
                break;
            }
        }
        let all: Vec<FaultKind> = self.plan.faults.every.keys().copied().collect();
        self.try_reduction(|reduction| reduction.without.extend(all));
        self.try_reduction(|reduction| reduction.fair = true);
        self.try_reduction(|reduction| reduction.steady = true);
        self.try_reduction(|reduction| reduction.plain = true);
        for clients in [1, 2, 4, 8] {
            if clients < self.plan.load.clients && self.try_reduction(|reduction| reduction.clients = Some(clients)) {
                break;
            }
        }
    }

    fn drop_kinds(&mut self) {
        for kind in self.plan.faults.every.keys() {
            self.try_reduction(|reduction| {
                reduction.without.insert(*kind);
            });
        }
    }

    fn drop_faults(&mut self) {
        let mut size = self.faults;
        while size > 0 {
            let mut first = 1;
            while first <= self.faults {
                let last = (first + size - 1).min(self.faults);
                self.try_reduction(|reduction| reduction.omitted.extend(first..=last));
                first = last + 1;
            }
            size /= 2;
        }
        // Faults after the failure do not matter.
        let faults = self.faults;
        self.best.omitted.retain(|number| *number <= faults);
    }

    fn shorten(&mut self) {
        let mut events = self.events / 2;
        while events > 10 && self.try_reduction(|reduction| reduction.events = Some(events)) {
            events /= 2;
        }
    }
}
