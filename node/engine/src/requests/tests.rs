use paxos::{Outcome, RejectionReason, RequestId, UnknownOutcome};
use storage::machine::reply::Reply;
use storage::machine::{PutReply, Revision};

use super::*;

const LONG_TIMEOUT: Duration = Duration::from_secs(60);

fn applied(revision: i64) -> CommandResult {
    CommandResult {
        revision: Revision(revision),
        result: Ok(Reply::Put(PutReply::default())),
    }
}

#[tokio::test]
async fn a_command_is_answered_when_it_is_applied() {
    let (requests, mut inbox) = open(Clock::start(), 8, NodeStatus::default());
    let call = tokio::spawn(async move { requests.propose(Bytes::from_static(b"x"), LONG_TIMEOUT).await });
    let Some(Input::Propose { id, payload, .. }) = inbox.inputs.recv().await else {
        panic!("no proposal")
    };
    assert_eq!((id, &payload[..]), (RequestId(1), &b"x"[..]));
    inbox.waiters.applied(id, applied(7));
    assert_eq!(call.await.expect("no panic"), Ok(applied(7)));
    assert_eq!(inbox.waiters.len(), 0);
}

#[tokio::test]
async fn rejections_and_unknown_outcomes_reach_their_client() {
    let (requests, mut inbox) = open(Clock::start(), 8, NodeStatus::default());
    let read = tokio::spawn({
        let requests = requests.clone();
        async move { requests.read_barrier(LONG_TIMEOUT).await }
    });
    let Some(Input::Read { id, .. }) = inbox.inputs.recv().await else {
        panic!("no read")
    };
    inbox.waiters.outcome(id, Outcome::Refused(RejectionReason::NoQuorum));
    assert_eq!(
        read.await.expect("no panic"),
        Err(RequestError::Refused(RejectionReason::NoQuorum))
    );
    let put = tokio::spawn(async move { requests.propose(Bytes::new(), LONG_TIMEOUT).await });
    let Some(Input::Propose { id, .. }) = inbox.inputs.recv().await else {
        panic!("no proposal")
    };
    assert_eq!(id, RequestId(1), "reads are numbered separately");
    inbox
        .waiters
        .outcome(id, Outcome::Unknown(UnknownOutcome::LeaderChanged));
    assert_eq!(
        put.await.expect("no panic"),
        Err(RequestError::Unknown(UnknownOutcome::LeaderChanged))
    );
}

#[tokio::test]
async fn a_full_queue_rejects_the_request_and_leaves_no_waiter() {
    let (requests, mut inbox) = open(Clock::start(), 1, NodeStatus::default());
    let mut first = Box::pin(requests.propose(Bytes::new(), LONG_TIMEOUT));
    assert!(futures_pending(&mut first).await);
    let second = requests.propose(Bytes::new(), LONG_TIMEOUT).await;
    assert_eq!(second, Err(RequestError::Refused(RejectionReason::Overloaded)));
    assert_eq!(inbox.waiters.len(), 1);
    let Some(Input::Propose { id, .. }) = inbox.inputs.recv().await else {
        panic!("no proposal")
    };
    inbox.waiters.applied(id, applied(2));
    assert_eq!(first.await, Ok(applied(2)));
}

#[tokio::test]
async fn a_disconnected_client_leaves_no_waiter() {
    let (requests, inbox) = open(Clock::start(), 8, NodeStatus::default());
    let mut call = Box::pin(requests.propose(Bytes::new(), LONG_TIMEOUT));
    assert!(futures_pending(&mut call).await);
    assert_eq!(inbox.waiters.len(), 1);
    drop(call);
    assert_eq!(inbox.waiters.len(), 0);
    assert_eq!(inbox.waiters.take_cancelled(), [RequestId(1)]);
    // The command may still be applied, without a client.
    inbox.waiters.applied(RequestId(1), applied(2));
}

#[tokio::test]
async fn a_stopping_node_answers_every_request() {
    let (requests, inbox) = open(Clock::start(), 8, NodeStatus::default());
    let mut call = Box::pin(requests.propose(Bytes::new(), LONG_TIMEOUT));
    assert!(futures_pending(&mut call).await);
    requests.close();
    assert_eq!(call.await, Err(RequestError::Stopping));
    assert_eq!(
        requests.propose(Bytes::new(), LONG_TIMEOUT).await,
        Err(RequestError::Stopping)
    );
    drop(inbox);
    assert_eq!(requests.read_barrier(LONG_TIMEOUT).await, Err(RequestError::Stopping));
}

/// A node installs a snapshot, so one core stops and another starts.
#[tokio::test]
async fn a_request_between_two_cores_is_served_by_the_second() {
    let (requests, mut first) = open(Clock::start(), 2, NodeStatus::default());
    let mut read = Box::pin(requests.read_barrier(LONG_TIMEOUT));
    let mut under_way = Box::pin(requests.propose(Bytes::new(), LONG_TIMEOUT));
    assert!(futures_pending(&mut read).await && futures_pending(&mut under_way).await);
    first.inputs.close();
    let mut early = Box::pin(requests.propose(Bytes::new(), LONG_TIMEOUT));
    assert!(futures_pending(&mut early).await);
    let waiters = first.waiters.clone();
    drop(first);
    waiters.close();
    assert_eq!(
        under_way.await,
        Err(RequestError::Stopping),
        "it is unknown whether it was done"
    );
    assert!(futures_pending(&mut read).await, "the read is resubmitted");
    let third = requests.propose(Bytes::new(), LONG_TIMEOUT).await;
    assert_eq!(
        third,
        Err(RequestError::Refused(RejectionReason::Overloaded)),
        "two wait already"
    );
    let late = Box::pin(requests.propose(Bytes::new(), Duration::ZERO));
    drop(read);
    assert_eq!(
        late.await,
        Err(RequestError::Refused(RejectionReason::NoLeader)),
        "certainly not done"
    );

    let mut second = requests.open_inbox();
    assert!(futures_pending(&mut early).await);
    let Some(Input::Propose { id, .. }) = second.inputs.recv().await else {
        panic!("no proposal")
    };
    assert_eq!(id, RequestId(1), "X1: each core has its own numbers");
    second.waiters.applied(id, applied(2));
    assert_eq!(early.await, Ok(applied(2)));
}

#[tokio::test]
async fn a_silent_core_does_not_hold_a_client_beyond_its_deadline() {
    let (requests, inbox) = open(Clock::start(), 8, NodeStatus::default());
    let answer = requests.propose(Bytes::new(), Duration::from_millis(1)).await;
    assert_eq!(answer, Err(RequestError::Unknown(UnknownOutcome::TimedOut)));
    assert_eq!(inbox.waiters.len(), 0);
}

/// Polls once; returns whether the future is still pending.
async fn futures_pending<F: Future + Unpin>(future: &mut F) -> bool {
    std::future::poll_fn(|cx| std::task::Poll::Ready(std::pin::Pin::new(&mut *future).poll(cx).is_pending())).await
}
