//! K7: the time by which leases expire.
//!
//! A keep-alive waits until all earlier entries are applied (K2), which takes seconds after a large deletion. So this
//! clock does not pass the time at which the oldest unapplied entry was chosen. Afterwards it catches up gradually,
//! because further keep-alives may be queued behind those that have waited.

use std::collections::VecDeque;

use paxos::{Slot, Time};

use super::lease_table::PAUSE_THRESHOLD;

/// How many times faster than real time the clock runs while it is behind.
const CATCH_UP_SPEED: u32 = 2;

/// A clock that is never ahead of the node's, so it can only delay an expiry (K1).
pub(super) struct ExpiryClock {
    /// The entries in the applier's queue, with the times at which they entered it.
    unapplied: VecDeque<(Slot, Time)>,
    reading: Time,
    read_at: Time,
}

impl ExpiryClock {
    pub(super) fn new(now: Time) -> ExpiryClock {
        ExpiryClock {
            unapplied: VecDeque::new(),
            reading: now,
            read_at: now,
        }
    }

    pub(super) fn on_chosen(&mut self, now: Time, slot: Slot) {
        self.unapplied.push_back((slot, now));
    }

    pub(super) fn on_applied(&mut self, applied: Slot) {
        while self.unapplied.pop_front_if(|(slot, _)| *slot <= applied).is_some() {}
    }

    pub(super) fn read(&mut self, now: Time) -> Time {
        let limit = self.unapplied.front().map_or(now, |(_, chosen_at)| now.min(*chosen_at));
        let elapsed = now.since(self.read_at);
        self.reading = limit.min(self.reading + elapsed * CATCH_UP_SPEED);
        self.read_at = now;
        // The lessor must see a pause of the process, so that it starts its grace period.
        if elapsed > PAUSE_THRESHOLD { now } else { self.reading }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_stops_while_an_entry_is_applied_and_then_catches_up() {
        let mut clock = ExpiryClock::new(Time(0));
        assert_eq!(clock.read(Time(10)), Time(10));
        clock.on_chosen(Time(11), Slot(1));
        assert_eq!([12, 13, 14].map(|now| clock.read(Time(now)).0), [11; 3]);
        clock.on_applied(Slot(1));
        assert_eq!([15, 16, 17, 18].map(|now| clock.read(Time(now)).0), [13, 15, 17, 18]);
    }

    #[test]
    fn an_unapplied_entry_does_not_hide_a_pause_of_the_process() {
        let mut clock = ExpiryClock::new(Time(0));
        clock.on_chosen(Time(1), Slot(1));
        let resumed = Time(0) + PAUSE_THRESHOLD * 2;
        assert_eq!(clock.read(resumed), resumed);
        assert_eq!(clock.read(resumed), Time(1));
    }

    #[test]
    fn an_applier_that_is_never_idle_does_not_stop_the_clock() {
        let mut clock = ExpiryClock::new(Time(0));
        for now in 1..=100_u64 {
            clock.on_chosen(Time(now), Slot(now));
            clock.on_applied(Slot(now.saturating_sub(5)));
            assert!(clock.read(Time(now)).0 + 5 > now);
        }
    }
}
