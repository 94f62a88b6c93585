//! `synod recover --lost` and `--rejoin` on running nodes.

mod abandoned_archive;
mod edges;
mod evidence;
mod proof;
mod rejoin;
mod repeats;
mod revisions;
mod space;
mod spared_archive;

use std::time::Duration;

use admin_api::recovery::RecoverResponse;
use control::recovery::KeyspaceVerdict;
use quorum::NodeId;
use serde_json::{Value, json};

use crate::keyspaces::{get_with_retry, put_with_retry};
use crate::support::admin::{move_leader, run_failing, run_ok, run_until, synod, words};
use crate::support::writer::Writers;
use crate::support::{Cluster, put};
use crate::watches::script::Watcher;

const TWO_SITES: [&str; 4] = ["dc1", "dc1", "dc2", "dc2"];

async fn run(cluster: &Cluster, line: &str) -> String {
    run_ok(cluster, &words(line)).await
}

async fn assert_refused(cluster: &Cluster, line: &str, reason: &str) {
    let output = run_failing(cluster, &words(line)).await;
    assert!(output.contains(reason), "{output}");
}

async fn recover(cluster: &Cluster, options: &str) -> RecoverResponse {
    serde_json::from_str(&run(cluster, &format!("recover -o json {options}")).await).expect("a response")
}

fn verdict(response: &RecoverResponse, name: &str) -> KeyspaceVerdict {
    let keyspace = response.keyspaces.iter().find(|keyspace| keyspace.name == name);
    keyspace.expect("it is listed").verdict
}

async fn await_fenced(cluster: &Cluster, index: usize) {
    let member = &cluster.members[index];
    let is_fenced = async || {
        member
            .get("/v1/status")
            .await
            .filter(|body| body.contains("recover --rejoin"))
    };
    cluster.until("the node is fenced", is_fenced).await;
    assert_eq!(member.get("/livez").await.as_deref(), Some("ok\n"));
    assert!(member.client().await.is_none());
}

/// Waits until every node knows that all nodes vote, and that the recovery has ended.
async fn await_complete(cluster: &Cluster) {
    for index in 0..cluster.members.len() {
        let is_complete =
            |status: &status::NodeStatus| status.recovery.is_none() && status.members.iter().all(|member| member.voter);
        cluster.await_status(index, "all nodes vote", is_complete).await;
    }
}

async fn quorum_systems(cluster: &Cluster) -> Vec<Value> {
    let listed: Vec<Value> = serde_json::from_str(&run(cluster, "keyspace list -o json").await).expect("a list");
    listed
        .iter()
        .map(|keyspace| keyspace["quorum_system"].clone())
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_of_two_sites_loses_either_one_and_no_write() {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES, "majority");
    let [orders] = cluster.members[0].serve_keyspaces(["orders"]);
    cluster.bootstrap().await;
    run(&cluster, "keyspace create orders --home dc2 --system majority").await;
    put_with_retry(&cluster, orders, put("k", "v")).await;
    run(&cluster, "keyspace delete orders").await;
    assert_refused(&cluster, "recover --lost dc2 --yes", "but it responds").await;
    assert_refused(&cluster, "recover --lost dc9 --yes", "no member has").await;
    assert_refused(&cluster, "recover --rejoin dc2 --yes", "was not lost").await;
    assert_eq!(
        synod(&cluster, &words("recover --lost dc2")).await.status.code(),
        Some(2)
    );

    let writers = Writers::start(&cluster, 2, 0);
    for (site, lost, survivor) in [("dc2", [2, 3], 0), ("dc1", [0, 1], 2)] {
        let mut watcher = Watcher::open(&cluster.members[survivor].endpoint(), false).await;
        watcher.watch("watched", "").await;
        assert!(watcher.next().await.expect("a response").created);
        writers.wait_for(&cluster, 20).await;
        lost.iter().for_each(|index| cluster.members[*index].kill());
        run_until(&cluster, &["status"], &format!("synod recover --lost {site} --dry-run")).await;
        let nodes: Value = serde_json::from_str(&run(&cluster, "status -o json").await).expect("JSON");
        for node in nodes.as_array().expect("a list") {
            let expected = json!(["recover", "--lost", site, "--dry-run"]);
            assert_eq!(node["advice"][0]["arguments"], expected, "{node}");
        }
        let preview = run(&cluster, &format!("recover --lost {site} --dry-run")).await;
        for expected in ["has changed nothing", "the loss of one node stops the keyspace"] {
            assert!(preview.contains(expected), "{preview}");
        }
        for is_first in [true, false] {
            let response = recover(&cluster, &format!("--lost {site} --yes")).await;
            assert_eq!(response.changed, is_first);
            assert_eq!(
                ["default", "orders"].map(|name| verdict(&response, name)),
                [KeyspaceVerdict::NoLoss; 2]
            );
        }
        let revision = put_with_retry(&cluster, cluster.members[survivor].clients, put("watched", site)).await;
        assert!(revision < 1_000_000_000);
        assert_eq!(watcher.next().await.expect("the watch continues").events.len(), 1);

        for index in lost {
            cluster.members[index].start(false);
            await_fenced(&cluster, index).await;
        }
        // The fence survives a restart.
        cluster.members[lost[0]].kill();
        cluster.members[lost[0]].start(false);
        let output = run(&cluster, &format!("recover --rejoin {site} --yes --wait 60s")).await;
        assert_eq!(output.contains("only on the survivors: orders"), site == "dc2");
        await_complete(&cluster).await;
        if site == "dc2" {
            run(&cluster, "keyspace undelete orders").await;
            run(&cluster, "recover --rejoin dc2 --yes --wait 60s").await;
        }
    }
    assert_eq!(get_with_retry(&cluster, orders, "k").await, "v");
    writers.stop_and_compare(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_home_is_fenced_and_its_writes_are_exported() {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES, "counts 3/2");
    let [near] = cluster.members[2].serve_keyspaces(["near"]);
    let relay = cluster.add_latency(&[], |_, _| Duration::ZERO);
    cluster.bootstrap().await;
    run_ok(
        &cluster,
        &[
            &words("keyspace create near --home dc2 --accept-risk one-disk --system")[..],
            &["counts 3/2"],
        ]
        .concat(),
    )
    .await;
    let systems = quorum_systems(&cluster).await;
    run(
        &cluster,
        "keyspace create placed --home dc1 --regions dc1 --system majority --accept-risk one-disk",
    )
    .await;
    let (home, away) = (cluster.members[0].clients, cluster.members[2].clients);
    let after_revision = put_with_retry(&cluster, home, put("before", "v")).await;
    assert_eq!(get_with_retry(&cluster, away, "before").await, "v");
    move_leader(&cluster, 1).await;
    run(&cluster, "keyspace move near --home dc2").await;

    let links = [(1, 3), (1, 4), (2, 3), (2, 4)].map(|(one, other)| (NodeId(one), NodeId(other)));
    let links = Vec::from_iter(links.into_iter().flat_map(|(one, other)| [(one, other), (other, one)]));
    links.iter().for_each(|(from, to)| relay.cut(*from, *to));
    put_with_retry(&cluster, home, put("partitioned", "v")).await;
    let options = format!("--lost dc1 --yes --endpoints 127.0.0.1:{}", cluster.members[2].http);
    let risks = "--accept-risk lost-writes --accept-risk no-quorum";
    assert_refused(&cluster, &format!("recover {options}"), risks).await;
    let response = recover(&cluster, &format!("{options} {risks}")).await;
    assert_eq!(
        ["default", "near", "placed"].map(|name| verdict(&response, name)),
        [
            KeyspaceVerdict::PossibleLoss { after_revision },
            KeyspaceVerdict::Unaffected,
            KeyspaceVerdict::NoReplica
        ]
    );
    assert!(put_with_retry(&cluster, away, put("after", "v")).await > 1_000_000_000);
    // The keyspace that never stopped can elect a leader again.
    for member in &mut cluster.members[2..] {
        member.kill();
        member.start(false);
    }
    assert!(put_with_retry(&cluster, near, put("k", "v")).await < 1_000_000_000);

    links.iter().for_each(|(from, to)| relay.heal(*from, *to));
    await_fenced(&cluster, 0).await;
    await_fenced(&cluster, 1).await;
    let output = run(&cluster, "recover --rejoin dc1 --yes --wait 60s").await;
    let remedy = "No replica of placed remains, so it must be restored";
    assert!(output.contains(remedy), "{output}");
    await_complete(&cluster).await;
    let status = run_until(&cluster, &["status"], remedy).await;
    assert!(!status.contains("member replace"), "{status}");
    assert!(status.contains("recover --unsafe --keyspace placed"), "{status}");
    let listing = format!("keyspace list --endpoints 127.0.0.1:{}", cluster.members[0].http);
    run_until(&cluster, &words(&listing), remedy).await;
    assert_eq!(quorum_systems(&cluster).await[..2], systems);
    let keys = Vec::from_iter(cluster.await_agreement().await.into_iter().map(|(key, ..)| key));
    assert_eq!(keys, [&b"after"[..], b"before"]);

    run(
        &cluster,
        "recover --inspect data-1 --inspect data-2 --settings n1.toml --out export",
    )
    .await;
    let changes =
        std::fs::read_to_string(cluster.directory.path().join("export/default.changes.jsonl")).expect("it was written");
    assert!(
        changes.contains("cGFydGl0aW9uZWQ="),
        "the key `partitioned` is not in {changes}"
    );
    run(&cluster, "keyspace delete placed --accept-risk lost-writes").await;
    run(&cluster, "keyspace purge placed").await;
    run(
        &cluster,
        "snapshot restore export/placed.snap --keyspace placed --home dc1 --accept-risk one-node-stops",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_recovery_is_repeated_and_empty_disks_rejoin() {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES, "majority");
    cluster.set("self_join.role=voter");
    cluster.bootstrap().await;
    let clients = cluster.members[0].clients;
    put_with_retry(&cluster, clients, put("k", "v")).await;
    for member in &mut cluster.members[2..] {
        member.kill();
        std::fs::remove_dir_all(member.data()).expect("it was there");
    }
    // The second survivor cannot store the record, which the first one has stored by then.
    let obstacle = cluster.members[1].data().join("recovery.json.new");
    std::fs::create_dir(&obstacle).expect("a writable directory");
    assert_refused(&cluster, "recover --lost dc2 --yes", "the recovery was interrupted").await;
    cluster.members[0].kill();
    cluster.members[0].start(false);
    run_until(&cluster, &["status"], "repeat it: synod recover --lost dc2 --yes").await;
    assert_refused(&cluster, "recover --rejoin dc2 --yes", "has not finished").await;
    std::fs::remove_dir(&obstacle).expect("it was there");
    assert_eq!(
        verdict(&recover(&cluster, "--lost n3,4 --yes").await, "default"),
        KeyspaceVerdict::NoLoss
    );
    assert_eq!(get_with_retry(&cluster, clients, "k").await, "v");

    cluster.members[2].start(false);
    assert!(
        run(&cluster, "recover --rejoin n3 --yes --wait 60s")
            .await
            .contains("other lost nodes have rejoined: n4")
    );
    run(&cluster, "member replace n4 --out n4.join.toml").await;
    cluster.members[3].join("n4.join.toml");
    run(&cluster, "recover --rejoin n4 --yes --wait 60s").await;
    await_complete(&cluster).await;
    assert_eq!(cluster.await_agreement().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_that_needs_a_snapshot_takes_part() {
    let settings =
        "[limits]\nmax_log_bytes = \"1MiB\"\nkeep_slots = 0\n\n[catch_up]\nmax_bytes_per_second = \"1MiB\"\n";
    let mut cluster = Cluster::prepare_with(4, "majority", &[], settings);
    cluster.bootstrap().await;
    cluster.members[1].stop();
    let writers = Writers::start(&cluster, 1, 100_000);
    writers.wait_for(&cluster, 50).await;
    let acknowledged = writers.stop().await;
    cluster
        .await_status(0, "the journal is trimmed", |status| status.trimmed > 35)
        .await;
    cluster.members.truncate(2);
    cluster.members[1].start(false);
    cluster
        .await_status(1, "it has started", |status| status.recovered)
        .await;
    assert_eq!(
        verdict(&recover(&cluster, "--lost n3,n4 --yes").await, "default"),
        KeyspaceVerdict::NoLoss
    );
    put_with_retry(&cluster, cluster.members[1].clients, put("k", "v")).await;
    crate::support::writer::assert_all_present(&acknowledged, &cluster.await_agreement().await, &cluster.logs());
    for node in ["n3", "n4"] {
        run(&cluster, &format!("member remove {node}")).await;
    }
    await_complete(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_and_revoked_home_is_fenced_when_it_returns() {
    let mut cluster = Cluster::prepare_in_regions(&TWO_SITES[..3], "majority");
    cluster.bootstrap().await;
    put_with_retry(&cluster, cluster.members[2].clients, put("k", "v")).await;
    cluster.members[..2].iter_mut().for_each(|member| member.kill());
    recover(&cluster, "--lost dc1 --yes --accept-risk lost-writes").await;
    for command in ["remove n1", "remove n2", "revoke 1", "revoke 2"] {
        run(&cluster, &format!("member {command}")).await;
    }
    cluster.members[..2].iter_mut().for_each(|member| member.start(false));
    await_fenced(&cluster, 0).await;
    await_fenced(&cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_sides_that_were_both_recovered_report_it() {
    let mut cluster = Cluster::start(2, "majority").await;
    cluster.members[1].kill();
    recover(&cluster, "--lost n2 --yes").await;
    cluster.members[0].kill();
    cluster.members[1].start(false);
    run_until(
        &cluster,
        &words("recover --lost n1 --dry-run"),
        "in a recovery of their own",
    )
    .await;
    recover(&cluster, "--lost n1 --yes").await;
    cluster.members[0].start(false);
    for index in [0, 1] {
        let warning = async || {
            cluster.members[index]
                .get("/v1/verdict")
                .await
                .filter(|body| body.contains("split brain"))
        };
        cluster.until("the verdict has a warning", warning).await;
    }
    assert_refused(&cluster, "status --check", "split brain").await;
    assert_refused(&cluster, "recover --rejoin n2 --yes", "split brain").await;
}
