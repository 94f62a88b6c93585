//! Checks that a follower could take over the archiving, so that wrong credentials show before a failover.
//!
//! All logs with the same destination share one check, which runs beside their rounds. It lists the bucket, starts and
//! aborts an upload, and looks for the leader's newest base.

use std::sync::Arc;
use std::time::Duration;

use archive::{HistoryId, Point, WriteTest};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{info, warn};

use super::default_log::DefaultLog;
use super::destination::Destination;
use super::error::ArchiverError;
use super::task::Archiver;

/// A check that has succeeded is repeated after this many times `backup.interval`.
const INTERVALS_PER_CHECK: u32 = 100;
/// One that has failed is repeated after this many.
const INTERVALS_PER_RETRY: u32 = 5;
/// The longest time between two checks.
const MAX_DELAY: Duration = Duration::from_secs(3600);

/// What a node knows about its access to one destination.
#[derive(Default)]
pub(super) struct AccessCheck(Mutex<CheckState>);

#[derive(Default)]
struct CheckState {
    is_running: bool,
    finished: Option<Instant>,
    /// Whether the last check has looked for a base.
    had_base: bool,
    error: Option<String>,
    write_test: WriteTest,
}

impl AccessCheck {
    /// Returns why the last check has failed.
    pub(super) fn error(&self) -> Option<String> {
        self.0.lock().error.clone()
    }

    /// Starts a check if one is due, and returns its write test.
    fn begin(&self, interval: Duration, has_base: bool) -> Option<WriteTest> {
        let mut state = self.0.lock();
        let is_settled = state.error.is_none() && (state.had_base || !has_base);
        let delay = interval
            * if is_settled {
                INTERVALS_PER_CHECK
            } else {
                INTERVALS_PER_RETRY
            };
        if state.is_running || state.finished.is_some_and(|at| at.elapsed() < delay.min(MAX_DELAY)) {
            return None;
        }
        (state.is_running, state.had_base) = (true, has_base);
        Some(std::mem::take(&mut state.write_test))
    }

    fn finish(&self, url: &str, write_test: WriteTest, error: Option<String>) {
        let mut state = self.0.lock();
        match (&state.error, &error) {
            (None, Some(error)) => warn!(url, %error, "this node could not take over the continuous backup"),
            (Some(_), None) => info!(url, "this node can take over the continuous backup again"),
            _ => {}
        }
        (state.is_running, state.finished) = (false, Some(Instant::now()));
        (state.write_test, state.error) = (write_test, error);
    }
}

impl Archiver {
    /// Starts a check of this follower's access if one is due. A node that cannot lead makes no request.
    pub(super) fn check_access(&self) {
        if !self.source.may_lead() {
            return;
        }
        let window = self.current_position().and_then(|position| position.window);
        // A leader that fails may know already that its base is missing.
        let base = window
            .filter(|_| self.report.error.is_none())
            .map(|window| window.base.into());
        let base = self.source.history_id().zip(base);
        let (destination, metrics) = (Arc::clone(&self.destination), self.source.metrics.clone());
        let default = Arc::clone(&self.source.default);
        let Some(mut write_test) = destination.access.begin(destination.settings.interval, base.is_some()) else {
            return;
        };

        // The task outlives this archiver, so that its upload is aborted and other logs get the result.
        tokio::spawn(async move {
            let error = test(&default, &destination, &mut write_test, base).await.err();
            if error.is_some() {
                metrics.errors.with_label_values(&["list"]).inc();
            }
            let error = error.map(|error| error.to_string());
            destination.access.finish(&destination.url, write_test, error);
        });
    }
}

async fn test(
    default: &DefaultLog,
    destination: &Destination,
    write_test: &mut WriteTest,
    base: Option<(HistoryId, Point)>,
) -> Result<(), ArchiverError> {
    let bucket = destination.bucket().await?;
    bucket.list_directories("").await?;
    if let Some((id, base)) = base {
        let key = default.locate(bucket.clone(), id).await?.base_key(base);
        if bucket.size(&key).await?.is_none() {
            return Err(ArchiverError::OtherStore(destination.url.clone()));
        }
    }
    write_test.run(&bucket).await.map_err(ArchiverError::NotWritable)
}
