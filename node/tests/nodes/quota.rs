//! A node whose store grows beyond `storage.quota_bytes`.

use std::time::{Duration, Instant};

use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest, DefragmentRequest, DeleteRangeRequest};
use tonic::transport::Channel;

use crate::support::{Cluster, Member, TIMEOUT, put};

const QUOTA: u64 = 16 << 20;

async fn maintenance(member: &Member) -> MaintenanceClient<Channel> {
    MaintenanceClient::new(member.connect().await)
}

/// Returns 512 KiB of poorly compressible text.
fn noise(seed: u64) -> String {
    let mut digits = 2 * seed + 1;
    let mut noise = String::new();
    while noise.len() < 1 << 19 {
        digits = digits.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        noise += &format!("{:08x}", digits >> 32);
    }
    noise
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_over_quota_accepts_puts_after_cleanup_and_alarm_disarm() {
    let mut cluster = Cluster::prepare_with(1, "majority", &[], &format!("[storage]\nquota_bytes = {QUOTA}\n"));
    cluster.bootstrap().await;
    let mut kv = cluster.members[0].client().await.expect("it listens");
    let mut written = 0;
    let refusal = loop {
        match kv.put(put(&format!("k{written:03}"), &noise(written))).await {
            Ok(_) => written += 1,
            Err(refusal) => break refusal,
        }
        assert!(written < 200, "the quota is not enforced");
    };
    assert_eq!(refusal.message(), "etcdserver: mvcc: database space exceeded");
    assert!(written > 10, "only {written} fitted");

    cluster.members[0].stop();
    cluster.members[0].start(false);
    cluster.leader().await;
    let member = &cluster.members[0];
    let mut kv = member.client().await.expect("it listens");
    let refusal = kv.put(put("small", "")).await.expect_err("the alarm is active");
    assert_eq!(refusal.message(), "etcdserver: mvcc: database space exceeded");

    let everything = DeleteRangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        ..DeleteRangeRequest::default()
    };
    let deleted = kv.delete_range(everything).await.expect("deleted").into_inner();
    assert_eq!(deleted.deleted, written as i64);
    let compaction = CompactionRequest {
        revision: deleted.header.expect("a header").revision,
        physical: true,
    };
    kv.compact(compaction).await.expect("compacted");
    let mut maintenance = maintenance(member).await;
    maintenance
        .defragment(DefragmentRequest {})
        .await
        .expect("defragmented");
    let begin = Instant::now();
    while member.status().await.expect("it answers").store_bytes >= QUOTA / 2 {
        assert!(begin.elapsed() < TIMEOUT, "the store does not get smaller");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    kv.put(put("small", "")).await.expect_err("the alarm is still active");
    let disarm = AlarmRequest {
        action: AlarmAction::Deactivate.into(),
        member_id: member.node,
        alarm: AlarmType::Nospace.into(),
    };
    maintenance.alarm(disarm).await.expect("the alarm is disarmed");
    kv.put(put("small", "")).await.expect("the store is below its quota");
}
