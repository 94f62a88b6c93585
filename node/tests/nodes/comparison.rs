//! Replicas compare their states, and a majority repairs the one that has diverged.

mod disputes;

use std::path::Path;

use control::comparison::{RepairBlocker, Standing};
use status::NodeStatus;
use testkit::divergence::insert_key;
use testkit::http_request;

use crate::keyspaces::put_with_retry;
use crate::out_of_service::assert_sends_client_away;
use crate::support::admin::{run_failing, run_ok, run_until, synod, words};
use crate::support::{Cluster, Member, put};

const EQUAL: &str = "all replicas are equal";

/// Restarts a node with an additional key in the replica in `subdirectory`.
fn diverge(member: &mut Member, subdirectory: &str) {
    member.stop();
    insert_key(&member.data().join(subdirectory), "revived");
    member.start(false);
}

fn has_evidence(cluster: &Cluster, subdirectory: &str) -> Vec<bool> {
    let path = Path::new(subdirectory).join("state.diverged");
    cluster
        .members
        .iter()
        .map(|member| member.data().join(&path).exists())
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_diverged_leader_is_repaired_once_and_the_archive_gets_a_new_base() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], crate::catch_up::SETTINGS);
    let archive = cluster.directory.path().join("archive");
    std::fs::create_dir(&archive).expect("a directory");
    cluster.set(&format!("backup.url=file://{}", archive.display()));
    cluster.bootstrap().await;
    let (port, compare) = (cluster.members[0].clients, words("keyspace compare"));
    // With a trimmed journal, the repair needs a snapshot.
    let fill_journal = async || {
        put_with_retry(&cluster, port, put("key", &"v".repeat(1_000_000))).await;
        cluster.await_agreement().await;
        cluster.members[2].status().await.filter(|status| status.trimmed > 0)
    };
    cluster.until("the journal is trimmed", fill_journal).await;
    let last_base = |status: &NodeStatus| status.backup.as_ref()?.last_base;
    let first_base = last_base(
        &cluster
            .await_status(0, "a base", |status| last_base(status).is_some())
            .await,
    );
    run_until(&cluster, &compare, EQUAL).await;

    diverge(&mut cluster.members[2], "");
    // A transfer to a node that has just started can time out.
    let leads = async || {
        let leader = &cluster.members[cluster.leader().await];
        let transfer = format!("move-leader --to 3 --endpoints 127.0.0.1:{}", leader.clients);
        (leader.node == 3 || synod(&cluster, &words(&transfer)).await.status.success()).then_some(())
    };
    cluster.until("node 3 leads", leads).await;
    run_until(&cluster, &compare, "REPLICAS DIFFER").await;
    cluster.await_message(2, "resumed from installed snapshot").await;
    run_until(&cluster, &compare, EQUAL).await;
    assert_eq!(cluster.await_agreement().await.len(), 1);
    assert_eq!(has_evidence(&cluster, ""), [false, false, true]);
    cluster
        .await_status(cluster.leader().await, "a new base", |status| {
            last_base(status) > first_base
        })
        .await;
    assert!(
        cluster.members[0]
            .metric("synod_replica_mismatch_timestamp_seconds")
            .await
            > Some(0.0)
    );

    diverge(&mut cluster.members[2], "");
    run_until(&cluster, &compare, "a majority contradicts node 3").await;
    let is_blocked = |status: &NodeStatus| status.comparison.blocker == Some(RepairBlocker::EvidenceExists);
    cluster
        .await_status(2, "the second repair is blocked", is_blocked)
        .await;
    cluster.members[2].stop();
    cluster.members[2].start(false);
    assert!(
        cluster
            .await_status(2, "it has started", |status| status.recovered)
            .await
            .is_quarantined()
    );
    assert_eq!(cluster.members[2].content().await, None);
    let backup = http_request(cluster.members[2].http, "GET /v1/backup?serializable=true", &[], "").await;
    assert_eq!(backup.map(|response| response.status), Some(503));
    let ready = http_request(cluster.members[2].http, "GET /readyz", &[], "").await;
    assert_eq!(ready.map(|response| response.status), Some(503));
    assert_sends_client_away(&cluster.members[2]).await;
    put_with_retry(&cluster, port, put("key", "2")).await;
    run_failing(&cluster, &words("status --check")).await;
    run_until(&cluster, &["status"], "diverged").await;

    std::fs::remove_dir_all(cluster.members[2].data().join("state.diverged")).expect("it was kept");
    assert_eq!(cluster.await_agreement().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_is_repaired_but_a_tie_in_a_placed_one_needs_an_administrator() {
    let mut cluster = Cluster::prepare_in_regions(&["ap", "eu", "us"], "majority");
    cluster.bootstrap().await;
    let create = "keyspace create --home eu --system majority --accept-risk one-zone --accept-risk one-node-stops";
    run_ok(&cluster, &words(&format!("{create} orders"))).await;
    run_ok(&cluster, &words(&format!("{create} placed --regions eu,us"))).await;
    let (orders, placed) = (words("keyspace compare orders"), words("keyspace compare placed"));
    run_until(&cluster, &orders, EQUAL).await;
    run_until(&cluster, &placed, EQUAL).await;

    cluster.members[2].stop();
    for directory in ["keyspaces/1", "keyspaces/2"] {
        insert_key(&cluster.members[2].data().join(directory), "revived");
    }
    cluster.members[2].start(false);
    run_until(&cluster, &placed, "no majority decides").await;
    run_until(&cluster, &orders, "REPLICAS DIFFER").await;
    run_until(&cluster, &orders, EQUAL).await;
    assert_eq!(has_evidence(&cluster, "keyspaces/1"), [false, false, true]);
    assert_eq!(has_evidence(&cluster, "keyspaces/2"), [false; 3]);
    // Node 1 has no replica of `placed`.
    let is_reported = async || {
        cluster.members[0]
            .get("/v1/verdict")
            .await
            .filter(|verdict| verdict.contains("no majority decides"))
    };
    cluster.until("the verdict shows the tie", is_reported).await;

    let refusal = run_failing(&cluster, &words("keyspace compare placed --trust n1")).await;
    assert!(refusal.contains("n1 is not a member of placed"), "{refusal}");
    let trust = words("keyspace compare placed --trust n2");
    run_until(&cluster, &trust, "will replace that of node 3").await;
    run_until(&cluster, &placed, EQUAL).await;
    assert_eq!(has_evidence(&cluster, "keyspaces/2"), [false, false, true]);
    run_until(&cluster, &trust, "nothing was changed").await;
}
