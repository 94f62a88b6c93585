//! What clients of `default` and of another keyspace observe while nodes restart or lose their quorum.

use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::try_join_all;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{
    AuthUserAddRequest, AuthenticateRequest, LeaseKeepAliveRequest, RangeRequest, StatusRequest,
};
use tonic::{Code, Request, Status};

use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::support::admin::{move_leader, run_ok};
use crate::support::grpc::local_channel;
use crate::support::{Cluster, TIMEOUT, put};
use crate::watches::script::Watcher;

const NO_LEADER: &str = "etcdserver: no leader";

/// Starts a cluster whose first node leads `default` and `orders`. Returns that node's client ports for the two
/// keyspaces too.
async fn start(count: u64) -> (Cluster, [u16; 2]) {
    let mut cluster = Cluster::prepare(count, "majority");
    let [orders] = cluster.members[0].serve_keyspaces(["orders"]);
    let ports = [cluster.members[0].clients, orders];
    if cluster.bootstrap().await != 0 {
        move_leader(&cluster, 1).await;
    }
    run_ok(&cluster, &["keyspace", "create", "orders", "--home", "region-1"]).await;
    (cluster, ports)
}

/// Retries like an etcd client, and returns the first final result: a response or one of etcd's errors.
async fn first_final_result<T>(mut ask: impl AsyncFnMut() -> Result<T, Status>) -> Result<T, Status> {
    let begin = Instant::now();
    loop {
        match ask().await {
            Err(status) if !status.message().starts_with("etcdserver") => {
                assert!(begin.elapsed() < TIMEOUT, "{status}");
            }
            last => return last,
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

fn require_leader<M>(message: M) -> Request<M> {
    let mut request = Request::new(message);
    let yes = "true".parse().expect("ASCII");
    request.metadata_mut().insert("hasleader", yes);
    request
}

fn stale_read() -> RangeRequest {
    RangeRequest {
        key: "k".into(),
        serializable: true,
        ..RangeRequest::default()
    }
}

/// Writes until the key has this value; returns the revision.
async fn write(port: u16, value: &str) -> i64 {
    let written = first_final_result(async || KvClient::new(local_channel(port)).put(put("k", value)).await).await;
    let header = written.expect("there is a quorum").into_inner().header;
    header.expect("a header").revision
}

/// Asserts that the first responses of a starting node have this value and revision.
async fn assert_restarts_with(port: u16, value: &str, revision: i64) {
    let read = first_final_result(async || KvClient::new(local_channel(port)).range(stale_read()).await);
    let status = first_final_result(async || {
        MaintenanceClient::new(local_channel(port))
            .status(StatusRequest {})
            .await
    });
    let watch = first_final_result(async || {
        let watcher = Watcher::open_on(local_channel(port), false).await;
        let mut watcher = watcher.ok_or_else(|| Status::unavailable("not yet"))?;
        watcher.watch("k", "").await;
        watcher.next().await
    });
    let (read, status, watch) = tokio::join!(read, status, watch);
    let (read, status) = (read.expect("read").into_inner(), status.expect("a status").into_inner());
    let headers = [read.header, status.header, watch.expect("begun").header];
    assert_eq!(headers.map(|header| header.expect("a header").revision), [revision; 3]);
    assert_eq!(read.kvs[0].value, value);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_leader_rejects_require_leader_requests_and_loses_nothing_when_killed() {
    let (mut cluster, ports) = start(3).await;
    let mut open = Vec::new();
    for port in ports {
        write(port, "first").await;
        let watcher = Watcher::open_on(local_channel(port), true)
            .await
            .expect("there is a leader");
        let silent = futures_util::stream::pending::<LeaseKeepAliveRequest>();
        let alive = LeaseClient::new(local_channel(port))
            .lease_keep_alive(require_leader(silent))
            .await;
        open.push((watcher, alive.expect("there is a leader").into_inner()));
    }
    let revisions = [write(ports[0], "last").await, write(ports[1], "last").await];
    cluster.members[1..].iter_mut().for_each(|other| other.kill());
    for (port, (mut watcher, mut alive)) in ports.into_iter().zip(open) {
        assert_eq!(watcher.next().await.expect_err("it ends").message(), NO_LEADER);
        let ended = tokio::time::timeout(TIMEOUT, alive.message()).await;
        assert_eq!(ended.expect("it ends").expect_err("with a reason").message(), NO_LEADER);
        assert!(Watcher::open_on(local_channel(port), true).await.is_none());
        let mut kv = KvClient::new(local_channel(port));
        let refused = kv
            .range(require_leader(stale_read()))
            .await
            .expect_err("it needs a leader");
        assert_eq!(refused.message(), NO_LEADER);
        kv.range(stale_read()).await.expect("it needs none");
    }

    // Restart twice, because the second process has written nothing to its journal.
    for _ in 0..2 {
        cluster.members[0].kill();
        cluster.members[0].start(false);
        tokio::join!(
            assert_restarts_with(ports[0], "last", revisions[0]),
            assert_restarts_with(ports[1], "last", revisions[1]),
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_and_logins_wait_for_recovery_after_a_power_failure() {
    let (mut cluster, ports) = start(1).await;
    let revisions = [write(ports[0], "last").await, write(ports[1], "last").await];
    let node = &mut cluster.members[0];
    node.kill();
    // Simulate a power failure. `APPLIED` is the only relevant journal file that is written without a sync.
    for journal in ["journal", "keyspaces/1/journal"] {
        std::fs::write(node.data().join(journal).join("APPLIED"), "").expect("it is there");
    }
    node.start(false);
    tokio::join!(
        assert_restarts_with(ports[0], "last", revisions[0]),
        assert_restarts_with(ports[1], "last", revisions[1]),
    );

    let cheap = bcrypt::hash("secret", 4).expect("a hash");
    for port in ports {
        let ann = AuthUserAddRequest {
            name: "ann".to_owned(),
            hashed_password: BASE64_STANDARD.encode(&cheap),
            ..AuthUserAddRequest::default()
        };
        AuthClient::new(local_channel(port))
            .user_add(ann)
            .await
            .expect("a user");
        enable_auth(local_channel(port)).await;
    }
    node.kill();
    node.start(false);
    let login = || AuthenticateRequest {
        name: "ann".to_owned(),
        password: "secret".to_owned(),
    };
    let comes_back = async |port| {
        // These logins wait for the leader, and then enter the login queue together.
        let logins = first_final_result(async || {
            let auth = AuthClient::new(local_channel(port));
            try_join_all((0..100).map(async |_| auth.clone().authenticate(require_leader(login())).await)).await
        });
        let anonymous = first_final_result(async || KvClient::new(local_channel(port)).range(stale_read()).await);
        let (logins, anonymous) = tokio::join!(logins, anonymous);
        logins.expect("they wait for the leader");
        assert_eq!(
            anonymous.expect_err("authentication is enabled").code(),
            Code::InvalidArgument
        );
    };
    tokio::join!(comes_back(ports[0]), comes_back(ports[1]));
}
