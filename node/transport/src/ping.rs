//! Checks on demand that a peer still runs. Its connection alone stays open until the idle timeout.
//!
//! A ping is an empty datagram. The peer's QUIC stack acknowledges it, and the transport of every release ignores it.

use std::time::Duration;

use bytes::Bytes;
use quinn::Connection;
use tokio::time::{Instant, sleep};

/// The interval between pings.
pub(super) const PING_INTERVAL: Duration = Duration::from_millis(20);

pub(super) fn send_ping(connection: &Connection) {
    // A peer that accepts no datagrams still acknowledges keep-alives.
    let _ = connection.send_datagram(Bytes::new());
}

/// Returns whether the peer sends a packet after this call, within `timeout`.
pub(super) async fn ping(connection: &Connection, timeout: Duration) -> bool {
    let (started, round_trip) = (Instant::now(), connection.stats().path.min_rtt);
    let mut received_before = None;
    while connection.close_reason().is_none() {
        let (elapsed, received) = (started.elapsed(), connection.stats().udp_rx.datagrams);
        // A packet that arrives within the first round trip may have been sent before the call.
        if elapsed > round_trip + PING_INTERVAL && received > *received_before.get_or_insert(received) {
            return true;
        }
        if elapsed > timeout {
            break;
        }
        send_ping(connection);
        sleep(PING_INTERVAL).await;
    }
    false
}
