//! The node's status as gauges, filled at each scrape.

use prometheus::{IntGauge, IntGaugeVec, Registry};
use status::{CORRUPT, NO_SPACE, NodeStatus, Role};

use super::comparison::ComparisonGauges;
use super::{gauge, gauges, goal::GoalGauges, migration::MigrationGauges, names::InfoGauges, registered};

/// Gauges from [`NodeStatus`]. The transport has its own gauges for peers.
pub struct NodeGauges {
    leader: IntGauge,
    leader_known: IntGauge,
    ballot_round: IntGauge,
    quorum_available: IntGaugeVec,
    log_last: IntGauge,
    committed: IntGauge,
    applied: IntGauge,
    epoch: IntGauge,
    members: IntGaugeVec,
    revision: IntGauge,
    compacted: IntGauge,
    swept: IntGauge,
    store_bytes: IntGaugeVec,
    store_quota: IntGauge,
    queues: IntGaugeVec,
    fetched: prometheus::Gauge,
    disk_free: IntGauge,
    disk_total: IntGauge,
    disk_reserve: IntGauge,
    alarm: IntGaugeVec,
    raised: IntGaugeVec,
    names: InfoGauges,
    take_over: MigrationGauges,
    comparison: ComparisonGauges,
    goal: GoalGauges,
}

impl NodeGauges {
    /// Registers the gauges, and `synod_build_info` with the binary's version.
    #[must_use]
    pub fn new(registry: &Registry) -> NodeGauges {
        let build = gauges(
            registry,
            "synod_build_info",
            "The version of the synod binary.",
            &["version"],
        );
        build.with_label_values(&[env!("CARGO_PKG_VERSION")]).set(1);
        NodeGauges {
            leader: gauge(registry, "synod_leader", "Whether this node is the leader."),
            leader_known: gauge(registry, "synod_leader_known", "Whether this node knows a leader."),
            ballot_round: gauge(
                registry,
                "synod_ballot_round",
                "Round of the ballot that this node has promised.",
            ),
            quorum_available: gauges(
                registry,
                "synod_quorum_available",
                "Whether the leader has a voting quorum for the phase, as far as this node knows.",
                &["phase"],
            ),
            log_last: gauge(
                registry,
                "synod_log_last_index",
                "Highest slot that this node knows to be chosen.",
            ),
            committed: gauge(
                registry,
                "synod_commit_index",
                "Commit index: this node has every chosen slot up to this one.",
            ),
            applied: gauge(
                registry,
                "synod_applied_index",
                "Applied index: every slot up to this one is applied.",
            ),
            epoch: gauge(registry, "synod_config_epoch", "Epoch of the current configuration."),
            members: gauges(
                registry,
                "synod_members",
                "Members of the current configuration, by role.",
                &["state"],
            ),
            revision: gauge(registry, "synod_revision", "Revision of the store."),
            compacted: gauge(
                registry,
                "synod_compacted_revision",
                "Oldest revision of the store that can be read; 0 if it was never compacted.",
            ),
            swept: gauge(
                registry,
                "synod_swept_revision",
                "Compacted revision up to which this node has garbage-collected old versions.",
            ),
            store_bytes: gauges(
                registry,
                "synod_store_size_bytes",
                "Size of the store on disk, by kind: live data or total.",
                &["kind"],
            ),
            store_quota: gauge(
                registry,
                "synod_store_quota_bytes",
                "Store size above which writes that add data are rejected; 0 if there is no quota.",
            ),
            queues: gauges(
                registry,
                "synod_queue_length",
                "Entries waiting in a queue of the node.",
                &["queue"],
            ),
            fetched: registered(
                registry,
                prometheus::Gauge::new(
                    "synod_snapshot_fetched_ratio",
                    "Approximate progress of the snapshot that this node is fetching, from 0 to 1; 1 if there is no transfer.",
                ),
            ),
            disk_free: gauge(
                registry,
                "synod_disk_free_bytes",
                "Free bytes on the file system of the data directory.",
            ),
            disk_total: gauge(
                registry,
                "synod_disk_total_bytes",
                "Size of the file system of the data directory.",
            ),
            disk_reserve: gauge(
                registry,
                "synod_disk_reserve_bytes",
                "Bytes that must be free for the node to accept writes.",
            ),
            alarm: gauges(
                registry,
                "synod_alarm",
                "Whether this node has a local alarm; NOSPACE means that its disk is full.",
                &["alarm"],
            ),
            raised: gauges(
                registry,
                "synod_store_alarm",
                "Whether a cluster-wide alarm is raised: NOSPACE (storage.quota_bytes) blocks writes that add data, CORRUPT blocks all writes.",
                &["alarm"],
            ),
            names: InfoGauges::new(registry),
            take_over: MigrationGauges::new(registry),
            comparison: ComparisonGauges::new(registry),
            goal: GoalGauges::new(registry),
        }
    }

    /// Updates the gauges from the node's status.
    pub fn update(&self, status: &NodeStatus) {
        self.names.update(status);
        self.comparison.update(status);
        self.goal.update(status.goal.as_ref());
        self.take_over.update(status.take_over.as_ref());
        self.leader.set(i64::from(status.role == Role::Leader));
        self.leader_known.set(i64::from(status.leader.is_some()));
        self.ballot_round.set(signed(status.ballot_round));
        // A leader reports whether it has a phase 2 quorum. Phase 1 is known only during an election.
        self.quorum_available
            .with_label_values(&["2"])
            .set(i64::from(status.can_commit()));
        self.log_last.set(signed(status.known_chosen.max(status.chosen)));
        self.committed.set(signed(status.chosen));
        self.applied.set(signed(status.applied));
        self.epoch.set(signed(status.epoch));
        let voters = status.members.iter().filter(|member| member.voter).count();
        self.members.with_label_values(&["voter"]).set(signed(voters as u64));
        self.members
            .with_label_values(&["learner"])
            .set(signed((status.members.len() - voters) as u64));
        self.revision.set(status.revision);
        self.compacted.set(status.compacted);
        self.swept.set(status.swept);
        for (kind, bytes) in [("live", status.store_live_bytes), ("total", status.store_bytes)] {
            self.store_bytes.with_label_values(&[kind]).set(signed(bytes));
        }
        self.store_quota.set(signed(status.quota_bytes()));
        let fetched = status
            .catching_up
            .as_ref()
            .map_or(1.0, |copy| f64::from(copy.percent) / 100.0);
        self.fetched.set(fetched);
        self.disk_free.set(signed(status.disk.free_bytes));
        self.disk_total.set(signed(status.disk.total_bytes));
        self.disk_reserve.set(signed(status.disk.reserve_bytes));
        self.alarm
            .with_label_values(&[NO_SPACE])
            .set(i64::from(!status.disk.enough));
        for alarm in [NO_SPACE, CORRUPT] {
            let is_up = status.has_alarm(alarm);
            self.raised.with_label_values(&[alarm]).set(i64::from(is_up));
        }
        let queues = &status.queues;
        for (queue, length) in [
            ("requests", queues.waiting_requests),
            ("commands", queues.queued_commands),
            ("apply", queues.unapplied_entries),
        ] {
            self.queues.with_label_values(&[queue]).set(signed(length));
        }
    }
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
