//! The events other than inputs that wake the driver.
//!
//! They are rare, and the driver wakes several times for each write. So they are merged into one stream, which polls
//! only the sources that have an event.

use std::time::Duration;

use base::timer::coalesced_interval;
use futures_util::stream::{BoxStream, SelectAll, StreamExt, once, select_all, unfold};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use transport::{FailureHint, StreamBacklog};

use super::{Driver, ExitReason};

/// How often the driver passes round-trip times and losses to the core, and republishes the status.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);
/// Replaces `STATUS_INTERVAL` in keyspaces other than `default`. The interval is longer because there may be many
/// keyspaces.
const KEYSPACE_STATUS_INTERVAL: Duration = Duration::from_secs(2);

pub(super) enum Signal {
    Exit(ExitReason),
    /// A peer has probably failed.
    PeerFailed(FailureHint),
    /// The periodic tasks have been due for this long.
    PeriodicTasksDue(Duration),
    /// A connection was replaced, so messages may have been lost.
    Reconnected,
    /// A peer's frames are arriving slowly.
    Backlog(StreamBacklog),
    /// The peers have changed, or a drain has begun.
    StatusChanged,
    RequestCancelled,
}

impl Driver {
    pub(super) fn subscribe(&self, mut stop: watch::Receiver<bool>) -> SelectAll<BoxStream<'static, Signal>> {
        let settings = &self.publisher.settings;
        let log = settings.cluster_id().0;
        let mut recovery = self.publisher.recovery.clone();
        let exit = once(async move {
            Signal::Exit(tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => ExitReason::Stopped,
                sealed = recovery.wait_for(|recovery| recovery.is_sealed(log)) => {
                    sealed.map_or(ExitReason::Stopped, |_| ExitReason::Sealed)
                }
            })
        });

        let failures = unfold(self.transport.watch_failures(), |mut failures| async {
            Some((Signal::PeerFailed(failures.next().await), failures))
        });

        let period = match settings.keyspace {
            None => STATUS_INTERVAL,
            Some(_) => KEYSPACE_STATUS_INTERVAL,
        };
        let ticks = unfold(coalesced_interval(period), |mut interval| async {
            let due = interval.tick().await;
            Some((Signal::PeriodicTasksDue(due.elapsed()), interval))
        });

        let reconnections = unfold(self.transport.watch_reconnections(), |mut reconnections| async {
            reconnections.changed().await.ok()?;
            Some((Signal::Reconnected, reconnections))
        });
        let backlogs = unfold(self.transport.watch_backlogs(), |mut backlogs| async {
            loop {
                match backlogs.recv().await {
                    Ok(backlog) => return Some((Signal::Backlog(backlog), backlogs)),
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return None,
                }
            }
        });
        let peers = unfold(self.peers.changed.clone(), |changed| async {
            changed.notified().await;
            Some((Signal::StatusChanged, changed))
        });
        let drains = unfold(self.publisher.draining.clone(), |mut draining| async {
            draining.changed().await.ok()?;
            Some((Signal::StatusChanged, draining))
        });
        let cancellations = unfold(self.waiters.clone(), |waiters| async {
            waiters.wait_for_cancellation().await;
            Some((Signal::RequestCancelled, waiters))
        });

        select_all([
            exit.boxed(),
            failures.boxed(),
            ticks.boxed(),
            reconnections.boxed(),
            backlogs.boxed(),
            peers.boxed(),
            drains.boxed(),
            cancellations.boxed(),
        ])
    }
}
