//! `synod keyspace limit`: every node enforces a limit, only for that keyspace's writes, until it is removed.

use std::hash::{BuildHasher, RandomState};

use futures_util::future::join_all;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{AuthRoleAddRequest, LeaseGrantRequest};
use proto::v3lockpb::LockRequest;
use proto::v3lockpb::lock_client::LockClient;
use tonic::{Code, Status};

use super::{get_with_retry, keyspace_status, prepare, put_at, put_with_retry, retry_until_ok, start_with_orders};
use crate::support::admin::{run_failing, run_ok, run_until, words};
use crate::support::{Cluster, put};

/// Sends twenty concurrent writes, and returns how many the rate limit rejects.
async fn count_rate_limited(port: u16) -> usize {
    let answers = join_all((0..20).map(|_| put_at(port, put("k", "v")))).await;
    let is_over = |status: &Status| {
        (status.code(), status.message()) == (Code::ResourceExhausted, "etcdserver: too many requests")
    };
    answers
        .iter()
        .filter(|answer| answer.as_ref().is_err_and(is_over))
        .count()
}

async fn await_limit(cluster: &Cluster, port: u16, limited: bool) {
    retry_until_ok(cluster, async || match count_rate_limited(port).await {
        refused if (refused > 0) == limited => Ok(()),
        refused => Err(Status::unavailable(format!("{refused} are refused"))),
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_holds_at_every_node_over_a_restart_until_it_is_lifted() {
    let (mut cluster, ports) = prepare();
    start_with_orders(&mut cluster).await;
    put_with_retry(&cluster, ports[0], put("k", "v")).await;
    run_ok(&cluster, &["keyspace", "limit", "orders", "--writes", "2"]).await;
    cluster.members[1].kill();
    cluster.members[1].start(false);
    for (member, port) in cluster.members.iter().zip(&ports) {
        await_limit(&cluster, *port, true).await;
        assert_eq!(get_with_retry(&cluster, *port, "k").await, "v");
        assert_eq!(count_rate_limited(member.clients).await, 0, "other keyspaces have none");
    }
    assert_eq!(keyspace_status(&cluster, "orders").await.write_limit, Some(2));
    let list = run_ok(&cluster, &["keyspace", "list"]).await;
    assert!(list.contains("at most 2 writes per second"), "{list}");
    run_ok(&cluster, &["keyspace", "limit", "orders", "--none"]).await;
    run_ok(&cluster, &["keyspace", "limit", "default", "--writes", "2"]).await;
    await_limit(&cluster, ports[2], false).await;
    await_limit(&cluster, cluster.members[2].clients, true).await;
    let reason = run_failing(&cluster, &["keyspace", "limit", "odrers", "--writes", "2"]).await;
    assert!(reason.contains("synod keyspace list"), "{reason}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_node_counts_leases_and_every_node_counts_locks() {
    let cluster = Cluster::start(2, "majority").await;
    let (first, second) = (cluster.members[0].clients, cluster.members[1].clients);
    run_ok(&cluster, &["keyspace", "limit", "default", "--writes", "2"]).await;
    for port in [first, second] {
        await_limit(&cluster, port, true).await;
    }
    let channel = cluster.members[0].connect().await;
    for _ in 0..3 {
        // After an accepted write, the next one has to wait for half a second at most.
        put_with_retry(&cluster, second, put("k", "v")).await;
        let mut leases = vec![LeaseClient::new(channel.clone()); 50];
        let grant = LeaseGrantRequest { ttl: 600, id: 0 };
        for granted in join_all(leases.iter_mut().map(|leases| leases.lease_grant(grant))).await {
            granted.expect("leases have no limit");
        }
        // The second node has applied the grants after this read.
        get_with_retry(&cluster, second, "k").await;
        put_at(second, put("k", "v")).await.expect("the grants do not count");
    }
    let lock = async |number: u8| {
        let name = vec![b'a' + number].into();
        LockClient::new(channel.clone())
            .lock(LockRequest { name, lease: 0 })
            .await
    };
    let answers = join_all((0..20).map(lock)).await;
    let mut refusals = answers.iter().filter_map(|answer| answer.as_ref().err());
    assert!(refusals.any(|status| status.code() == Code::ResourceExhausted));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_size_limit_stops_one_keyspace_and_its_restored_copy_until_it_is_removed() {
    let (mut cluster, ports) = prepare();
    cluster.bootstrap().await;
    let created = run_ok(&cluster, &words("keyspace create orders --home region-1")).await;
    assert!(created.contains("no size limit"), "{created}");
    run_ok(&cluster, &words("keyspace limit orders --size-limit 2MiB --writes 500")).await;
    run_ok(&cluster, &words("keyspace limit orders --none")).await;
    let is_full = |status: Status| status.message().contains("database space exceeded");
    let fill = async || {
        let (mut request, random) = (put("large", ""), RandomState::new());
        request.value = (0..1 << 14)
            .flat_map(|index| random.hash_one(index).to_le_bytes())
            .collect();
        // The alarm, which stops small writes too, can be lost in a change of leader.
        let is_rejected = async |request| put_at(ports[1], request).await.is_err_and(is_full);
        (is_rejected(request).await && is_rejected(put("k", "v")).await).then_some(())
    };
    cluster.until("the keyspace is full", fill).await;
    for (member, port) in cluster.members.iter().zip(&ports) {
        get_with_retry(&cluster, *port, "k").await;
        assert!(put_at(*port, put("k", "v")).await.is_err_and(is_full));
        put_with_retry(&cluster, member.clients, put("k", "v")).await;
    }
    run_until(&cluster, &words("keyspace list"), "of 2.0 MiB (").await;

    // Neither the saved limit nor that of `default` keeps a backup from being restored.
    for line in [
        "keyspace limit orders --size-limit 1KiB",
        "keyspace limit default --size-limit 1",
        "snapshot save orders.snap --keyspace orders",
        "keyspace limit orders --size-limit 0",
        "snapshot restore orders.snap --keyspace copy",
    ] {
        run_ok(&cluster, &words(line)).await;
    }
    let has_limit = async || keyspace_status(&cluster, "copy").await.size_limit;
    assert_eq!(cluster.until("the copy has a limit", has_limit).await, 1024);
    // Each node checks writes against the limit that it has applied.
    for port in [ports[1], cluster.members[0].clients] {
        get_with_retry(&cluster, port, "k").await;
    }
    put_with_retry(&cluster, ports[1], put("k", "v")).await;
    let mut auth = AuthClient::new(cluster.members[0].connect().await);
    let name = "r".repeat(2000);
    assert!(
        auth.role_add(AuthRoleAddRequest { name }).await.is_err_and(is_full),
        "roles count too"
    );
    run_ok(&cluster, &words("keyspace limit default --size-limit 0")).await;
    get_with_retry(&cluster, cluster.members[0].clients, "k").await;
    let is_removed = async || {
        keyspace_status(&cluster, "default")
            .await
            .size_limit
            .is_none()
            .then_some(())
    };
    cluster.until("the limit is removed", is_removed).await;
}
