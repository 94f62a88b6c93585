//! Keeps garbage collection from removing the versions that deferred reads need (X5), or a series of pinned reads.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::machine::mutant::{StorageMutant, mutated};

/// A compacted revision. While the pin exists, no later compaction is collected.
pub(super) type CompactionPin = Arc<i64>;

/// The applier's newest pin, with which it needs the lock only once per compaction. It pins nothing itself.
pub(super) type CachedPin = Weak<i64>;

/// The pins of one state. A pin is in use while it has an owner besides this list.
#[derive(Default)]
pub(in crate::machine) struct CompactionPins(Mutex<Vec<CompactionPin>>);

impl CompactionPins {
    fn lock(&self) -> MutexGuard<'_, Vec<CompactionPin>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Pins the current compacted revision. The applier calls this before it publishes a later one.
    pub(super) fn pin(&self, compacted: i64, cached: &mut CachedPin) -> CompactionPin {
        cached.upgrade().filter(|pin| **pin == compacted).unwrap_or_else(|| {
            let (pin, mut pins) = (Arc::new(compacted), self.lock());
            pins.retain(is_used);
            pins.push(pin.clone());
            *cached = Arc::downgrade(&pin);
            pin
        })
    }

    /// Pins the compacted revision that `published` returns, on any thread. It is read under the lock, so a garbage
    /// collection that has missed the pin has an earlier target, or the same.
    pub(super) fn pin_published(&self, published: impl FnOnce() -> i64) -> CompactionPin {
        let mut pins = self.lock();
        // The applier may begin to use its cached pin at any time, without the lock.
        pins.retain(|pin| Arc::weak_count(pin) > 0 || is_used(pin));

        let pin = Arc::new(published());
        pins.push(pin.clone());
        pin
    }

    pub(super) fn has_issued(&self, pin: &CompactionPin) -> bool {
        self.lock().iter().any(|own| Arc::ptr_eq(own, pin))
    }

    /// Returns the newest compaction that may be collected, given the published one.
    pub(in crate::machine) fn collectable(&self, compacted: i64) -> i64 {
        match self.lock().iter().filter(|pin| is_used(pin)).min() {
            Some(pin) if !mutated(StorageMutant::PinIgnored) => compacted.min(**pin),
            _ => compacted,
        }
    }
}

fn is_used(pin: &CompactionPin) -> bool {
    Arc::strong_count(pin) > 1
}
