//! The status of a keyspace's continuous backup.

use serde::{Deserialize, Serialize};

/// The status of a keyspace's continuous backup. A follower repeats what its leader has reported.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupStatus {
    /// The setting `backup.url`, or the keyspace's own URL; empty until the keyspace's placement is known.
    pub url: String,
    /// The setting `backup.endpoint`.
    pub endpoint: Option<String>,
    /// The setting `backup.region`.
    pub region: Option<String>,
    /// The first 16 characters of each key in this node's `backup.recipients`; empty without encryption.
    pub recipients: Vec<String>,
    /// The random ID that names this cluster's directory in the archive, in hexadecimal; `None` until it is known.
    pub history: Option<String>,
    /// The last slot in the archive.
    pub archived_slot: u64,
    /// The archive has every change up to this slot, because those after `archived_slot` change nothing.
    pub covered_slot: Option<u64>,
    /// The newest revision that can be restored; 0 if there is none.
    pub archived_revision: i64,
    /// The age of the oldest change that cannot be restored yet; 0 if there is none, as in an idle keyspace.
    pub lag_seconds: f64,
    /// The Unix time in seconds at which the newest restorable window starts; `None` without a base snapshot.
    pub window_start: Option<u64>,
    /// The Unix time in seconds of the newest restorable point.
    pub window_end: Option<u64>,
    /// The Unix time in seconds of the newest base snapshot.
    pub last_base: Option<u64>,
    /// The reason why archiving fails, if it does.
    pub error: Option<String>,
    /// The reason why this follower could not take over the archiving, if its last check of the bucket failed.
    pub access_error: Option<String>,
    /// The reason why expired objects could not be deleted, if the last attempt failed.
    pub retention_error: Option<String>,
    /// The reason why the last upload can be restored only by revision, if clocks disagreed.
    pub clock_error: Option<String>,
}
