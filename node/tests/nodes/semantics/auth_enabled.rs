//! Tests requests that are in progress or cancelled while authentication is enabled.

use std::time::Duration;

use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, AuthenticateRequest,
};
use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use tonic::transport::Channel;

use super::requests::{put, span};
use super::standalone::{BLOCKING_PREFIX, StandaloneNode};
use super::users::with_token;
use crate::support::{TIMEOUT, grpc, http_request};

pub(super) async fn channel(node: &StandaloneNode) -> Channel {
    grpc::connect(&node.endpoint).await
}

/// Enables authentication, and returns root's token.
pub(crate) async fn enable_auth(channel: Channel) -> String {
    let mut auth = AuthClient::new(channel);
    let root = || "root".to_owned();
    let user = AuthUserAddRequest {
        name: root(),
        password: "secret".to_owned(),
        ..AuthUserAddRequest::default()
    };
    auth.user_add(user).await.expect("a user");
    auth.role_add(AuthRoleAddRequest { name: root() })
        .await
        .expect("a role");
    let grant = AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    };
    auth.user_grant_role(grant).await.expect("granted");
    auth.auth_enable(AuthEnableRequest {})
        .await
        .expect("authentication is enabled");
    let login = AuthenticateRequest {
        name: root(),
        password: "secret".to_owned(),
    };
    auth.authenticate(login).await.expect("logged in").into_inner().token
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_anonymous_read_in_progress_fails_once_authentication_is_enabled() {
    let node = StandaloneNode::start().await;
    let channel = channel(&node).await;
    let mut kv = KvClient::new(channel.clone());
    kv.put(put(BLOCKING_PREFIX, "for root")).await.expect("written");
    let read = tokio::spawn(async move { kv.range(span(BLOCKING_PREFIX, "z")).await });
    let gate = node.gate.clone();
    tokio::task::spawn_blocking(move || gate.wait_for(1))
        .await
        .expect("the read is blocked");

    enable_auth(channel).await;
    node.gate.open();
    let refused = read.await.expect("no panic").expect_err("the request has no user");
    assert_eq!(refused.message(), "etcdserver: revision of auth store is old");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_lock_request_leaves_the_queue_with_authentication_enabled() {
    let node = StandaloneNode::start().await;
    let channel = channel(&node).await;
    let token = enable_auth(channel.clone()).await;
    let name = || LockRequest {
        name: "jobs".into(),
        lease: 0,
    };
    let mut lock = LockClient::new(channel.clone());
    let held = lock
        .lock(with_token(&token, name()))
        .await
        .expect("the first")
        .into_inner();

    let second = tokio::spawn({
        let (mut lock, token) = (lock.clone(), token.clone());
        async move { lock.lock(with_token(&token, name())).await }
    });
    let wait_for_queue_length = async |count: i64| {
        let mut kv = KvClient::new(channel.clone());
        loop {
            let line = kv
                .range(with_token(&token, span("jobs/", "jobs0")))
                .await
                .expect("root reads");
            if line.into_inner().count == count {
                return;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let in_time = "the queue reaches the expected length in time";
    tokio::time::timeout(TIMEOUT, wait_for_queue_length(2))
        .await
        .expect(in_time);
    second.abort();
    tokio::time::timeout(TIMEOUT, wait_for_queue_length(1))
        .await
        .expect(in_time);

    // The waiting client is woken by the unlock, not by the expiry of a lease.
    let third = tokio::spawn({
        let (mut lock, token) = (lock.clone(), token.clone());
        async move { lock.lock(with_token(&token, name())).await }
    });
    tokio::time::timeout(TIMEOUT, wait_for_queue_length(2))
        .await
        .expect(in_time);
    let unlock = UnlockRequest { key: held.key };
    lock.unlock(with_token(&token, unlock)).await.expect("unlocked");
    third.await.expect("no panic").expect("it is the next");
    drop((lock, channel));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_is_accepted_with_and_without_the_bearer_prefix() {
    let node = StandaloneNode::start().await;
    let channel = channel(&node).await;
    let token = enable_auth(channel.clone()).await;
    let mut kv = KvClient::new(channel);
    let port = grpc::endpoint(&node.endpoint).uri().port_u16().expect("a port");
    for (sent, is_accepted) in [
        (token.clone(), true),
        (format!("Bearer {token}"), true),
        (format!("bearer {token}"), true),
        (format!("Basic {token}"), false),
        ("Bearer".to_owned(), false),
    ] {
        let mut request = tonic::Request::new(put("k", "v"));
        let value = sent.parse().expect("ASCII");
        request.metadata_mut().insert("authorization", value);
        let result = kv.put(request).await.map_err(|refusal| refusal.message().to_owned());
        let expected = if is_accepted {
            None
        } else {
            Some("etcdserver: invalid auth token")
        };
        assert_eq!(result.err().as_deref(), expected, "{sent}");

        let json = r#"{"key":"aw=="}"#;
        let header = format!("Authorization: {sent}");
        let response = http_request(port, "POST /v3/kv/range", &["Host: x", &header], json)
            .await
            .expect("a response");
        let status = if is_accepted { 200 } else { 401 };
        assert_eq!(response.status, status, "{sent}: {response:?}");
    }
    drop(kv);
    node.stop().await;
}
