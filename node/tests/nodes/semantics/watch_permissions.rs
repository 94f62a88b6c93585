//! Tests that a change of users or roles ends a watch stream only if it affects one of the stream's current watches.

use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use storage::machine::Command;
use storage::machine::auth::AuthChange;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::lagging::AuthFixture;
use super::requests::put;
use super::users::with_token;

/// A client's watch stream.
pub(super) struct WatchStream {
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl WatchStream {
    pub(super) async fn open(channel: &Channel, token: &str) -> WatchStream {
        let (requests, receiver) = mpsc::channel(1);
        let request = with_token(token, ReceiverStream::new(receiver));
        let response = WatchClient::new(channel.clone()).watch(request).await;
        let responses = response.expect("the stream opens").into_inner();
        WatchStream { requests, responses }
    }

    /// Requests a watch, and returns the response.
    pub(super) async fn create(&mut self, key: &str) -> Result<WatchResponse, Status> {
        self.call(RequestUnion::CreateRequest(WatchCreateRequest {
            key: key.to_owned().into(),
            ..WatchCreateRequest::default()
        }))
        .await
    }

    /// Creates a watch that must be permitted, and returns its ID.
    async fn watch(&mut self, key: &str) -> i64 {
        let response = self.create(key).await.expect("a response");
        assert!(response.created && !response.canceled, "{response:?}");
        response.watch_id
    }

    async fn cancel(&mut self, watch_id: i64) {
        let request = RequestUnion::CancelRequest(WatchCancelRequest { watch_id });
        assert!(self.call(request).await.expect("a response").canceled);
    }

    async fn call(&mut self, request: RequestUnion) -> Result<WatchResponse, Status> {
        let request_union = Some(request);
        let sent = self.requests.send(WatchRequest { request_union }).await;
        sent.expect("the stream is open");
        self.next().await
    }

    async fn next(&mut self) -> Result<WatchResponse, Status> {
        Ok(self.responses.message().await?.expect("a response"))
    }

    /// Writes a watched key, and returns the number of events in the next response.
    async fn write_and_receive(&mut self, fixture: &AuthFixture, key: &str) -> Result<usize, Code> {
        let mut kv = KvClient::new(fixture.channel.clone());
        kv.put(with_token(&fixture.root, put(key, ""))).await.expect("written");

        let response = self.next().await.map_err(|error| error.code())?;
        Ok(response.events.len())
    }
}

async fn grant_role(fixture: &AuthFixture, user: &str, role: &str) {
    let grant = AuthUserGrantRoleRequest {
        user: user.to_owned(),
        role: role.to_owned(),
    };
    let mut auth = AuthClient::new(fixture.channel.clone());
    let granted = auth.user_grant_role(with_token(&fixture.root, grant)).await;
    granted.expect("granted");
}

fn revoke_role(fixture: &AuthFixture, user: &str, role: &str) {
    fixture.node.choose_remotely(Command::Auth(AuthChange::RevokeRole {
        user: user.to_owned(),
        role: role.to_owned(),
    }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_with_many_watches_ends_only_when_one_of_them_is_forbidden() {
    let fixture = AuthFixture::start().await;
    grant_role(&fixture, "ann", "eve").await;
    let mut stream = WatchStream::open(&fixture.channel, &fixture.ann).await;
    for number in 0..1100 {
        stream.watch(&format!("a/{number}")).await;
    }
    stream.watch("e/last").await;

    grant_role(&fixture, "eve", "ann").await;
    assert_eq!(stream.write_and_receive(&fixture, "a/0").await, Ok(1));

    revoke_role(&fixture, "ann", "eve");
    let result = stream.write_and_receive(&fixture, "e/last").await;
    assert_eq!(result, Err(Code::Unavailable));
    drop(stream);
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_and_rejected_watches_need_no_permission() {
    let fixture = AuthFixture::start().await;
    grant_role(&fixture, "ann", "eve").await;
    let mut stream = WatchStream::open(&fixture.channel, &fixture.ann).await;

    let cancelled = stream.watch("e/cancelled").await;
    stream.cancel(cancelled).await;
    assert!(stream.create("forbidden").await.expect("a response").canceled);
    let invalid = RequestUnion::CreateRequest(WatchCreateRequest {
        key: "e/invalid".into(),
        start_revision: -1,
        ..WatchCreateRequest::default()
    });
    assert!(stream.call(invalid).await.expect("a response").canceled);
    stream.watch("a/open").await;

    revoke_role(&fixture, "ann", "eve");
    assert_eq!(stream.write_and_receive(&fixture, "a/open").await, Ok(1));

    revoke_role(&fixture, "ann", "ann");
    let result = stream.write_and_receive(&fixture, "a/open").await;
    assert_eq!(result, Err(Code::Unavailable));
    drop(stream);
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_root_keeps_only_the_watches_that_other_roles_permit() {
    let fixture = AuthFixture::start().await;
    grant_role(&fixture, "ann", "root").await;
    let mut permitted = WatchStream::open(&fixture.channel, &fixture.ann).await;
    permitted.watch("a/key").await;
    let mut forbidden = WatchStream::open(&fixture.channel, &fixture.ann).await;
    forbidden.watch("e/key").await;

    revoke_role(&fixture, "ann", "root");

    assert_eq!(permitted.write_and_receive(&fixture, "a/key").await, Ok(1));
    let result = forbidden.write_and_receive(&fixture, "e/key").await;
    assert_eq!(result, Err(Code::Unavailable));
    drop((permitted, forbidden));
    fixture.stop().await;
}
