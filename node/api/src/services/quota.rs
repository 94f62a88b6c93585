//! `storage.quota_bytes`: the maximum size of the store, like etcd's `--quota-backend-bytes`.
//!
//! The size of a store differs between nodes, so no command in the log may depend on it. The client's node checks its own store before it
//! proposes anything. If the store is too large, it raises an alarm through the log, under which every node refuses the same requests.
//!
//! A log whose quorum needs full disks runs on their reserves, so that data can be deleted. Every node refuses to add data meanwhile.

use std::time::Duration;

use base::space::Reserve;
use engine::capacity::needs_full_disks;
use quorum::Phase;
use storage::machine::{Alarm, AlarmChange, Command, KvError};
use tonic::Status;

use crate::Api;
use crate::error::of_kv;

impl Api {
    /// Refuses requests that add data to full disks, or to a store at its maximum size; that raises the alarm.
    pub(crate) async fn has_room_for(&self, command: &Command, deadline: Duration) -> Result<(), Status> {
        let status = self.status();
        if command.adds() && (!status.disk.enough || needs_full_disks(&status, Phase::Two)) {
            return Err(of_kv(KvError::NoSpace));
        }
        let quota = status.store_quota_bytes;
        if quota == 0 || !command.adds() || status.store_bytes.saturating_add(command.size() as u64) < quota {
            return Ok(());
        }
        self.raise_no_space(deadline).await;
        Err(of_kv(KvError::NoSpace))
    }

    /// Refuses a defragmentation, which may hold a second copy of the store, that would reach the reserve. A node that is there already may
    /// use its reserve.
    pub(crate) fn has_room_to_rewrite(&self) -> Result<(), Status> {
        let status = self.status();
        let reserve = if status.disk.enough {
            status.disk.reserve_bytes
        } else {
            0
        };
        let checked = Reserve::new(self.inner.store.folder(), reserve).check(status.store_live_bytes);
        checked.map_err(|error| {
            Status::resource_exhausted(format!(
                "synod: {error}. Defragmenting rewrites the store; without it, the space of compacted versions comes back gradually"
            ))
        })
    }

    async fn raise_no_space(&self, deadline: Duration) {
        let (alarm, member) = (Alarm::NoSpace, self.inner.identity.member);
        let is_up = self.inner.store.alarms().0.contains(&(alarm, member));
        if is_up || self.all_know("alarms").is_err() {
            return;
        }
        let raise = true;
        let change = Command::Alarm(AlarmChange { raise, alarm, member });
        // If this fails, the next request above the quota raises it.
        let _ = self.inner.requests.propose(self.encode(&change), deadline).await;
    }
}
