//! The end of streams that clients keep open. [Watches](super::watch) end by themselves, for the same reasons.

use futures_util::stream::{BoxStream, Stream, StreamExt, unfold};
use http::HeaderMap;
use storage::machine::watch::Closed;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::watch::of_closed;
use crate::Api;
use crate::listen::stopped;

const HAS_LEADER: &str = "hasleader";

/// Whether a client prefers an error to a node that knows no leader.
pub(crate) fn needs_leader(metadata: &MetadataMap) -> bool {
    metadata.get(HAS_LEADER).is_some_and(|value| value == "true")
}

/// Whether the headers of a call that is not decoded yet require a leader.
pub(crate) fn says_it_needs_leader(headers: &HeaderMap) -> bool {
    headers.get(HAS_LEADER).is_some_and(|value| value == "true")
}

impl Api {
    /// These answers until the client or this node ends the stream. If this node does, the last item is the reason: clients open another
    /// stream only after an error.
    pub(crate) fn until_closed<T: Send + 'static>(
        &self,
        answers: impl Stream<Item = Result<T, Status>> + Send + 'static,
        needs_leader: bool,
    ) -> BoxStream<'static, Result<T, Status>> {
        let inner = self.inner.clone();
        let mut removed = inner.removed.subscribe();
        let closed = async move {
            tokio::select! {
                _ = removed.wait_for(|removed| *removed) => Closed::Stopping,
                () = stopped(inner.leases.stopping.clone()) => Closed::Stopping,
                () = inner.handed_back.notified() => Closed::Stopping,
                () = inner.leaderless.notified(), if needs_leader => Closed::NoLeader,
            }
        };
        until(answers, closed).boxed()
    }
}

fn until<T: Send>(
    answers: impl Stream<Item = Result<T, Status>> + Send,
    closed: impl Future<Output = Closed> + Send,
) -> impl Stream<Item = Result<T, Status>> + Send {
    let open = Some((Box::pin(answers), Box::pin(closed)));
    unfold(open, |open| async move {
        let (mut answers, mut closed) = open?;
        tokio::select! {
            // Answers that are ready come first.
            biased;
            answer = answers.next() => Some((answer?, Some((answers, closed)))),
            why = &mut closed => Some((Err(of_closed(why)), None)),
        }
    })
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures_util::stream::{iter, pending};
    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn a_stream_ends_with_an_error_only_if_this_node_ends_it() {
        let answers = || iter([Ok(1), Ok(2)]);
        let by_client: Vec<_> = until(answers(), ready(Closed::Stopping)).collect().await;
        assert!(matches!(by_client.as_slice(), [Ok(1), Ok(2)]), "{by_client:?}");
        let open = answers().chain(pending());
        let by_node: Vec<_> = until(open, ready(Closed::Stopping)).collect().await;
        let [Ok(1), Ok(2), Err(reason)] = by_node.as_slice() else {
            panic!("{by_node:?}")
        };
        assert_eq!(reason.code(), Code::Unavailable);
    }
}
