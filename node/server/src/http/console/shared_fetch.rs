//! A value that all open consoles share, so that their number does not multiply the work.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};

/// The last result of a slow operation, of which at most one runs at a time.
pub(super) struct SharedFetch<T> {
    last: watch::Sender<Option<(Instant, Arc<T>)>>,
    turn: Arc<Semaphore>,
}

/// How old a result may be.
#[derive(Copy, Clone)]
pub(super) struct Freshness {
    /// The age from which on a request starts the operation again.
    pub(super) max_age: Duration,
    /// How long the request then waits for it.
    pub(super) max_wait: Duration,
}

impl<T> Default for SharedFetch<T> {
    fn default() -> Self {
        SharedFetch {
            last: watch::Sender::new(None),
            turn: Arc::new(Semaphore::new(1)),
        }
    }
}

impl<T: Send + Sync + 'static> SharedFetch<T> {
    /// Returns a result that `fits`, and runs `fetch` if there is no fresh one. If that is slow, the result may be up
    /// to three times as old as requested. `fetch` continues if the caller is gone, so a retry does not start over.
    pub(super) async fn get(
        &self,
        Freshness { max_age, max_wait }: Freshness,
        fits: impl Fn(&T) -> bool,
        fetch: impl Future<Output = T> + Send + 'static,
    ) -> Option<Arc<T>> {
        let mut updates = self.last.subscribe();
        let younger_than = |limit: Duration| {
            let (at, value) = self.last.borrow().clone()?;
            (at.elapsed() < limit && fits(&value)).then_some(value)
        };
        if let Some(value) = younger_than(max_age) {
            return Some(value);
        }

        if let Ok(turn) = self.turn.clone().try_acquire_owned() {
            let last = self.last.clone();
            tokio::spawn(async move {
                let value = Arc::new(fetch.await);
                last.send_replace(Some((Instant::now(), value)));
                drop(turn);
            });
        }
        let _ = timeout(max_wait, updates.changed()).await;
        younger_than(3 * max_age)
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_retry_gets_the_result_of_the_first_attempt_unless_that_no_longer_fits() {
        let shared = SharedFetch::default();
        let freshness = |max_wait| Freshness {
            max_age: Duration::from_secs(3600),
            max_wait: Duration::from_secs(max_wait),
        };
        let (finish, finished) = oneshot::channel();
        let slow = async { finished.await.expect("sent") };
        assert_eq!(shared.get(freshness(0), |_| true, slow).await, None);
        assert_eq!(shared.get(freshness(0), |_| true, async { 2 }).await, None);

        finish.send(1).expect("the first attempt still runs");
        for _ in 0..2 {
            assert_eq!(
                shared.get(freshness(3600), |_| true, async { 3 }).await,
                Some(Arc::new(1))
            );
        }
        let newer = shared.get(freshness(3600), |value| *value > 1, async { 4 });
        assert_eq!(newer.await, Some(Arc::new(4)));
    }
}
