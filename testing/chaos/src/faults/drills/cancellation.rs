//! A client cancels a call at a node that hangs or is cut off, and continues at another node. When the first node
//! returns, it must not undo what the client has done since.

use std::time::{Duration, Instant};

use quorum::NodeId;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::{AUTOMATIC_RECOVERY, DrillError, Drills, POLL_INTERVAL, RECOVERY_TIMEOUT, SETTLING_TIME};
use crate::cluster::leader;
use crate::key_history::Violation;
use crate::watch_history::LOCK_RETENTION;
use crate::wire::lease::is_lease_not_found;
use crate::wire::{Connection, KvOutcome, KvRequest};

const NO_RESENT_WRITE: &str = "a cancelled write is not sent again";

/// The leases of the drill's keys. The lease clients never reach these IDs.
const LEASES: [i64; 2] = [1 << 40, 2 << 40];
const LEASE_SECONDS: i64 = 3600;
const LOCK: &str = "retried";
const KEY: &str = "cancelled";
/// How long a call runs before its client cancels it.
const CALL_TIME: Duration = Duration::from_millis(500);

impl Drills {
    /// Runs both drills on a keyspace with at least three `replicas`.
    pub(super) async fn cancel_calls(&self, replicas: &[NodeId]) -> Result<(), DrillError> {
        for lease in LEASES {
            let grant = |link: Connection| async move {
                match link.grant(lease, LEASE_SECONDS).await {
                    // An earlier attempt has succeeded.
                    Err(status) if status.code() == Code::FailedPrecondition => Ok(LEASE_SECONDS),
                    granted => granted,
                }
            };
            self.retry_at(replicas[0], grant).await?;
        }
        self.await_tolerance(replicas[0]).await?;
        // A leader that returns from a pause would reject its own cleanup.
        let follower = usize::from(self.find_leader().await == Some(replicas[0]));
        self.retry_lock(replicas[follower], replicas[2]).await?;
        self.await_tolerance(replicas[0]).await?;
        self.cancel_put(replicas).await?;
        for lease in LEASES {
            let revoke = |link: Connection| async move {
                match link.revoke(lease).await {
                    Err(status) if is_lease_not_found(&status) => Ok(()),
                    revoked => revoked,
                }
            };
            self.retry_at(replicas[0], revoke).await?;
        }
        self.await_votes().await
    }

    async fn find_leader(&self) -> Option<NodeId> {
        leader(&self.context.cluster.client_statuses().await).map(|leader| leader.node)
    }

    /// Waits for a lock at the node `paused`, and gets it through `other` before `paused` notices the cancellation.
    async fn retry_lock(&self, paused: NodeId, other: NodeId) -> Result<(), DrillError> {
        let cluster = &self.context.cluster;
        let lock = |lease| move |link: Connection| async move { link.lock(LOCK, lease).await };
        let first = &self.retry_at(other, lock(LEASES[0])).await?;
        let mut waiting = Box::pin(self.retry_at(paused, lock(LEASES[1])));
        let key = &format!("{LOCK}/{:x}", LEASES[1]);
        let exists = |mut link: Connection| async move { link.exists(key).await };
        while timeout(CALL_TIME, &mut waiting).await.is_err() && !self.retry_at(paused, exists).await? {}
        self.context
            .record_fault("lock retried during a pause", &paused.to_string());
        cluster.process(paused).pause();
        drop(waiting);
        self.retry_at(other, |link| async move { link.unlock(first).await })
            .await?;
        self.retry_at(other, lock(LEASES[1])).await?;
        cluster.process(paused).resume();
        if !self.exists_after_return(paused, key).await? {
            let text = format!("node {paused} deleted {key}, which a retry through node {other} had acquired");
            self.context
                .history
                .report_violation(Violation::new(LOCK_RETENTION, text));
        }
        Ok(())
    }

    /// Cancels a put at a leader that is cut off, and deletes the key through the next leader.
    async fn cancel_put(&self, replicas: &[NodeId]) -> Result<(), DrillError> {
        let cluster = &self.context.cluster;
        let Some(old) = self.find_leader().await else {
            return Ok(());
        };
        let other = replicas[usize::from(replicas[0] == old)];
        let mut link = self.retry_at(old, |link| async move { Ok(link) }).await?;
        self.context
            .record_fault("put cancelled during a partition", &old.to_string());
        for (from, to) in cluster
            .pairs()
            .into_iter()
            .filter(|(from, to)| [*from, *to].contains(&old))
        {
            cluster.relay.cut(from, to);
        }
        link.attach_and_cancel(KEY, LEASES[0], CALL_TIME).await;
        let delete = |mut link: Connection| async move {
            match link.request(&KvRequest::Delete(KEY.to_owned())).await {
                KvOutcome::Done(_) => Ok(()),
                KvOutcome::Refused(text) | KvOutcome::Unknown(text) => Err(Status::unavailable(text)),
            }
        };
        self.retry_at(other, delete).await?;
        cluster.heal();
        if self.exists_after_return(old, KEY).await? {
            let text = format!("a put that was cancelled at node {old} took effect after a later deletion of its key");
            return Err(DrillError::Violated(Violation::new(NO_RESENT_WRITE, text)));
        }
        Ok(())
    }

    /// Waits until `node` serves reads again and has had time to act. Returns whether `key` then exists.
    async fn exists_after_return(&self, node: NodeId, key: &str) -> Result<bool, DrillError> {
        let exists = |mut link: Connection| async move { link.exists(key).await };
        self.retry_at(node, exists).await?;
        sleep(SETTLING_TIME).await;
        self.retry_at(node, exists).await
    }

    /// Repeats a call on new connections to `node` until it succeeds.
    async fn retry_at<T, F: Future<Output = Result<T, Status>>>(
        &self,
        node: NodeId,
        call: impl Fn(Connection) -> F,
    ) -> Result<T, DrillError> {
        let begun = Instant::now();
        while begun.elapsed() < RECOVERY_TIMEOUT {
            if let Some(link) = Connection::open(node.0, self.context.cluster.port(node)).await
                && let Ok(response) = call(link).await
            {
                return Ok(response);
            }
            sleep(10 * POLL_INTERVAL).await;
        }
        let text = format!("a call to node {node} did not succeed within {RECOVERY_TIMEOUT:?}");
        Err(DrillError::Violated(Violation::new(AUTOMATIC_RECOVERY, text)))
    }
}
