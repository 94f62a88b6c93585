//! Draining running nodes, and renewing their certificates.

use std::time::{Duration, Instant};

use layout::certs::CertificateAuthority;
use quorum::NodeId;
use status::Role;
use transport::Identity;

use crate::support::admin::{output_text, words};
use crate::support::observe::eventually;
use crate::support::{Cluster, Member, Signal, TIMEOUT, put, run_synod};

fn drain(member: &Member) -> (bool, String) {
    let line = format!("drain --linger 0 --timeout 30s --endpoints 127.0.0.1:{}", member.http);
    let output = run_synod(&words(&line));
    (output.status.success(), output_text(&output))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drained_leader_steps_down_and_rejects_clients_but_still_votes() {
    let mut cluster = Cluster::start(3, "majority").await;
    let first = cluster.leader().await;
    let mut client = cluster.members[first].client().await.expect("the leader answers");
    client.put(put("before", "x")).await.expect("it is done");

    let (done, text) = drain(&cluster.members[first]);
    assert!(done && text.contains("no client is left"), "{text}\n{}", cluster.logs());
    let drained = &cluster.members[first];
    let status = drained.status().await.expect("its pages are still there");
    assert!(status.draining && status.role != Role::Leader, "{status:?}");
    let ready = drained.get("/readyz").await.expect("an answer");
    assert!(ready.contains("[-]staying failed"), "{ready}");
    assert_eq!(drained.get("/livez").await.as_deref(), Some("ok\n"));
    assert!(drained.client().await.is_none(), "the node still accepts clients");
    client
        .put(put("late", "x"))
        .await
        .expect_err("the client listener is closed");

    let second = cluster.leader().await;
    assert_ne!(second, first);
    let third = 3 - first - second;
    cluster.members[third].kill();
    // Two of three are left, so nothing is chosen without the drained one's vote.
    let mut client = cluster.members[second].client().await.expect("the new leader answers");
    client.put(put("after", "x")).await.expect("it is done");
    let (again, text) = drain(&cluster.members[first]);
    assert!(again, "a second request gets the same answer: {text}");

    cluster.members[first].signal(Signal::TERM);
    assert_eq!(
        cluster.members[first].await_exit().await.0,
        Some(0),
        "{}",
        cluster.logs()
    );
    cluster.members[first].start(false);
    let begin = Instant::now();
    while cluster.members[first].client().await.is_none() {
        assert!(
            begin.elapsed() < TIMEOUT,
            "a restart ends the drain\n{}",
            cluster.logs()
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drain_reports_that_no_other_node_can_lead() {
    let cluster = Cluster::start(1, "majority").await;
    let (done, text) = drain(&cluster.members[0]);
    assert!(!done && text.contains("no other node could take over"), "{text}");
}

/// Waits until every node is connected to every other.
async fn await_full_mesh(cluster: &Cluster) {
    for member in &cluster.members {
        eventually(cluster, "all nodes reach each other", async || {
            let status = member.status().await;
            status.is_some_and(|status| status.members.len() == 3 && status.members.iter().all(|peer| peer.connected))
        })
        .await;
    }
}

/// Waits until every node's count of successful renewals exceeds its count in `before`.
async fn await_renewal(cluster: &Cluster, before: &[f64]) {
    for (member, before) in cluster.members.iter().zip(before) {
        eventually(cluster, "the new files are loaded", async || {
            renewals(member, "ok").await > *before
        })
        .await;
    }
}

async fn renewals(member: &Member, result: &str) -> f64 {
    let series = format!("synod_tls_renewals_total{{result=\"{result}\"}}");
    member.metric(&series).await.expect("the node exports the metric")
}

async fn all_renewals(cluster: &Cluster) -> Vec<f64> {
    let mut counts = Vec::new();
    for member in &cluster.members {
        counts.push(renewals(member, "ok").await);
    }
    counts
}

fn replace_file(path: &std::path::Path, text: &str) {
    // Replace the file atomically, as certificate renewal tools do.
    let fresh = path.with_extension("fresh");
    std::fs::write(&fresh, text).expect("written");
    std::fs::rename(&fresh, path).expect("in place");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ca_is_replaced_without_a_restart_and_invalid_files_are_ignored() {
    let mut cluster = Cluster::start(3, "majority").await;
    await_full_mesh(&cluster).await;
    let certs = cluster.directory.path().join("certs");
    let bundle = certs.join("ca.pem");
    let old = std::fs::read_to_string(&bundle).expect("the CA certificate");
    let ca = CertificateAuthority::create("test", 30).expect("another CA");
    let files = ca.write(&cluster.directory.path().join("new"), false).expect("written");
    let new = std::fs::read_to_string(&files.certificate).expect("the CA certificate");

    // First trust both CAs, then replace all node certificates, then trust only the new CA.
    let before = all_renewals(&cluster).await;
    assert_eq!(before, [0.0; 3], "nothing has changed yet");
    replace_file(&bundle, &format!("{old}{new}"));
    await_renewal(&cluster, &before).await;
    let before = all_renewals(&cluster).await;
    for node in 1..=3 {
        let identity = Identity::new("test", NodeId(node), &format!("region-{node}")).expect("a name");
        let issued = ca.issue(&identity, &[], 20).expect("issued");
        issued.write(&certs, &identity, true).expect("written");
    }
    await_renewal(&cluster, &before).await;
    let before = all_renewals(&cluster).await;
    replace_file(&bundle, &new);
    await_renewal(&cluster, &before).await;

    // A node that starts now trusts only the new CA, so its peers must be using their new certificates.
    cluster.members[1].kill();
    cluster.members[1].start(false);
    await_full_mesh(&cluster).await;
    cluster.leader().await;

    let certificate = certs.join("node-1.pem");
    let good = std::fs::read_to_string(&certificate).expect("a certificate");
    let another = std::fs::read_to_string(certs.join("node-3.pem")).expect("a certificate");
    for broken in ["no certificate at all", &another, &good[..good.len() / 2]] {
        let before = renewals(&cluster.members[0], "fail").await;
        replace_file(&certificate, broken);
        eventually(&cluster, "the broken file is noticed", async || {
            renewals(&cluster.members[0], "fail").await > before
        })
        .await;
    }
    cluster.await_message(0, "the old certificate stays in use").await;
    cluster.members[1].kill();
    cluster.members[1].start(false);
    await_full_mesh(&cluster).await;
    let leader = cluster.leader().await;
    let mut client = cluster.members[leader].client().await.expect("the leader answers");
    client.put(put("k", "v")).await.expect("it is done");
}
