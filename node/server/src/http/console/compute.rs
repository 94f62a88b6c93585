//! Runs the console's expensive computations one at a time, on a thread with a lower priority than consensus and client
//! requests.

use std::sync::Arc;
use std::thread;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use base::worker::lower_thread_priority;
use tokio::sync::{Semaphore, oneshot};

/// The maximum number of queued computations, including the running one. Further ones are rejected.
pub(super) const MAX_QUEUED: usize = 8;

/// The queue of computations.
pub(super) struct ComputeQueue {
    queue_slots: Arc<Semaphore>,
    turn: Arc<Semaphore>,
}

/// The reason why a computation has no result.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(super) enum ComputeError {
    /// The queue is full.
    Full,
    /// The computation failed; the log has the reason.
    Failed,
}

impl IntoResponse for ComputeError {
    fn into_response(self) -> Response {
        match self {
            ComputeError::Full => {
                let reason = "this node is busy with other requests of the console: try again in a few seconds\n";
                (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "5")], reason).into_response()
            }
            ComputeError::Failed => (
                StatusCode::INTERNAL_SERVER_ERROR,
                "the computation failed; see the log\n",
            )
                .into_response(),
        }
    }
}

impl Default for ComputeQueue {
    fn default() -> ComputeQueue {
        ComputeQueue {
            queue_slots: Arc::new(Semaphore::new(MAX_QUEUED)),
            turn: Arc::new(Semaphore::new(1)),
        }
    }
}

impl ComputeQueue {
    /// Runs `work` after the queued work.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ComputeError> {
        let _place = self
            .queue_slots
            .clone()
            .try_acquire_owned()
            .map_err(|_| ComputeError::Full)?;
        let turn = self
            .turn
            .clone()
            .acquire_owned()
            .await
            .map_err(|_| ComputeError::Failed)?;
        let (sender, answer) = oneshot::channel();
        let computed = thread::Builder::new().name("compute".to_owned()).spawn(move || {
            // The permit is held until the computation ends, even if the client is gone.
            let _turn = turn;
            lower_thread_priority();
            let _ = sender.send(work());
        });
        computed.map_err(|_| ComputeError::Full)?;
        answer.await.map_err(|_| ComputeError::Failed)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn computations_run_one_at_a_time_and_the_queue_is_bounded() {
        let queue = Arc::new(ComputeQueue::default());
        let (hold, held) = std::sync::mpsc::sync_channel::<()>(0);
        let held = Arc::new(std::sync::Mutex::new(held));
        let at_once = Arc::new(AtomicUsize::new(0));
        let mut asked = JoinSet::new();
        for _ in 0..MAX_QUEUED + 3 {
            let (queue, held, at_once) = (queue.clone(), held.clone(), at_once.clone());
            asked.spawn(async move {
                let work = move || {
                    assert_eq!(at_once.fetch_add(1, Ordering::SeqCst), 0, "one at a time");
                    let _ = held.lock().expect("no other thread panics").recv();
                    at_once.fetch_sub(1, Ordering::SeqCst);
                };
                queue.run(work).await
            });
        }
        // The computations beyond the limit are rejected at once.
        for _ in 0..3 {
            let refused = asked.join_next().await.expect("asked").expect("no panic");
            assert_eq!(refused, Err(ComputeError::Full));
        }
        drop(hold);
        while let Some(answer) = asked.join_next().await {
            assert_eq!(answer.expect("no panic"), Ok(()));
        }
        let broken: Result<(), ComputeError> = queue.run(|| panic!("on purpose")).await;
        assert_eq!(broken, Err(ComputeError::Failed));
        assert_eq!(queue.run(|| 7).await, Ok(7));
    }
}
