//! Files that are renewed while the node runs: certificates, keys and lists.
//!
//! Tools that renew them overwrite the files, and rarely notify the node. So the node reads them every few seconds.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

/// Interval of reading the files.
const EVERY: Duration = Duration::from_secs(5);

/// Calls `renewed` with the result of `read` whenever that has changed, until `stop` is true. `seen` is the content in use. A fault of the files
/// is a result as well, and passed on once.
pub async fn follow<C: PartialEq + Clone, R: Future<Output = C>>(
    mut seen: C,
    read: impl Fn() -> R,
    renewed: impl Fn(C),
    mut stop: watch::Receiver<bool>,
) {
    let mut rounds = interval(EVERY);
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
