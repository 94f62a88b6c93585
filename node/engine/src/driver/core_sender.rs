//! The channel from the journal to the core. The journal stays open while one core is replaced by the next.

use std::sync::Arc;

use parking_lot::Mutex;
use paxos::effect::Input;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

/// A sender to the current core. All clones send to the same core.
#[derive(Clone, Default)]
pub struct CoreSender(Arc<Mutex<Option<mpsc::Sender<Input>>>>);

impl CoreSender {
    /// Switches to a new core. The previous core must have stopped.
    pub fn connect(&self, core: mpsc::Sender<Input>) {
        *self.0.lock() = Some(core);
    }

    /// Sends to the core, if there is one. Blocks while its queue is full, so only a thread that may block can call it.
    pub fn send(&self, input: Input) {
        let core = self.0.lock();
        if let Some(core) = &*core {
            // A closed channel means that the core has stopped.
            send_blocking(core, input);
        }
    }
}

/// Sends an input from outside the runtime, and blocks while the queue is full. Returns whether the core is running.
pub(super) fn send_blocking(core: &mpsc::Sender<Input>, input: Input) -> bool {
    // The queue is rarely full, and `blocking_send` always builds and moves a future.
    match core.try_send(input) {
        Ok(()) => true,
        Err(TrySendError::Full(input)) => core.blocking_send(input).is_ok(),
        Err(TrySendError::Closed(_)) => false,
    }
}
