//! Removed and revoked nodes, and `synod member allow`.

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::{MemberListRequest, MemberRemoveRequest};
use quorum::NodeId;
use transport::Identity;

use super::{SELF_JOIN_SETTINGS, await_voter, eventually, lose_disk, status_in};
use crate::support::Cluster;
use crate::support::admin::{run_failing, run_ok, run_until, synod};
use crate::support::certificates::issue_for_seconds;

/// U12. etcd's call stands for every way to remove a node without `synod member remove`.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_joins_again_only_once_it_is_allowed() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SELF_JOIN_SETTINGS);
    cluster.bootstrap().await;
    let create = ["keyspace", "create", "orders", "--home=region-1"];
    run_until(&cluster, &create, "is led from").await;

    let client = ClusterClient::new(cluster.members[0].connect().await);
    eventually(&cluster, "the node is removed", async || {
        let Ok(list) = client.clone().member_list(MemberListRequest::default()).await else {
            return false;
        };
        let members = list.into_inner().members;
        let Some(third) = members.iter().find(|member| member.name == "n3") else {
            return true;
        };
        let removal = MemberRemoveRequest { id: third.id };
        client.clone().member_remove(removal).await.is_ok()
    })
    .await;
    cluster.await_message(2, "can be shut down").await;
    run_until(&cluster, &["member", "revoked"], "no certificate is revoked").await;

    lose_disk(&mut cluster, false);
    cluster.await_message(2, "synod member allow 3").await;
    cluster.members[2].kill();
    assert!(status_in(&cluster.members[0], "").await.member(NodeId(3)).is_none());

    run_ok(&cluster, &["member", "allow", "3"]).await;
    cluster.members[2].start(false);
    await_voter(&cluster, 3, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_joins_again_with_a_new_certificate() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SELF_JOIN_SETTINGS);
    cluster.bootstrap().await;
    let create = ["keyspace", "create", "orders", "--home=region-1"];
    run_until(&cluster, &create, "is led from").await;
    run_ok(&cluster, &["member", "remove", "n3", "--accept-risk=one-node-stops"]).await;
    cluster.members[2].kill();

    // The certificate's validity begins before the removal.
    let identity = Identity::new("test", NodeId(3), "region-3").expect("valid");
    issue_for_seconds(&cluster.directory.path().join("certs"), &identity, 3600);
    std::fs::remove_dir_all(cluster.members[2].data()).expect("it has run");
    cluster.members[2].start(false);
    await_voter(&cluster, 3, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_node_joins_again_only_with_a_newer_certificate_that_was_allowed() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], SELF_JOIN_SETTINGS);
    cluster.bootstrap().await;
    run_until(
        &cluster,
        &["keyspace", "create", "orders", "--home=region-1"],
        "is led from",
    )
    .await;
    let refusal = run_failing(&cluster, &["member", "revoke", "n3", "--force"]).await;
    assert!(refusal.contains("Remove it first"), "{refusal}");
    let removal = synod(&cluster, &["member", "remove", "n3", "--accept-risk=one-node-stops"]).await;
    assert!(
        String::from_utf8_lossy(&removal.stderr).contains("synod member revoke 3"),
        "{removal:?}"
    );
    run_until(&cluster, &["member", "revoke", "3"], "all certificates are revoked").await;
    cluster.await_message(2, "node 3 is revoked").await;
    for member in &cluster.members[..2] {
        let is_listed = async || {
            member
                .get("/v1/revocations")
                .await
                .is_some_and(|list| list.contains("revoked_at"))
        };
        eventually(&cluster, "the revocation is applied", is_listed).await;
    }
    run_until(&cluster, &["member", "revoked"], "all certificates").await;
    let add = [
        "member",
        "add",
        "new",
        "--node=3",
        "--region=r",
        "--address=127.0.0.1:1",
    ];
    let refusal = run_failing(&cluster, &add).await;
    assert!(refusal.contains("synod member allow 3"), "{refusal}");

    // The new certificate is allowed while the node still has the old one.
    let [certs, new] = ["certs", "new"].map(|name| cluster.directory.path().join(name));
    std::fs::create_dir(&new).expect("created");
    for file in ["ca.pem", "ca.key"] {
        std::fs::copy(certs.join(file), new.join(file)).expect("copied");
    }
    issue_for_seconds(
        &new,
        &Identity::new("test", NodeId(3), "region-3").expect("valid"),
        3600,
    );
    run_until(
        &cluster,
        &["member", "allow", "3", "--issued-since=new/node-3.pem"],
        "earlier than",
    )
    .await;
    lose_disk(&mut cluster, false);
    eventually(&cluster, "self-join is rejected", async || {
        let log = cluster.members[2].read_log();
        log.lines()
            .any(|line| line.contains("self-join not admitted") && line.contains("is revoked"))
    })
    .await;
    cluster.members[2].kill();
    for file in ["node-3.pem", "node-3.key"] {
        std::fs::rename(new.join(file), certs.join(file)).expect("moved");
    }
    cluster.members[2].start(false);
    await_voter(&cluster, 3, 2).await;
}
