//! The limits of the queues between the stages of a write, which follow from the memory budget at startup.

use settings::Limits;

/// A log may process large requests of the budget divided by this. Each exists in up to three copies.
const LARGE_REQUESTS_DIVISOR: u64 = 16;

/// With less than this, large writes would hardly overlap.
const MIN_LARGE_REQUEST_BYTES: usize = 16 << 20;

/// E6: the lower and upper bound of the backlog limit if the budget is large. The limit is twice the bytes that a
/// leader may have in flight, clamped to these bounds. The journal's own queue limit is higher.
const BACKLOG_BYTES: (usize, usize) = (128 << 20, 512 << 20);

/// The number of bytes that one log may hold in each stage.
#[derive(Copy, Clone, Debug)]
pub struct QueueLimits {
    /// Large requests of this node's clients, from their first byte until they are answered.
    pub large_requests: usize,
    /// Commands that wait to be proposed or forwarded, including those that peers have forwarded.
    pub queued: usize,
    /// Commands that are proposed and not yet chosen.
    pub in_flight: usize,
    /// Entries that wait for the journal or for the applier.
    pub backlog: usize,
    /// Frames in one queue or stream window to or from peers.
    pub peer_frames: usize,
}

impl QueueLimits {
    /// Lowers the default limits to what a memory budget of `budget` bytes allows. Explicit settings are kept.
    #[must_use]
    pub fn new(limits: &Limits, budget: u64) -> QueueLimits {
        let share = usize::try_from(budget / LARGE_REQUESTS_DIVISOR).unwrap_or(usize::MAX);
        let mut share = share.max(MIN_LARGE_REQUEST_BYTES).max(limits.largest_batch());
        if limits.is_max_inflight_explicit {
            share = share.max(limits.max_inflight_bytes);
        }
        let backlog = limits.max_inflight_bytes.saturating_mul(2);
        QueueLimits {
            // Requests should wait at the socket, where a full queue would reject them.
            large_requests: share.min(limits.max_queued_bytes.max(limits.max_inflight_bytes)),
            peer_frames: share,
            queued: limits.max_queued_bytes,
            in_flight: limits.max_inflight_bytes.min(share),
            backlog: backlog
                .clamp(BACKLOG_BYTES.0, BACKLOG_BYTES.1)
                .min(share.saturating_mul(2)),
        }
    }
}

#[cfg(test)]
mod tests {
    use settings::{Settings, SettingsLayers};

    use super::*;

    #[test]
    fn a_small_budget_lowers_only_default_limits() {
        let mebibytes = |layers: &SettingsLayers| {
            let queues = QueueLimits::new(&Settings::resolve(layers).unwrap().limits, 128 << 20);
            [queues.queued, queues.in_flight, queues.backlog].map(|bytes| bytes >> 20)
        };
        let text = include_str!("../../../../deploy/synod.toml");
        let sample = SettingsLayers::new().with_text("synod.toml", "/etc/synod".into(), text.to_owned());
        assert_eq!(mebibytes(&sample), [64, 16, 32]);
        let explicit = sample
            .with_flag("limits.max_queued_bytes", "256MiB")
            .with_flag("limits.max_inflight_bytes", "64MiB");
        assert_eq!(mebibytes(&explicit), [256, 64, 128]);
    }
}
