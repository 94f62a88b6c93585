//! Rolling a migration back to etcd, and completing one after etcd is lost.

use std::time::Duration;

use proto::etcdserverpb::{SnapshotRequest, StatusRequest};
use quorum::NodeId;

use super::source::{SourceEtcd, etcdctl_in, is_installed, run};
use super::*;

async fn revision_at(store: &Channel) -> Result<i64, Status> {
    let status = MaintenanceClient::new(store.clone()).status(StatusRequest {}).await?;
    Ok(status.into_inner().header.expect("a header").revision)
}

/// Grants a lease, and attaches a key to it.
async fn put_with_lease(store: &Channel, id: i64, ttl: i64) -> Result<i64, Status> {
    // An earlier attempt may have granted it.
    let _ = LeaseClient::new(store.clone())
        .lease_grant(LeaseGrantRequest { id, ttl })
        .await;
    let held = PutRequest {
        lease: id,
        ..put("held", "1")
    };
    write(store, held).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolled_back_keyspace_is_frozen_at_every_node() {
    if !is_installed() {
        return;
    }
    let (mut cluster, ports) = prepare();
    let relay = cluster.add_latency(&[], |_, _| Duration::from_millis(1));
    cluster.bootstrap().await;
    let etcd = SourceEtcd::start(&cluster, "old", "http", "").await;
    retry_until_ok(&cluster, async || write(&etcd.channel(), put("a", "1")).await).await;
    let line = format!("migrate {} --keyspace orders", etcd.address);
    run_ok(&cluster, &words(&format!("{line} --home region-1 --switch --yes"))).await;
    drop(etcd);
    let (near, far) = (
        channel(&cluster.members[0], "orders"),
        channel(&cluster.members[2], "orders"),
    );
    retry_until_ok(&cluster, async || content(&far, 0).await).await;

    let links = [(1, 3), (3, 1), (2, 3), (3, 2)].map(|(from, to)| (NodeId(from), NodeId(to)));
    links.iter().for_each(|(from, to)| relay.cut(*from, *to));
    let last = retry_until_ok(&cluster, async || put_with_lease(&near, 7, 4).await).await;
    let text = run_ok(&cluster, &words(&format!("{line} --rollback"))).await;
    assert!(text.contains("n3: not confirmed"), "{text}");
    let ended = retry_until_ok(&cluster, async || revision_at(&near).await).await;
    assert!(ended >= last);
    let mut backups = MaintenanceClient::new(far.clone());
    let refusal = backups.snapshot(SnapshotRequest {}).await.expect_err("it is behind");
    assert_eq!(refusal.code(), Code::FailedPrecondition, "{refusal}");

    // Once a longer lease in another keyspace has expired, the first lease's TTL has certainly passed.
    let default = channel(&cluster.members[0], "default");
    retry_until_ok(&cluster, async || put_with_lease(&default, 8, 5).await).await;
    retry_until_ok(&cluster, async || match content(&default, 0).await? {
        keys if keys.is_empty() => Ok(()),
        _ => Err(Status::unknown("the lease lives")),
    })
    .await;
    assert_eq!(
        revision_at(&near).await.expect("a status"),
        ended,
        "a lease has expired"
    );

    // The node admits this read before it learns of the rollback.
    let (read, ()) = tokio::join!(content(&far, 0), async {
        revision_at(&far).await.expect("a status");
        links.iter().for_each(|(from, to)| relay.heal(*from, *to));
    });
    read.expect_err("etcd may have newer data");
    etcdctl_in(
        &cluster,
        &format!("--endpoints 127.0.0.1:{} snapshot save back.db", ports[2]),
    )
    .await;
    let saved = etcdctl_in(&cluster, "snapshot status back.db -w json").await;
    assert!(saved.contains(&format!("\"revision\":{ended},")), "{saved}");

    let at_first = format!("--endpoints 127.0.0.1:{}", ports[0]);
    etcdctl_in(&cluster, &format!("{at_first} alarm disarm")).await;
    retry_until_ok(&cluster, async || write(&near, put("b", "1")).await).await;
    enable_auth(near).await;
    run_ok(&cluster, &words(&format!("{line} --rollback"))).await;
    let as_root = format!("{at_first} --user root:secret");
    let put = format!("{as_root} --command-timeout 1s put c 1");
    run(&cluster, "etcdctl", &put)
        .await
        .expect_err("the migration is rolled back");
    etcdctl_in(&cluster, &format!("{as_root} snapshot save again.db")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_mirror_of_a_lost_etcd_opens_when_the_risks_are_accepted() {
    if !is_installed() {
        return;
    }
    let cluster = start(1, "").await;
    let etcd = SourceEtcd::start(&cluster, "old", "http", "").await;
    let (member, old) = (&cluster.members[0], etcd.channel());
    retry_until_ok(&cluster, async || write(&old, put("plain", "1")).await).await;
    // Write more keys than fit in one page.
    fill(&old, "a", 7).await;
    fill(&old, "b", 8).await;
    enable_auth(old.clone()).await;
    let as_root = format!("--endpoints {} --user root:secret", etcd.address);
    etcdctl_in(&cluster, &format!("{as_root} snapshot save etcd.db")).await;
    let line = format!("migrate {} --keyspace orders --user root:secret", etcd.address);
    let _following = spawn_synod(member, &line);
    let seen = await_mirror(&cluster, "orders", 0).await.sighting.revision;
    let keys = keys_for_root(old).await;

    let forced = "--switch --accept-risk lost-writes";
    let mistyped = line.replace(&etcd.address, &source::free_address());
    refused(
        &cluster,
        &format!("{mistyped} {forced} --users-from etcd.db"),
        "is not lost",
    )
    .await;
    drop(etcd);
    refused(&cluster, &line, "--accept-risk lost-writes").await;
    refused(&cluster, &format!("{line} --switch --yes"), "--accept-risk lost-writes").await;
    refused(&cluster, &format!("{line} {forced}"), "--accept-risk no-authentication").await;
    run_ok(
        &cluster,
        &words(&format!("{line} {forced} --users-from etcd.db --lease-ttl 1h")),
    )
    .await;

    let new = channel(member, "orders");
    assert!(keys_for_root(new.clone()).await == keys);
    content(&new, 0).await.expect_err("authentication is enabled");
    let status = super::super::keyspace_status(&cluster, "orders").await;
    assert!(
        status.revision > seen + 1_000_000,
        "clients may have seen later revisions"
    );
}
