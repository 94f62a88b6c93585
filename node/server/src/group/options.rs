//! From settings to what a group is told.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

use base::clock::since_1970;
use paxos::{MemberId, Options};
use settings::Settings;
use settings::restored::FOR_RESTORE;
use status::NodeStatus;
use storage::journal::Identity;

/// E6: most bytes that wait for the journal, and for the state machine: twice what a leader may have in flight, within these limits. The
/// journal's own bound is beyond them.
const BACKLOG_BYTES: (usize, usize) = (128 << 20, 512 << 20);

/// Entries are trimmed as soon as they have so many bytes.
const TRIM_BYTES: u64 = 4 << 20;

/// A number that no other process draws, for all practical purposes.
pub(crate) fn draw() -> u64 {
    RandomState::new().build_hasher().finish()
}

/// Microseconds since 1970, by a clock that may be wrong.
pub(super) fn wall_clock() -> u64 {
    u64::try_from(since_1970().as_micros()).unwrap_or(u64::MAX / 2)
}

/// The owner of the data folder.
pub(crate) fn identity(settings: &Settings, me: MemberId) -> Identity {
    Identity {
        cluster: settings.cluster.clone(),
        cluster_id: settings.cluster_id(),
        node: me.node,
        incarnation: me.incarnation,
    }
}

/// For a log that is at home in the region `home`.
pub(super) fn options(settings: &Settings, me: MemberId, boot: u64, home: &str) -> Options {
    let (timing, limits) = (&settings.timing, &settings.limits);
    Options {
        cluster: settings.cluster_id(),
        me,
        boot,
        genesis: settings.genesis.clone(),
        introduced: settings.introduced.clone(),
        heartbeat_interval: heartbeat_interval(settings),
        heartbeats_together: true,
        election_timeout: timing.election_timeout,
        reluctance: settings.reluctance_at(home),
        founds: settings.founds(home),
        lease: settings.lease,
        lending: super::lending::options(settings),
        hand_back: settings.hand_back,
        max_batch_bytes: limits.largest_batch(),
        max_inflight_bytes: limits.max_inflight_bytes,
        batch_interval: timing.batch_interval,
        eager_slots: limits.eager_slots,
        max_queued: limits.max_queued,
        max_queued_bytes: limits.max_queued_bytes,
        max_backlog_bytes: limits
            .max_inflight_bytes
            .saturating_mul(2)
            .clamp(BACKLOG_BYTES.0, BACKLOG_BYTES.1),
        cache_bytes: limits.cache_bytes,
        keep_slots: limits.keep_slots,
        keep_bytes: limits.keep_bytes as u64,
        max_log_slots: limits.max_log_slots,
        max_log_bytes: limits.max_log_bytes as u64,
        trim_step: 512,
        trim_bytes: TRIM_BYTES,
        page_bytes: 1 << 20,
    }
}

/// Further keyspaces may be many, so each has half as many heartbeats, as long as five fit into an election timeout.
fn heartbeat_interval(settings: &Settings) -> Duration {
    let timing = &settings.timing;
    let interval = timing.heartbeat_interval;
    match settings.keyspace {
        None => interval,
        Some(_) => (interval * 2).min(timing.election_timeout / 5).max(interval),
    }
}

/// The constant part of the status.
pub(super) fn fixed_status(settings: &Settings) -> NodeStatus {
    let member = settings.member();
    NodeStatus {
        genesis: Some(settings.genesis.proposal().clone()),
        restoring: settings.keyspace.is_some() && settings.genesis.epoch() == FOR_RESTORE,
        cluster: settings.cluster.clone(),
        cluster_id: settings.cluster_id().0,
        node: settings.node.0,
        name: member.map(|member| member.name.clone()).unwrap_or_default(),
        region: member.map(|member| member.region.clone()).unwrap_or_default(),
        zone: member.map(|member| member.zone.clone()).unwrap_or_default(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        reluctance: settings.reluctance,
        store_quota_bytes: settings.quota_bytes,
        admitted_in: settings.introduced.as_ref().map_or(0, |_| u64::MAX),
        ..NodeStatus::default()
    }
}
