//! Only a member that has never run gets a join document for an empty disk, and only a member that has run gets a new
//! incarnation.

use proto::etcdserverpb::MemberAddRequest;
use proto::etcdserverpb::cluster_client::ClusterClient;
use quorum::NodeId;
use tonic::Code;

use crate::support::Cluster;
use crate::support::admin::{issue_certificate, run_ok, synod};

/// Asserts that a command fails with `advice` and writes no join document.
async fn assert_rejected(cluster: &Cluster, arguments: &[&str], advice: &str) {
    let output = synod(cluster, &[arguments, &["--out", "refused.toml"]].concat()).await;
    let reason = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && reason.contains(advice),
        "{arguments:?}: {reason}"
    );
    assert!(!cluster.directory.path().join("refused.toml").exists(), "{arguments:?}");
}

async fn incarnation(cluster: &Cluster) -> u64 {
    let status = cluster.members[0].status().await.expect("it runs");
    status.member(NodeId(2)).expect("it is a member").incarnation
}

/// Starts n2 with its join document and waits until it has caught up.
async fn start(cluster: &mut Cluster) {
    cluster.members[1].arguments.clear();
    cluster.members[1].join("n2.join.toml");
    let has_joined = |status: &status::NodeStatus| status.is_current() && status.epoch > 1;
    cluster.await_status(1, "the node has joined", has_joined).await;
    cluster.leader().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_commands_are_safe_to_repeat_in_every_member_state() {
    let mut cluster = Cluster::start(1, "majority").await;
    issue_certificate(&cluster, 2).await;
    let address = cluster.add_joining_node(2);

    let mut etcd = ClusterClient::new(cluster.members[0].channel());
    let voter = MemberAddRequest {
        peer_ur_ls: vec![format!("http://{address}")],
        is_learner: false,
    };
    let early = etcd.member_add(voter).await.expect_err("writes would wait for it");
    assert_eq!(early.code(), Code::FailedPrecondition, "{early}");
    assert!(early.message().contains("--learner"), "{early}");

    let add = ["member", "add", "n2", "--region", "region-2", "--address", &address];
    let (replace, join) = (["member", "replace", "n2"], ["member", "join", "n2"]);
    let out = ["--out", "n2.join.toml"];
    for command in [&add[..], &add, &replace, &join] {
        let text = run_ok(&cluster, &[command, &out].concat()).await;
        assert!(text.contains("on an empty disk"), "{text}");
        assert_eq!(incarnation(&cluster).await, 2, "{command:?}");
    }

    start(&mut cluster).await;
    let text = run_ok(&cluster, &add).await;
    assert!(text.contains("needs no join document"), "{text}");
    assert_rejected(&cluster, &join, "synod member replace n2").await;
    assert_rejected(&cluster, &replace, "stop it first").await;
    let text = run_ok(&cluster, &[&join[..], &["--has-data", "--out", "kept.toml"]].concat()).await;
    assert!(text.contains("never on an empty one"), "{text}");

    cluster.members[1].kill();
    std::fs::remove_dir_all(cluster.members[1].data()).expect("it had data");
    cluster.members[1].start(false);
    let (code, _) = cluster.members[1].await_exit().await;
    let log = cluster.members[1].read_log();
    assert_eq!(code, Some(1), "{log}");
    assert!(log.contains("is no longer valid: node 1 reports"), "{log}");
    assert!(!cluster.members[1].data().join("journal").exists());
    let renamed = ["member", "add", "other", "--region", "region-2", "--address", &address];
    for command in [&add[..], &renamed, &join] {
        assert_rejected(&cluster, command, "synod member replace n2").await;
    }
    assert_rejected(&cluster, &["member", "join", "n1"], "synod member replace n1").await;
    for command in [&replace, &replace, &join] {
        run_ok(&cluster, &[&command[..], &out].concat()).await;
        assert_eq!(incarnation(&cluster).await, 3, "{command:?}");
    }
    start(&mut cluster).await;
}
