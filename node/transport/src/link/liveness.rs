//! Detects within a second that a connection's path has failed. The connection itself stays open until its idle timeout.
//!
//! Only new acknowledgements count, because they prove that both directions work. Silence is counted in checks and not in
//! elapsed time, so that a pause of this process is not blamed on the path.

use std::time::Duration;

use quinn::Connection;
use tokio::time::sleep;

use super::OutboundConnection;
use crate::ping::send_ping;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// After this long without an acknowledgement, each check sends a [ping](crate::ping). A busy connection needs none.
const PING_AFTER: Duration = Duration::from_millis(200);
/// A path has failed after this long plus one round trip without an acknowledgement.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(500);
/// The longest round trip that this timeout allows for, so that congestion cannot hide a later failure.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(2);
/// The longest time for which a peer delays an acknowledgement.
pub(crate) const MAX_ACK_DELAY: Duration = Duration::from_millis(25);

/// Returns a value that changes whenever a new packet is acknowledged: the smoothed round trip in nanoseconds. The
/// number of ACK frames is no such value, because a peer that receives nothing repeats its old ones.
pub(crate) fn ack_marker(connection: &Connection) -> u128 {
    connection.rtt().as_nanos()
}

/// Returns once the path has failed.
pub(super) async fn wait_for_silence(outbound: &OutboundConnection) {
    let connection = &outbound.connection;
    let (mut acks, mut silence) = (ack_marker(connection), Duration::ZERO);
    loop {
        sleep(CHECK_INTERVAL).await;
        let latest = ack_marker(connection);
        let round_trip = outbound.recent_round_trips.limit(connection.rtt()).min(MAX_ROUND_TRIP);
        silence += CHECK_INTERVAL;
        if latest != acks {
            (acks, silence) = (latest, Duration::ZERO);
        } else if silence >= SILENCE_TIMEOUT + round_trip {
            return;
        } else if silence >= PING_AFTER {
            send_ping(connection);
        }
    }
}

/// Returns once a failed path works again.
pub(super) async fn wait_for_ack(connection: &Connection) {
    let acks = ack_marker(connection);
    while ack_marker(connection) == acks {
        send_ping(connection);
        sleep(CHECK_INTERVAL).await;
    }
}
