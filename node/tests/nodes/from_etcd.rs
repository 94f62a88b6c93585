//! A store is migrated from a real etcd to Synod, and from there to a real etcd: reads at every revision stay the same.

use std::collections::BTreeMap;
use std::path::Path;

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use tonic::transport::Channel;

use crate::etcd_semantics::etcd::EtcdProcess;
use crate::support::admin::output_text;
use crate::support::{Cluster, clean_command, etcdctl, grpc, put, run_synod};

/// The tool that restores backups since etcd 3.6.
const ETCDUTL: &str = "/usr/bin/etcdutl";

const KEYS: u64 = 3000;
/// The number of changes per transaction, and therefore per revision.
const CHANGES_PER_TXN: usize = 20;
/// A lease that stays alive.
const LIVE_LEASE: i64 = 7;
/// A lease that is revoked, which deletes its keys.
const REVOKED_LEASE: i64 = 8;

/// Maps each key to its value, create revision, mod revision, version and lease.
type Content = BTreeMap<Vec<u8>, (Vec<u8>, [i64; 4])>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_goes_from_etcd_to_synod_and_back_with_all_its_revisions() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let Some(etcd) = EtcdProcess::start().await else {
        eprintln!("LEFT OUT: etcd is not installed (Debian: etcd-server, etcd-client)");
        return;
    };
    let old = grpc::connect(&etcd.endpoint).await;
    let mut revisions = fill(&old).await;
    let file = directory.path().join("etcd.db");
    etcdctl(&etcd.endpoint, &["snapshot", "save", text(&file)]);

    let mut cluster = Cluster::prepare_as("moved", 1, "majority");
    let settings = text(cluster.members[0].settings()).to_owned();
    let restored = run_synod(&[
        "snapshot",
        "restore",
        text(&file),
        "--settings",
        &settings,
        "--keep-revisions",
    ]);
    assert!(restored.status.success(), "{}", output_text(&restored));
    cluster.members[0].start(false);
    cluster.leader().await;
    let new = cluster.members[0].connect().await;
    assert_same(&old, &new, &revisions).await;

    let written = KvClient::new(new.clone()).put(put("written here", "1")).await;
    let header = written.expect("a leader").into_inner().header.expect("a header");
    assert_eq!(
        header.revision,
        revisions[2] + 1,
        "revisions continue after etcd's last one"
    );
    revisions.push(header.revision);
    let file = directory.path().join("back.db");
    let endpoint = cluster.members[0].endpoint();
    etcdctl(&endpoint, &["snapshot", "save", text(&file)]);
    let data = directory.path().join("back");
    let tool = if Path::new(ETCDUTL).exists() {
        ETCDUTL
    } else {
        "etcdctl"
    };
    let restore = ["snapshot", "restore", text(&file), "--data-dir", text(&data)];
    let restored = clean_command(tool).args(restore).output().expect("it runs");
    assert!(restored.status.success(), "{}", output_text(&restored));
    let etcd = EtcdProcess::start_in(&data).await;
    assert_same(&new, &grpc::connect(&etcd.endpoint).await, &revisions).await;
}

/// Writes keys in several rounds, with deletions and leases. Returns the compacted revision, an intermediate one and
/// the last one.
async fn fill(etcd: &Channel) -> Vec<i64> {
    let (mut kv, mut leases) = (KvClient::new(etcd.clone()), LeaseClient::new(etcd.clone()));
    for id in [LIVE_LEASE, REVOKED_LEASE] {
        let granted = leases.lease_grant(LeaseGrantRequest { ttl: 3600 + id, id }).await;
        granted.expect("a lease");
    }
    let mut ends = Vec::new();
    for round in 1..=4 {
        let numbers: Vec<u64> = (0..KEYS).filter(|number| number.is_multiple_of(round)).collect();
        for numbers in numbers.chunks(CHANGES_PER_TXN) {
            let changes = numbers.iter().map(|number| change(round, *number));
            let txn = TxnRequest {
                success: changes.map(|request| RequestOp { request: Some(request) }).collect(),
                ..TxnRequest::default()
            };
            kv.txn(txn).await.expect("done");
        }
        let end = kv.put(put("round", &round.to_string())).await.expect("done");
        ends.push(end.into_inner().header.expect("a header").revision);
    }
    let revoked = leases.lease_revoke(LeaseRevokeRequest { id: REVOKED_LEASE }).await;
    let revision = revoked
        .expect("revoked")
        .into_inner()
        .header
        .expect("a header")
        .revision;
    assert_eq!(revision, ends[3] + 1, "its keys are gone");
    let compaction = CompactionRequest {
        revision: ends[1],
        physical: true,
    };
    kv.compact(compaction).await.expect("compacted");
    vec![ends[1], ends[2], revision]
}

/// Returns the request that changes a key in a round.
fn change(round: u64, number: u64) -> Request {
    let key = format!("key/{number:05}").into_bytes();
    if (round + number).is_multiple_of(7) {
        return Request::RequestDeleteRange(DeleteRangeRequest {
            key: key.into(),
            ..DeleteRangeRequest::default()
        });
    }
    Request::RequestPut(PutRequest {
        key: key.into(),
        value: round.to_string().repeat(number as usize % 300).into(),
        lease: match number % 10 {
            0 => LIVE_LEASE,
            5 => REVOKED_LEASE,
            _ => 0,
        },
        ..PutRequest::default()
    })
}

/// Compares two stores at these revisions, the first of which is the oldest.
async fn assert_same(one: &Channel, other: &Channel, revisions: &[i64]) {
    for revision in revisions {
        let expected = content(one, *revision).await.expect("a read");
        assert!(expected.len() > 1000, "only {} keys at {revision}", expected.len());
        let found = content(other, *revision).await.expect("a read");
        let differs = expected.iter().find(|(key, value)| found.get(*key) != Some(value));
        assert_eq!(
            differs.map(|(key, value)| (key, Some(value), found.get(key))),
            None,
            "at {revision}"
        );
        assert_eq!(found.len(), expected.len(), "at {revision}");
    }
    for store in [one, other] {
        let refused = content(store, revisions[0] - 1).await.expect_err("it is compacted");
        assert!(refused.message().contains("has been compacted"), "{refused}");
    }
    let expected = leases(one).await;
    assert_eq!(expected, BTreeMap::from([(LIVE_LEASE, 3600 + LIVE_LEASE)]));
    assert_eq!(leases(other).await, expected);
}

async fn content(store: &Channel, revision: i64) -> Result<Content, tonic::Status> {
    let everything = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        revision,
        ..RangeRequest::default()
    };
    let answer = KvClient::new(store.clone()).range(everything).await?.into_inner();
    let keys = answer.kvs.into_iter().map(|kv| {
        let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease];
        (kv.key.to_vec(), (kv.value.to_vec(), numbers))
    });
    Ok(keys.collect())
}

/// Returns the granted TTL of each lease, in seconds.
async fn leases(store: &Channel) -> BTreeMap<i64, i64> {
    let mut client = LeaseClient::new(store.clone());
    let known = client.lease_leases(LeaseLeasesRequest {}).await.expect("a list");
    let mut leases = BTreeMap::new();
    for lease in known.into_inner().leases {
        let request = LeaseTimeToLiveRequest {
            id: lease.id,
            keys: false,
        };
        let answer = client.lease_time_to_live(request).await.expect("an answer");
        leases.insert(lease.id, answer.into_inner().granted_ttl);
    }
    leases
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a plain path")
}
