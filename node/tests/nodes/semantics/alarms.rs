//! Steps that raise and clear alarms manually. No alarm is active afterwards.

use proto::etcdserverpb::alarm_request::AlarmAction::{self, Activate, Deactivate, Get};
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest, LeaseGrantRequest, RequestOp, TxnRequest};

use super::requests::{delete, key, put};
use super::steps::StepRecorder;

impl StepRecorder {
    pub(super) async fn alarms(&mut self) {
        self.write("a put before any alarm").await;
        for kind in [AlarmType::Nospace, AlarmType::Corrupt] {
            let name = kind.as_str_name();
            for (step, action, member) in [
                ("raised", Activate, 5),
                ("raised again", Activate, 5),
                ("raised for another member", Activate, 6),
                ("listed", Get, 0),
            ] {
                self.alarm(&format!("{name} {step}"), action, kind, member).await;
            }
            self.alarm(&format!("all alarms, {name} among them"), Get, AlarmType::None, 0)
                .await;
            self.write(&format!("a put under {name}")).await;
            let read = self.kv.range(key("alarmed")).await;
            self.record(
                &format!("a read under {name}"),
                read.map(|answer| format!("{} keys", answer.into_inner().count)),
            );
            for (step, op) in [
                ("puts", Op::RequestPut(put("alarmed", "1"))),
                ("deletes", Op::RequestDeleteRange(delete("alarmed", ""))),
                ("reads", Op::RequestRange(key("alarmed"))),
            ] {
                let txn = TxnRequest {
                    success: vec![RequestOp { request: Some(op) }],
                    ..TxnRequest::default()
                };
                let done = self.kv.txn(txn).await;
                self.record(
                    &format!("a transaction that {step} under {name}"),
                    done.map(|_| "done".to_owned()),
                );
            }
            let deleted = self.kv.delete_range(delete("alarmed", "")).await;
            self.record(
                &format!("a deletion under {name}"),
                deleted.map(|answer| format!("{} deleted", answer.into_inner().deleted)),
            );
            let lease = LeaseGrantRequest { ttl: 100, id: 4711 };
            let granted = LeaseClient::new(self.channel.clone()).lease_grant(lease).await;
            self.record(&format!("a lease under {name}"), granted.map(|_| "granted".to_owned()));
            let compaction = CompactionRequest {
                revision: i64::MAX,
                physical: false,
            };
            let compacted = self.kv.compact(compaction).await;
            self.record(
                &format!("a compaction in the future under {name}"),
                compacted.map(|_| "done".to_owned()),
            );
            self.alarm(&format!("{name} lowered"), Deactivate, kind, 5).await;
            self.write(&format!("a put while {name} is up for the other")).await;
            self.alarm(&format!("{name} lowered for the other"), Deactivate, kind, 6)
                .await;
            self.alarm(&format!("{name} lowered once more"), Deactivate, kind, 6)
                .await;
            self.write(&format!("a put after {name}")).await;
        }
        self.alarm("no alarm is left", Get, AlarmType::None, 0).await;
    }

    async fn write(&mut self, step: &str) {
        let done = self.kv.put(put("alarmed", "1")).await;
        self.record(step, done.map(|_| "done".to_owned()));
    }

    async fn alarm(&mut self, step: &str, action: AlarmAction, alarm: AlarmType, member_id: u64) {
        let request = AlarmRequest {
            action: action.into(),
            member_id,
            alarm: alarm.into(),
        };
        let answer = MaintenanceClient::new(self.channel.clone()).alarm(request).await;
        // etcd versions differ in whether they send a header, and none of them sorts the alarms.
        let alarms = answer.map(|answer| {
            let mut alarms = answer.into_inner().alarms;
            alarms.sort_by_key(|alarm| alarm.member_id);
            format!("{alarms:?}")
        });
        self.record(step, alarms);
    }
}
