//! Passes the local reads setting, which is stored in the log's state, to the core.
//!
//! A log with local reads uses leases even if the settings disable them. A restarted node must know whether leases were
//! in use before it makes any promise (D4, D12), but at that point its state may be behind or lost. So a permanent
//! marker file is written next to the journal before local reads are first enabled in the core.

use std::sync::Arc;
use std::time::Duration;

use paxos::effect::Input;
use paxos::{LeaseOptions, ReadLeaseOptions};
use settings::Settings;
use settings::join::write_atomically;
use storage::machine::Reader;
use storage::tables::RocksTables;
use tokio::sync::{Notify, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

/// The name of the marker file in the log's directory.
const MARKER_FILE: &str = "LEASES";

/// How often the setting in the state is checked while entries are applied.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn options(settings: &Settings) -> ReadLeaseOptions {
    let usual = ReadLeaseOptions::default();
    ReadLeaseOptions {
        lease: LeaseOptions {
            drift_ppm: settings.clock_drift_ppm,
            ..usual.lease
        },
        farthest: settings.max_reader_round_trip,
        // If the file cannot be checked, assume that leases were granted.
        has_lent: settings.data_dir.join(MARKER_FILE).try_exists().unwrap_or(true),
        ..usual
    }
}

/// Notifies the core whenever local reads are enabled, disabled or changed. Runs until the core stops.
pub(super) async fn run(
    settings: Arc<Settings>,
    reader: Reader<RocksTables>,
    applied: Arc<Notify>,
    core: mpsc::Sender<Input>,
) {
    let mut told = None;
    let mut has_warned = false;
    let mut rounds = interval(POLL_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        let write_within = reader.keyspaces().reads.write_within();
        if write_within == told {
            applied.notified().await;
            continue;
        }
        if told.is_none()
            && let Err(error) = write_marker(&settings).await
        {
            if !std::mem::replace(&mut has_warned, true) {
                warn!(%error, file = MARKER_FILE, "cannot write marker file, not granting read leases until it is written");
            }
            continue;
        }
        if core.send(Input::LocalReads(write_within)).await.is_err() {
            return;
        }
        told = write_within;
        match write_within {
            Some(write_within) => info!(?write_within, "local reads enabled"),
            None => info!("local reads disabled, reads go through the leader"),
        }
    }
}

async fn write_marker(settings: &Settings) -> std::io::Result<()> {
    let text = "This log has been read everywhere, so this node waits for its earlier leases when it starts. Written by the node.\n";
    let directory = settings.data_dir.clone();
    spawn_blocking(move || write_atomically(&directory, MARKER_FILE, text)).await?
}
