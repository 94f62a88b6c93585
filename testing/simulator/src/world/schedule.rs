//! The event queue, ordered by (time, sequence number), so that simultaneous events keep their insertion order.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::world::clock::TrueTime;

#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd)]
struct HeapKey {
    at: TrueTime,
    sequence: u64,
    place: u32,
}

/// A priority queue of future events.
pub(crate) struct EventQueue<E> {
    heap: BinaryHeap<Reverse<HeapKey>>,
    places: Vec<Option<E>>,
    free: Vec<u32>,
    sequence: u64,
}

impl<E> EventQueue<E> {
    pub(crate) fn new() -> EventQueue<E> {
        EventQueue {
            heap: BinaryHeap::new(),
            places: Vec::new(),
            free: Vec::new(),
            sequence: 0,
        }
    }

    pub(crate) fn push(&mut self, at: TrueTime, event: E) {
        let place = self.free.pop().unwrap_or_else(|| {
            self.places.push(None);
            (self.places.len() - 1) as u32
        });
        self.places[place as usize] = Some(event);
        self.sequence += 1;
        self.heap.push(Reverse(HeapKey {
            at,
            sequence: self.sequence,
            place,
        }));
    }

    /// Returns the time of the next event, or the maximum time if there is none.
    pub(crate) fn next_at(&self) -> TrueTime {
        self.heap.peek().map_or(TrueTime(u64::MAX), |Reverse(key)| key.at)
    }

    /// Returns all pending events, in no particular order.
    pub(crate) fn pending(&self) -> impl Iterator<Item = &E> {
        self.places.iter().flatten()
    }

    pub(crate) fn pop(&mut self) -> Option<(TrueTime, E)> {
        let Reverse(key) = self.heap.pop()?;
        self.free.push(key.place);
        let event = self.places[key.place as usize]
            .take()
            .expect("every key in the heap has an event in its place");
        Some((key.at, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_moments_keep_their_order() {
        let mut schedule = EventQueue::new();
        for (at, event) in [(5, 'b'), (1, 'a'), (5, 'c'), (9, 'e'), (5, 'd')] {
            schedule.push(TrueTime(at), event);
        }
        let mut order = String::new();
        while let Some((_, event)) = schedule.pop() {
            order.push(event);
            if event == 'a' {
                schedule.push(TrueTime(9), 'f');
            }
        }
        assert_eq!(order, "abcdef");
    }
}
