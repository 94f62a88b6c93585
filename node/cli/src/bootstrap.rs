//! The value of `synod start --bootstrap`: whether a node may start on an empty disk as an initial member.

use anyhow::{Context, Result, anyhow};
use archive::Timestamp;
use time::{Duration, OffsetDateTime};

/// How far in the future the bootstrap deadline may be. Until the deadline, a node that loses its disk would bootstrap
/// again and forget its promises.
const MAX_BOOTSTRAP_WINDOW: Duration = Duration::DAY;

/// Whether, and until when, this node may bootstrap a cluster.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum BootstrapMode {
    #[default]
    No,
    /// Bootstrap at this start. A node with data rejects the flag, so that nobody leaves it set by mistake.
    Now,
    /// Bootstrap at any start before this time. The permission expires by itself, so a node with data ignores it.
    Until(OffsetDateTime),
}

impl BootstrapMode {
    pub(super) fn parse(text: &str) -> Result<Self> {
        match text.to_ascii_lowercase().as_str() {
            "" | "n" | "no" | "f" | "false" | "off" | "0" => Ok(Self::No),
            "y" | "yes" | "t" | "true" | "on" | "1" => Ok(Self::Now),
            _ => parse_timestamp(text).map(Self::Until).context(
                "expected true, false, or a UTC time such as 2027-01-31T14:00:00Z: date -u -d '+15 min' +%FT%TZ",
            ),
        }
    }

    /// Returns whether this start bootstraps the cluster. `has_data` is true if the node has data or a join document.
    ///
    /// Fails if the deadline is too far in the future.
    pub(super) fn should_bootstrap(self, has_data: bool, now: OffsetDateTime) -> Result<bool> {
        match self {
            Self::No => Ok(false),
            Self::Now => Ok(true),
            Self::Until(_) if has_data => Ok(false),
            Self::Until(end) if end - now > MAX_BOOTSTRAP_WINDOW => Err(anyhow!(
                "the --bootstrap deadline is more than {} hours ahead, and until then a node that loses its disk would vote \
                 without its promises: name an earlier one",
                MAX_BOOTSTRAP_WINDOW.whole_hours()
            )),
            Self::Until(end) if end <= now => {
                tracing::warn!(
                    seconds_ago = (now - end).whole_seconds(),
                    "--bootstrap deadline has passed; for a new cluster, run `synod bootstrap`"
                );
                Ok(false)
            }
            Self::Until(_) => Ok(true),
        }
    }
}

fn parse_timestamp(text: &str) -> Option<OffsetDateTime> {
    let Timestamp(milliseconds) = Timestamp::parse(text, Timestamp::now()).ok()?;
    OffsetDateTime::UNIX_EPOCH.checked_add(Duration::milliseconds(milliseconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the time 2027-01-31T14:05:09Z. The Unix timestamp was computed with `date -u -d … +%s`.
    fn end() -> OffsetDateTime {
        OffsetDateTime::from_unix_timestamp(1_801_404_309).expect("a time")
    }

    #[test]
    fn a_value_is_yes_no_or_a_time_with_a_zone() {
        assert_eq!(BootstrapMode::parse("TRUE").ok(), Some(BootstrapMode::Now));
        assert_eq!(BootstrapMode::parse("0").ok(), Some(BootstrapMode::No));
        for text in ["2027-01-31T14:05:09Z", "2027-01-31T15:05:09+01:00"] {
            assert_eq!(BootstrapMode::parse(text).ok(), Some(BootstrapMode::Until(end())));
        }
        assert!(BootstrapMode::parse("0001-01-01T00:00:00Z").is_ok(), "Go's zero time");
        for wrong in [
            "15m",
            "2027-01-31",
            "2027-02-31T14:05:09Z",
            "2027-01-31T24:05:09Z",
            "2027-01-31T14:05:09",
            "2027-01-31T14:05:éZ",
        ] {
            assert!(BootstrapMode::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_deadline_bootstraps_only_an_empty_disk_within_the_last_day() {
        let until = BootstrapMode::Until(end());
        for (ahead, should_bootstrap) in [(86_401, None), (86_400, Some(true)), (1, Some(true)), (0, Some(false))] {
            let now = end() - Duration::seconds(ahead);
            assert_eq!(
                until.should_bootstrap(false, now).ok(),
                should_bootstrap,
                "{ahead} s before"
            );
            assert_eq!(
                until.should_bootstrap(true, now).ok(),
                Some(false),
                "{ahead} s before, with data"
            );
        }
    }
}
