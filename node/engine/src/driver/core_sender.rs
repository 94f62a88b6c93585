//! The way from the journal to the core: the journal stays open while one core ends and the next begins.

use std::sync::{Arc, Mutex, PoisonError};

use paxos::Input;
use tokio::sync::mpsc;

/// Sends to the present core. Clones send to the same one.
#[derive(Clone, Default)]
pub struct CoreSender(Arc<Mutex<Option<mpsc::Sender<Input>>>>);

impl CoreSender {
    /// Switches to this core. The previous one must have ended.
    pub fn connect(&self, core: mpsc::Sender<Input>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(core);
    }

    /// Sends to the core, if there is one. Blocks while its queue is full, so only a thread that may block can call it.
    pub fn send(&self, input: Input) {
        let core = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(core) = &*core {
            // If the channel is closed, the core has ended.
            let _ = core.blocking_send(input);
        }
    }
}
