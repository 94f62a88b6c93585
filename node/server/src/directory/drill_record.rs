//! The last successful restore drill of a keyspace, which each replica keeps for its metrics.

use std::io;
use std::path::PathBuf;

use parking_lot::Mutex;
use prometheus::IntGauge;
use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use serde::{Deserialize, Serialize};
use status::NodeStatus;

const FILE: &str = "drill.json";

#[derive(Serialize, Deserialize)]
struct Success {
    /// The archive. A drill proves nothing about another one.
    url: String,
    unix_seconds: i64,
}

/// The last successful restore drill that was reported to this replica.
#[derive(Default)]
pub struct DrillRecord {
    data_dir: PathBuf,
    last: Mutex<Option<Success>>,
    /// Serializes the writers of the file, so that a scrape never waits for the disk.
    writer: Mutex<()>,
}

impl DrillRecord {
    /// Reads the record in a log's directory. An unreadable one counts as no drill, which raises an alert.
    pub(crate) fn load(data_dir: PathBuf) -> DrillRecord {
        let bytes = std::fs::read(data_dir.join(FILE)).unwrap_or_default();
        DrillRecord {
            data_dir,
            last: Mutex::new(serde_json::from_slice(&bytes).ok()),
            writer: Mutex::default(),
        }
    }

    /// Records that the keyspace has just been rebuilt from the archive at `url`. Blocks.
    pub(crate) fn record_success(&self, url: String) -> io::Result<()> {
        let _writing = self.writer.lock();
        let unix_seconds = base::clock::unix_time().as_secs().cast_signed();
        let success = Success { url, unix_seconds };
        settings::join::write_atomically(&self.data_dir, FILE, &serde_json::to_string(&success)?)?;
        *self.last.lock() = Some(success);
        Ok(())
    }

    /// Returns the metric, unless the keyspace needs no drill because it is not archived or not open.
    pub(super) fn gather(&self, status: &NodeStatus) -> Vec<MetricFamily> {
        let Some(backup) = status.backup.as_ref().filter(|_| !status.restoring) else {
            return Vec::new();
        };
        let gauge = IntGauge::new(
            "synod_backup_drill_success_timestamp_seconds",
            "The last successful restore drill of the current archive that was reported to this node; 0 if there is none.",
        );
        let gauge = gauge.expect("the name is valid");
        if let Some(last) = self.last.lock().as_ref().filter(|last| last.url == backup.url) {
            gauge.set(last.unix_seconds);
        }
        gauge.collect()
    }
}
