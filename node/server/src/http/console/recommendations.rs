//! The planner's recommendations, which take seconds for a large cluster. All requests share one search.

use std::sync::Arc;
use std::time::Duration;

use quorum::planner::PlanError;
use quorum::{Epoch, NodeId, SystemSpec};
use tokio::sync::Semaphore;

use super::compute::{ComputeError, ComputeQueue, MAX_QUEUED};
use super::prediction::PlannerInput;
use super::shared_fetch::{Freshness, SharedFetch};

const FRESHNESS: Freshness = Freshness {
    max_age: Duration::from_secs(60),
    max_wait: Duration::from_secs(100),
};

/// Runs the planner, and keeps its last result.
pub(super) struct Recommender {
    last: SharedFetch<Recommendations>,
    waiting: Semaphore,
}

/// The result of one search.
pub(super) struct Recommendations {
    /// The configuration whose members were planned for.
    epoch: Epoch,
    /// The best systems, each with its leader; `None` if the computation has failed.
    pub(super) choices: Option<Result<Vec<(SystemSpec, NodeId)>, PlanError>>,
}

impl Default for Recommender {
    fn default() -> Recommender {
        Recommender {
            last: SharedFetch::default(),
            waiting: Semaphore::new(MAX_QUEUED),
        }
    }
}

impl Recommender {
    /// Returns recent recommendations for the configuration with this epoch.
    pub(super) async fn get(&self, epoch: Epoch, input: PlannerInput) -> Result<Arc<Recommendations>, ComputeError> {
        let _place = self.waiting.try_acquire().map_err(|_| ComputeError::Full)?;
        let search = async move {
            let choices = ComputeQueue::default().run(move || input.plan()).await.ok();
            Recommendations { epoch, choices }
        };
        let fits = |found: &Recommendations| found.epoch == epoch;
        self.last.get(FRESHNESS, fits, search).await.ok_or(ComputeError::Full)
    }
}
