//! Enforces `storage.quota_bytes` and the keyspace's size limit, like etcd's `--quota-backend-bytes`.
//!
//! The size of the store differs between nodes, so the result of applying a command must not depend on it. Instead, the
//! node that receives a request checks its own store before it proposes anything. If the store is too large, the node
//! raises an alarm through the log, so that all nodes reject the same requests.
//!
//! If every possible quorum includes a node with a full disk, such nodes keep voting by using their disk reserve, so
//! that clients can still delete data. In the meantime, every node rejects requests that add data.

use std::time::Duration;

use base::audit::{Event, Outcome};
use base::space::DiskReserve;
use status::capacity::commits_on_reserve;
use storage::machine::auth::AuthChange;
use storage::machine::{Alarm, AlarmChange, Command, KvError};
use tonic::Status;

use super::redirect::RedirectReason;
use crate::Api;
use crate::error::{from_kv_error, redirect};

/// Returns whether a command adds users, roles or permissions, with which a tenant could grow beyond its size limit.
fn adds_accounts(command: &Command) -> bool {
    matches!(
        command,
        Command::Auth(
            AuthChange::AddUser { .. }
                | AuthChange::AddRole { .. }
                | AuthChange::GrantRole { .. }
                | AuthChange::GrantPermission { .. }
        )
    )
}

impl Api {
    /// Rejects a command that adds data while disks are full or the store is at its quota. Exceeding the quota also
    /// raises the alarm.
    pub(crate) async fn check_space_for(&self, command: &Command, timeout: Duration) -> Result<(), Status> {
        let status = self.status();
        // The disk may have filled up since the call was admitted.
        if status.is_left_behind_by_space() {
            return Err(redirect(RedirectReason::DiskFull));
        }
        if command.adds_data() && (!status.disk.enough || commits_on_reserve(&status)) {
            return Err(from_kv_error(KvError::NoSpace));
        }
        let quota = status.quota_bytes();
        let is_limited = command.adds_data() || (status.size_limit.is_some() && adds_accounts(command));
        if quota == 0 || !is_limited || status.store_bytes.saturating_add(command.size() as u64) < quota {
            return Ok(());
        }
        self.raise_no_space(timeout).await;
        Err(from_kv_error(KvError::NoSpace))
    }

    /// Rejects a defragmentation that would eat into the disk reserve, assuming that it needs space for a second copy
    /// of the store. If the free space is already below the reserve, the defragmentation may use all remaining space.
    pub(crate) fn check_space_for_defragment(&self) -> Result<(), Status> {
        let status = self.status();
        let reserve = if status.disk.enough {
            status.disk.reserve_bytes
        } else {
            0
        };
        let checked = DiskReserve::new(self.inner.store.directory(), reserve).check(status.store_live_bytes);
        checked.map_err(|error| {
            Status::resource_exhausted(format!(
                "synod: {error}. Defragmenting rewrites the store; without it, the space of compacted versions comes back gradually"
            ))
        })
    }

    async fn raise_no_space(&self, timeout: Duration) {
        let (alarm, member) = (Alarm::NoSpace, self.inner.identity.member);
        let is_raised = self.inner.store.alarms().0.contains(&(alarm, member));
        if is_raised {
            return;
        }
        let raise = true;
        let change = Command::Alarm(AlarmChange { raise, alarm, member });
        // If this fails, the next request that exceeds the quota raises the alarm.
        let applied = self.inner.requests.propose(self.encode(&change), timeout).await;
        if applied.is_ok_and(|applied| applied.result.is_ok()) {
            Event::automatic("alarm.change", "the store has reached its quota")
                .keyspace(&self.keyspace)
                .target(member)
                .detail("alarm", status::NO_SPACE)
                .detail("change", "ACTIVATE")
                .record(Outcome::Succeeded);
        }
    }
}
