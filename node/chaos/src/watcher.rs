//! Watchers, each of which keeps resuming its watch at random nodes.

use std::sync::Arc;
use std::time::Duration;

use simulator::random::Random;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::node_process::State;
use crate::sabotage::Sabotage;
use crate::watch_history::{LEASED, WatchHistory};
use crate::wire::{Heard, Interest, Link, Stream};

/// The idle time after which a watcher requests a progress notification. After the same time again it tries another
/// node.
const SILENCE: Duration = Duration::from_millis(700);
const PAUSE: Duration = Duration::from_millis(20);

const INTERESTS: [Interest; 5] = [
    all(false),
    all(true),
    Interest {
        prefix: "r/",
        ..all(true)
    },
    Interest {
        prefix: "l/",
        ..all(false)
    },
    Interest {
        prefix: LEASED,
        ..all(false)
    },
];

const fn all(previous: bool) -> Interest {
    Interest { prefix: "", previous }
}

/// Starts the watchers. Each exits when it has all events.
pub(crate) fn start(
    watches: &Arc<WatchHistory>,
    cluster: &Arc<Cluster>,
    random: &mut Random,
    sabotage: Option<Sabotage>,
) -> JoinSet<()> {
    let mut watchers = JoinSet::new();
    for interest in INTERESTS {
        let watcher = Watcher {
            number: watches.joins(interest),
            interest,
            watches: watches.clone(),
            sabotage,
        };
        let (cluster, random) = (cluster.clone(), random.fork());
        watchers.spawn(watcher.run(cluster, random));
    }
    watchers
}

struct Watcher {
    number: usize,
    interest: Interest,
    watches: Arc<WatchHistory>,
    sabotage: Option<Sabotage>,
}

impl Watcher {
    async fn run(self, cluster: Arc<Cluster>, mut random: Random) {
        while let Some(next) = self.watches.next(self.number) {
            let node = *random.pick(&cluster.nodes_in(&State::MEMBERS));
            let port = cluster.port(node);
            let start = self.sabotage.map_or(next, |sabotage| sabotage.begins_at(next));
            if let Some(link) = Link::open(node.0, port).await
                && let Some(stream) = Stream::open(&link, self.interest, start).await
            {
                self.watches.count("watches begun");
                self.listen(stream, &mut random).await;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Receives events until the stream ends, the node stops responding, or the watcher randomly switches nodes.
    async fn listen(&self, mut stream: Stream, random: &mut Random) {
        let mut asked = false;
        while self.watches.next(self.number).is_some() {
            match tokio::time::timeout(SILENCE, stream.next()).await {
                Ok(Some(mut heard)) => {
                    if let (Some(sabotage), Heard::Events(events)) = (self.sabotage, &mut heard) {
                        sabotage.spoil(events);
                    }
                    self.watches.hears(self.number, stream.node, &heard);
                    let leaves = if matches!(heard, Heard::Events(_)) { 5 } else { 300 };
                    if matches!(heard, Heard::Compacted(_)) || random.chance(leaves) {
                        return;
                    }
                    asked = false;
                }
                Ok(None) => return,
                Err(_) if asked => return,
                Err(_) => {
                    stream.ask_progress();
                    asked = true;
                }
            }
        }
    }
}
