//! `synod keyspace` is idempotent, works during an outage, and names the next step in its errors.

use proto::etcdserverpb::MemberListRequest;
use proto::etcdserverpb::cluster_client::ClusterClient;
use tonic::Status;

use super::{keyspace_status, prepare, put_with_retry, retry_until_ok};
use crate::support::admin::{run_failing, run_ok, words};
use crate::support::{Cluster, grpc, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_work_during_an_outage_and_each_refusal_names_the_next_step() {
    let (mut cluster, ports) = prepare();
    cluster.members.iter_mut().for_each(|member| member.start(true));
    // Wait until the first node has recorded the third's version, which is all that it knows of that node after the
    // restart.
    retry_until_ok(&cluster, async || {
        let kept = std::fs::read_to_string(cluster.members[0].data().join("peers.toml"))?;
        kept.contains("3 = ").then_some(()).ok_or(Status::unavailable(kept))
    })
    .await;
    cluster.leader().await;
    cluster.members[2].kill();
    cluster.members[0].stop();
    cluster.members[0].start(false);
    put_with_retry(&cluster, cluster.members[0].clients, put("default", "works")).await;
    let first = format!("127.0.0.1:{}", cluster.members[0].http);
    for command in [
        "create orders --home region-1",
        "create orders --home region-1",
        "move orders --home region-2",
        "create orders --home region-2",
        "create orders --home region-1",
        "move default --home region-2",
        "create old --home region-1",
        "delete old",
        "delete old",
    ] {
        run_ok(&cluster, &words(&format!("keyspace {command} --endpoints {first}"))).await;
    }
    put_with_retry(&cluster, ports[0], put("k", "v")).await;
    assert_eq!(keyspace_status(&cluster, "orders").await.home, "region-2");

    for (command, next) in [
        ("create orders --home region-3", "keyspace move orders --home region-3"),
        ("create new --home mars", "one of region-1, region-2, region-3"),
        ("create old --home region-1", "synod keyspace purge old"),
        ("move old --home region-2", "synod keyspace undelete old"),
        ("move orders --home mars", "one of region-1, region-2, region-3"),
        ("move odrers --home region-1", "synod keyspace list"),
        ("delete odrers", "synod keyspace list"),
        ("undelete odrers", "synod keyspace list"),
        ("delete default", "etcdctl del"),
        ("purge default", "etcdctl del"),
        ("purge orders", "synod keyspace delete orders"),
    ] {
        let told = run_failing(&cluster, &words(&format!("keyspace {command}"))).await;
        assert!(told.contains(next), "{command}: {told}");
    }
    let other = [
        &words("keyspace create orders --home region-2 --system")[..],
        &["counts 2/2"],
    ]
    .concat();
    let told = run_failing(&cluster, &other).await;
    assert!(told.contains("synod quorum apply --keyspace orders"), "{told}");
    for command in ["purge old", "purge old", "create old --home region-2"] {
        run_ok(&cluster, &words(&format!("keyspace {command}"))).await;
    }
    assert_eq!(keyspace_status(&cluster, "old").await.number, 3);
}

/// Returns the client URLs of the members of the keyspace at this port.
async fn urls(cluster: &Cluster, port: u16) -> Vec<String> {
    let listed = retry_until_ok(cluster, async || {
        let mut client = ClusterClient::new(grpc::local_channel(port));
        client.member_list(MemberListRequest { linearizable: true }).await
    });
    let members = listed.await.into_inner().members;
    members.into_iter().flat_map(|member| member.client_ur_ls).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn urls_and_home_of_a_keyspace_follow_the_cluster() {
    let (mut cluster, ports) = prepare();
    cluster.bootstrap().await;
    let create = words("keyspace create orders --home region-3 --system");
    run_ok(&cluster, &[&create[..], &["2 of (1, 2, 3)"]].concat()).await;
    run_ok(&cluster, &words("keyspace move default --home region-3")).await;

    cluster.members[0].stop();
    let arguments = cluster.members[0].arguments.iter_mut();
    arguments.for_each(|argument| *argument = argument.replace("synod.example", "other.example"));
    cluster.members[0].start(false);
    put_with_retry(&cluster, ports[0], put("k", "v")).await;
    let own = "member update n2 --keyspace orders --client-url https://balancer.example";
    run_ok(&cluster, &words(own)).await;
    let url = format!("http://orders.other.example:{}", cluster.members[0].clients);
    assert_eq!(urls(&cluster, ports[0]).await, [&url, "https://balancer.example", &url]);

    // The quorum system names the node that is being removed.
    let removal = words("member remove n3 --accept-risk one-node-stops --accept-risk keyspace-stuck");
    let told = run_failing(&cluster, &removal).await;
    assert!(told.contains("synod quorum apply --keyspace orders --system"), "{told}");
    run_ok(
        &cluster,
        &words("quorum apply --keyspace orders --system majority --wait 60s"),
    )
    .await;
    retry_until_ok(&cluster, async || {
        let (default, orders) = (
            keyspace_status(&cluster, "default").await,
            keyspace_status(&cluster, "orders").await,
        );
        let is_settled = default.home.is_empty() && orders.home != "region-3" && orders.following.is_none();
        let told = Status::unavailable(format!("{default:?} {orders:?}"));
        is_settled.then_some(()).ok_or(told)
    })
    .await;
}
