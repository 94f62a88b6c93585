//! Closes long-lived client streams when the node stops or loses its leader. [Watches](super::watch) have their own
//! mechanism for the same cases.

use futures_util::stream::{BoxStream, Stream, StreamExt, unfold};
use http::HeaderMap;
use storage::machine::watch::CloseReason;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::watch::closed_status;
use crate::Api;
use crate::context::stopped;
use crate::headers::find_header;

const HAS_LEADER: &str = "hasleader";

/// Returns whether the client requires a leader. Such a client prefers an error to being served by a node without a
/// leader.
pub(crate) fn needs_leader(metadata: &MetadataMap) -> bool {
    headers_need_leader(metadata.as_ref())
}

/// Like [`needs_leader`], for the headers of a call that has not been decoded yet.
pub(crate) fn headers_need_leader(headers: &HeaderMap) -> bool {
    find_header(headers, HAS_LEADER).is_some_and(|value| value == "true")
}

impl Api {
    /// Wraps a response stream, so that this node can close it. In that case the last item is an error, because clients
    /// open a new stream only after an error.
    pub(crate) fn until_closed<T: Send + 'static>(
        &self,
        responses: impl Stream<Item = Result<T, Status>> + Send + 'static,
        needs_leader: bool,
    ) -> BoxStream<'static, Result<T, Status>> {
        let inner = self.inner.clone();
        let mut removed = inner.removed.subscribe();
        let closed = async move {
            tokio::select! {
                _ = removed.wait_for(|removed| *removed) => CloseReason::Stopping,
                () = stopped(inner.leases.stopping.clone()) => CloseReason::Stopping,
                () = inner.out_of_service.notified() => CloseReason::Stopping,
                () = inner.leaderless.notified(), if needs_leader => CloseReason::NoLeader,
            }
        };
        take_until_closed(responses, closed).boxed()
    }
}

fn take_until_closed<T: Send>(
    responses: impl Stream<Item = Result<T, Status>> + Send,
    closed: impl Future<Output = CloseReason> + Send,
) -> impl Stream<Item = Result<T, Status>> + Send {
    let open = Some((Box::pin(responses), Box::pin(closed)));
    unfold(open, |open| async move {
        let (mut responses, mut closed) = open?;
        tokio::select! {
            // Send the responses that are ready before closing.
            biased;
            response = responses.next() => Some((response?, Some((responses, closed)))),
            why = &mut closed => Some((Err(closed_status(why)), None)),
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
        let responses = || iter([Ok(1), Ok(2)]);
        let by_client: Vec<_> = take_until_closed(responses(), ready(CloseReason::Stopping))
            .collect()
            .await;
        assert!(matches!(by_client.as_slice(), [Ok(1), Ok(2)]), "{by_client:?}");
        let open = responses().chain(pending());
        let by_node: Vec<_> = take_until_closed(open, ready(CloseReason::Stopping)).collect().await;
        let [Ok(1), Ok(2), Err(reason)] = by_node.as_slice() else {
            panic!("{by_node:?}")
        };
        assert_eq!(reason.code(), Code::Unavailable);
    }
}
