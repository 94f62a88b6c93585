//! A dense map keyed by slot, which can be trimmed from the front.

use std::collections::VecDeque;

use paxos::Slot;

/// The maximum distance between the last entry and a new one. Only a broken replica produces a larger gap.
const MAX_GAP: u64 = 1 << 20;

/// A map of the slots above `floor`.
#[derive(Clone, Hash, Debug)]
pub(crate) struct SlotMap<T> {
    floor: Slot,
    entries: VecDeque<Option<T>>,
}

impl<T> Default for SlotMap<T> {
    fn default() -> SlotMap<T> {
        SlotMap {
            floor: Slot::ZERO,
            entries: VecDeque::new(),
        }
    }
}

impl<T> SlotMap<T> {
    /// Returns the highest slot that may have an entry.
    pub(crate) fn last(&self) -> Slot {
        self.floor.plus(self.entries.len() as u64)
    }

    fn index(&self, slot: Slot) -> Option<usize> {
        usize::try_from(slot.0.checked_sub(self.floor.0 + 1)?).ok()
    }

    pub(crate) fn at(&self, slot: Slot) -> Option<&T> {
        self.entries.get(self.index(slot)?)?.as_ref()
    }

    /// Returns the possibly empty entry of `slot`, or `None` if the slot is at or below the floor.
    pub(crate) fn entry_mut(&mut self, slot: Slot) -> Option<&mut Option<T>> {
        let index = self.index(slot)?;
        assert!(
            slot.0 <= self.last().0 + MAX_GAP,
            "slot {slot} lies more than {MAX_GAP} above the last slot {}",
            self.last()
        );
        while self.entries.len() <= index {
            self.entries.push_back(None);
        }
        Some(&mut self.entries[index])
    }

    /// Inserts a value. A value at or below the floor is dropped.
    pub(crate) fn put(&mut self, slot: Slot, thing: T) {
        if let Some(entry_mut) = self.entry_mut(slot) {
            *entry_mut = Some(thing);
        }
    }

    /// Removes all slots up to `floor`.
    pub(crate) fn trim(&mut self, floor: Slot) {
        while self.floor < floor {
            self.entries.pop_front();
            self.floor = self.floor.next();
        }
    }

    /// Removes all slots after `last`.
    pub(crate) fn truncate(&mut self, last: Slot) {
        self.entries.truncate(self.index(last.next()).unwrap_or_default());
    }

    /// Returns the occupied slots from `from` to `to`, inclusive, in order.
    pub(crate) fn range(&self, from: Slot, to: Slot) -> impl Iterator<Item = (Slot, &T)> {
        let first = from.max(self.floor.next());
        let last = to.min(self.last());
        (first.0..=last.0).filter_map(move |slot| self.at(Slot(slot)).map(|thing| (Slot(slot), thing)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trims_from_the_front_and_keeps_holes() {
        let mut slots = SlotMap::default();
        slots.put(Slot(2), 'b');
        slots.put(Slot(5), 'e');
        assert_eq!(
            slots.range(Slot::ZERO, Slot(9)).collect::<Vec<_>>(),
            [(Slot(2), &'b'), (Slot(5), &'e')]
        );
        slots.trim(Slot(3));
        slots.put(Slot(1), 'x');
        assert_eq!(
            (slots.at(Slot(2)), slots.at(Slot(1)), slots.at(Slot(5))),
            (None, None, Some(&'e'))
        );
        assert_eq!(slots.last(), Slot(5));
        slots.trim(Slot(8));
        slots.put(Slot(9), 'i');
        assert_eq!(slots.range(Slot(1), Slot(20)).collect::<Vec<_>>(), [(Slot(9), &'i')]);
    }
}
