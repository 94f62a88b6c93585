//! # Leave of absence: a node that is to stop asks first (rules V1 to V6)
//!
//! ```text
//! POST /v1/absence ─▶ read the list ─▶ each log's leader: whom it hears ─▶ judge ─▶ the log of default
//!                          ▲                                                              │
//!                          └──────────────── the list has changed meanwhile (V4) ◀────────┘
//! ```
//!
//! Any node may be asked, about any node. List and judge are in `storage`; here are the questions and the clock.
//!
//! * `logs`: the questions to the leaders
//! * `upkeep`: ends leaves, and tells the logs of them
//! * [`pages`]: the requests of operators, at `/v1/absence`

mod logs;
pub mod pages;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use engine::builds::{self, VersionError};
use engine::metrics::AbsenceMetrics;
use paxos::Slot;
use quorum::NodeId;
use storage::machine::{Command, LeaveChange, LeaveKind, Leaves, Reply};
use tokio::sync::watch;
use tracing::{info, warn};
use transport::wire::LEAVES_SINCE;

pub(crate) use logs::{Logs, MissingQuorum};

/// Timeout for each step that needs a leader.
const PATIENCE: Duration = Duration::from_secs(3);

/// How often a request is judged while others change the list.
const ATTEMPTS: usize = 5;

/// The leaves of the cluster, as this node gives and ends them.
pub(crate) struct Absence {
    logs: Logs,
    /// The slot of the first linearizable read of this process, or the chosen prefix of the log when it began to fetch a snapshot (V5).
    begun: OnceLock<Slot>,
    times: Mutex<Sightings>,
    /// The nodes on leave, for every log of this node (V6).
    on_leave: watch::Sender<BTreeSet<NodeId>>,
    metrics: AbsenceMetrics,
}

#[derive(Default)]
struct Sightings {
    /// For each leave the slot of its grant, and when this process learned of that.
    learned: BTreeMap<NodeId, (u64, Instant)>,
    /// The nodes that this one keeps refusing: the first time, and the last.
    refused: BTreeMap<NodeId, (Instant, Instant)>,
    /// The log that was last reported as the reason why this node's own leave goes on.
    awaited_log: Option<String>,
}

/// Why a request about a leave is not done.
#[derive(Debug)]
enum Refused {
    /// It makes no sense.
    Invalid(String),
    /// No member has that name.
    Unknown(String),
    /// A member could not read the list.
    Unrecordable(VersionError),
    /// The same request may succeed later.
    NotNow(String),
}

impl Absence {
    pub(crate) fn new(logs: Logs, on_leave: watch::Sender<BTreeSet<NodeId>>, metrics: AbsenceMetrics) -> Absence {
        Absence {
            logs,
            begun: OnceLock::new(),
            times: Mutex::default(),
            on_leave,
            metrics,
        }
    }

    /// Gives a node leave, or renews it.
    async fn grant(&self, node: NodeId, seconds: u64, kind: LeaveKind) -> Result<(), Refused> {
        if self.known().is_none_or(|leaves| leaves.version == 0) {
            builds::check(&self.logs.default.status(), LEAVES_SINCE, "leaves").map_err(Refused::Unrecordable)?;
        }
        let granted = self.judge_and_record(node, seconds, kind).await;
        self.note_answer(node, granted.is_ok());
        granted
    }

    async fn judge_and_record(&self, node: NodeId, seconds: u64, kind: LeaveKind) -> Result<(), Refused> {
        for _ in 0..ATTEMPTS {
            let leaves = self.current().await?;
            if let Some(used) = self.used_leave(&leaves).filter(|_| node == self.logs.me) {
                // The earlier stop is over, so its leave must not spare this one from being judged.
                self.end(Some(used), "the node has restarted, and asks again").await?;
                continue;
            }
            if leaves.needs_judging(node, kind)
                && let Err(reason) = self.logs.judge(&leaves, node).await
            {
                // V5: two leaves that may not be used would block each other.
                self.end(leaves.end(node), "it is refused now").await?;
                let withdrawn = if leaves.nodes.contains_key(&node) {
                    "; its earlier leave is withdrawn"
                } else {
                    ""
                };
                return Err(Refused::NotNow(format!("{reason}{withdrawn}")));
            }
            if self.propose(leaves.grant(node, seconds, kind)).await? {
                match kind {
                    LeaveKind::Forced => {
                        warn!(%node, seconds, "a node gets leave, whether the cluster can spare it or not")
                    }
                    _ => info!(%node, seconds, ?kind, "a node gets leave"),
                }
                return Ok(());
            }
        }
        Err(Refused::NotNow("other nodes are asking at the same time".to_owned()))
    }

    /// The command that ends this node's leave, if that was for a stop before the start of this process (V5).
    fn used_leave(&self, leaves: &Leaves) -> Option<LeaveChange> {
        leaves.come_back(self.logs.me, *self.begun.get()?)
    }

    async fn end(&self, end: Option<LeaveChange>, reason: &str) -> Result<(), Refused> {
        if let Some(end @ LeaveChange::End { node, .. }) = end
            && self.propose(end).await?
        {
            info!(%node, reason, "a leave ends");
        }
        Ok(())
    }

    /// Whether the change has taken effect.
    async fn propose(&self, change: LeaveChange) -> Result<bool, Refused> {
        let applied = self.logs.default.propose(Command::Leave(change).encode(), PATIENCE);
        let applied = applied.await.map_err(without_default)?;
        // A node that has got its leave hands over next, and must know of those before it.
        self.publish();
        Ok(applied.result == Ok(Reply::Leave { changed: true }))
    }

    /// The list as this node has it, which may be an old one; `None` while it takes over a peer's state.
    fn known(&self) -> Option<Arc<Leaves>> {
        self.logs.present.leaves()
    }

    /// The list with every change that was acknowledged so far.
    async fn current(&self) -> Result<Arc<Leaves>, Refused> {
        let slot = self.logs.default.read_barrier(PATIENCE).await;
        let slot = slot.map_err(without_default)?;
        self.begun.get_or_init(|| slot);
        self.publish();
        self.known()
            .ok_or_else(|| Refused::NotNow("this node is taking over a peer's state".to_owned()))
    }
}

fn without_default(failure: engine::requests::Failure) -> Refused {
    Refused::NotNow(format!(
        "the keyspace default, which has the list of leaves, does not answer ({failure})"
    ))
}
