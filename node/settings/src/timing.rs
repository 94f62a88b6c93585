//! Intervals and timeouts.

use std::time::Duration;

use super::Settings;
use super::keys::SettingsReader;
use super::units;
use super::value_error::ValueError;

/// The default lifetime of an auth token.
pub const DEFAULT_AUTH_TOKEN_TTL: Duration = Duration::from_secs(24 * 3600);

/// Intervals and timeouts.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct TimingSettings {
    /// Interval of a leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// The minimum time without a message from the leader before a node starts an election.
    pub election_timeout: Duration,
    /// The delay of syncs or timers from which a node gives up leadership to a faster peer. Zero disables that.
    pub slow_node_threshold: Duration,
    /// Deadline of requests for which the client sets none.
    pub request_timeout: Duration,
    /// The minimum time between two slots while the leader has several in flight.
    pub batch_interval: Duration,
    /// Interval of progress notifications for watches without events, if the client requests them.
    pub watch_progress_interval: Duration,
    /// The lifetime of auth tokens.
    pub auth_token_ttl: Duration,
}

impl Settings {
    /// Returns the heartbeat interval. Keyspaces other than `default` use twice the configured interval, because there
    /// may be many of them. The increase is capped so that five heartbeats still fit into an election timeout.
    #[must_use]
    pub fn heartbeat_interval(&self) -> Duration {
        let interval = self.timing.heartbeat_interval;
        match self.keyspace {
            None => interval,
            Some(_) => (interval * 2).min(self.timing.election_timeout / 5).max(interval),
        }
    }
}

impl TimingSettings {
    pub(super) fn read(keys: &mut SettingsReader) -> Option<TimingSettings> {
        let millis = Duration::from_millis;
        let heartbeat_interval = keys.or("timing.heartbeat_interval", millis(100), units::positive_duration);
        let election_timeout = keys.or("timing.election_timeout", millis(1000), units::positive_duration);
        let slow_node_threshold = keys.or("timing.slow_node_threshold", millis(100), units::duration);
        let request_timeout = keys.or("timing.request_timeout", millis(7000), units::positive_duration);
        let batch_interval = keys.or("timing.batch_interval", Duration::from_millis(1), units::duration);
        let watch_progress_interval = keys.or(
            "timing.watch_progress_interval",
            millis(600_000),
            units::positive_duration,
        );
        let auth_token_ttl = keys.or("timing.auth_token_ttl", DEFAULT_AUTH_TOKEN_TTL, |text| {
            let life = units::duration(text)?;
            if life.as_secs() == 0 {
                return Err(ValueError::TokenTtlTooShort);
            }
            Ok(life)
        });
        let timing = TimingSettings {
            heartbeat_interval: heartbeat_interval?,
            election_timeout: election_timeout?,
            slow_node_threshold: slow_node_threshold?,
            request_timeout: request_timeout?,
            batch_interval: batch_interval?,
            watch_progress_interval: watch_progress_interval?,
            auth_token_ttl: auth_token_ttl?,
        };
        if timing.election_timeout < 3 * timing.heartbeat_interval {
            let interval = timing.heartbeat_interval;
            keys.add_error(
                "timing.election_timeout",
                &format!("is shorter than three heartbeats (heartbeat_interval is {interval:?}): a single lost heartbeat would trigger an election"),
            );
        }
        Some(timing)
    }
}

/// Returns the minimum TTL of a lease in seconds. This is etcd's rule, which leaves time for a keep-alive after a
/// leader change.
#[must_use]
pub fn min_lease_ttl(election_timeout: Duration) -> i64 {
    let millis = (election_timeout * 3 / 2).as_millis();
    i64::try_from(millis.div_ceil(1000)).unwrap_or(i64::MAX)
}
