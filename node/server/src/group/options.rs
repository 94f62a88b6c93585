//! Derives the options of a group from the settings.

use base::clock::unix_time;
use engine::memory::QueueLimits;
use paxos::{MemberId, Options};
use quorum::succession::base_reluctance;
use settings::restored::RESTORE_EPOCH;
use settings::{Limits, Settings};
use status::NodeStatus;
use storage::journal::Identity;

/// Log entries are trimmed once this many bytes can be removed.
const TRIM_BYTES: u64 = 4 << 20;

/// Returns the Unix time in microseconds. The wall clock may be wrong.
pub(super) fn wall_clock() -> u64 {
    u64::try_from(unix_time().as_micros()).unwrap_or(u64::MAX / 2)
}

/// Returns the identity of the data directory's owner.
pub(crate) fn identity(settings: &Settings, me: MemberId) -> Identity {
    Identity {
        cluster: settings.cluster.clone(),
        cluster_id: settings.cluster_id(),
        node: me.node,
        incarnation: me.incarnation,
    }
}

/// Returns the core's options for a log whose home region is `home`.
pub(super) fn options(settings: &Settings, me: MemberId, boot: u64, home: &str, memory_budget: u64) -> Options {
    let queues = QueueLimits::new(&settings.limits, memory_budget);
    let (timing, limits) = (&settings.timing, &settings.limits);
    let region = settings.member().map_or("", |member| &member.region);
    Options {
        cluster: settings.cluster_id(),
        me,
        boot,
        genesis: settings.genesis.clone(),
        introduced: settings.introduced.clone(),
        heartbeat_interval: settings.heartbeat_interval(),
        heartbeats_together: true,
        election_timeout: timing.election_timeout,
        reluctance: base_reluctance(settings.reluctance, region, home),
        founds: settings.is_first_leader(home),
        lease: settings.lease,
        lending: super::local_reads::options(settings),
        hand_back: settings.failback_delay,
        max_batch_bytes: limits.largest_batch(),
        // A backup may have values from a cluster with higher limits.
        max_single_command_bytes: if is_restored(settings) {
            Limits::MAX_COMMAND_BYTES
        } else {
            0
        },
        max_inflight_bytes: queues.in_flight,
        batch_interval: timing.batch_interval,
        eager_slots: limits.eager_slots,
        max_queued: limits.max_queued,
        max_queued_bytes: queues.queued,
        max_backlog_bytes: queues.backlog,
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

fn is_restored(settings: &Settings) -> bool {
    settings.identity.is_some_and(|identity| identity.restore.is_some())
}

/// Returns the fields of the status that never change.
pub(super) fn fixed_status(settings: &Settings) -> NodeStatus {
    let member = settings.member();
    NodeStatus {
        genesis: Some(settings.genesis.proposal().clone()),
        identity: settings.identity,
        // B5, B15
        restoring: match settings.keyspace {
            Some(_) => settings.genesis.epoch() == RESTORE_EPOCH,
            None => is_restored(settings),
        },
        cluster: settings.cluster.clone(),
        cluster_id: settings.cluster_id().0,
        node: settings.node,
        name: member.map(|member| member.name.clone()).unwrap_or_default(),
        region: member.map(|member| member.region.clone()).unwrap_or_default(),
        zone: member.map(|member| member.zone.clone()).unwrap_or_default(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        reluctance: settings.reluctance,
        store_quota_bytes: settings.quota_bytes,
        // Without a token, the clients of a loopback port have admin access anyway. `/v1/status` also considers users.
        client_port_unprotected: settings.client_port_operations
            && (settings.admin_token_file.is_some() || !settings.listen.clients.ip().is_loopback()),
        accepts_any_client: settings.accepts_any_client(),
        admitted_in: settings.introduced.as_ref().map_or(0, |_| u64::MAX),
        ..NodeStatus::default()
    }
}
