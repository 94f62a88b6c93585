//! Clients that hold leases, attach keys to them, and compete for a lock. Each keeps its lease alive through random
//! nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use simulator::random::Random;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::node_process::State;
use crate::sabotage::Sabotage;
use crate::watch_history::{LEASED, WatchHistory};
use crate::wire::Link;
use crate::wire::lease::is_without_lease;

const HOLDERS: i64 = 5;
const PAUSE: Duration = Duration::from_millis(20);
/// The lock's key.
pub(crate) const LOCK: &str = "lock";

/// Starts the clients. Each stops, with its keep-alives, when `over` becomes true.
pub(crate) fn start(
    watches: &Arc<WatchHistory>,
    cluster: &Arc<Cluster>,
    random: &mut Random,
    sabotage: Option<Sabotage>,
    over: &watch::Receiver<bool>,
) -> JoinSet<()> {
    let mut holders = JoinSet::new();
    for number in 1..=HOLDERS {
        let holder = Holder {
            watches: watches.clone(),
            cluster: cluster.clone(),
            sabotage,
        };
        let (random, mut over) = (random.fork(), over.clone());
        holders.spawn(async move {
            tokio::select! {
                () = holder.run(number, random) => {}
                // An error means that the round has ended.
                _ = over.wait_for(|over| *over) => {}
            }
        });
    }
    holders
}

struct Holder {
    watches: Arc<WatchHistory>,
    cluster: Arc<Cluster>,
    sabotage: Option<Sabotage>,
}

impl Holder {
    async fn run(&self, number: i64, mut random: Random) {
        // Lease IDs are never reused.
        for lease in (number..).step_by(HOLDERS as usize) {
            let (mut own, mut other) = (random.fork(), random.fork());
            let seconds = random.between(2, 5) as i64;
            let link = self.link(&mut random).await;
            let asked = Instant::now();
            let Ok(seconds) = link.grant(lease, seconds).await else {
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            self.watches.count("leases granted");
            self.watches.promised(lease, asked, seconds);
            tokio::select! {
                () = self.keep(lease, seconds, &mut own) => {}
                () = self.live(lease, &mut other) => {}
            }
        }
    }

    /// Connects to a random node, retrying until one accepts.
    async fn link(&self, random: &mut Random) -> Link {
        loop {
            let node = *random.pick(&self.cluster.nodes_in(&State::MEMBERS));
            let port = self.cluster.port(node);
            if let Some(link) = Link::open(node.0, port).await {
                return link;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Keeps a lease alive, and returns if it expires nevertheless.
    async fn keep(&self, lease: i64, seconds: i64, random: &mut Random) {
        let interval = Duration::from_secs(seconds.unsigned_abs()) / 4;
        loop {
            let mut link = self.link(random).await;
            loop {
                let asked = Instant::now();
                match link.keep_alive(lease).await {
                    Ok(0) => return self.bury(lease, "a keep-alive finds no lease", random).await,
                    Ok(seconds) => {
                        self.watches.count("leases kept alive");
                        self.watches.promised(lease, asked, seconds);
                    }
                    Err(_) => break,
                }
                if let Some(sabotage) = self.sabotage {
                    sabotage.after_keep_alive(lease, &mut link, random).await;
                }
                tokio::time::sleep(random.duration_between(Duration::ZERO, interval * 2)).await;
                if random.chance(100) {
                    break;
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Records that a lease has ended, and checks that its key is deleted.
    async fn bury(&self, lease: i64, sign: &str, random: &mut Random) {
        self.watches.ended(lease, sign);
        loop {
            let mut link = self.link(random).await;
            if let Ok(found) = link.finds(&format!("{LEASED}{lease}")).await {
                self.watches.count("leases ended");
                return self.watches.finds_key(lease, found);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Attaches a key to the lease and takes the lock a few times. Then revokes the lease or lets it expire.
    async fn live(&self, lease: i64, random: &mut Random) {
        let key = format!("{LEASED}{lease}");
        for _ in 0..random.between(1, 4) {
            let mut link = self.link(random).await;
            match link.attach(&key, lease).await {
                Err(status) if is_without_lease(&status) => {
                    return self.bury(lease, "a put finds no lease", random).await;
                }
                Ok(()) => {
                    if let Some(sabotage) = self.sabotage {
                        sabotage.after_attach(&key, &mut link).await;
                    }
                }
                Err(_) => {}
            }
            self.hold(lease, &mut link, random).await;
        }
        if random.chance(600) {
            // Without keep-alives the lease expires.
            return self.watches.count("leases forgotten");
        }
        self.watches.revokes(lease);
        if self.link(random).await.revoke(lease).await.is_ok() {
            self.bury(lease, "its client has revoked it", random).await;
        }
    }

    /// Takes the lock, holds it for a moment, and releases it.
    async fn hold(&self, lease: i64, link: &mut Link, random: &mut Random) {
        let held = match self.sabotage {
            Some(Sabotage::SharedLock) => link.push_in(LOCK, lease).await,
            _ => link.lock(LOCK, lease).await,
        };
        let Ok(held) = held else { return };
        self.watches.count("locks held");
        self.watches.holds(held.clone());
        tokio::time::sleep(random.duration_between(Duration::ZERO, Duration::from_millis(300))).await;
        // If this request is lost, the lock is released when the lease ends.
        let _ = link.unlock(&held).await;
    }
}
