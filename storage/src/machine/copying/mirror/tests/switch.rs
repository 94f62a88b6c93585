//! Concurrent migration processes that switch, follow and abandon a mirror. Each may stop at any step, and its requests
//! may arrive late or never.

use std::collections::BTreeSet;

use super::*;

/// A request in flight.
#[derive(Clone, Debug)]
enum Request {
    Raise(u64),
    Lift(u64),
    Propose(u64, MirrorStep),
}

#[derive(Copy, Clone, Debug)]
enum Event {
    /// A process claims the next turn, in order to switch.
    Start,
    /// A process takes a step, and receives the response.
    Step(usize),
    /// A process takes a step whose request is delayed beyond its timeout.
    Stall(usize),
    /// A delayed request arrives.
    Arrive(usize),
    /// A process reads the mirror's progress, which a later cleanup uses to find obsolete fences.
    Look,
    Tidy,
    Abandon,
    /// A client writes to the source.
    Write,
}

struct World {
    pair: Pair,
    fences: BTreeSet<u64>,
    /// For each process: its turn, its next step, and its `Open` step.
    commands: Vec<(u64, Switch, MirrorStep)>,
    delayed: Vec<Request>,
    looked: Mirror,
}

impl World {
    fn after(events: &[Event]) -> World {
        let pair = Pair::compared();
        let mut world = World {
            looked: pair.mirror(),
            pair,
            fences: BTreeSet::new(),
            commands: Vec::new(),
            delayed: Vec::new(),
        };
        events.iter().for_each(|event| world.on(*event));
        world
    }

    fn is_open(&self) -> bool {
        !self.pair.new.copying.is_closed()
    }

    fn on(&mut self, event: Event) {
        match event {
            Event::Start if self.pair.take(claim()).is_ok() => {
                let turn = self.pair.mirror().turn;
                self.commands.push((turn, Switch::Fence, MirrorStep::Report));
            }
            Event::Step(index) | Event::Stall(index) if !self.commands.is_empty() => {
                self.step(index % self.commands.len(), matches!(event, Event::Stall(_)));
            }
            Event::Arrive(index) if !self.delayed.is_empty() => {
                let request = self.delayed.remove(index % self.delayed.len());
                self.deliver(request);
            }
            Event::Look => self.looked = self.pair.mirror(),
            Event::Tidy => self.fences.retain(|fence| !self.looked.has_outlived(*fence)),
            Event::Abandon => _ = self.pair.take(MirrorStep::Abandon),
            Event::Write if self.fences.is_empty() => self.pair.write(&[put("a", 0)]),
            _ => {}
        }
        if self.is_open() {
            assert!(!self.fences.is_empty(), "both stores accept writes");
            self.pair.assert_same();
        }
        let is_told = self.commands.iter().any(|(_, next, _)| *next == Switch::Opened);
        assert!(self.is_open() || !is_told);
    }

    fn step(&mut self, index: usize, is_late: bool) {
        let (turn, next, open) = self.commands[index].clone();
        let request = match next {
            Switch::Fence => Request::Raise(turn),
            Switch::Drain => {
                self.commands[index].2 = self.pair.open();
                Request::Propose(turn, self.pair.changes(usize::MAX).unwrap_or(MirrorStep::Report))
            }
            Switch::Open => Request::Propose(turn, open),
            Switch::Void => Request::Propose(turn, claim()),
            Switch::Lift => Request::Lift(turn),
            Switch::Opened | Switch::Undone => return,
        };
        let outcome = if is_late {
            self.delayed.push(request);
            Outcome::Unknown
        } else {
            self.deliver(request)
        };
        self.commands[index].1 = next.after(outcome);
    }

    fn deliver(&mut self, request: Request) -> Outcome {
        let result = match request {
            Request::Raise(turn) => Ok(self.fences.insert(turn)),
            Request::Lift(turn) => Ok(self.fences.remove(&turn)),
            Request::Propose(turn, step) => self.pair.propose(of(SOURCE, turn, step)).map(|()| true),
        };
        result.map_or_else(Outcome::Refused, |_| Outcome::Done)
    }
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        6 => Just(Event::Start),
        24 => (0..6usize).prop_map(Event::Step),
        9 => (0..6usize).prop_map(Event::Stall),
        6 => (0..6usize).prop_map(Event::Arrive),
        4 => Just(Event::Look),
        4 => Just(Event::Tidy),
        1 => Just(Event::Abandon),
        6 => Just(Event::Write),
    ]
}

proptest! {
    #[test]
    fn two_stores_never_take_writes_and_the_next_command_finishes_or_restores(
        events in prop::collection::vec(event(), 0..30),
        gives_up: bool,
    ) {
        let mut world = World::after(&events);
        while !world.delayed.is_empty() {
            world.on(Event::Arrive(0));
        }
        if gives_up {
            [Event::Abandon, Event::Look, Event::Tidy].into_iter().for_each(|event| world.on(event));
            prop_assert!(world.is_open() || world.fences.is_empty());
        } else {
            world.commands.clear();
            [Event::Start, Event::Step(0), Event::Step(0), Event::Step(0)].into_iter().for_each(|event| world.on(event));
            prop_assert!(world.is_open() || world.pair.mirror().abandoned);
        }
    }
}

fn a_fence_without_an_answer_does_not_count() {
    use Event::{Stall, Start, Step};
    let world = World::after(&[Start, Stall(0), Step(0), Step(0)]);
    assert_eq!(world.commands[0].1, Switch::Undone);
}

fn the_fence_stays_while_an_open_is_under_way() {
    use Event::{Arrive, Stall, Start, Step};
    let voided = World::after(&[Start, Step(0), Step(0), Stall(0), Step(0), Arrive(0), Step(0)]);
    assert!(!voided.is_open() && voided.fences.is_empty());
    let opened = World::after(&[Start, Step(0), Step(0), Stall(0), Arrive(0), Step(0)]);
    assert_eq!(opened.commands[0].1, Switch::Opened);
}

fn a_slow_command_does_not_remove_the_fence_of_a_later_switch() {
    use Event::{Look, Start, Step, Tidy};
    let world = World::after(&[Start, Step(0), Start, Look, Start, Step(2), Step(2), Tidy, Step(2)]);
    assert!(world.is_open() && world.fences.len() == 1);
}

#[test]
fn the_order_of_a_switch_holds_and_its_mutants_die() {
    mutant::assert_killed(&[
        (
            StorageMutant::FenceAssumed,
            a_fence_without_an_answer_does_not_count,
            "both stores accept writes",
        ),
        (
            StorageMutant::LiftedFirst,
            the_fence_stays_while_an_open_is_under_way,
            "both stores accept writes",
        ),
        (
            StorageMutant::FenceShared,
            a_slow_command_does_not_remove_the_fence_of_a_later_switch,
            "both stores accept writes",
        ),
    ]);
}
