//! Polls files that are renewed while the node runs: certificates, keys and revocation lists.
//!
//! The tools that renew these files overwrite them and rarely notify the node, so the node rereads them every few
//! seconds.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

/// How often the files are read.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Calls `renewed` whenever the result of `read` changes, until `stop` becomes true. `seen` is the content that is
/// already in use. Read errors are compared like any other result, so a persistent error is reported only once.
pub async fn poll_for_changes<C: PartialEq + Clone, R: Future<Output = C>>(
    mut seen: C,
    read: impl Fn() -> R,
    renewed: impl Fn(C),
    mut stop: watch::Receiver<bool>,
) {
    let mut rounds = interval(crate::polling::scale(POLL_INTERVAL));
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            _ = rounds.tick() => {}
        }
        let now = read().await;
        if now != seen {
            seen = now.clone();
            renewed(now);
        }
    }
}
