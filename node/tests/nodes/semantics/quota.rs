//! Tests a store that has reached its quota.

use std::fmt::Debug;

use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, LeaseGrantRequest, StatusRequest};
use proto::v3lockpb::LockRequest;
use proto::v3lockpb::lock_client::LockClient;
use status::NodeStatus;
use tonic::{Code, Response, Status};

use super::auth_enabled::{channel, enable_auth};
use super::requests::{delete, key, op, put, txn};
use super::standalone::StandaloneNode;
use super::users::with_token;

fn assert_no_space<T: Debug>(what: &str, answer: Result<Response<T>, Status>) {
    let refusal = answer.expect_err(what);
    let actual = (refusal.code(), refusal.message());
    let full = (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
    assert_eq!(actual, full, "{what}");
}

fn no_space_alarm(action: AlarmAction) -> AlarmRequest {
    AlarmRequest {
        action: action.into(),
        member_id: 1,
        alarm: AlarmType::Nospace.into(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_store_rejects_growth_and_raises_the_alarm_again_after_it_is_cleared() {
    let node = StandaloneNode::start_with_status(NodeStatus {
        store_bytes: 100,
        store_quota_bytes: 110,
        ..NodeStatus::default()
    })
    .await;
    let channel = channel(&node).await;
    let root = enable_auth(channel.clone()).await;
    let mut kv = KvClient::new(channel.clone());
    let mut maintenance = MaintenanceClient::new(channel.clone());
    let raised = [AlarmMember {
        member_id: 1,
        alarm: AlarmType::Nospace.into(),
    }];
    for _ in 0..2 {
        let alarms = maintenance
            .alarm(with_token(&root, no_space_alarm(AlarmAction::Get)))
            .await;
        assert_eq!(alarms.expect("a list").into_inner().alarms, []);
        assert_no_space("a put", kv.put(with_token(&root, put("a", "1"))).await);
        let alarms = maintenance
            .alarm(with_token(&root, no_space_alarm(AlarmAction::Get)))
            .await;
        assert_eq!(alarms.expect("a list").into_inner().alarms, raised);

        let inner = txn(vec![], vec![], vec![op(put("a", "1"))]);
        assert_no_space(
            "a transaction that could put",
            kv.txn(with_token(&root, txn(vec![], vec![op(inner)], vec![]))).await,
        );
        let lease = LeaseGrantRequest { ttl: 60, id: 5 };
        let mut leases = LeaseClient::new(channel.clone());
        assert_no_space("a lease", leases.lease_grant(with_token(&root, lease)).await);
        let lock = LockRequest {
            name: "l".into(),
            lease: 0,
        };
        let mut locks = LockClient::new(channel.clone());
        assert_no_space("a lock", locks.lock(with_token(&root, lock)).await);

        kv.range(with_token(&root, key("a"))).await.expect("a read");
        kv.delete_range(with_token(&root, delete("a", "")))
            .await
            .expect("a deletion");
        let deletes = txn(vec![], vec![op(delete("a", ""))], vec![]);
        kv.txn(with_token(&root, deletes))
            .await
            .expect("a transaction that only deletes");

        let status = maintenance.status(with_token(&root, StatusRequest {})).await;
        let status = status.expect("a status").into_inner();
        assert_eq!((status.db_size, status.db_size_quota), (100, 110));
        assert_eq!(status.errors, ["memberID:1 alarm:NOSPACE "]);

        let lowered = maintenance.alarm(with_token(&root, no_space_alarm(AlarmAction::Deactivate)));
        assert_eq!(lowered.await.expect("lowered").into_inner().alarms, raised);
    }
    drop((channel, kv, maintenance));
    node.stop().await;
}
