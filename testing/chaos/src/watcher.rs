//! Watchers, each of which keeps resuming its watch at random nodes.

use std::sync::Arc;
use std::time::Duration;

use test_common::random::Random;
use tokio::task::JoinSet;

use crate::sabotage::DeliberateBug;
use crate::watch_history::{LEASED_PREFIX, WatchHistory};
use crate::wire::{Target, WatchSpec, WatchStream, WatchUpdate};

/// The idle time after which a watcher requests a progress notification. After the same time again it tries another
/// node.
const IDLE_TIMEOUT: Duration = Duration::from_millis(700);
const RETRY_DELAY: Duration = Duration::from_millis(20);

const WATCH_SPECS: [WatchSpec; 5] = [
    all(false),
    all(true),
    WatchSpec {
        prefix: "r/",
        ..all(true)
    },
    WatchSpec {
        prefix: "l/",
        ..all(false)
    },
    WatchSpec {
        prefix: LEASED_PREFIX,
        ..all(false)
    },
];

const fn all(previous: bool) -> WatchSpec {
    WatchSpec { prefix: "", previous }
}

/// Starts the watchers. Each exits when it has all events.
pub(crate) fn start(
    watches: &Arc<WatchHistory>,
    target: &Arc<impl Target>,
    random: &mut Random,
    sabotage: Option<DeliberateBug>,
) -> JoinSet<()> {
    let mut watchers = JoinSet::new();
    for interest in WATCH_SPECS {
        let watcher = Watcher {
            number: watches.add_watcher(interest),
            interest,
            watches: watches.clone(),
            sabotage,
        };
        watchers.spawn(watcher.run(target.clone(), random.fork()));
    }
    watchers
}

struct Watcher {
    number: usize,
    interest: WatchSpec,
    watches: Arc<WatchHistory>,
    sabotage: Option<DeliberateBug>,
}

impl Watcher {
    async fn run(self, target: Arc<impl Target>, mut random: Random) {
        while let Some(next) = self.watches.next_revision(self.number) {
            let start = self.sabotage.map_or(next, |sabotage| sabotage.watch_start(next));
            if let Some(link) = target.connect(None, &mut random).await
                && let Some(stream) = WatchStream::open(&link, self.interest, start).await
            {
                self.watches.count("watches begun");
                self.listen(stream, &mut random).await;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Receives events until the stream ends, the node stops responding, or the watcher randomly switches nodes.
    async fn listen(&self, mut stream: WatchStream, random: &mut Random) {
        let mut asked = false;
        while self.watches.next_revision(self.number).is_some() {
            match tokio::time::timeout(IDLE_TIMEOUT, stream.next()).await {
                Ok(Some(mut heard)) => {
                    if let (Some(sabotage), WatchUpdate::Events(events)) = (self.sabotage, &mut heard) {
                        sabotage.corrupt_events(events);
                    }
                    self.watches.on_response(self.number, stream.node, &heard);
                    let disconnect_chance = if matches!(heard, WatchUpdate::Events(_)) {
                        5
                    } else {
                        300
                    };
                    if matches!(heard, WatchUpdate::Compacted(_)) || random.chance(disconnect_chance) {
                        return;
                    }
                    asked = false;
                }
                Ok(None) => return,
                Err(_) if asked => return,
                Err(_) => {
                    stream.request_progress();
                    asked = true;
                }
            }
        }
    }
}
