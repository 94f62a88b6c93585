//! Shrinks a failed run while the same property keeps failing.
//!
//! The shrinker first tries the reductions that change the whole run (nodes, clients, requests, network profile), then
//! whole kinds of faults, then individual faults (halves, quarters and so on, as in delta debugging), and finally the
//! length of the fault phase. It undoes any reduction after which the failure disappears. The seed never changes.

use crate::judge::checker::Property;
use crate::plan::adversary::FaultKind;
use crate::plan::reduction::Reduction;
use crate::plan::swarm::Plan;
use crate::run::{Failure, fails, run};

/// The result of shrinking a failed run.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The removed parts.
    pub reduction: Reduction,
    /// The failure of the reduced run.
    pub failure: Box<Failure>,
    /// The number of runs that shrinking took.
    pub runs: u64,
}

struct Shrinker<'p, More> {
    plan: &'p Plan,
    property: Property,
    more: More,
    best: Reduction,
    events: u64,
    strikes: u64,
    runs: u64,
}

/// Shrinks a failed run for as long as `more` returns true. Returns `None` if nothing could be removed.
pub fn shrink(plan: &Plan, failure: &Failure, more: impl FnMut() -> bool) -> Option<Shrunk> {
    let mut shrinker = Shrinker {
        plan,
        property: failure.violation.property,
        more,
        best: Reduction::default(),
        events: failure.events,
        strikes: failure.strikes,
        runs: 0,
    };
    shrinker.simplify();
    shrinker.drop_kinds();
    shrinker.drop_strikes();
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
    Some(Shrunk {
        reduction: best,
        failure,
        runs,
    })
}

impl<More: FnMut() -> bool> Shrinker<'_, More> {
    /// Keeps a reduction if the same property still fails within twice as many events. Returns whether it was kept.
    fn step(&mut self, change: impl FnOnce(&mut Reduction)) -> bool {
        let mut reduction = self.best.clone();
        change(&mut reduction);
        if reduction == self.best || !(self.more)() {
            return false;
        }
        let mut plan = reduction.apply(self.plan);
        plan.events = plan.events.min(self.events * 2);
        reduction.events = Some(plan.events).filter(|events| *events < self.plan.events);
        self.runs += 1;
        match fails(&plan) {
            Some((property, events, strikes)) if property == self.property => {
                (self.best, self.events, self.strikes) = (reduction, events, strikes);
                true
            }
            _ => false,
        }
    }

    fn simplify(&mut self) {
        for nodes in 3..self.plan.nodes() {
            if self.step(|reduction| reduction.nodes = Some(nodes)) {
                break;
            }
        }
        let all: Vec<FaultKind> = self.plan.faults.every.keys().copied().collect();
        self.step(|reduction| reduction.without.extend(all));
        self.step(|reduction| reduction.fair = true);
        self.step(|reduction| reduction.steady = true);
        self.step(|reduction| reduction.plain = true);
        for clients in [1, 2, 4, 8] {
            if clients < self.plan.load.clients && self.step(|reduction| reduction.clients = Some(clients)) {
                break;
            }
        }
    }

    fn drop_kinds(&mut self) {
        for kind in self.plan.faults.every.keys() {
            self.step(|reduction| {
                reduction.without.insert(*kind);
            });
        }
    }

    fn drop_strikes(&mut self) {
        let mut size = self.strikes;
        while size > 0 {
            let mut first = 1;
            while first <= self.strikes {
                let last = (first + size - 1).min(self.strikes);
                self.step(|reduction| reduction.omitted.extend(first..=last));
                first = last + 1;
            }
            size /= 2;
        }
        // Faults after the failure do not matter.
        let strikes = self.strikes;
        self.best.omitted.retain(|number| *number <= strikes);
    }

    fn shorten(&mut self) {
        let mut events = self.events / 2;
        while events > 10 && self.step(|reduction| reduction.events = Some(events)) {
            events /= 2;
        }
    }
}
