//! Simulates concurrent migration processes that follow the source, cut over to the mirror, or abandon it. Each process
//! may stop at any step, and its requests may arrive late or never.

use std::collections::BTreeSet;

use super::*;

/// A request in flight.
#[derive(Clone, Debug)]
enum CutoverRequest {
    Raise(u64),
    Lift(u64),
    Propose(u64, MirrorStep),
}

#[derive(Copy, Clone, Debug)]
enum CutoverEvent {
    /// A process claims the next turn, in order to begin a cutover.
    Start,
    /// A process takes a step, and receives the response.
    Step(usize),
    /// A process takes a step whose request is delayed beyond its timeout.
    Stall(usize),
    /// A delayed request arrives.
    Arrive(usize),
    /// A process reads the mirror's progress, which a later cleanup uses to find obsolete fences.
    ReadProgress,
    RemoveFences,
    Abandon,
    /// A client writes to the source.
    Write,
}

struct CutoverSimulation {
    pair: MirrorFixture,
    fences: BTreeSet<u64>,
    /// For each process: its turn, its next step, and its `Open` step.
    commands: Vec<(u64, SwitchStep, MirrorStep)>,
    delayed: Vec<CutoverRequest>,
    seen_progress: Mirror,
}

impl CutoverSimulation {
    fn after(events: &[CutoverEvent]) -> CutoverSimulation {
        let pair = MirrorFixture::compared();
        let mut world = CutoverSimulation {
            seen_progress: pair.mirror(),
            pair,
            fences: BTreeSet::new(),
            commands: Vec::new(),
            delayed: Vec::new(),
        };
        events.iter().for_each(|event| world.on(*event));
        world
    }

    fn is_open(&self) -> bool {
        !self.pair.target.copying.is_closed()
    }

    fn on(&mut self, event: CutoverEvent) {
        match event {
            CutoverEvent::Start if self.pair.send(claim()).is_ok() => {
                let turn = self.pair.mirror().turn;
                self.commands.push((turn, SwitchStep::Fence, MirrorStep::Report));
            }
            CutoverEvent::Step(index) | CutoverEvent::Stall(index) if !self.commands.is_empty() => {
                self.step(index % self.commands.len(), matches!(event, CutoverEvent::Stall(_)));
            }
            CutoverEvent::Arrive(index) if !self.delayed.is_empty() => {
                let request = self.delayed.remove(index % self.delayed.len());
                self.deliver(request);
            }
            CutoverEvent::ReadProgress => self.seen_progress = self.pair.mirror(),
            CutoverEvent::RemoveFences => self
                .fences
                .retain(|fence| !self.seen_progress.is_obsolete_fence(*fence)),
            CutoverEvent::Abandon => _ = self.pair.send(MirrorStep::Abandon),
            CutoverEvent::Write if self.fences.is_empty() => self.pair.write(&[put("a", 0)]),
            _ => {}
        }
        if self.is_open() {
            assert!(!self.fences.is_empty(), "both stores accept writes");
            self.pair.assert_same();
        }
        let is_told = self.commands.iter().any(|(_, next, _)| *next == SwitchStep::Opened);
        assert!(self.is_open() || !is_told);
    }

    fn step(&mut self, index: usize, is_late: bool) {
        let (turn, next, open) = self.commands[index].clone();
        let request = match next {
            SwitchStep::Fence => CutoverRequest::Raise(turn),
            SwitchStep::Drain => {
                self.commands[index].2 = self.pair.open();
                CutoverRequest::Propose(turn, self.pair.changes(usize::MAX).unwrap_or(MirrorStep::Report))
            }
            SwitchStep::Open => CutoverRequest::Propose(turn, open),
            SwitchStep::Void => CutoverRequest::Propose(turn, claim()),
            SwitchStep::Lift => CutoverRequest::Lift(turn),
            SwitchStep::Opened | SwitchStep::Undone => return,
        };
        let outcome = if is_late {
            self.delayed.push(request);
            SwitchOutcome::Unknown
        } else {
            self.deliver(request)
        };
        self.commands[index].1 = next.after(outcome);
    }

    fn deliver(&mut self, request: CutoverRequest) -> SwitchOutcome {
        let result = match request {
            CutoverRequest::Raise(turn) => Ok(self.fences.insert(turn)),
            CutoverRequest::Lift(turn) => Ok(self.fences.remove(&turn)),
            CutoverRequest::Propose(turn, step) => self.pair.propose(of(SOURCE, turn, step)).map(|()| true),
        };
        result.map_or_else(SwitchOutcome::Refused, |_| SwitchOutcome::Done)
    }
}

fn event() -> impl Strategy<Value = CutoverEvent> {
    prop_oneof![
        6 => Just(CutoverEvent::Start),
        24 => (0..6usize).prop_map(CutoverEvent::Step),
        9 => (0..6usize).prop_map(CutoverEvent::Stall),
        6 => (0..6usize).prop_map(CutoverEvent::Arrive),
        4 => Just(CutoverEvent::ReadProgress),
        4 => Just(CutoverEvent::RemoveFences),
        1 => Just(CutoverEvent::Abandon),
        6 => Just(CutoverEvent::Write),
    ]
}

proptest! {
    #[test]
    fn two_stores_never_take_writes_and_the_next_command_finishes_or_restores(
        events in prop::collection::vec(event(), 0..30),
        gives_up: bool,
    ) {
        let mut world = CutoverSimulation::after(&events);
        while !world.delayed.is_empty() {
            world.on(CutoverEvent::Arrive(0));
        }
        if gives_up {
            [CutoverEvent::Abandon, CutoverEvent::ReadProgress, CutoverEvent::RemoveFences].into_iter().for_each(|event| world.on(event));
            prop_assert!(world.is_open() || world.fences.is_empty());
        } else {
            world.commands.clear();
            [CutoverEvent::Start, CutoverEvent::Step(0), CutoverEvent::Step(0), CutoverEvent::Step(0)].into_iter().for_each(|event| world.on(event));
            prop_assert!(world.is_open() || world.pair.mirror().abandoned);
        }
    }
}

fn a_fence_without_an_answer_does_not_count() {
    use CutoverEvent::{Stall, Start, Step};
    let world = CutoverSimulation::after(&[Start, Stall(0), Step(0), Step(0)]);
    assert_eq!(world.commands[0].1, SwitchStep::Undone);
}

fn the_fence_stays_while_an_open_is_under_way() {
    use CutoverEvent::{Arrive, Stall, Start, Step};
    let voided = CutoverSimulation::after(&[Start, Step(0), Step(0), Stall(0), Step(0), Arrive(0), Step(0)]);
    assert!(!voided.is_open() && voided.fences.is_empty());
    let opened = CutoverSimulation::after(&[Start, Step(0), Step(0), Stall(0), Arrive(0), Step(0)]);
    assert_eq!(opened.commands[0].1, SwitchStep::Opened);
}

fn a_slow_command_does_not_remove_the_fence_of_a_later_switch() {
    use CutoverEvent::{ReadProgress, RemoveFences, Start, Step};
    let world = CutoverSimulation::after(&[
        Start,
        Step(0),
        Start,
        ReadProgress,
        Start,
        Step(2),
        Step(2),
        RemoveFences,
        Step(2),
    ]);
    assert!(world.is_open() && world.fences.len() == 1);
}

#[test]
fn switch_order_holds_and_its_mutants_are_killed() {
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
