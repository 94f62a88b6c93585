//! The node's metrics under etcd's names, so that alerts, rules and dashboards made for etcd keep working.
//!
//! As in etcd, these metrics are served on the client port. They are derived from the node's own metrics at each
//! scrape, and served together with them.

use prometheus::proto::{LabelPair, MetricFamily, MetricType};
use settings::EtcdVersion;

use super::sums::{family, gauge_of, sum_by_labels};

/// One of etcd's metrics, and the Synod metric that it is derived from.
struct EtcdMetric {
    etcd: &'static str,
    help: &'static str,
    kind: MetricType,
    from: &'static str,
    labels: LabelMapper,
}

/// Maps the labels of a Synod series to etcd's labels. `None` omits the series; series with equal results are summed.
type LabelMapper = fn(&SourceLabels<'_>) -> Option<Vec<(&'static str, String)>>;

/// The labels of a Synod series.
struct SourceLabels<'a>(&'a [LabelPair]);

impl SourceLabels<'_> {
    fn is(&self, label: &str, values: &[&str]) -> Option<Vec<(&'static str, String)>> {
        values.contains(&self.get(label)).then(Vec::new)
    }

    fn get(&self, label: &str) -> &str {
        let pair = self.0.iter().find(|pair| pair.name() == label);
        pair.map_or("", LabelPair::value)
    }

    /// Returns etcd's label for a peer, which is its ID in hexadecimal.
    fn peer(&self, label: &'static str) -> Option<Vec<(&'static str, String)>> {
        let node: u64 = self.get("peer").parse().ok()?;
        Some(vec![(label, format!("{node:x}"))])
    }

    fn call(&self) -> Option<Vec<(&'static str, String)>> {
        let method = match self.get("op") {
            "range" => "Range",
            "put" => "Put",
            "delete" => "DeleteRange",
            "txn" => "Txn",
            "compact" => "Compact",
            _ => return None,
        };
        Some(vec![
            ("grpc_method", method.to_owned()),
            ("grpc_service", "etcdserverpb.KV".to_owned()),
            ("grpc_type", "unary".to_owned()),
        ])
    }

    fn ended_call(&self) -> Option<Vec<(&'static str, String)>> {
        let code = match self.get("code") {
            "ok" => "OK",
            "invalid" => "InvalidArgument",
            "timeout" => "DeadlineExceeded",
            "overloaded" => "ResourceExhausted",
            _ => "Unavailable",
        };
        let mut labels = self.call()?;
        labels.insert(0, ("grpc_code", code.to_owned()));
        Some(labels)
    }

    /// Returns the labels for streams whose `change` is "opened" or "closed".
    fn stream(&self, change: &str) -> Option<Vec<(&'static str, String)>> {
        let (service, method) = match self.get("call") {
            _ if self.get("change") != change => return None,
            "watch" => ("etcdserverpb.Watch", "Watch"),
            "keep_alive" => ("etcdserverpb.Lease", "LeaseKeepAlive"),
            _ => return None,
        };
        Some(vec![
            ("grpc_method", method.to_owned()),
            ("grpc_service", service.to_owned()),
            ("grpc_type", "bidi_stream".to_owned()),
        ])
    }

    /// Returns the labels for closed streams. Their code is always `OK`, because a disconnect by the client is the
    /// normal end of a stream.
    fn ended_stream(&self) -> Option<Vec<(&'static str, String)>> {
        let mut labels = self.stream("closed")?;
        labels.insert(0, ("grpc_code", "OK".to_owned()));
        Some(labels)
    }

    /// Selects the bytes in this direction on the client port.
    fn at_clients(&self, direction: &str) -> Option<Vec<(&'static str, String)>> {
        (self.get("port") == "clients" && self.get("direction") == direction).then(Vec::new)
    }
}

macro_rules! names {
    ($($etcd:literal $kind:ident $from:literal $labels:expr, $help:literal;)+) => {
        const NAMES: &[EtcdMetric] = &[$(EtcdMetric {
            etcd: $etcd,
            help: $help,
            kind: MetricType::$kind,
            from: $from,
            labels: $labels,
        },)+];
    };
}

names! {
    "etcd_server_has_leader" GAUGE "synod_leader_known" |_| Some(Vec::new()), "Whether this node knows a leader.";
    "etcd_server_is_leader" GAUGE "synod_leader" |_| Some(Vec::new()), "Whether this node is the leader.";
    "etcd_server_leader_changes_seen_total" COUNTER "synod_leader_changes_total" |_| Some(Vec::new()),
        "Leader changes seen by this node.";
    "etcd_server_proposals_committed_total" COUNTER "synod_commit_index" |_| Some(Vec::new()),
        "Commit index: this node has every chosen slot up to this one.";
    "etcd_server_proposals_applied_total" COUNTER "synod_applied_index" |_| Some(Vec::new()),
        "Applied index: every slot up to this one is applied.";
    "etcd_server_proposals_pending" GAUGE "synod_queue_length" |own| own.is("queue", &["commands"]),
        "Commands waiting to be proposed.";
    "etcd_server_proposals_failed_total" COUNTER "synod_proposals_total" |own| own.is("outcome", &["rejected", "timeout"]),
        "Proposals of this node's clients that were rejected or timed out.";
    "etcd_mvcc_db_total_size_in_bytes" GAUGE "synod_store_size_bytes" |own| own.is("kind", &["total"]),
        "Bytes of the store on disk.";
    "etcd_mvcc_db_total_size_in_use_in_bytes" GAUGE "synod_store_size_bytes" |own| own.is("kind", &["live"]),
        "Bytes of the store that are in use.";
    "etcd_disk_wal_fsync_duration_seconds" HISTOGRAM "synod_journal_sync_seconds" |_| Some(Vec::new()),
        "Latency of syncing one batch of journal writes.";
    "etcd_disk_backend_commit_duration_seconds" HISTOGRAM "synod_store_write_seconds" |_| Some(Vec::new()),
        "Latency of writing one batch of changes to the store.";
    "etcd_network_client_grpc_received_bytes_total" COUNTER "synod_connection_bytes_total" |own| own.at_clients("received"),
        "Bytes received from clients.";
    "etcd_network_client_grpc_sent_bytes_total" COUNTER "synod_connection_bytes_total" |own| own.at_clients("sent"),
        "Bytes sent to clients.";
    "etcd_network_peer_round_trip_time_seconds" HISTOGRAM "synod_peer_round_trip_seconds" |own| own.peer("To"),
        "Round-trip time to the peer.";
    "etcd_network_peer_sent_bytes_total" COUNTER "synod_peer_sent_bytes_total" |own| own.peer("To"), "Bytes sent to the peer.";
    "etcd_network_peer_received_bytes_total" COUNTER "synod_peer_received_bytes_total" |own| own.peer("From"),
        "Bytes received from the peer.";
    "etcd_network_peer_sent_failures_total" COUNTER "synod_peer_dropped_frames_total" |own| own.peer("To"),
        "Messages for the peer that were dropped instead of sent.";
    "grpc_server_started_total" COUNTER "synod_client_requests_total" |own| own.call(), "RPCs started, by method.";
    "grpc_server_started_total" COUNTER "synod_client_streams_total" |own| own.stream("opened"), "RPCs started, by method.";
    "grpc_server_handled_total" COUNTER "synod_client_requests_total" |own| own.ended_call(), "RPCs completed, by method and code.";
    "grpc_server_handled_total" COUNTER "synod_client_streams_total" |own| own.ended_stream(), "RPCs completed, by method and code.";
    "grpc_server_handling_seconds" HISTOGRAM "synod_client_request_duration_seconds" |own| own.call(),
        "Latency of client requests, measured at the server.";
}

/// Returns the node's own metrics under etcd's names.
#[must_use]
pub fn with_etcd_names(own: &[MetricFamily]) -> Vec<MetricFamily> {
    let find = |name: &str| own.iter().find(|family| family.name() == name);
    let mut families: Vec<MetricFamily> = NAMES
        .iter()
        .filter_map(|name| Some(name.family(find(name.from)?)))
        .collect();
    // Merge families of the same name, because each may appear only once in a scrape.
    families.dedup_by(|later, first| {
        let same = later.name() == first.name();
        if same {
            first.mut_metric().append(later.mut_metric());
        }
        same
    });
    families.extend(quota(find));
    // A family without series is invalid in the exposition format.
    families.retain(|family| !family.get_metric().is_empty());
    families
}

/// Returns the metrics that have etcd's version as a label.
#[must_use]
pub fn versions(version: EtcdVersion) -> [MetricFamily; 2] {
    let info = |name, label, value| {
        let help = "Always 1. The label has the etcd version that this node reports to clients.";
        family(name, help, MetricType::GAUGE, vec![gauge_of(vec![(label, value)], 1.0)])
    };
    [
        info("etcd_server_version", "server_version", version.to_string()),
        info("etcd_cluster_version", "cluster_version", version.major_minor()),
    ]
}

/// Returns the maximum size of the store, given its quota and the free disk space. etcd's alerts compare the store's
/// size with it.
fn quota<'a>(find: impl Fn(&str) -> Option<&'a MetricFamily>) -> Option<MetricFamily> {
    let sum = |name: &str, kind: &str| {
        let series = find(name)?.get_metric().iter();
        let counted = series.filter(|metric| SourceLabels(metric.get_label()).get("kind") == kind);
        Some(counted.map(|metric| metric.get_gauge().get_value()).sum::<f64>())
    };
    let room = sum("synod_disk_free_bytes", "")? - sum("synod_disk_reserve_bytes", "")?;
    let room = sum("synod_store_size_bytes", "total")? + room.max(0.0);
    let set = sum("synod_store_quota_bytes", "").filter(|set| *set > 0.0);
    let metric = gauge_of(Vec::new(), set.map_or(room, |set| set.min(room)));
    let help = "Size of the store at which writes are rejected: the lower of its quota and what fits on its disk.";
    Some(family(
        "etcd_server_quota_backend_bytes",
        help,
        MetricType::GAUGE,
        vec![metric],
    ))
}

impl EtcdMetric {
    fn family(&self, from: &MetricFamily) -> MetricFamily {
        let metrics = sum_by_labels(from, self.kind, |labels| (self.labels)(&SourceLabels(labels)));
        family(self.etcd, self.help, self.kind, metrics)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder};

    use super::*;

    #[test]
    fn series_are_added_up_under_etcds_labels() {
        let registry = Registry::new();
        let counter = |name: &str, labels: &[&str]| {
            let counter = IntCounterVec::new(Opts::new(name, "Own."), labels).expect("valid");
            registry.register(Box::new(counter.clone())).expect("new");
            counter
        };
        let sent = counter("synod_peer_sent_bytes_total", &["peer", "class"]);
        sent.with_label_values(&["26", "bulk"]).inc_by(5);
        sent.with_label_values(&["26", "control"]).inc_by(7);
        let requests = counter("synod_client_requests_total", &["op", "code"]);
        requests.with_label_values(&["put", "ok"]).inc_by(3);
        requests.with_label_values(&["put", "timeout"]).inc_by(1);
        let streams = counter("synod_client_streams_total", &["call", "change"]);
        streams.with_label_values(&["watch", "opened"]).inc_by(7);
        streams.with_label_values(&["watch", "closed"]).inc_by(2);
        let bytes = counter("synod_connection_bytes_total", &["port", "direction"]);
        bytes.with_label_values(&["clients", "sent"]).inc_by(9);
        bytes.with_label_values(&["http", "sent"]).inc_by(4);
        let options = HistogramOpts::new("synod_client_request_duration_seconds", "Own.").buckets(vec![0.5, 1.0]);
        let times = HistogramVec::new(options, &["op", "consistency"]).expect("valid");
        registry.register(Box::new(times.clone())).expect("new");
        times.with_label_values(&["range", "stale"]).observe(0.25);
        times.with_label_values(&["range", "linearizable"]).observe(0.75);
        let page = TextEncoder::new()
            .encode_to_string(&with_etcd_names(&registry.gather()))
            .expect("valid");
        for line in [
            r#"etcd_network_peer_sent_bytes_total{To="1a"} 12"#,
            r#"grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 4"#,
            r#"grpc_server_started_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 7"#,
            r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 2"#,
            "etcd_network_client_grpc_sent_bytes_total 9",
            r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 3"#,
            r#"grpc_server_handling_seconds_bucket{grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary",le="0.5"} 1"#,
            r#"grpc_server_handling_seconds_bucket{grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary",le="1"} 2"#,
            r#"grpc_server_handling_seconds_sum{grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1"#,
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
        }
        let families = page.lines().filter(|line| line.starts_with("# TYPE "));
        let (families, names): (Vec<_>, BTreeSet<_>) = families.map(|line| (line, line)).unzip();
        assert_eq!(families.len(), names.len(), "a family appears twice in\n{page}");
    }

    #[test]
    fn the_quota_is_what_was_set_if_the_disk_has_room_for_it() {
        let registry = Registry::new();
        let sizes = IntGaugeVec::new(Opts::new("synod_store_size_bytes", "Own."), &["kind"]).expect("valid");
        registry.register(Box::new(sizes.clone())).expect("new");
        sizes.with_label_values(&["total"]).set(100);
        sizes.with_label_values(&["live"]).set(60);
        for (name, bytes) in [("synod_disk_free_bytes", 900), ("synod_disk_reserve_bytes", 300)] {
            let gauge = IntGauge::new(name, "Own.").expect("valid");
            registry.register(Box::new(gauge.clone())).expect("new");
            gauge.set(bytes);
        }
        let found = |name: &str| {
            let families = with_etcd_names(&registry.gather());
            let family = families
                .iter()
                .find(|family| family.name() == name)
                .expect("it is there");
            family.get_metric()[0].get_gauge().get_value()
        };
        assert_eq!(found("etcd_mvcc_db_total_size_in_use_in_bytes"), 60.0);
        assert_eq!(found("etcd_server_quota_backend_bytes"), 700.0);
        let set = IntGauge::new("synod_store_quota_bytes", "Own.").expect("valid");
        registry.register(Box::new(set.clone())).expect("new");
        for (bytes, told) in [(0, 700.0), (500, 500.0), (900, 700.0)] {
            set.set(bytes);
            assert_eq!(found("etcd_server_quota_backend_bytes"), told, "{bytes}");
        }
    }
}
