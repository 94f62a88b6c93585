//! Reads at every node: the state of a log says whether it has them, and the core is told.
//!
//! Such a log has leases even if the settings have none, and a restarted node must know that before it promises anything (D4, D12). Its
//! state may be behind then, or lost. So before the core is told for the first time, a file beside the journal says so for good.

use std::sync::Arc;
use std::time::Duration;

use paxos::{Input, LeaseOptions, LendingOptions};
use settings::Settings;
use settings::join::keep_text;
use storage::machine::Reader;
use storage::tables::RocksTables;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

/// The file in the log's folder.
const MARK: &str = "LEASES";

/// How often it looks.
const ROUND: Duration = Duration::from_millis(500);

pub(super) fn options(settings: &Settings) -> LendingOptions {
    let usual = LendingOptions::default();
    LendingOptions {
        lease: LeaseOptions {
            drift_ppm: settings.clock_drift_ppm,
            ..usual.lease
        },
        farthest: settings.farthest_reader,
        // In doubt, it has.
        has_lent: settings.data_dir.join(MARK).try_exists().unwrap_or(true),
        ..usual
    }
}

/// Tells the core where reads are served, whenever that changes. Ends with the core.
pub(super) async fn run(settings: Arc<Settings>, reader: Reader<RocksTables>, core: mpsc::Sender<Input>) {
    let mut told = None;
    let mut has_warned = false;
    let mut rounds = interval(ROUND);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        let write_within = reader.keyspaces().reads.write_within();
        if write_within == told {
            continue;
        }
        if told.is_none()
            && let Err(error) = mark(&settings).await
        {
            if !std::mem::replace(&mut has_warned, true) {
                warn!(%error, file = MARK, "this node grants no leases for reads until it can write that file");
            }
            continue;
        }
        if core.send(Input::ReadEverywhere(write_within)).await.is_err() {
            return;
        }
        told = write_within;
        match write_within {
            Some(write_within) => info!(?write_within, "this log is read at every node"),
            None => info!("this log is read at its leader"),
        }
    }
}

async fn mark(settings: &Settings) -> std::io::Result<()> {
    let text = "This log has been read everywhere, so this node waits for its earlier leases when it starts. Written by the node.\n";
    let folder = settings.data_dir.clone();
    spawn_blocking(move || keep_text(&folder, MARK, text)).await?
}
