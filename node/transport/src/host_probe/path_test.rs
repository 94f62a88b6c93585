//! Tests whether the path to a peer carries probes.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use tokio::time::sleep;

use super::connect::{Probe, ProbeResult};

/// How often a test checks its probe.
const STEP: Duration = Duration::from_millis(100);
/// The number of steps after which a test's probe is unanswered. The kernel repeats a lost probe after a second.
const STEPS: u32 = 25;

/// The result of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PathTest {
    Answered {
        address: SocketAddr,
        /// The connection's round trip at the time of the test.
        round_trip: Duration,
    },
    /// The probes were accepted.
    Intercepted,
    Blocked,
    NoDirectPath,
    /// This node could not send the probe, which says nothing about the path.
    NotSent,
}

impl PathTest {
    /// Probes `address` from `local`. `round_trip` is that of the connection to the peer.
    pub(super) async fn run(
        local: IpAddr,
        address: SocketAddr,
        round_trip: Duration,
        previous: Option<PathTest>,
    ) -> PathTest {
        let (mut probe, mut failure) = (Probe::send(local, address), PathTest::Blocked);
        for _ in 0..STEPS {
            if probe.result() != ProbeResult::Answered {
                sleep(STEP).await;
            }
            match probe.result() {
                ProbeResult::Unanswered => {}
                ProbeResult::NotSent => return PathTest::NotSent,
                ProbeResult::Answered => return PathTest::Answered { address, round_trip },
                ProbeResult::Accepted if previous == Some(PathTest::Intercepted) => return PathTest::Intercepted,
                // The peer may be listening for another follower's confirmation.
                ProbeResult::Accepted => (probe, failure) = (Probe::send(local, address), PathTest::Intercepted),
            }
        }
        failure
    }

    /// Returns what is known about the path after this test. If a working path loses one probe, the cause may be packet
    /// loss, an outage or a failed link, so only a second test shows that it is blocked.
    pub(super) fn conclusion(self, previous: Option<PathTest>) -> Option<PathTest> {
        match (previous, self) {
            (Some(PathTest::Answered { .. }), PathTest::Blocked) => None,
            _ => Some(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

    #[tokio::test]
    async fn a_local_error_is_not_taken_for_a_blocked_path() {
        let not_local = Ipv4Addr::new(192, 0, 2, 1).into();
        let result = PathTest::run(not_local, PEER, Duration::ZERO, None).await;
        assert_eq!(result, PathTest::NotSent);
    }

    #[test]
    fn a_working_path_is_disarmed_by_one_unanswered_test_and_blocked_after_two() {
        let answered = PathTest::Answered {
            address: PEER,
            round_trip: Duration::ZERO,
        };
        let after_one = PathTest::Blocked.conclusion(Some(answered));
        assert_eq!(after_one, None);
        assert_eq!(PathTest::Blocked.conclusion(after_one), Some(PathTest::Blocked));
        assert_eq!(answered.conclusion(after_one), Some(answered));
    }
}
