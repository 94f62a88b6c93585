//! The fence: the alarms that stop the old etcd's writes.
//!
//! `CORRUPT` stops all writes. However, etcd 3.4 and 3.5 enforce only the alarm type whose count last left or reached
//! zero (`Alarm` in `etcdserver/apply.go`). A first `NOSPACE` raised after `CORRUPT` would therefore allow deletions
//! again, and clearing the last `NOSPACE` would allow all writes. One put that exceeds the quota is enough to cause
//! this. The fence therefore raises its own `NOSPACE` first, after which other `NOSPACE` alarms change nothing. Both
//! alarms use the mirror's turn number as their member ID.

use futures_util::future::select_ok;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, DeleteRangeRequest};
use tonic::{Code, Status};

use super::error::EtcdError;
use super::etcd::{AuthChannel, EtcdClient};

/// The alarms of a fence, in the order in which they are raised.
pub(super) const FENCE_ALARMS: [AlarmType; 2] = [AlarmType::Nospace, AlarmType::Corrupt];

/// The active alarms of the old etcd.
pub(super) struct ActiveAlarms(Vec<AlarmMember>);

impl ActiveAlarms {
    /// Returns the member IDs of the alarms of one type.
    pub(super) fn of(&self, kind: AlarmType) -> impl Iterator<Item = u64> {
        let alarms = self.0.iter().filter(move |alarm| alarm.alarm() == kind);
        alarms.map(|alarm| alarm.member_id)
    }

    /// Returns whether any alarm has a member ID that `matches`.
    pub(super) fn has(&self, matches: impl Fn(u64) -> bool) -> bool {
        self.0.iter().any(|alarm| matches(alarm.member_id))
    }
}

impl EtcdClient {
    pub(super) fn alarms(&self) -> Result<ActiveAlarms, EtcdError> {
        let list = async |caller| alarm(caller, AlarmAction::Get, AlarmType::None, 0).await;
        self.call_any(self.timeout(), list).map(ActiveAlarms)
    }

    /// Raises an alarm through these members concurrently, and prefers the first member that confirms it.
    pub(super) fn raise(&self, kind: AlarmType, id: u64, members: &[usize]) -> Result<(), EtcdError> {
        let calls = members.iter().map(|&member| {
            Box::pin(async move {
                let call = async |caller| alarm(caller, AlarmAction::Activate, kind, id).await;
                let raised = self.call_member(member, self.timeout(), call).await.map(|_| member);
                raised.map_err(|error| EtcdError(vec![(self.url(member).to_owned(), error)]))
            })
        });
        self.prefer(self.runtime.block_on(select_ok(calls))?.0);
        Ok(())
    }

    /// Disarms the alarms whose member ID `matches`, and returns whether there were any.
    pub(super) fn disarm(&self, matches: impl Fn(u64) -> bool) -> Result<bool, EtcdError> {
        let alarms = self.alarms()?;
        for kind in FENCE_ALARMS.into_iter().rev() {
            for id in alarms.of(kind).filter(|id| matches(*id)) {
                let call = async |caller| alarm(caller, AlarmAction::Deactivate, kind, id).await;
                self.call_any(self.timeout(), call)?;
            }
        }
        Ok(alarms.has(matches))
    }

    /// Returns whether etcd enforces `CORRUPT`, which the list of alarms does not show. The probe deletes an empty
    /// range.
    pub(super) fn refuses_writes(&self) -> Result<bool, EtcdError> {
        self.call_any(self.timeout(), async |caller| {
            let request = DeleteRangeRequest {
                key: "synod-fence".into(),
                range_end: "synod-fence".into(),
                prev_kv: false,
            };
            match KvClient::new(caller).delete_range(request).await {
                Ok(_) => Ok(false),
                Err(status) if status.code() == Code::DataLoss => Ok(true),
                Err(status) => Err(status),
            }
        })
    }
}

/// Sends an alarm request. The cluster ID is not checked, because etcd 3.4 omits it from this response.
async fn alarm(caller: AuthChannel, action: AlarmAction, kind: AlarmType, id: u64) -> Result<Vec<AlarmMember>, Status> {
    let request = AlarmRequest {
        action: action.into(),
        member_id: id,
        alarm: kind.into(),
    };
    Ok(MaintenanceClient::new(caller).alarm(request).await?.into_inner().alarms)
}
