//! The recent slow writes of a cluster, grouped by cause: `/v1/slow-writes`.
//!
//! A report has timings and the names of nodes and keyspaces, like the status. It has nothing of a request's content,
//! size or client, so it needs no role, and may leave the keyspace's placement.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use control::write_path::{Cause, ExplainedWrite, Explanation};
use serde::{Deserialize, Serialize};

/// The path of the route on the admin port.
pub const PATH: &str = "/v1/slow-writes";

/// The age up to which writes are reported, unless the query has another.
pub const DEFAULT_AGE_SECONDS: u64 = 600;

/// The age up to which a node reports its writes to other nodes.
pub const MAX_AGE_SECONDS: u64 = 3600;

/// The parameters of the route.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SlowWritesQuery {
    /// Only the writes to this keyspace.
    pub keyspace: Option<String>,
    /// Only the writes that began at most this long ago.
    pub max_age_seconds: u64,
    /// Only the writes that the responding node has received.
    pub local: bool,
    /// Whether each write is listed.
    pub writes: bool,
}

impl Default for SlowWritesQuery {
    fn default() -> SlowWritesQuery {
        SlowWritesQuery {
            keyspace: None,
            max_age_seconds: DEFAULT_AGE_SECONDS,
            local: false,
            writes: false,
        }
    }
}

/// A slow write, as its node reports it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SlowWrite {
    /// The time since the request began. Unlike a time of day, it can be compared between nodes.
    pub age_ms: u64,
    /// The keyspace.
    pub keyspace: String,
    /// The request's method, such as `Put`.
    pub method: String,
    /// Where the time went.
    #[serde(flatten)]
    pub explanation: Explanation,
}

impl SlowWrite {
    /// Returns the part of a write that may be reported. `now_unix_us` is the time at the write's node.
    #[must_use]
    pub fn new(write: ExplainedWrite, now_unix_us: u64) -> SlowWrite {
        SlowWrite {
            age_ms: now_unix_us.saturating_sub(write.started_unix_us) / 1000,
            keyspace: write.keyspace,
            method: write.method,
            explanation: write.explanation,
        }
    }
}

/// The writes with one cause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CauseGroup {
    /// The cause.
    pub cause: Cause,
    /// The number of explained writes. A node explains only a few writes a second.
    pub count: usize,
    /// The age of the latest write.
    pub last_age_ms: u64,
    /// The keyspaces of the writes.
    pub keyspaces: BTreeSet<String>,
    /// The nodes that received the writes.
    pub origins: BTreeSet<String>,
    /// The write with the median duration.
    pub median: SlowWrite,
}

/// The response of the route.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SlowWritesReport {
    /// The age up to which writes are included.
    pub max_age_seconds: u64,
    /// The names of the members that have not responded.
    pub missing: Vec<String>,
    /// The causes, the most frequent first.
    pub causes: Vec<CauseGroup>,
    /// All writes, the latest first, if the query asks for them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes: Option<Vec<SlowWrite>>,
}

impl SlowWritesReport {
    /// Groups those of `writes` that the query selects.
    #[must_use]
    pub fn new(query: &SlowWritesQuery, mut writes: Vec<SlowWrite>, missing: Vec<String>) -> SlowWritesReport {
        writes.retain(|write| {
            let is_selected = query.keyspace.as_ref().is_none_or(|name| *name == write.keyspace);
            is_selected && write.age_ms <= query.max_age_seconds.saturating_mul(1000)
        });
        writes.sort_by_key(|write| write.age_ms);

        let mut by_cause: BTreeMap<&Cause, Vec<&SlowWrite>> = BTreeMap::new();
        for write in &writes {
            let cause = write.explanation.cause.as_ref().unwrap_or(&Cause::Unknown);
            by_cause.entry(cause).or_default().push(write);
        }
        let mut causes = Vec::from_iter(by_cause.into_iter().map(|(cause, writes)| group(cause, writes)));
        causes.sort_by_key(|group| (Reverse(group.count), group.last_age_ms));
        SlowWritesReport {
            max_age_seconds: query.max_age_seconds,
            missing,
            causes,
            writes: query.writes.then_some(writes),
        }
    }
}

/// Summarizes at least one write, the latest first.
fn group(cause: &Cause, mut writes: Vec<&SlowWrite>) -> CauseGroup {
    let last_age_ms = writes[0].age_ms;
    writes.sort_by_key(|write| write.explanation.took_us);
    CauseGroup {
        cause: cause.clone(),
        count: writes.len(),
        last_age_ms,
        keyspaces: writes.iter().map(|write| write.keyspace.clone()).collect(),
        origins: writes.iter().map(|write| write.explanation.origin.clone()).collect(),
        median: writes[writes.len() / 2].clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(keyspace: &str, origin: &str, age_seconds: u64, took_us: u64, cause: Cause) -> SlowWrite {
        SlowWrite {
            age_ms: age_seconds * 1000,
            keyspace: keyspace.to_owned(),
            method: "Put".to_owned(),
            explanation: Explanation {
                origin: origin.to_owned(),
                leader: None,
                slot: None,
                took_us,
                expected_us: 1,
                cause: Some(cause),
                cause_us: 1,
                stages: Vec::new(),
                voters: Vec::new(),
            },
        }
    }

    #[test]
    fn the_recent_writes_of_all_nodes_are_grouped_by_cause() {
        let disk = || Cause::Disk { node: "n2".to_owned() };
        let writes = vec![
            write("default", "n1", 1, 500, Cause::Unknown),
            write("default", "n1", 9, 200, disk()),
            write("orders", "n3", 5, 900, disk()),
            write("orders", "n3", 7, 100, disk()),
            write("orders", "n3", DEFAULT_AGE_SECONDS + 1, 100, Cause::LargeValue),
        ];
        let summary = |keyspace: Option<&str>| {
            let query = SlowWritesQuery {
                keyspace: keyspace.map(str::to_owned),
                ..SlowWritesQuery::default()
            };
            let causes = SlowWritesReport::new(&query, writes.clone(), Vec::new()).causes;
            Vec::from_iter(causes.into_iter().map(|group| {
                let took_us = group.median.explanation.took_us;
                (
                    group.cause,
                    group.count,
                    group.origins.len(),
                    group.last_age_ms,
                    took_us,
                )
            }))
        };
        assert_eq!(
            summary(None),
            [(disk(), 3, 2, 5000, 200), (Cause::Unknown, 1, 1, 1000, 500)]
        );
        assert_eq!(summary(Some("orders")), [(disk(), 2, 1, 5000, 900)]);
    }
}
