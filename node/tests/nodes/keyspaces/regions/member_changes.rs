//! Changes of the cluster's members are assessed for a placed keyspace, whichever client requests them.

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::{MemberRemoveRequest, MemberUpdateRequest};
use serde_json::{Value, json};
use tonic::Code;

use super::super::put_with_retry;
use super::Regions;
use crate::support::admin::{run_failing, run_ok, words};
use crate::support::{free_port, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_stops_a_placed_keyspace_needs_its_risk_accepted() {
    let mut regions = Regions::start(&["us", "us", "eu"]).await;
    let version = regions.place(0, &["us"]).await;
    regions.await_met(2, version, &[]).await;
    let cluster = &regions.cluster;
    // The third node has no replica.
    let outside = &cluster.members[2];
    let unused = format!("127.0.0.1:{}", free_port());
    for (change, risk) in [
        (format!("replace n2 --address {unused}"), "no-quorum"),
        ("remove n2".to_owned(), "no-quorum"),
        ("update n2 --region eu".to_owned(), "keyspace-stuck"),
    ] {
        let line = format!(
            "member {change} --accept-risk one-disk --endpoints 127.0.0.1:{}",
            outside.http
        );
        let refused = run_failing(cluster, &words(&line)).await;
        let advice = format!("(keyspace orders). To accept it: --accept-risk {risk}\n");
        assert!(refused.ends_with(&advice), "{refused}");
        let shown = run_failing(cluster, &words(&format!("{line} --dry-run"))).await;
        assert!(shown.ends_with(&advice), "{shown}");
        let risks =
            |text: &str| Vec::from_iter(text.lines().filter(|line| line.starts_with("RISK")).map(str::to_owned));
        assert_eq!(risks(&shown), risks(&refused));
    }

    let stuck = format!(
        "member update n2 --region eu --accept-risk one-disk -o json --endpoints 127.0.0.1:{}",
        outside.http
    );
    let refused = run_failing(cluster, &words(&stuck)).await;
    let mut steps = refused
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let failed = steps.find(|step| step["step"] == "failed").expect("a failure");
    let shown = run_failing(cluster, &words(&format!("{stuck} --dry-run"))).await;
    let preview = serde_json::Deserializer::from_str(&shown).into_iter().next();
    let shown: Value = preview.expect("a preview").expect("JSON");
    for result in [failed, shown] {
        let command = result["advice"][0]["command"].as_str().unwrap_or_default();
        assert!(command.contains("orders"), "{result}");
    }

    let mut etcd = ClusterClient::new(outside.connect().await);
    let update = MemberUpdateRequest {
        id: 2,
        peer_ur_ls: vec![format!("http://{unused}")],
    };
    for refused in [
        etcd.member_remove(MemberRemoveRequest { id: 2 })
            .await
            .expect_err("orders needs it"),
        etcd.member_update(update).await.expect_err("nothing listens there"),
    ] {
        assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
        assert!(refused.message().contains("orders would stop"), "{refused}");
    }

    // The node itself enforces the outage risks of a client that names all that it accepts.
    let status = outside.status().await.expect("it answers");
    let mut proposal = status.newest().expect("it has one").configuration.clone();
    assert_eq!(proposal.epoch.0, 1, "nothing has changed");
    (proposal.epoch.0, proposal.system) = (2, "counts 1/3".parse().expect("a system"));
    let body = json!({ "configuration": proposal }).to_string();
    let response = outside.post("/v1/reconfigure", &body).await.expect("it answers");
    let response: Value = serde_json::from_str(&response).expect("JSON");
    let reason = response["reason"].as_str().unwrap_or_default();
    assert!(reason.ends_with("--accept-risk one-node-stops"), "{response}");

    // Another name for an address that works is no risk, even at the node that assesses the change.
    let alias = proposal.members[0].address.replace("127.0.0.1", "localhost");
    let first = cluster.members[0].http;
    let update = format!("member update n1 --address {alias} --dry-run --endpoints 127.0.0.1:{first}");
    let shown = run_ok(cluster, &words(&update)).await;
    assert!(
        shown.contains("(keyspace orders)") && !shown.contains("RISK"),
        "{shown}"
    );

    // After an emergency removal, the node is needed until the keyspace can follow.
    let removal = "member remove n2 --accept-risk one-node-stops --accept-risk no-quorum";
    let told = run_failing(cluster, &words(removal)).await;
    assert!(
        told.contains("do not switch off or wipe n2") && !told.contains("to accept it, add"),
        "{told}"
    );
    // A repeated command finds the node in the keyspace, by name or by number.
    for member in ["n2", "2"] {
        let told = run_failing(cluster, &["member", "remove", member]).await;
        assert!(
            told.contains("the keyspace orders") && told.contains("do not switch off or wipe n2"),
            "{told}"
        );
    }
    let removed = &cluster.members[1];
    let needed_by = async || removed.status().await?.needed_by;
    assert_eq!(cluster.until("n2 learns of its removal", needed_by).await, ["orders"]);
    assert!(!removed.read_log().contains("can be shut down"));

    let place = json!({ "place": { "name": "orders", "regions": ["us"], "accept": ["one-disk"] } });
    assert_eq!(regions.request(0, place).await["outcome"], "done");
    let is_released = async || removed.read_log().contains("can be shut down").then_some(());
    cluster.until("no keyspace needs n2", is_released).await;
    assert_eq!(needed_by().await, Some(Vec::new()));
    regions.cluster.members.remove(1).kill();
    put_with_retry(&regions.cluster, regions.ports[0], put("k", "v")).await;
}

/// Each change alone leaves `orders` three voters, and both together two.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_placement_and_a_demotion_are_not_admitted_together() {
    let regions = Regions::start(&["us", "eu", "ap", "sa"]).await;
    let members = &regions.cluster.members;
    for index in [0, 1] {
        let is_connected = |status: &status::NodeStatus| status.connected_nodes().len() == members.len();
        regions.cluster.await_status(index, "all connect", is_connected).await;
    }
    let status = members[0].status().await.expect("it answers");
    let mut proposal = status.newest().expect("it has one").configuration.clone();
    (proposal.epoch.0, proposal.members[2].role) = (2, quorum::Role::Learner);
    let demote = json!({ "configuration": proposal }).to_string();
    let place = json!({ "place": { "name": "orders", "regions": ["us", "eu", "ap"] } }).to_string();
    let request_both = async || {
        let (demoted, placed) = tokio::join!(
            members[0].post("/v1/reconfigure", &demote),
            members[1].post("/v1/keyspaces", &place)
        );
        let (demoted, placed) = (demoted?, placed?);
        assert!(
            !(demoted.contains("from_slot") && placed.contains("planned")),
            "{demoted}\n{placed}\n{}",
            regions.cluster.logs()
        );
        (demoted + &placed).contains("one-node-stops").then_some(())
    };
    regions.cluster.until("the later change is refused", request_both).await;
}
