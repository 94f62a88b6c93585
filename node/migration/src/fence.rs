//! The fence: the alarms that stop the old etcd's writes.
//!
//! The alarm `CORRUPT` stops all writes, but it is not enough on its own. etcd 3.4 and 3.5 enforce only one alarm type
//! at a time: the type that most recently got its first alarm or lost its last one (`Alarm` in `etcdserver/apply.go`).
//! If the first `NOSPACE` were raised after `CORRUPT`, etcd would allow deletions again, and once the last `NOSPACE`
//! was cleared, it would allow all writes. A single put that exceeds the quota can cause this. The fence therefore
//! raises its own `NOSPACE` before `CORRUPT`, so that later `NOSPACE` alarms have no effect. Both alarms use the
//! mirror's turn number as their member ID.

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

    /// Returns whether `matches` is true for the member ID of any alarm.
    pub(super) fn has(&self, matches: impl Fn(u64) -> bool) -> bool {
        self.0.iter().any(|alarm| matches(alarm.member_id))
    }
}

impl EtcdClient {
    pub(super) fn alarms(&self) -> Result<ActiveAlarms, EtcdError> {
        let list = async |caller| alarm(caller, AlarmAction::Get, AlarmType::None, 0).await;
        self.call_any(self.timeout(), list).map(ActiveAlarms)
    }

    /// Sends the request to raise an alarm to all of these members concurrently. The first member that confirms the
    /// alarm becomes the preferred member.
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

    /// Disarms the alarms whose member ID satisfies `matches`, and returns whether there were any.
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

    /// Returns whether etcd actually enforces `CORRUPT`. The list of alarms does not show that, so this method tries a
    /// harmless write: it deletes an empty range.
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
