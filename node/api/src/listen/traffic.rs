//! Metrics for the bytes from and to clients.

use prometheus::{IntCounter, IntCounterVec, Opts, Registry};

/// The byte counters for all ports of a node.
pub struct TrafficMetrics(IntCounterVec);

impl TrafficMetrics {
    /// Registers the metric.
    ///
    /// # Panics
    /// If it is registered already.
    #[must_use]
    pub fn new(registry: &Registry) -> TrafficMetrics {
        let options = Opts::new(
            "synod_connection_bytes_total",
            "Bytes received from clients and sent to them, by port, before encryption.",
        );
        let names = ["port", "direction"];
        let counter = IntCounterVec::new(options, &names).expect("the names are constants that are valid");
        let registered = registry.register(Box::new(counter.clone()));
        registered.expect("the metric is registered only once");
        TrafficMetrics(counter)
    }

    /// Returns the counters for one port.
    #[must_use]
    pub fn for_port(&self, port: &str) -> TrafficCounter {
        TrafficCounter {
            received: self.0.with_label_values(&[port, "received"]),
            sent: self.0.with_label_values(&[port, "sent"]),
        }
    }
}

/// The byte counters for one port. Cheap to clone.
#[derive(Clone)]
pub struct TrafficCounter {
    pub(super) received: IntCounter,
    pub(super) sent: IntCounter,
}

impl TrafficCounter {
    /// Returns counters that are not exported, for tests.
    #[must_use]
    pub fn unregistered() -> TrafficCounter {
        TrafficMetrics::new(&Registry::new()).for_port("test")
    }
}
