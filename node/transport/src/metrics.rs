//! The transport's metrics, which are registered on a given registry. The series for all known label values are created
//! at the start, so that `rate()` is defined before the first event.

use prometheus::{
    GaugeVec, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
    core::{Collector, GenericGauge},
};
use quinn::Connection;
use quorum::NodeId;

use super::{TrafficClass, rejection::PeerRejection, wire::WireError};

/// The bucket bounds in seconds. They are dense in the range of round trips between regions. One bound equals the
/// threshold of etcd's round-trip alert, so that interpolation within a bucket cannot trigger the alert for shorter
/// round trips.
const ROUND_TRIP_BUCKETS: [f64; 20] = [
    0.000_2, 0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.03, 0.04, 0.06, 0.08, 0.1, 0.125, 0.15, 0.2, 0.25, 0.3, 0.4,
    0.5, 1.0,
];

/// Why a frame was dropped instead of sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DropReason {
    /// The queue is full, because this node produces frames faster than the peer or the network can take them.
    Full,
    /// There is no connection.
    Disconnected,
    /// The frame exceeds the maximum frame size.
    TooLong,
    /// The connection is a detour through a node outside the placement of the frame's keyspace.
    Placement,
}

impl DropReason {
    const ALL: [DropReason; 4] = [
        DropReason::Full,
        DropReason::Disconnected,
        DropReason::TooLong,
        DropReason::Placement,
    ];

    const fn reason(self) -> &'static str {
        match self {
            DropReason::Full => "full",
            DropReason::Disconnected => "disconnected",
            DropReason::TooLong => "too_long",
            DropReason::Placement => "placement",
        }
    }
}

/// The transport's metrics for all peers.
#[derive(Clone, Debug)]
pub(super) struct TransportMetrics {
    up: IntGaugeVec,
    direct: IntGaugeVec,
    detour: IntGaugeVec,
    forwarded: IntCounterVec,
    rtt: GaugeVec,
    round_trips: HistogramVec,
    mtu: IntGaugeVec,
    lost: IntCounterVec,
    sent: IntCounterVec,
    received: IntCounterVec,
    restored: IntCounterVec,
    saved: IntCounterVec,
    dropped: IntCounterVec,
    reconnects: IntCounterVec,
    port_closed: IntCounterVec,
    host_silent: IntCounterVec,
    host_probe_armed: IntGaugeVec,
    rejections: IntCounterVec,
    decode_errors: IntCounterVec,
    expiry: IntGaugeVec,
}

impl TransportMetrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let metrics = Self {
            up: gauge(
                registry,
                "synod_peer_up",
                "1 while this node can send to the peer.",
                &["peer"],
            )?,
            direct: gauge(
                registry,
                "synod_peer_direct",
                "1 while the direct path to the peer is in use and works.",
                &["peer"],
            )?,
            detour: gauge(
                registry,
                "synod_peer_detour",
                "1 while this node reaches the peer through another member.",
                &["peer"],
            )?,
            forwarded: counter(
                registry,
                "synod_peer_forwarded_bytes_total",
                "Bytes of other nodes' detours that this node has forwarded to the peer.",
                &["peer"],
            )?,
            rtt: {
                let opts = Opts::new(
                    "synod_peer_rtt_seconds",
                    "Smoothed round trip to the peer; 0 while unknown.",
                );
                register(registry, GaugeVec::new(opts, &["peer"])?)?
            },
            round_trips: {
                let opts = HistogramOpts::new(
                    "synod_peer_round_trip_seconds",
                    "Smoothed round trips to the peer, one a second.",
                );
                let opts = opts.buckets(ROUND_TRIP_BUCKETS.to_vec());
                register(registry, HistogramVec::new(opts, &["peer"])?)?
            },
            mtu: gauge(
                registry,
                "synod_peer_mtu_bytes",
                "Largest UDP payload that reaches the peer.",
                &["peer"],
            )?,
            lost: counter(
                registry,
                "synod_peer_lost_packets_total",
                "Packets to the peer that were lost.",
                &["peer"],
            )?,
            sent: counter(
                registry,
                "synod_peer_sent_bytes_total",
                "Bytes handed to QUIC for the peer, after compression, including frame headers and parity for lossy links.",
                &["peer", "class"],
            )?,
            received: counter(
                registry,
                "synod_peer_received_bytes_total",
                "Bytes received from the peer, frame headers included.",
                &["peer", "class"],
            )?,
            restored: counter(
                registry,
                "synod_peer_restored_bytes_total",
                "Bytes from the peer that were lost in transit and restored from parity.",
                &["peer"],
            )?,
            saved: counter(
                registry,
                "synod_peer_saved_bytes_total",
                "Bytes saved by compression on the way to the peer.",
                &["peer"],
            )?,
            dropped: counter(
                registry,
                "synod_peer_dropped_frames_total",
                "Frames for the peer that were dropped instead of sent.",
                &["peer", "class", "reason"],
            )?,
            reconnects: counter(
                registry,
                "synod_peer_reconnects_total",
                "Connections made to the peer after the first.",
                &["peer"],
            )?,
            port_closed: counter(
                registry,
                "synod_peer_port_closed_total",
                "Times that the peer's port was found closed, which means that its process has probably exited.",
                &["peer"],
            )?,
            host_silent: counter(
                registry,
                "synod_peer_host_silent_total",
                "Times that the peer's host was reported silent, so that its machine or network has probably failed.",
                &["peer"],
            )?,
            host_probe_armed: gauge(
                registry,
                "synod_peer_host_probe_armed",
                "1 while this node follows the peer, and host probes would detect the loss of its machine.",
                &["peer"],
            )?,
            rejections: counter(
                registry,
                "synod_peer_rejections_total",
                "Peer connections rejected, by this node or by the peer.",
                &["reason"],
            )?,
            decode_errors: counter(
                registry,
                "synod_peer_decode_errors_total",
                "Connections closed because an authenticated peer sent invalid bytes.",
                &["reason"],
            )?,
            expiry: gauge(
                registry,
                "synod_tls_certificate_expiry_timestamp_seconds",
                "When the certificate expires, in seconds since 1970.",
                &["cert"],
            )?,
        };
        for reason in PeerRejection::REASONS {
            metrics.rejections.with_label_values(&[reason]);
        }
        for reason in WireError::REASONS {
            metrics.decode_errors.with_label_values(&[reason]);
        }
        Ok(metrics)
    }

    pub(super) fn rejected(&self, rejection: &PeerRejection) {
        self.rejections.with_label_values(&[rejection.reason()]).inc();
    }

    pub(super) fn decode_error(&self, error: &WireError) {
        self.decode_errors.with_label_values(&[error.reason()]).inc();
    }

    pub(super) fn expiry(&self, expiry: super::tls::CertificateExpiry) {
        self.expiry.with_label_values(&["node"]).set(expiry.node);
        self.expiry.with_label_values(&["ca"]).set(expiry.ca);
    }

    pub(super) fn set_certificate_expiry(&self, certificate: &str, at: i64) {
        self.expiry.with_label_values(&[certificate]).set(at);
    }

    /// Removes all series of a former peer.
    pub(super) fn remove_peer(&self, peer: NodeId) {
        let peer = &*peer.0.to_string();
        // The series may not exist.
        for gauges in [&self.up, &self.direct, &self.detour, &self.mtu, &self.host_probe_armed] {
            let _ = gauges.remove_label_values(&[peer]);
        }
        for counters in [
            &self.forwarded,
            &self.lost,
            &self.restored,
            &self.saved,
            &self.reconnects,
            &self.port_closed,
            &self.host_silent,
        ] {
            let _ = counters.remove_label_values(&[peer]);
        }
        let _ = self.rtt.remove_label_values(&[peer]);
        let _ = self.round_trips.remove_label_values(&[peer]);
        let _ = self.sent.remove_label_values(&[peer, "parity"]);
        for class in TrafficClass::STREAMS {
            let _ = self.sent.remove_label_values(&[peer, class.name()]);
            let _ = self.received.remove_label_values(&[peer, class.name()]);
            for drop in DropReason::ALL {
                let _ = self.dropped.remove_label_values(&[peer, class.name(), drop.reason()]);
            }
        }
    }

    pub(super) fn peer(&self, peer: NodeId) -> PeerMetrics {
        let peer = peer.0.to_string();
        let of_class =
            |vec: &IntCounterVec| TrafficClass::STREAMS.map(|class| vec.with_label_values(&[&*peer, class.name()]));
        PeerMetrics {
            up: self.up.with_label_values(&[&peer]),
            direct: self.direct.with_label_values(&[&peer]),
            detour: self.detour.with_label_values(&[&peer]),
            forwarded: self.forwarded.with_label_values(&[&peer]),
            rtt: self.rtt.with_label_values(&[&peer]),
            round_trips: self.round_trips.with_label_values(&[&peer]),
            mtu: self.mtu.with_label_values(&[&peer]),
            lost: self.lost.with_label_values(&[&peer]),
            sent: of_class(&self.sent),
            received: of_class(&self.received),
            parity: self.sent.with_label_values(&[&*peer, "parity"]),
            restored: self.restored.with_label_values(&[&peer]),
            saved: self.saved.with_label_values(&[&peer]),
            dropped: TrafficClass::STREAMS.map(|class| {
                DropReason::ALL.map(|drop| self.dropped.with_label_values(&[&*peer, class.name(), drop.reason()]))
            }),
            reconnects: self.reconnects.with_label_values(&[&peer]),
            port_closed: self.port_closed.with_label_values(&[&peer]),
            host_silent: self.host_silent.with_label_values(&[&peer]),
            host_probe_armed: self.host_probe_armed.with_label_values(&[&peer]),
        }
    }
}

/// One peer's metrics. Their labels are resolved once, so that the hot path only has to increment counters.
#[derive(Clone, Debug)]
pub(super) struct PeerMetrics {
    pub(super) up: IntGauge,
    pub(super) direct: IntGauge,
    pub(super) detour: IntGauge,
    pub(super) forwarded: IntCounter,
    pub(super) rtt: GenericGauge<prometheus::core::AtomicF64>,
    pub(super) round_trips: Histogram,
    pub(super) mtu: IntGauge,
    pub(super) lost: IntCounter,
    sent: [IntCounter; TrafficClass::STREAMS.len()],
    received: [IntCounter; TrafficClass::STREAMS.len()],
    pub(super) parity: IntCounter,
    pub(super) restored: IntCounter,
    pub(super) saved: IntCounter,
    dropped: [[IntCounter; DropReason::ALL.len()]; TrafficClass::STREAMS.len()],
    pub(super) reconnects: IntCounter,
    pub(super) port_closed: IntCounter,
    pub(super) host_silent: IntCounter,
    pub(super) host_probe_armed: IntGauge,
}

impl PeerMetrics {
    pub(super) fn sent(&self, class: TrafficClass, bytes: u64) {
        self.sent[class.index()].inc_by(bytes);
    }

    pub(super) fn received(&self, class: TrafficClass, bytes: u64) {
        self.received[class.index()].inc_by(bytes);
    }

    /// Returns the number of bytes received in all classes.
    pub(super) fn total_received(&self) -> u64 {
        self.received.iter().map(IntCounter::get).sum()
    }

    pub(super) fn dropped(&self, class: TrafficClass, drop: DropReason, frames: u64) {
        self.dropped[class.index()][drop as usize].inc_by(frames);
    }
}

/// Updates the metrics from QUIC's statistics.
#[derive(Debug, Default)]
pub(super) struct GaugeUpdater {
    lost: u64,
}

impl GaugeUpdater {
    pub(super) fn update(&mut self, connection: &Connection, metrics: &PeerMetrics) {
        let path = connection.stats().path;
        metrics.rtt.set(path.rtt.as_secs_f64());
        metrics.round_trips.observe(path.rtt.as_secs_f64());
        metrics.mtu.set(i64::from(path.current_mtu));
        metrics.lost.inc_by(path.lost_packets.saturating_sub(self.lost));
        self.lost = path.lost_packets;
    }
}

fn register<C: Collector + Clone + 'static>(registry: &Registry, collector: C) -> Result<C, prometheus::Error> {
    registry.register(Box::new(collector.clone()))?;
    Ok(collector)
}

fn gauge(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> Result<IntGaugeVec, prometheus::Error> {
    register(registry, IntGaugeVec::new(Opts::new(name, help), labels)?)
}

fn counter(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> Result<IntCounterVec, prometheus::Error> {
    register(registry, IntCounterVec::new(Opts::new(name, help), labels)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_peer_leaves_no_series() {
        let registry = Registry::new();
        let metrics = TransportMetrics::register(&registry).expect("the registry is empty");
        metrics.peer(NodeId(2));
        let before = registry.gather();
        metrics.peer(NodeId(3));
        assert_ne!(registry.gather(), before);
        metrics.remove_peer(NodeId(3));
        assert_eq!(registry.gather(), before);
    }
}
