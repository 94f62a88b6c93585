//! Clients that hold leases, attach keys to them, and compete for a lock. Each keeps its lease alive through random
//! nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use test_common::random::Random;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Status;

use crate::sabotage::DeliberateBug;
use crate::watch_history::{LEASED_PREFIX, WatchHistory};
use crate::wire::lease::{HeldLock, is_lease_not_found};
use crate::wire::{Connection, Target};

const LEASE_CLIENTS: i64 = 5;
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The maximum time after which a client gives up its first call for the lock.
const MAX_CANCEL_DELAY: Duration = Duration::from_millis(500);
/// The lock's key.
pub(crate) const LOCK_KEY: &str = "lock";

/// Starts the clients. When `over` becomes true, each client stops and sends no more keep-alives.
pub(crate) fn start(
    watches: &Arc<WatchHistory>,
    target: &Arc<impl Target>,
    random: &mut Random,
    sabotage: Option<DeliberateBug>,
    over: &watch::Receiver<bool>,
) -> JoinSet<()> {
    let mut holders = JoinSet::new();
    for number in 1..=LEASE_CLIENTS {
        let holder = LeaseClient {
            watches: watches.clone(),
            target: target.clone(),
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

struct LeaseClient<T> {
    watches: Arc<WatchHistory>,
    target: Arc<T>,
    sabotage: Option<DeliberateBug>,
}

impl<T: Target> LeaseClient<T> {
    async fn run(&self, number: i64, mut random: Random) {
        // Lease IDs are never reused.
        for lease in (number..).step_by(LEASE_CLIENTS as usize) {
            let (mut own, mut other) = (random.fork(), random.fork());
            let seconds = random.between(2, 5) as i64;
            let connect = self.connect(&mut random).await;
            let asked = Instant::now();
            let Ok(seconds) = connect.grant(lease, seconds).await else {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            };
            self.watches.count("leases granted");
            self.watches.on_renewed(lease, asked, seconds);
            tokio::select! {
                () = self.keep_alive(lease, seconds, &mut own) => {}
                () = self.use_lease(lease, &mut other) => {}
            }
        }
    }

    /// Connects to a random node, retrying until one accepts.
    async fn connect(&self, random: &mut Random) -> Connection {
        loop {
            if let Some(connect) = self.target.connect(None, random).await {
                return connect;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Keeps a lease alive, and returns only if the lease expires despite the keep-alives.
    async fn keep_alive(&self, lease: i64, seconds: i64, random: &mut Random) {
        let interval = Duration::from_secs(seconds.unsigned_abs()) / 4;
        loop {
            let mut connect = self.connect(random).await;
            loop {
                let asked = Instant::now();
                match connect.keep_alive(lease).await {
                    Ok(0) => return self.check_ended(lease, "a keep-alive finds no lease", random).await,
                    Ok(seconds) => {
                        self.watches.count("leases kept alive");
                        self.watches.on_renewed(lease, asked, seconds);
                    }
                    Err(_) => break,
                }
                if let Some(sabotage) = self.sabotage {
                    sabotage.after_keep_alive(lease, &mut connect, random).await;
                }
                tokio::time::sleep(random.duration_between(Duration::ZERO, interval * 2)).await;
                if random.chance(100) {
                    break;
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Records that a lease has ended, and checks that its key is deleted.
    async fn check_ended(&self, lease: i64, sign: &str, random: &mut Random) {
        self.watches.ended(lease, sign);
        loop {
            let mut connect = self.connect(random).await;
            if let Ok(found) = connect.exists(&format!("{LEASED_PREFIX}{lease}")).await {
                self.watches.count("leases ended");
                return self.watches.on_key_read(lease, found);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Attaches a key to the lease and takes the lock a few times. Then revokes the lease or lets it expire.
    async fn use_lease(&self, lease: i64, random: &mut Random) {
        let key = format!("{LEASED_PREFIX}{lease}");
        for _ in 0..random.between(1, 4) {
            let mut connect = self.connect(random).await;
            match connect.attach(&key, lease).await {
                Err(status) if is_lease_not_found(&status) => {
                    return self.check_ended(lease, "a put finds no lease", random).await;
                }
                Ok(()) => {
                    if let Some(sabotage) = self.sabotage {
                        sabotage.after_attach(&key, &mut connect).await;
                    }
                }
                Err(_) => {}
            }
            if !self.hold_lock(lease, &mut connect, random).await {
                break;
            }
        }
        if random.chance(600) {
            // Without keep-alives the lease expires.
            return self.watches.count("leases forgotten");
        }
        self.watches.on_revoking(lease);
        if self.connect(random).await.revoke(lease).await.is_ok() {
            self.check_ended(lease, "its client has revoked it", random).await;
        }
    }

    /// Waits for the lock, and after a while retries through a random node. The first call is cancelled a little later,
    /// as if its node had been slow to notice.
    async fn lock_with_retry(&self, lease: i64, connect: &Connection, random: &mut Random) -> Result<HeldLock, Status> {
        let [delay, overlap] = [(); 2].map(|()| random.duration_between(Duration::ZERO, MAX_CANCEL_DELAY));
        let mut first = Box::pin(connect.lock(LOCK_KEY, lease));
        if let Ok(held) = timeout(delay, &mut first).await {
            return held;
        }
        self.watches.count("locks retried");
        let other = self.connect(random).await;
        tokio::join!(timeout(overlap, first), other.lock(LOCK_KEY, lease)).1
    }

    /// Takes the lock, holds it for a moment, and releases it. Returns `false` if the release may still take effect
    /// later, so that the lease must not take the lock again.
    async fn hold_lock(&self, lease: i64, connect: &mut Connection, random: &mut Random) -> bool {
        let held = match self.sabotage {
            Some(DeliberateBug::SharedLock) => connect.lock_without_waiting(LOCK_KEY, lease).await,
            None if random.chance(500) => self.lock_with_retry(lease, connect, random).await,
            _ => connect.lock(LOCK_KEY, lease).await,
        };
        let Ok(held) = held else { return true };
        self.watches.count("locks held");
        self.watches.on_acquired(held.clone());
        tokio::time::sleep(random.duration_between(Duration::ZERO, Duration::from_millis(300))).await;
        if self.sabotage == Some(DeliberateBug::ReleasedLock) {
            let _ = connect.unlock(&held).await;
        }
        if connect.exists(&held.key).await.is_ok_and(|exists| !exists)
            && connect.leases().await.is_ok_and(|leases| leases.contains(&lease))
        {
            self.watches.on_lock_lost(&held);
        }
        // If this request is lost, the lock is released when the lease ends.
        connect.unlock(&held).await.is_ok()
    }
}
