//! Runs a log's archiver for the destination that its placement names, and replaces it when the placement changes.
//!
//! Three checks keep data out of a bucket that the placement does not name:
//!
//! * A keyspace may have been created with a placement that its own log has not adopted yet. So a keyspace without an
//!   adopted placement is archived only after the catalogue has shown it without one, too.
//! * The driver records the adopted placement before the slots that follow it. So whoever first selects the slots of
//!   an object, and then calls [`LogSource::check_destination`], sees every placement that was adopted in those slots.
//!   That holds without a leader, during a replay, and after the state is closed.
//! * A node outside the placement does not write to the keyspace's own URL, unless it did so before a move.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tokio::sync::watch;
use tracing::info;

use super::destination::{Destination, Destinations};
use super::source::LogSource;
use super::task::Archiver;
use super::url_change::Backfill;

/// How often a keyspace checks whether it may be archived to the cluster's bucket.
const CATALOGUE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Archives a log until `stopping` becomes true.
pub(super) async fn run(
    source: LogSource,
    destinations: Arc<Destinations>,
    mut backfill: Option<Backfill>,
    mut stopping: watch::Receiver<bool>,
) {
    let mut placements = source.progress.watch_placement();
    loop {
        let choice = source.backup_choice();
        let (halt, halting) = watch::channel(false);
        let work = async {
            match destinations.find(&choice) {
                // The future is large, and many logs never need it.
                Some(destination) => Box::pin(archive(&source, destination, backfill, halting)).await,
                None => {
                    stay_disabled(&source, halting).await;
                    None
                }
            }
        };
        let changed = async { while source.backup_choice() == choice && placements.changed().await.is_ok() {} };
        let end = async {
            let is_stopping = tokio::select! {
                () = wait_for_stop(&mut stopping) => true,
                () = changed => false,
            };
            halt.send_replace(true);
            is_stopping
        };
        let (next, is_stopping) = tokio::join!(work, end);
        backfill = next;
        // A replica that leaves must still offer its backfill to the next destination.
        if is_stopping && source.backup_choice() == choice {
            return;
        }
    }
}

/// Returns the backfill for the next destination.
async fn archive(
    source: &LogSource,
    destination: Arc<Destination>,
    backfill: Option<Backfill>,
    mut halting: watch::Receiver<bool>,
) -> Option<Backfill> {
    LazyLock::force(&*source.metrics);
    while !source.is_placement_known() {
        tokio::select! {
            () = wait_for_stop(&mut halting) => return backfill,
            () = tokio::time::sleep(CATALOGUE_POLL_INTERVAL) => {}
        }
    }
    if destination.is_own() {
        info!(url = %destination.url, "archiving to the keyspace's own URL");
    }
    Archiver::new(source.clone(), destination, backfill, halting)
        .run()
        .await
}

async fn stay_disabled(source: &LogSource, mut halting: watch::Receiver<bool>) {
    source.progress.disable();
    source.relay.publish(None);
    if source.settings.backup.url.is_some() {
        LazyLock::force(&*source.metrics);
        info!("continuous backup is disabled by the keyspace's placement");
    }
    if source.is_default() {
        tokio::select! {
            () = wait_for_stop(&mut halting) => {}
            () = source.default.create_history_id_on_demand() => {}
        }
    }
    wait_for_stop(&mut halting).await;
}

/// Resolves when `stopping` becomes true, or its sender is dropped.
pub(super) async fn wait_for_stop(stopping: &mut watch::Receiver<bool>) {
    drop(stopping.wait_for(|stop| *stop).await);
}
