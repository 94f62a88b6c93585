//! Waits for a lock or an election, and leaves its queue if the call is cancelled.
//!
//! All calls with one lease share one key. A node may clean up after a cancelled call at any later time, when a retry
//! through another node already holds the lock. Two rules make that harmless:
//!
//! - A call deletes only the version of the key that it wrote itself, and only if it then had a predecessor.
//! - Before a call succeeds, it replaces any such version of another call.
//!
//! A call that repeats an earlier one therefore continues with the same key and place in the queue. So a node that
//! stops serving leaves the key of a waiting call, and [redirects](redirect) the call, if its client will repeat it.
//!
//! U13: a call that has waited is authorized again when it becomes the first. The local users suffice for that: this
//! node has applied the deletion of the last predecessor, and so every change of permissions before it.

use std::time::Duration;

use bytes::Bytes;
use storage::machine::{Compare, CompareTarget, KvError, Op, Put, Revision, Txn};
use tonic::{Code, Request, Status};

use super::auth::StreamAuth;
use super::lock_queue::{LockEntry, created_at};
use crate::Api;
use crate::error::{is_kv_error, is_redirect, redirect, without_redirect};
use crate::headers::GO_CLIENT_HEADER;

/// The client of a call that waits in a queue.
pub(super) struct Waiter {
    /// Whether the client repeats a redirected call by itself. The key of any other client must leave the queue,
    /// because it would get the lock without its client's knowledge.
    follows_redirects: bool,
    auth: StreamAuth,
}

impl Waiter {
    /// Returns the client that has sent `request` for the queue `name`.
    pub(super) fn new<M>(api: &Api, request: &Request<M>, name: &Bytes) -> Waiter {
        Waiter {
            follows_redirects: request.metadata().contains_key(GO_CLIENT_HEADER),
            auth: api.stream_auth_for_waiter(request, name),
        }
    }
}

/// Redirects a call whose local read or watch has ended because this node no longer serves.
fn redirect_if_unavailable(error: Status) -> Status {
    if error.code() == Code::Unavailable {
        redirect(error.message())
    } else {
        error
    }
}

/// How the wait for a queue entry has ended.
enum WaitOutcome {
    First(Revision),
    Deleted,
    /// The entry was that of an earlier call, and was deleted before this call could take it over.
    NotTakenOver,
}

impl Api {
    /// Joins the queue `name`, and waits until no earlier entry is left. Returns the entry and the store's revision, or
    /// `None` if the entry was deleted. Without a `value`, an existing entry keeps its own.
    pub(super) async fn acquire(
        &self,
        name: &Bytes,
        lease: i64,
        value: Option<&Bytes>,
        mut waiter: Waiter,
        timeout: Duration,
    ) -> Result<Option<(LockEntry, Revision)>, Status> {
        // A token that is accepted now does not expire during the wait.
        waiter.auth.check()?;

        // Each call without a lease gets a new one, and so a new key.
        let is_repeatable = waiter.follows_redirects && lease != 0;
        loop {
            let entry = self
                .enqueue(name, lease, value.cloned().unwrap_or_default(), timeout)
                .await?;
            let mut cleanup = DequeueGuard {
                api: self,
                entry: &entry,
                mod_revision: None,
            };

            match self
                .wait_until_first(&mut cleanup, &mut waiter.auth, value, timeout)
                .await
            {
                Ok(WaitOutcome::First(revision)) => return Ok(Some((entry.clone(), revision))),
                Ok(WaitOutcome::Deleted) => return Ok(None),
                Ok(WaitOutcome::NotTakenOver) => {}
                Err(error) if is_repeatable && is_redirect(&error) => {
                    cleanup.mod_revision = None;
                    return Err(error);
                }
                Err(error) => return Err(without_redirect(error)),
            }
        }
    }

    /// No read barrier is needed: this node has applied the creation of the entry, and so of all earlier entries.
    async fn wait_until_first(
        &self,
        cleanup: &mut DequeueGuard<'_>,
        auth: &mut StreamAuth,
        value: Option<&Bytes>,
        timeout: Duration,
    ) -> Result<WaitOutcome, Status> {
        let entry = cleanup.entry;
        let mut written = entry.existing.is_none().then_some(entry.revision);
        if let Some(existing) = &entry.existing
            && (value.is_some_and(|value| *value != existing.value)
                || self.may_be_cleaned_up(entry, existing.mod_revision).await?)
        {
            let Some(Revision(revision)) = self.take_over(entry, value, timeout).await? else {
                return Ok(WaitOutcome::NotTakenOver);
            };
            written = Some(revision);
        }

        let wait = async {
            while let (Some(predecessor), revision) = self.find_predecessor(entry, 0).await? {
                cleanup.mod_revision = written;
                self.wait_for_change(&predecessor.key, &Bytes::new(), revision).await?;
            }
            self.read_entry(entry).await
        };
        let first = wait.await.map_err(redirect_if_unavailable)?;

        // U13: a version without a predecessor has held the lock since its write, which the log has authorized.
        if let Err(denial) = auth.check()
            && let Some(version) = written
            && self.may_be_cleaned_up(entry, version).await?
        {
            cleanup.mod_revision = written;
            return Err(redirect_if_unavailable(denial));
        }

        let acquired = match first {
            (Some(own), _)
                if Some(own.mod_revision) != written && self.may_be_cleaned_up(entry, own.mod_revision).await? =>
            {
                // The value stays, because a later call may have proclaimed a newer one.
                self.take_over(entry, None, timeout).await?
            }
            (own, revision) => own.map(|_| revision),
        };
        cleanup.mod_revision = None;
        Ok(acquired.map_or(WaitOutcome::Deleted, WaitOutcome::First))
    }

    /// Returns whether the call that wrote this version of an entry may still delete it.
    async fn may_be_cleaned_up(&self, entry: &LockEntry, mod_revision: i64) -> Result<bool, Status> {
        match self.find_predecessor(entry, mod_revision).await {
            Ok((predecessor, _)) => Ok(predecessor.is_some()),
            Err(status) if is_kv_error(&status, KvError::Compacted) => Ok(true),
            Err(status) => Err(redirect_if_unavailable(status)),
        }
    }

    /// Writes a new version of an entry, which keeps its place. Returns `None` if the entry no longer exists.
    async fn take_over(
        &self,
        entry: &LockEntry,
        value: Option<&Bytes>,
        timeout: Duration,
    ) -> Result<Option<Revision>, Status> {
        let put = Put {
            key: entry.key.clone(),
            value: value.cloned().unwrap_or_default(),
            ignore_value: value.is_none(),
            lease: entry.lease,
            ..Put::default()
        };
        let txn = Txn {
            compare: vec![created_at(&entry.key, entry.revision)],
            success: vec![Op::Put(put)],
            failure: vec![],
        };
        self.share.count_write();
        let (revision, reply) = self.propose_unmetered(txn, timeout).await?;
        Ok(reply.succeeded.then_some(revision))
    }
}

/// Removes a queue entry when dropped, to clean up after a waiting client that has disconnected or lost its permission.
struct DequeueGuard<'a> {
    api: &'a Api,
    entry: &'a LockEntry,
    /// The version to delete, if any.
    mod_revision: Option<i64>,
}

impl Drop for DequeueGuard<'_> {
    fn drop(&mut self) {
        // Without a runtime, the node is stopping. The entry is then deleted when its lease expires.
        let (Some(mod_revision), Ok(runtime)) = (self.mod_revision, tokio::runtime::Handle::try_current()) else {
            return;
        };
        let is_unchanged = Compare {
            target: CompareTarget::Mod(mod_revision),
            ..created_at(&self.entry.key, 0)
        };
        let api = self.api.clone();
        runtime.spawn(async move {
            let leave = |api: Api| {
                let condition = is_unchanged.clone();
                async move { api.dequeue(condition, api.inner.default_timeout).await }
            };
            // If the deletion fails, the key is deleted when its lease expires.
            let _ = api.run_as_node(leave).await;
        });
    }
}
