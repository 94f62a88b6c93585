//! Tests that a stream is closed when its user loses the required permission.

use futures_util::StreamExt;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::*;
use storage::machine::Command;
use storage::machine::auth::AuthChange;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::auth_enabled::{channel, enable_auth};
use super::lagging::{AuthFixture, LEASE, refused};
use super::requests::{key, put, span};
use super::standalone::StandaloneNode;
use super::users::with_token;

/// A client's keep-alive stream.
pub(super) struct KeepAliveClient {
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl KeepAliveClient {
    /// Grants a new lease and opens a stream for it, without authentication.
    pub(super) async fn grant_and_open(channel: Channel) -> KeepAliveClient {
        let grant = LeaseGrantRequest { ttl: 600, id: LEASE };
        let lease = LeaseClient::new(channel.clone()).lease_grant(grant).await;
        lease.expect("granted");
        KeepAliveClient::open(channel, "").await
    }

    pub(super) async fn open(channel: Channel, token: &str) -> KeepAliveClient {
        let (requests, asked) = mpsc::channel(1);
        let first = requests.try_send(LeaseKeepAliveRequest { id: LEASE });
        first.expect("the channel is empty");
        let request = with_token(token, ReceiverStream::new(asked));
        let responses = LeaseClient::new(channel).lease_keep_alive(request).await;
        let responses = responses.expect("it is opened").into_inner();
        let mut stream = KeepAliveClient { requests, responses };
        assert_eq!(stream.next().await.expect("kept alive"), 600);
        stream
    }

    pub(super) async fn keep_alive(&mut self) -> Result<i64, Status> {
        self.requests
            .send(LeaseKeepAliveRequest { id: LEASE })
            .await
            .expect("it is open");
        self.next().await
    }

    async fn next(&mut self) -> Result<i64, Status> {
        self.responses
            .message()
            .await
            .map(|answer| answer.expect("an answer").ttl)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_user_keeps_no_lease_alive() {
    let fixture = AuthFixture::start().await;
    let mut anns = KeepAliveClient::open(fixture.channel.clone(), &fixture.ann).await;
    let bob = fixture.add_user("bob", "ann").await;
    let mut bobs = KeepAliveClient::open(fixture.channel.clone(), &bob).await;
    assert_eq!(anns.keep_alive().await.expect("other users do not matter"), 600);
    let mut auth = AuthClient::new(fixture.channel.clone());
    let gone = AuthUserDeleteRequest { name: "bob".to_owned() };
    auth.user_delete(with_token(&fixture.root, gone))
        .await
        .expect("deleted");
    assert_eq!(
        bobs.keep_alive().await.expect_err("he is gone").code(),
        Code::Unauthenticated
    );
    let change = AuthUserChangePasswordRequest {
        name: "ann".to_owned(),
        password: "another".to_owned(),
        ..AuthUserChangePasswordRequest::default()
    };
    assert_eq!(anns.keep_alive().await.expect("she is a user"), 600);
    auth.user_change_password(with_token(&fixture.root, change))
        .await
        .expect("changed");
    let error = anns
        .keep_alive()
        .await
        .expect_err("another person may have her old password");
    assert_eq!(error.message(), "etcdserver: invalid auth token");
    drop((anns, bobs, auth));
    fixture.stop().await;
}

/// Clients move their keep-alives to another node only after an error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_closes_keep_alive_streams_with_an_error() {
    let node = StandaloneNode::start().await;
    let channel = channel(&node).await;
    let mut kept = KeepAliveClient::grant_and_open(channel.clone()).await;
    let stopped = tokio::spawn(node.stop());
    let error = kept.next().await.expect_err("the node stops");
    assert_eq!(
        (error.code(), error.message()),
        (Code::Unavailable, "etcdserver: server stopped")
    );
    drop((channel, kept));
    stopped.await.expect("no panic");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn anonymous_streams_are_closed_when_authentication_is_enabled() {
    let node = StandaloneNode::start().await;
    let channel = channel(&node).await;
    let mut kept = KeepAliveClient::grant_and_open(channel.clone()).await;
    let mut kv = KvClient::new(channel.clone());
    fill(&mut kv, "").await;
    let mut range = kv.range_stream(span("a/", "a0")).await.expect("it begins").into_inner();
    range.message().await.expect("a piece").expect("of many");
    enable_auth(channel.clone()).await;
    let message = "etcdserver: user name is empty";
    assert_eq!(kept.keep_alive().await.expect_err("no user asks").message(), message);
    assert_eq!(
        count_remaining(range).await.expect_err("no user reads").message(),
        message
    );
    drop((channel, kept, kv));
    node.stop().await;
}

/// Enough large keys to exceed what a connection buffers while its client does not read.
const KEYS: usize = 24;

async fn fill(kv: &mut KvClient<Channel>, token: &str) {
    let mut digits = 1_u64;
    for number in 0..KEYS {
        let mut value = String::new();
        while value.len() < 900_000 {
            // Use pseudo-random data, which hardly compresses.
            digits = digits.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            value += &format!("{:08x}", digits >> 32);
        }
        let written = kv.put(with_token(token, put(&format!("a/{number:02}"), &value))).await;
        written.expect("written");
    }
}

/// Reads a stream to its end, and returns the number of remaining messages.
async fn count_remaining<M>(stream: Streaming<M>) -> Result<usize, Status> {
    let messages = stream.collect::<Vec<_>>().await;
    messages
        .into_iter()
        .collect::<Result<Vec<_>, _>>()
        .map(|messages| messages.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_that_loses_permission_does_not_get_the_rest_of_a_range_or_a_snapshot() {
    let fixture = AuthFixture::start().await;
    let mut kv = KvClient::new(fixture.channel.clone());
    fill(&mut kv, &fixture.ann).await;
    let mut whole = kv
        .range_stream(with_token(&fixture.ann, span("a/", "a0")))
        .await
        .expect("hers")
        .into_inner();
    let first = whole.message().await.expect("a piece").expect("of many");
    assert_eq!(first.range_response.expect("keys").kvs.len(), 1);
    assert_eq!(count_remaining(whole).await.expect("they are hers"), KEYS - 1);

    let dean = fixture.add_user("dean", "root").await;
    let mut maintenance = MaintenanceClient::new(fixture.channel.clone());
    let mut snapshot = maintenance
        .snapshot(with_token(&dean, SnapshotRequest {}))
        .await
        .expect("he is root")
        .into_inner();
    snapshot.message().await.expect("a piece").expect("of many");
    let mut range = kv
        .range_stream(with_token(&fixture.ann, span("a/", "a0")))
        .await
        .expect("hers")
        .into_inner();
    range.message().await.expect("a piece").expect("of many");
    let (user, role) = ("dean".to_owned(), "root".to_owned());
    fixture
        .node
        .choose_remotely(Command::Auth(AuthChange::RevokeRole { user, role }));
    fixture.revoke_remotely("ann", "a");
    // This node has applied both by then.
    refused("a read", kv.range(with_token(&fixture.ann, key("a/00"))).await);
    refused("the rest of a range", count_remaining(range).await);
    refused("the rest of a snapshot", count_remaining(snapshot).await);
    drop((kv, maintenance));
    fixture.stop().await;
}
