//! Tests programs that log in once, that log in together, and that change users in parallel.

use std::cell::Cell;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::StreamExt;
use futures_util::future::{join_all, try_join_all};
use futures_util::stream::FuturesUnordered;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::*;
use storage::machine::Command;
use storage::machine::auth::AuthChange;
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::auth_enabled::{channel, enable_auth};
use super::requests::{key, put};
use super::standalone::StandaloneNode;
use super::streams::KeepAliveClient;
use super::users::with_token;
use super::watch_permissions::WatchStream;
use crate::keyspaces::put_with_retry;
use crate::support::admin::{run_ok, words};
use crate::support::grpc::local_channel;
use crate::support::{Cluster, TIMEOUT};

const TOKEN_TTL: Duration = Duration::from_secs(3);

/// A token has expired after this idle time, because expiry is rounded up to a second.
const EXPIRED_AFTER: Duration = Duration::from_secs(TOKEN_TTL.as_secs() + 1);

/// Adds a user with the role `root`, whose password is quick to verify. Authentication must be disabled.
async fn add_user(channel: &Channel, name: &str) {
    let mut auth = AuthClient::new(channel.clone());
    let user = AuthUserAddRequest {
        name: name.to_owned(),
        hashed_password: BASE64_STANDARD.encode(bcrypt::hash("secret", 6).expect("a hash")),
        ..AuthUserAddRequest::default()
    };
    auth.user_add(user).await.expect("a user");

    let grant = AuthUserGrantRoleRequest {
        user: name.to_owned(),
        role: "root".to_owned(),
    };
    auth.user_grant_role(grant).await.expect("granted");
}

async fn log_in(channel: &Channel, name: &str) -> Result<String, Status> {
    let login = AuthenticateRequest {
        name: name.to_owned(),
        password: "secret".to_owned(),
    };
    let response = AuthClient::new(channel.clone()).authenticate(login).await?;
    Ok(response.into_inner().token)
}

async fn read(channel: &Channel, token: &str) -> Result<(), Status> {
    let mut kv = KvClient::new(channel.clone());
    kv.range(with_token(token, key("k"))).await.map(drop)
}

/// Starts a cluster with the keyspace `orders`, and returns a channel to that keyspace on each node.
async fn start_keyspace(cluster: &mut Cluster) -> Vec<Channel> {
    let members = cluster.members.iter_mut();
    let ports: Vec<u16> = members.flat_map(|member| member.serve_keyspaces(["orders"])).collect();
    cluster.bootstrap().await;

    run_ok(cluster, &words("keyspace create orders --home region-1")).await;
    for port in &ports {
        put_with_retry(cluster, *port, put("k", "v")).await;
    }
    ports.into_iter().map(local_channel).collect()
}

/// A way to use a token. The streams are opened at their first use.
enum TokenUse {
    Reads,
    Watches(Option<Box<WatchStream>>),
    KeepAlives(Option<Box<KeepAliveClient>>),
}

impl TokenUse {
    async fn send_request(&mut self, channel: &Channel, token: &str) -> Result<(), Status> {
        match self {
            TokenUse::Reads => read(channel, token).await?,
            TokenUse::Watches(Some(stream)) => _ = stream.create("k").await?,
            TokenUse::Watches(stream) => *stream = Some(Box::new(WatchStream::open(channel, token).await)),
            TokenUse::KeepAlives(Some(stream)) => _ = stream.keep_alive().await?,
            TokenUse::KeepAlives(stream) => {
                *stream = Some(Box::new(KeepAliveClient::open(channel.clone(), token).await));
            }
        }
        Ok(())
    }
}

/// Logs in, uses the token beyond its initial expiry, and checks that it is still accepted. Returns the token, or
/// `None` if a slow machine has left it idle for too long.
async fn use_beyond_expiry(channel: &Channel, name: &str, mut usage: TokenUse) -> Option<String> {
    let mut last_use = Instant::now();
    let token = log_in(channel, name).await.expect("logged in");
    let issued = Instant::now();

    loop {
        let start = Instant::now();
        let is_last = issued.elapsed() > EXPIRED_AFTER;
        if is_last {
            usage = TokenUse::Reads;
        }

        let result = usage.send_request(channel, &token).await;
        if last_use.elapsed() >= TOKEN_TTL {
            return None;
        }
        assert!(result.is_ok(), "{name}: {result:?}");
        if is_last {
            return Some(token);
        }

        last_use = start;
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_expires_only_when_it_is_idle() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.set(&format!("timing.auth_token_ttl={}s", TOKEN_TTL.as_secs()));
    let channel = start_keyspace(&mut cluster).await.remove(0);
    KeepAliveClient::grant_and_open(channel.clone()).await;

    type CreateUse = fn() -> TokenUse;
    let users: [(&str, CreateUse); 3] = [
        ("reader", || TokenUse::Reads),
        ("watcher", || TokenUse::Watches(None)),
        ("lease-holder", || TokenUse::KeepAlives(None)),
    ];
    for (name, _) in users {
        add_user(&channel, name).await;
    }
    enable_auth(channel.clone()).await;

    let tokens = join_all(users.map(async |(name, usage)| {
        let attempt = async || use_beyond_expiry(&channel, name, usage()).await;
        cluster.until("a token is used without a pause", attempt).await
    }));
    let tokens = tokens.await;

    sleep(EXPIRED_AFTER).await;
    for token in tokens {
        let error = read(&channel, &token).await.expect_err("the token was idle");
        assert_eq!(error.message(), "etcdserver: invalid auth token");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hundreds_of_simultaneous_logins_succeed_without_a_retry() {
    let node = StandaloneNode::start().await;
    let channel = channel(&node).await;
    add_user(&channel, "ann").await;
    enable_auth(channel.clone()).await;

    let logins = try_join_all((0..200).map(|_| log_in(&channel, "ann"))).await;

    logins.expect("all logins wait in the queue");
    drop(channel);
    node.stop().await;
}

/// etcd's Go client ends its watches after any other code, and after any of etcd's own messages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_that_the_queue_cannot_hold_fails_with_an_error_that_clients_retry() {
    let node = StandaloneNode::start().await;
    let channel = channel(&node).await;
    enable_auth(channel.clone()).await;

    // The queue holds far fewer large logins than small ones.
    let name = "x".repeat(2000);
    let mut logins: FuturesUnordered<_> = (0..500).map(|_| log_in(&channel, &name)).collect();
    let error = loop {
        let result = logins.next().await.expect("a login is rejected");
        let error = result.expect_err("the user does not exist");
        if error.code() != Code::InvalidArgument {
            break error;
        }
    };

    assert_eq!(error.code(), Code::Unavailable, "{error}");
    assert!(error.message().starts_with("synod: login is"), "{error}");
    drop(logins);
    drop(channel);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parallel_changes_of_users_and_concurrent_writes_succeed_on_all_nodes() {
    let mut cluster = Cluster::prepare(3, "majority");
    let _relay = cluster.add_latency(&[], |_, _| Duration::from_millis(4));
    let channels = start_keyspace(&mut cluster).await;
    let root = enable_auth(channels[0].clone()).await;
    let auth = |number: usize| AuthClient::new(channels[number % channels.len()].clone());

    let roles = try_join_all((0..120).map(async |number| {
        let name = format!("role-{number}");
        let request = with_token(&root, AuthRoleAddRequest { name });
        auth(number).role_add(request).await
    }));
    let users = try_join_all((0..12).map(async |number| {
        let user = AuthUserAddRequest {
            name: format!("user-{number}"),
            password: "secret".to_owned(),
            ..AuthUserAddRequest::default()
        };
        auth(number).user_add(with_token(&root, user)).await
    }));
    let writes = try_join_all(channels.iter().map(async |channel| {
        let mut kv = KvClient::new(channel.clone());
        for _ in 0..20 {
            kv.put(with_token(&root, put("k", "v"))).await?;
        }
        Ok::<(), Status>(())
    }));
    let results = tokio::time::timeout(TIMEOUT, async { tokio::try_join!(roles, users, writes) }).await;
    results.expect("the calls complete").expect("no call fails");

    let roles = auth(1).role_list(with_token(&root, AuthRoleListRequest {})).await;
    assert_eq!(roles.expect("a list").into_inner().roles.len(), 121);
    log_in(&channels[2], "user-0").await.expect("the password was stored");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_time_before_a_retry_or_a_change_counts_against_the_timeout_of_its_client() {
    const CLIENT_TIMEOUT: Duration = Duration::from_secs(7);
    // The node keeps 300 ms for its response, and rounds the rest down to a millisecond after a wait.
    const MAX_LEFT: Duration = Duration::from_millis(6699);

    let node = StandaloneNode::start().await;
    let channel = channel(&node).await;
    let root = enable_auth(channel.clone()).await;

    let name = "conflict".to_owned();
    node.choose_remotely(Command::Auth(AuthChange::AddRole { name }));
    let mut write = with_token(&root, put("k", "v"));
    write.set_timeout(CLIENT_TIMEOUT);
    KvClient::new(channel.clone()).put(write).await.expect("retried");
    let left = *node.proposal_timeout.borrow();
    assert!(left <= MAX_LEFT, "{left:?}");

    let name = "queued".to_owned();
    let mut change = with_token(&root, AuthRoleAddRequest { name });
    change.set_timeout(CLIENT_TIMEOUT);
    AuthClient::new(channel).role_add(change).await.expect("a role");
    let left = *node.proposal_timeout.borrow();
    assert!(left <= MAX_LEFT, "{left:?}");

    node.stop().await;
}

/// Starts a keyspace whose leader has a quorum in its own region, and whose third node is 150 ms away. Returns the
/// relay, a channel to each node, and root's token.
async fn start_with_distant_node() -> (Cluster, impl Sized, Vec<Channel>, String) {
    let mut cluster = Cluster::prepare_in_regions(&["region-1", "region-1", "region-2"], "majority");
    let relay = cluster.add_latency(&[], |from, to| {
        Duration::from_millis(if from == 3 || to == 3 { 150 } else { 1 })
    });
    let channels = start_keyspace(&mut cluster).await;
    add_user(&channels[0], "ann").await;
    let root = enable_auth(channels[0].clone()).await;
    (cluster, relay, channels, root)
}

/// Adds roles, one after the other, until it is dropped.
async fn add_roles(channel: &Channel, root: &str, added: &Cell<usize>) {
    let mut auth = AuthClient::new(channel.clone());
    loop {
        let name = format!("role-{}", added.replace(added.get() + 1));
        let request = with_token(root, AuthRoleAddRequest { name });
        auth.role_add(request).await.expect("a role");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_and_changes_at_a_distant_node_complete_during_an_endless_series_of_changes() {
    let (_cluster, _relay, channels, root) = start_with_distant_node().await;
    let distant = &channels[2];
    let ann = log_in(distant, "ann").await.expect("logged in");
    let mut kv = KvClient::new(distant.clone());

    let calls = async {
        for _ in 0..10 {
            kv.put(with_token(&ann, put("k", "v"))).await.expect("a put");
        }

        let name = "distant".to_owned();
        let request = with_token(&root, AuthRoleAddRequest { name });
        AuthClient::new(distant.clone())
            .role_add(request)
            .await
            .expect("a role");

        let revoke = AuthUserRevokeRoleRequest {
            name: "ann".to_owned(),
            role: "root".to_owned(),
        };
        let mut auth = AuthClient::new(channels[0].clone());
        auth.user_revoke_role(with_token(&root, revoke)).await.expect("revoked");
        kv.put(with_token(&ann, put("k", "revoked"))).await
    };
    let added = Cell::new(0);
    let result = tokio::select! {
        _ = join_all(channels[..2].iter().map(|near| add_roles(near, &root, &added))) => unreachable!(),
        result = tokio::time::timeout(TIMEOUT, calls) => result.expect("the calls complete"),
    };

    assert_eq!(result.expect_err("Ann has no role").code(), Code::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parallel_changes_at_a_distant_node_and_its_own_writes_complete() {
    let (_cluster, _relay, channels, root) = start_with_distant_node().await;
    let distant = &channels[2];

    let hash = BASE64_STANDARD.encode(bcrypt::hash("secret", 4).expect("a hash"));
    let users = try_join_all((0..50).map(async |number| {
        let user = AuthUserAddRequest {
            name: format!("user-{number}"),
            hashed_password: hash.clone(),
            ..AuthUserAddRequest::default()
        };
        AuthClient::new(distant.clone()).user_add(with_token(&root, user)).await
    }));
    let writes = async {
        let mut kv = KvClient::new(distant.clone());
        for _ in 0..10 {
            kv.put(with_token(&root, put("k", "v"))).await?;
        }
        Ok(())
    };

    let results = tokio::time::timeout(TIMEOUT, async { tokio::try_join!(users, writes) }).await;
    results.expect("the calls complete").expect("no call fails");
    log_in(&channels[0], "user-49").await.expect("the user exists");
}
