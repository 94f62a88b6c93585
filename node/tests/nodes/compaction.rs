//! Compaction in a cluster of real processes, both requested through `etcdctl` and started automatically by the leader.

mod early;

use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{CompactionRequest, HashKvRequest, HashKvResponse, RangeRequest};

use crate::support::{Cluster, Member, etcdctl, grpc, put, read_prefix, try_etcdctl};

/// Returns the hash of a member's keys, once it has applied the given revision and compaction.
async fn hash(cluster: &Cluster, member: &Member, revision: i64, compacted: i64) -> HashKvResponse {
    cluster
        .until("the hash of a node that has caught up", async || {
            let channel = grpc::endpoint(&member.endpoint()).connect().await.ok()?;
            let mut client = MaintenanceClient::new(channel);
            let hash = client.hash_kv(HashKvRequest { revision }).await.ok()?.into_inner();
            (hash.compact_revision == compacted).then_some(hash)
        })
        .await
}

async fn write(cluster: &Cluster, rounds: u64) -> i64 {
    let mut client = cluster.members[0].client().await.expect("it listens");
    let mut revision = 0;
    for number in 0..rounds {
        let put = put(&format!("key {:02}", number % 10), &number.to_string());
        // The leader may change on a busy machine; putting a key twice does no harm here.
        let answer = loop {
            match client.put(put.clone()).await {
                Ok(answer) => break answer.into_inner(),
                Err(status) => assert_eq!(status.code(), tonic::Code::Unavailable, "{status}"),
            }
        };
        revision = answer.header.expect("every answer has one").revision;
    }
    revision
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compaction_reaches_every_node_and_survives_a_kill() {
    let mut cluster = Cluster::start(3, "majority").await;
    let last = write(&cluster, 300).await;
    assert!(last >= 301, "{last}");
    let mut client = cluster.members[1].client().await.expect("it listens");
    let compact = CompactionRequest {
        revision: 200,
        physical: false,
    };
    client.compact(compact).await.expect("the revision exists");
    // Omit the scheme, because some versions of `etcdctl` send the whole endpoint as the request's host.
    let addresses = cluster
        .members
        .iter()
        .map(|member| format!("127.0.0.1:{}", member.clients));
    let endpoints = Vec::from_iter(addresses).join(",");
    let told = try_etcdctl(&endpoints, &["compaction", "200"]).expect_err("no such revision");
    assert!(told.contains("required revision has been compacted"), "{told}");
    let told = try_etcdctl(&endpoints, &["compaction", "999"]).expect_err("no such revision");
    assert!(told.contains("required revision is a future revision"), "{told}");
    let told = etcdctl(&endpoints, &["compaction", "--physical", "250"]);
    assert!(told.contains("compacted revision 250"), "{told}");
    let told = try_etcdctl(&endpoints, &["get", "key 00", "--rev", "249"]).expect_err("no such revision");
    assert!(told.contains("required revision has been compacted"), "{told}");
    let told = etcdctl(&endpoints, &["get", "key 00", "--rev", "250"]);
    assert!(told.starts_with("key 00\n2"), "{told}");
    let told = etcdctl(&endpoints, &["defrag"]);
    assert_eq!(told.matches("Finished defragmenting etcd member").count(), 3, "{told}");
    // Each node responds from its local state, so all must have applied the compaction.
    for member in &cluster.members {
        hash(&cluster, member, last, 250).await;
    }
    let told = etcdctl(&endpoints, &["endpoint", "hashkv", "--rev", "300"]);
    let hashes: Vec<&str> = told.lines().filter_map(|line| line.split(", ").nth(1)).collect();
    assert!(
        hashes.len() == 3 && hashes.iter().all(|hash| *hash == hashes[0]),
        "{told}"
    );
    let mut hashes = Vec::new();
    for member in &cluster.members {
        hashes.push(hash(&cluster, member, last, 250).await.hash);
    }
    assert_eq!(
        hashes, [hashes[0]; 3],
        "the hash is independent of the node and of garbage collection"
    );

    // After a kill, compacted revisions stay compacted, and the node catches up on the missing slots.
    let leader = cluster.leader().await;
    let killed = if leader == 2 { 1 } else { 2 };
    cluster.members[killed].kill();
    let last = write(&cluster, 50).await;
    cluster.members[killed].start(false);
    cluster.leader().await;
    let there = hash(&cluster, &cluster.members[killed], last, 250).await.hash;
    assert_eq!(there, hash(&cluster, &cluster.members[0], last, 250).await.hash);
    let swept = cluster.until("the killed node collects garbage", async || {
        let status = cluster.members[killed].status().await?;
        (status.swept == 250).then_some(status)
    });
    assert_eq!(swept.await.compacted, 250);
    let mut client = cluster.members[killed].client().await.expect("it listens");
    let past = RangeRequest {
        key: "key 00".into(),
        revision: 200,
        ..RangeRequest::default()
    };
    let refused = client.range(past).await.expect_err("it is compacted");
    assert_eq!(
        refused.message(),
        "etcdserver: mvcc: required revision has been compacted"
    );
    assert_eq!(read_prefix(&mut client, "key").await.count, 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_compacts_revisions_beyond_the_configured_retention() {
    let mut cluster = Cluster::prepare(3, "majority");
    for member in &mut cluster.members {
        member.configure("[compaction]\nmode = \"revisions\"\nkeep = 20\ninterval = \"1s\"\n");
        member.start(true);
    }
    cluster.leader().await;
    let last = write(&cluster, 100).await;
    for member in &cluster.members {
        let status = cluster.until("the leader compacts and the node collects garbage", async || {
            let status = member.status().await?;
            (status.swept == last - 20).then_some(status)
        });
        assert_eq!(status.await.compacted, last - 20);
        let page = member.get("/metrics").await.expect("the page");
        for line in [
            format!("synod_compacted_revision {}\n", last - 20),
            format!("synod_swept_revision {}\n", last - 20),
        ] {
            assert!(page.contains(&line), "{line} is missing in\n{page}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compaction_by_age_counts_the_running_time_of_earlier_processes() {
    let settings = "[compaction]\nmode = \"age\"\nkeep = \"1h\"\ninterval = \"1s\"\n";
    let mut cluster = Cluster::prepare_with(1, "majority", &[], settings);
    cluster.bootstrap().await;
    write(&cluster, 10).await;
    let file = cluster.members[0].data().join("REVISION-AGES");
    cluster
        .until("the ages are saved", async || file.exists().then_some(()))
        .await;
    cluster.members[0].stop();
    // Revision 5 is one second short of an hour old.
    std::fs::write(file, "0 5\n3599000000000 11\ncrc32c 6708d934\n").expect("written");
    cluster.members[0].start(false);
    cluster
        .await_status(0, "the compaction", |status| status.compacted == 5)
        .await;
}

/// The node checks when it starts, and thus before it leads. The next check is a day away.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compaction_that_cannot_be_committed_is_retried_before_the_next_check() {
    let settings = "[compaction]\nmode = \"revisions\"\nkeep = 5\ninterval = \"24h\"\n";
    let mut cluster = Cluster::prepare_with(1, "majority", &[], settings);
    cluster.bootstrap().await;
    let last = write(&cluster, 20).await;
    cluster.members[0].stop();
    cluster.members[0].start(false);
    cluster
        .await_status(0, "the compaction", |status| status.compacted == last - 5)
        .await;
}
