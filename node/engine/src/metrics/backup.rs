//! Metrics of continuous backup. They exist only on nodes with `backup.url`, and for keyspaces with a URL of their own.

use std::sync::Arc;

use prometheus::{IntCounter, IntCounterVec, PullingGauge, Registry};
use status::BackupStatus;
use storage::machine::{PlacementBackup, PlacementRule};

use super::{counters, registered};
use crate::backup::BackupProgress;

/// The name and help of a gauge, and the function that reads it from the status.
type StatusGauge = (&'static str, &'static str, fn(&BackupStatus) -> f64);

const GAUGES: [StatusGauge; 5] = [
    (
        "synod_backup_lag_seconds",
        "The age of the oldest change that cannot be restored from the archive yet; 0 if there is none.",
        |status| status.lag_seconds,
    ),
    (
        "synod_backup_failing",
        "Whether the last attempt to archive failed, the leader does not archive, or this node could not take over.",
        |status| f64::from(status.error.is_some() || status.access_error.is_some()),
    ),
    (
        "synod_backup_window_start_timestamp_seconds",
        "The start of the newest restorable window; 0 without a base snapshot.",
        |status| status.window_start.unwrap_or(0) as f64,
    ),
    (
        "synod_backup_window_end_timestamp_seconds",
        "The newest restorable point, which does not advance in an idle keyspace; 0 without a base snapshot.",
        |status| status.window_end.unwrap_or(0) as f64,
    ),
    (
        "synod_backup_last_base_timestamp_seconds",
        "The time of the newest base snapshot; 0 if there is none.",
        |status| status.last_base.unwrap_or(0) as f64,
    ),
];

/// The name and help of a gauge, and the function that computes it from a placement and the setting `backup.url`.
type PlacementGauge = (&'static str, &'static str, fn(&PlacementRule, &str) -> bool);

const PLACEMENT_GAUGES: [PlacementGauge; 2] = [
    (
        "synod_backup_excluded",
        "Whether the keyspace's placement disables its continuous backup, although this node has backup.url.",
        |rule, _| rule.backup == PlacementBackup::None,
    ),
    (
        "synod_backup_placed_in_cluster_bucket",
        "Whether the keyspace is restricted to some regions, but archived to backup.url like all others.",
        |rule, cluster_url| match &rule.backup {
            _ if rule.regions.is_empty() => false,
            PlacementBackup::Cluster => true,
            PlacementBackup::None => false,
            PlacementBackup::Url(url) => url.trim_end_matches('/') == cluster_url.trim_end_matches('/'),
        },
    ),
];

/// Counts the work of this node's archiver.
#[derive(Clone)]
pub struct BackupMetrics {
    /// Uploaded bytes, by `kind`: `base` or `segment`.
    pub uploaded_bytes: IntCounterVec,
    /// Failed operations, by `operation`: `list`, `segment`, `base`, `retention`, `scrub` or `clock`.
    pub errors: IntCounterVec,
    /// How often the journal no longer had the next slot to archive, or the bucket had lost objects.
    pub gaps: IntCounter,
}

impl BackupMetrics {
    /// Registers the counters, and gauges that read `progress` at each scrape. `cluster_url` is the setting
    /// `backup.url`.
    #[must_use]
    pub fn new(registry: &Registry, progress: &Arc<BackupProgress>, cluster_url: Option<String>) -> BackupMetrics {
        for (name, help, read) in GAUGES {
            let progress = progress.clone();
            let value = Box::new(move || progress.status().as_ref().map_or(0.0, read));
            registered(registry, PullingGauge::new(name, help, value));
        }
        if let Some(url) = cluster_url {
            for (name, help, holds) in PLACEMENT_GAUGES {
                let (progress, url) = (progress.clone(), url.clone());
                let value = move || f64::from(progress.placement().is_some_and(|adopted| holds(&adopted.rule, &url)));
                registered(registry, PullingGauge::new(name, help, Box::new(value)));
            }
        }
        let gaps = IntCounter::new(
            "synod_backup_gaps_total",
            "Gaps in the archive that this node found: the journal was trimmed too early, or objects are missing.",
        );
        let metrics = BackupMetrics {
            uploaded_bytes: counters(
                registry,
                "synod_backup_uploaded_bytes_total",
                "Bytes of complete objects that this node has uploaded to the archive.",
                &["kind"],
            ),
            errors: counters(
                registry,
                "synod_backup_errors_total",
                "Operations on the archive that failed on this node.",
                &["operation"],
            ),
            gaps: registered(registry, gaps),
        };
        for kind in ["base", "segment"] {
            metrics.uploaded_bytes.with_label_values(&[kind]);
        }
        for operation in ["list", "segment", "base", "retention", "scrub", "clock"] {
            metrics.errors.with_label_values(&[operation]);
        }
        metrics
    }
}
