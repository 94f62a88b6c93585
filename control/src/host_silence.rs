//! When a follower probes its leader's host, and whether the host's silence may start an election (rule E17).
//!
//! A process can be silent for a second because it is busy, but its kernel still responds. So once a heartbeat is
//! overdue, the follower sends [`PROBES`] probes that the kernel answers. If none is answered, the host is *silent*.
//!
//! A short network outage looks the same, and the election timeout would have tolerated it. After such an outage, a
//! node [suspends](Suspension) its reports about all hosts, so that a flapping link does not cause an election each
//! time. It keeps probing, and each further short outage renews the suspension. A leader probes no host: it learns of a
//! short outage when a peer reports it as failed.

use std::time::Duration;

use paxos::Time;
use serde::{Deserialize, Serialize};

/// The number of unanswered probes after which a host is silent.
pub const PROBES: u32 = 3;

/// A lower election timeout does not shorten the probes' waits, because it does not reduce the network's jitter.
const MIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the first suspension lasts after leadership may have returned to the host.
const MIN_SUSPENSION: Duration = Duration::from_secs(600);
/// After this many relapses, a suspension stops doubling.
const MAX_DOUBLINGS: u32 = 5;

/// Whether a node would detect the loss of its leader's machine before the election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostProbeState {
    /// The host answers probes, and its silence would be reported.
    Armed,
    /// As `Armed`, but reports are suspended after a short outage.
    Suspended,
    /// The leader is heard, but the probes are not answered: a firewall drops or rejects them.
    Blocked,
    /// A proxy, a gateway, a firewall or another listener answers the probes in place of the host's kernel.
    Intercepted,
    /// The leader is heard, but there is no direct connection to it.
    NoDirectPath,
    /// The settings disable the probes.
    Off,
    /// No probe of this leader has given a result, or it is unknown whether its own host answers them.
    Pending,
    /// A state that only a newer build knows.
    #[serde(other)]
    Other,
}

/// The waits of the probes, which are proportional to the election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeTiming {
    timeout: Duration,
    failback_delay: Duration,
}

impl ProbeTiming {
    /// Returns the timing for these settings. `failback_delay` is `None` if leadership never returns automatically.
    pub fn new(election_timeout: Duration, failback_delay: Option<Duration>) -> ProbeTiming {
        ProbeTiming {
            timeout: election_timeout.max(MIN_TIMEOUT),
            failback_delay: failback_delay.unwrap_or_default(),
        }
    }

    /// Returns how long after the leader's last message the first probe is sent.
    pub fn first_probe_after(&self, heartbeat_interval: Duration) -> Duration {
        heartbeat_interval.max(self.timeout / 10) + self.timeout / 100
    }

    /// Returns the time between two probes. The last one is unanswered after this long plus a round trip.
    pub fn probe_interval(&self) -> Duration {
        self.timeout / 50
    }

    /// Returns for how long after its silence a host's response shows that the outage was short. Without the probes, a
    /// distant node may campaign well after the election timeout.
    pub fn short_outage(&self) -> Duration {
        self.timeout * 2
    }
}

/// Whether a node's reports of silent hosts are suspended. Its network is in doubt too, so it covers all hosts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Suspension {
    /// The end and the number of doublings of the latest suspension.
    latest: Option<(Time, u32)>,
}

impl Suspension {
    /// Returns whether a silent host must not be reported now.
    pub fn is_active(&self, now: Time) -> bool {
        self.latest.is_some_and(|(end, _)| now < end)
    }

    /// Records that a silent host has responded within [`ProbeTiming::short_outage`]. Returns how long reports are now
    /// suspended. That is twice as long as before if the last suspension has only recently ended, and so was too short.
    pub fn on_short_outage(&mut self, now: Time, timing: &ProbeTiming) -> Duration {
        // A host is probed only while it leads, so the suspension must outlast the failback.
        let length = |doublings: u32| MIN_SUSPENSION * (1 << doublings) + timing.failback_delay;
        let doublings = match self.latest {
            Some((end, doublings)) if now < end => doublings,
            Some((end, doublings)) if now.since(end) < length(doublings) => (doublings + 1).min(MAX_DOUBLINGS),
            _ => 0,
        };
        self.latest = Some((now + length(doublings), doublings));
        length(doublings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const MINUTE: Duration = Duration::from_secs(60);

    /// Returns how many of a day's short outages are reported, if one occurs in each `period`.
    fn reports_in_a_day(period: Duration, failback_delay: Duration) -> usize {
        let timing = ProbeTiming::new(SECOND, Some(failback_delay));
        let (mut suspension, mut now, mut leads_from, mut reports) = (Suspension::default(), Time::ZERO, Time::ZERO, 0);
        while now < Time::ZERO + MINUTE * 60 * 24 {
            if now >= leads_from {
                if !suspension.is_active(now) {
                    reports += 1;
                    leads_from = now + failback_delay;
                }
                suspension.on_short_outage(now, &timing);
            }
            now = now + period;
        }
        reports
    }

    #[test]
    fn a_flapping_link_is_reported_once_whatever_the_failback_delay() {
        for period in [SECOND * 3, MINUTE, MINUTE * 9] {
            for failback_delay in [SECOND, MINUTE, MINUTE * 60] {
                assert_eq!(
                    reports_in_a_day(period, failback_delay),
                    1,
                    "{period:?}, {failback_delay:?}"
                );
            }
        }
    }

    #[test]
    fn a_relapse_soon_after_a_suspension_doubles_it() {
        assert_eq!(reports_in_a_day(MINUTE * 15, SECOND), 2);
    }

    #[test]
    fn an_isolated_outage_starts_the_shortest_suspension() {
        let (timing, mut suspension) = (ProbeTiming::new(SECOND, None), Suspension::default());
        let at = |minutes: u32| Time::ZERO + MINUTE * minutes;
        let lengths = [0, 15, 600].map(|minutes| suspension.on_short_outage(at(minutes), &timing));
        assert_eq!(lengths, [MINUTE * 10, MINUTE * 20, MINUTE * 10]);
        assert!(suspension.is_active(at(609)) && !suspension.is_active(at(610)));
    }

    #[test]
    fn only_a_raised_election_timeout_changes_the_waits() {
        let waits = |timeout| {
            let timing = ProbeTiming::new(timeout, None);
            [
                timing.first_probe_after(SECOND / 10),
                timing.probe_interval(),
                timing.short_outage(),
            ]
        };
        assert_eq!(waits(SECOND * 5), waits(SECOND).map(|wait| wait * 5));
        assert_eq!(waits(SECOND / 3), waits(SECOND));
    }
}
