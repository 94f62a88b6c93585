//! The fence: the alarms that stop the old etcd's writes.
//!
//! `CORRUPT` stops them. But etcd 3.4 and 3.5 enforce only the type of alarm whose count last left or reached zero (`Alarm` in
//! `etcdserver/apply.go`), so the first `NOSPACE` after it would allow deletions again, and the end of the last one all writes. A put that
//! exceeds the quota is enough for that. So the fence begins with a `NOSPACE` of its own, after which no other one changes anything.
//! Both alarms have the turn as their member id.

use futures_util::future::select_ok;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, DeleteRangeRequest};
use tonic::{Code, Status};

use super::error::EtcdError;
use super::etcd::{Caller, Etcd};

/// The alarms of a fence, in the order in which they are raised.
pub(super) const FENCE: [AlarmType; 2] = [AlarmType::Nospace, AlarmType::Corrupt];

/// The raised alarms.
pub(super) struct Alarms(Vec<AlarmMember>);

impl Alarms {
    /// The member ids of the alarms of one type.
    pub(super) fn of(&self, kind: AlarmType) -> impl Iterator<Item = u64> {
        let alarms = self.0.iter().filter(move |alarm| alarm.alarm() == kind);
        alarms.map(|alarm| alarm.member_id)
    }

    /// Whether an alarm of any type has such a member id.
    pub(super) fn has(&self, matches: impl Fn(u64) -> bool) -> bool {
        self.0.iter().any(|alarm| matches(alarm.member_id))
    }
}

impl Etcd {
    pub(super) fn alarms(&self) -> Result<Alarms, EtcdError> {
        let list = async |caller| alarm(caller, AlarmAction::Get, AlarmType::None, 0).await;
        self.any(self.timeout(), list).map(Alarms)
    }

    /// Raises an alarm at these members at once, and prefers the first that confirms it.
    pub(super) fn raise(&self, kind: AlarmType, id: u64, members: &[usize]) -> Result<(), EtcdError> {
        let calls = members.iter().map(|&member| {
            Box::pin(async move {
                let call = async |caller| alarm(caller, AlarmAction::Activate, kind, id).await;
                let raised = self.at(member, self.timeout(), call).await.map(|_| member);
                raised.map_err(|error| EtcdError(vec![(self.url(member).to_owned(), error)]))
            })
        });
        self.prefer(self.runtime.block_on(select_ok(calls))?.0);
        Ok(())
    }

    /// Disarms the alarms with such member ids; returns whether there were any.
    pub(super) fn disarm(&self, matches: impl Fn(u64) -> bool) -> Result<bool, EtcdError> {
        let alarms = self.alarms()?;
        for kind in FENCE.into_iter().rev() {
            for id in alarms.of(kind).filter(|id| matches(*id)) {
                let call = async |caller| alarm(caller, AlarmAction::Deactivate, kind, id).await;
                self.any(self.timeout(), call)?;
            }
        }
        Ok(alarms.has(matches))
    }

    /// Whether etcd enforces `CORRUPT`, which its list of alarms does not tell. The test is the deletion of an empty range.
    pub(super) fn refuses_writes(&self) -> Result<bool, EtcdError> {
        self.any(self.timeout(), async |caller| {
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

/// The answers of etcd 3.4 to this call name no cluster.
async fn alarm(caller: Caller, action: AlarmAction, kind: AlarmType, id: u64) -> Result<Vec<AlarmMember>, Status> {
    let request = AlarmRequest {
        action: action.into(),
        member_id: id,
        alarm: kind.into(),
    };
    Ok(MaintenanceClient::new(caller).alarm(request).await?.into_inner().alarms)
}
