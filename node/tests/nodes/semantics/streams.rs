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

use super::alone::Node;
use super::behind::{LEASE, Scene, refused};
use super::requests::{key, put, span};
use super::switched_on::{channel, switch_on};
use super::users::from;

/// A client's keep-alive stream.
struct KeepAlives {
    questions: mpsc::Sender<LeaseKeepAliveRequest>,
    answers: Streaming<LeaseKeepAliveResponse>,
}

impl KeepAlives {
    /// Grants a new lease and opens a stream for it, without authentication.
    async fn granted(channel: Channel) -> KeepAlives {
        let grant = LeaseGrantRequest { ttl: 600, id: LEASE };
        let lease = LeaseClient::new(channel.clone()).lease_grant(grant).await;
        lease.expect("granted");
        KeepAlives::open(channel, "").await
    }

    async fn open(channel: Channel, token: &str) -> KeepAlives {
        let (questions, asked) = mpsc::channel(1);
        let first = questions.try_send(LeaseKeepAliveRequest { id: LEASE });
        first.expect("the channel is empty");
        let request = from(token, ReceiverStream::new(asked));
        let answers = LeaseClient::new(channel).lease_keep_alive(request).await;
        let answers = answers.expect("it is opened").into_inner();
        let mut stream = KeepAlives { questions, answers };
        assert_eq!(stream.next().await.expect("kept alive"), 600);
        stream
    }

    async fn ask(&mut self) -> Result<i64, Status> {
        self.questions
            .send(LeaseKeepAliveRequest { id: LEASE })
            .await
            .expect("it is open");
        self.next().await
    }

    async fn next(&mut self) -> Result<i64, Status> {
        self.answers
            .message()
            .await
            .map(|answer| answer.expect("an answer").ttl)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_user_keeps_no_lease_alive() {
    let fixture = Scene::begin().await;
    let mut anns = KeepAlives::open(fixture.channel.clone(), &fixture.ann).await;
    let bob = fixture.user("bob", "ann").await;
    let mut bobs = KeepAlives::open(fixture.channel.clone(), &bob).await;
    assert_eq!(anns.ask().await.expect("other users do not matter"), 600);
    let mut auth = AuthClient::new(fixture.channel.clone());
    let gone = AuthUserDeleteRequest { name: "bob".to_owned() };
    auth.user_delete(from(&fixture.root, gone)).await.expect("deleted");
    assert_eq!(bobs.ask().await.expect_err("he is gone").code(), Code::Unauthenticated);
    let change = AuthUserChangePasswordRequest {
        name: "ann".to_owned(),
        password: "another".to_owned(),
        ..AuthUserChangePasswordRequest::default()
    };
    assert_eq!(anns.ask().await.expect("she is a user"), 600);
    auth.user_change_password(from(&fixture.root, change))
        .await
        .expect("changed");
    let error = anns.ask().await.expect_err("another person may have her old password");
    assert_eq!(error.message(), "etcdserver: invalid auth token");
    drop((anns, bobs, auth));
    fixture.end().await;
}

/// Clients move their keep-alives to another node only after an error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_closes_keep_alive_streams_with_an_error() {
    let node = Node::start().await;
    let channel = channel(&node).await;
    let mut kept = KeepAlives::granted(channel.clone()).await;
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
    let node = Node::start().await;
    let channel = channel(&node).await;
    let mut kept = KeepAlives::granted(channel.clone()).await;
    let mut kv = KvClient::new(channel.clone());
    fill(&mut kv, "").await;
    let mut range = kv.range_stream(span("a/", "a0")).await.expect("it begins").into_inner();
    range.message().await.expect("a piece").expect("of many");
    switch_on(channel.clone()).await;
    let message = "etcdserver: user name is empty";
    assert_eq!(kept.ask().await.expect_err("no user asks").message(), message);
    assert_eq!(rest(range).await.expect_err("no user reads").message(), message);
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
        let written = kv.put(from(token, put(&format!("a/{number:02}"), &value))).await;
        written.expect("written");
    }
}

/// Reads a stream to its end, and returns the number of remaining messages.
async fn rest<M>(stream: Streaming<M>) -> Result<usize, Status> {
    let messages = stream.collect::<Vec<_>>().await;
    messages
        .into_iter()
        .collect::<Result<Vec<_>, _>>()
        .map(|messages| messages.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_that_loses_permission_does_not_get_the_rest_of_a_range_or_a_snapshot() {
    let fixture = Scene::begin().await;
    let mut kv = KvClient::new(fixture.channel.clone());
    fill(&mut kv, &fixture.ann).await;
    let mut whole = kv
        .range_stream(from(&fixture.ann, span("a/", "a0")))
        .await
        .expect("hers")
        .into_inner();
    let first = whole.message().await.expect("a piece").expect("of many");
    assert_eq!(first.range_response.expect("keys").kvs.len(), 1);
    assert_eq!(rest(whole).await.expect("they are hers"), KEYS - 1);

    let dean = fixture.user("dean", "root").await;
    let mut maintenance = MaintenanceClient::new(fixture.channel.clone());
    let mut snapshot = maintenance
        .snapshot(from(&dean, SnapshotRequest {}))
        .await
        .expect("he is root")
        .into_inner();
    snapshot.message().await.expect("a piece").expect("of many");
    let mut range = kv
        .range_stream(from(&fixture.ann, span("a/", "a0")))
        .await
        .expect("hers")
        .into_inner();
    range.message().await.expect("a piece").expect("of many");
    let (user, role) = ("dean".to_owned(), "root".to_owned());
    fixture
        .node
        .choose_elsewhere(Command::Auth(AuthChange::RevokeRole { user, role }));
    fixture.take_away("ann", "a");
    // This node has applied both by then.
    refused("a read", kv.range(from(&fixture.ann, key("a/00"))).await);
    refused("the rest of a range", rest(range).await);
    refused("the rest of a snapshot", rest(snapshot).await);
    drop((kv, maintenance));
    fixture.end().await;
}
