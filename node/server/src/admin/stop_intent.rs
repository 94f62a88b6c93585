//! A node's intent to stop. It is kept in memory, so that the `synod drain` commands of all nodes see each other even
//! without a quorum.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

/// [`StopIntent::Stop`] expires unless it is renewed within this time, because the waiting command may have been
/// interrupted.
pub const INTENT_LIFETIME: Duration = Duration::from_secs(30);

/// What is about to happen to a node.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StopIntent {
    /// The node keeps running, or restarts.
    #[default]
    Run,
    /// The node waits for a maintenance permit in order to stop, and may not come back.
    Stop,
    /// An administrator has told the node to stop without a permit. Like a drain, this lasts until the node restarts.
    Force,
}

/// The last intent, and when it was announced.
#[derive(Default)]
pub(crate) struct IntentCell(Mutex<Option<(StopIntent, Instant)>>);

impl IntentCell {
    /// Records `announced`, if any, and returns the intent in effect at `now`.
    pub(crate) fn update(&self, announced: Option<StopIntent>, now: Instant) -> StopIntent {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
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
