//! Streamed lists during a move and a drain.

use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserGrantRoleRequest,
    AuthenticateRequest, RangeRequest,
};
use tonic::{Code, Request};

use super::Regions;
use crate::keyspaces::{get_with_retry, put_with_retry, retry_until_ok};
use crate::support::admin::run_ok;
use crate::support::lists::{all_keys, begin_list, count_keys, from_go_client, list_as_kubernetes};
use crate::support::{Cluster, grpc, put};

/// Each key fills a chunk of a stream.
const KEYS: usize = 6;

async fn fill(cluster: &Cluster, port: u16) {
    for number in 0..KEYS {
        put_with_retry(cluster, port, put(&format!("k{number}"), &"v".repeat(900_000))).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_survive_a_move() {
    let regions = Regions::start(&["us", "us", "us", "eu"]).await;
    let (cluster, inside, outside) = (&regions.cluster, regions.ports[0], regions.ports[3]);
    fill(cluster, inside).await;
    let in_progress = retry_until_ok(cluster, async || begin_list(outside).await).await;
    let version = regions.place(0, &["us"]).await;
    cluster.await_message(3, "waiting for range streams").await;
    assert_eq!(count_keys(in_progress).await.expect("the replica waits"), KEYS);
    regions.await_met(0, version, &[]).await;
    get_with_retry(cluster, inside, "k0").await;

    let by_name = grpc::keyspace_endpoint(&grpc::local_url(cluster.members[3].clients), "orders");
    for route in [grpc::endpoint(&grpc::local_url(outside)), by_name] {
        let endpoints = [route.connect_lazy(), route.connect_lazy(), grpc::local_channel(inside)];
        assert_eq!(list_as_kubernetes(&endpoints).await.expect("it falls back"), KEYS);
        let other_client = KvClient::new(route.connect_lazy()).range_stream(all_keys()).await;
        assert_eq!(other_client.expect_err("no replica").code(), Code::Unavailable);
    }

    // An error that another node would return too must not disable streaming.
    let future = from_go_client(RangeRequest {
        revision: 1000,
        ..all_keys()
    });
    let response = KvClient::new(grpc::local_channel(inside)).range_stream(future).await;
    assert_eq!(response.expect_err("a future revision").code(), Code::OutOfRange);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_waits_for_lists_in_progress() {
    let regions = Regions::start(&["us", "us", "us"]).await;
    let (cluster, node) = (&regions.cluster, &regions.cluster.members[0]);
    let mut lists = Vec::new();
    for port in [node.clients, regions.ports[0]] {
        fill(cluster, port).await;
        lists.push(retry_until_ok(cluster, async || begin_list(port).await).await);
    }
    let endpoint = format!("--endpoints=127.0.0.1:{}", node.http);
    let drain = ["drain", "--linger=0s", &endpoint];
    tokio::join!(run_ok(cluster, &drain), async {
        let is_closed = async || tokio::net::TcpStream::connect(("127.0.0.1", node.clients)).await.err();
        cluster.until("the client port is closed", is_closed).await;
        for list in lists {
            assert_eq!(count_keys(list).await.expect("the stream continues"), KEYS);
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_has_left_serves_no_list_under_outdated_users() {
    let regions = Regions::start(&["us", "us", "us", "eu"]).await;
    let (cluster, inside, outside) = (&regions.cluster, regions.ports[0], regions.ports[3]);
    fill(cluster, inside).await;
    let root = || "root".to_owned();
    let mut auth = AuthClient::new(grpc::local_channel(inside));
    let user = AuthUserAddRequest {
        name: root(),
        password: root(),
        ..Default::default()
    };
    auth.user_add(user).await.expect("a user");
    let grant = AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    };
    auth.user_grant_role(grant).await.expect("a role");
    auth.auth_enable(AuthEnableRequest {}).await.expect("authentication");
    let login = AuthenticateRequest {
        name: root(),
        password: root(),
    };
    let token = auth.authenticate(login).await.expect("a login").into_inner().token;
    let add_token = |mut request: Request<()>| {
        request.metadata_mut().insert("token", token.parse().expect("ASCII"));
        Ok(request)
    };
    let endpoint = grpc::endpoint(&grpc::local_url(outside)).initial_stream_window_size(1 << 16);
    let client = KvClient::with_interceptor(endpoint.connect_lazy(), add_token);
    let list = retry_until_ok(cluster, async || client.clone().range_stream(all_keys()).await).await;

    regions.place(0, &["us"]).await;
    cluster.await_message(3, "waiting for range streams").await;
    let change = AuthUserChangePasswordRequest {
        name: root(),
        password: "another".to_owned(),
        ..Default::default()
    };
    let auth = AuthClient::with_interceptor(grpc::local_channel(inside), add_token);
    retry_until_ok(cluster, async || {
        auth.clone().user_change_password(change.clone()).await
    })
    .await;
    count_keys(list.into_inner()).await.expect_err("the session has ended");
}
