//! The channel from the journal to the core. The journal stays open while one core is replaced by the next.

use std::sync::{Arc, Mutex, PoisonError};

use paxos::effect::Input;
use tokio::sync::mpsc;

/// A sender to the current core. All clones send to the same core.
#[derive(Clone, Default)]
pub struct CoreSender(Arc<Mutex<Option<mpsc::Sender<Input>>>>);

impl CoreSender {
    /// Switches to a new core. The previous core must have stopped.
    pub fn connect(&self, core: mpsc::Sender<Input>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(core);
    }

    /// Sends to the core, if there is one. Blocks while its queue is full, so only a thread that may block can call it.
    pub fn send(&self, input: Input) {
        let core = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(core) = &*core {
            // A closed channel means that the core has stopped.
            let _ = core.blocking_send(input);
        }
    }
}
