//! The setting with which tests shorten a node's polling intervals.

use std::num::NonZeroU8;
use std::sync::LazyLock;
use std::time::Duration;

/// The environment variable with the factor by which a node polls more often, from 1 to 255. It is only for tests.
pub const SPEEDUP_VARIABLE: &str = "SYNOD_TEST_POLL_SPEEDUP";

static SPEEDUP: LazyLock<Option<NonZeroU8>> = LazyLock::new(|| std::env::var(SPEEDUP_VARIABLE).ok()?.parse().ok());

/// Returns `interval`, or the fraction of it that a test has asked for.
///
/// Use it only for the pause between two attempts. A shorter timeout or safety wait would fail on a busy machine.
#[must_use]
pub fn scale(interval: Duration) -> Duration {
    SPEEDUP.map_or(interval, |speedup| interval / u32::from(speedup.get()))
}
