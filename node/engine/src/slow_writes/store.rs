//! The explanations of a node's recent slow writes, in all keyspaces.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use control::write_path::{ExplainedWrite, PersistentCause};
use parking_lot::Mutex;

use crate::trace_parent::TraceParent;

/// Receives the explanation of a sampled write, with the trace context in which the write ran. It must not block.
pub type SampleObserver = Box<dyn Fn(TraceParent, &ExplainedWrite) + Send + Sync>;

/// The slow writes of a node. Clones share the same data.
#[derive(Clone, Default)]
pub struct SlowWrites(Arc<Shared>);

#[derive(Default)]
struct Shared {
    recent: Mutex<VecDeque<ExplainedWrite>>,
    persistent: Mutex<Vec<PersistentCause>>,
    observer: OnceLock<SampleObserver>,
}

impl SlowWrites {
    /// Returns the last explanations of slow writes, oldest first.
    #[must_use]
    pub fn recent(&self) -> Vec<ExplainedWrite> {
        self.0.recent.lock().iter().cloned().collect()
    }

    /// Returns the causes that persist now.
    #[must_use]
    pub fn persistent(&self) -> Vec<PersistentCause> {
        self.0.persistent.lock().clone()
    }

    /// Has the writes with a sampled trace context explained, even if they are fast. Only the first call has an effect.
    pub fn observe_samples(&self, observer: SampleObserver) {
        let _ = self.0.observer.set(observer);
    }
}
