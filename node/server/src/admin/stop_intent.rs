//! A node's intent to stop. It is kept in memory, so that the `synod drain` commands of all nodes see each other even
//! without a quorum.

use std::time::Instant;

use admin_api::drain::{INTENT_LIFETIME, StopIntent};
use parking_lot::Mutex;

/// The last intent, and when it was announced.
#[derive(Default)]
pub(crate) struct IntentCell(Mutex<Option<(StopIntent, Instant)>>);

impl IntentCell {
    /// Records `announced`, if any, and returns the intent in effect at `now`.
    pub(crate) fn update(&self, announced: Option<StopIntent>, now: Instant) -> StopIntent {
        let mut last = self.0.lock();
        if let Some(intent) = announced
            && !matches!(*last, Some((StopIntent::Force, _)))
        {
            *last = Some((intent, now));
        }
        match *last {
            Some((intent, at)) if intent == StopIntent::Force || now.duration_since(at) < INTENT_LIFETIME => intent,
            _ => StopIntent::Run,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_intent_to_stop_lapses_and_a_forced_stop_does_not() {
        let (cell, start) = (IntentCell::default(), Instant::now());
        assert_eq!(cell.update(Some(StopIntent::Stop), start), StopIntent::Stop);
        assert_eq!(cell.update(None, start + INTENT_LIFETIME), StopIntent::Run);
        cell.update(Some(StopIntent::Force), start);
        assert_eq!(cell.update(Some(StopIntent::Stop), start), StopIntent::Force);
        assert_eq!(cell.update(None, start + INTENT_LIFETIME), StopIntent::Force);
    }
}
