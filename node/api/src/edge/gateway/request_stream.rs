//! Reads the requests of a watch or of keep-alives from an HTTP body that stays open.

use std::sync::{Arc, Weak};

use axum::body::{Body, BodyDataStream};
use bytes::{Buf, Bytes, BytesMut};
use futures_util::stream::{BoxStream, StreamExt, try_unfold};
use prost_reflect::MethodDescriptor;
use storage::machine::watch::CloseReason;
use tokio::sync::oneshot;
use tonic::Status;

use super::request::frames;
use crate::edge::request_budget::{BODY_START_BYTES, RequestBudget, larger_than_max, unreadable};
use crate::edge::stream_window::StreamWindow;
use crate::request_memory::RequestPermit;
use crate::services::watch::closed_status;

/// Returns a gRPC frame for each JSON document in `body` as soon as it is complete.
pub(super) fn request_frames(
    body: Body,
    window: Option<StreamWindow>,
    method: MethodDescriptor,
    budget: Arc<RequestBudget>,
    max_bytes: usize,
) -> BoxStream<'static, Result<Bytes, Status>> {
    let reader = RequestReader {
        chunks: body.into_data_stream(),
        window,
        method,
        budget,
        max_bytes,
        documents: DocumentSplitter::default(),
    };
    try_unfold(reader, RequestReader::next).boxed()
}

struct RequestReader {
    chunks: BodyDataStream,
    /// The stream's window, until the first document is admitted.
    window: Option<StreamWindow>,
    method: MethodDescriptor,
    budget: Arc<RequestBudget>,
    max_bytes: usize,
    documents: DocumentSplitter,
}

/// A large request that waits to be taken from the task that has received it.
struct ReceivedRequest {
    reader: RequestReader,
    /// The task frees the frame and its reservation after a timeout.
    frame: Weak<Bytes>,
    /// Dropping this ends the task.
    _task: oneshot::Sender<()>,
}

impl RequestReader {
    /// The client may pause between documents. One that has begun needs memory, and must arrive within a timeout.
    async fn next(mut self) -> Result<Option<(Bytes, RequestReader)>, Status> {
        while self.documents.is_empty() {
            if !self.receive().await? {
                return Ok(None);
            }
        }

        let mut document = self.documents.pop();
        if document.is_none() {
            let budget = self.budget.clone();
            let _memory = budget.reserve(BODY_START_BYTES).await?;
            document = budget.within_timeout(self.receive_document(BODY_START_BYTES)).await??;
        }

        let frame = match document {
            Some(document) => frames(&document, &self.method)?,
            // Only the connection's task can open the window. No response can suspend the first request.
            None if self.window.is_some() => self.receive_large().await?.0,
            None => return self.receive_large_in_task().await.map(Some),
        };
        self.open_window();
        Ok(Some((frame, self)))
    }

    /// Receives the rest of a document that exceeds [`BODY_START_BYTES`]. Returns its frame and its reservation.
    async fn receive_large(&mut self) -> Result<(Bytes, RequestPermit), Status> {
        let budget = self.budget.clone();
        let memory = budget.reserve(self.max_bytes).await?;
        let document = budget.within_timeout(self.receive_document(self.max_bytes)).await??;
        let document = document.ok_or_else(|| larger_than_max(self.documents.buffer.len(), self.max_bytes))?;
        Ok((frames(&document, &self.method)?, memory))
    }

    /// A client that stops reading responses suspends this stream. The timeouts of a separate task still expire then,
    /// so the client cannot keep the reservation.
    async fn receive_large_in_task(self) -> Result<(Bytes, RequestReader), Status> {
        let (sender, receiver) = oneshot::channel();
        tokio::spawn(self.receive_and_offer(sender));

        let request = receiver
            .await
            .map_err(|_ended| closed_status(CloseReason::Stopping))??;
        let frame = request.frame.upgrade().ok_or_else(|| {
            Status::deadline_exceeded("synod: a large request was dropped, because the client read no responses")
        })?;
        Ok((Arc::unwrap_or_clone(frame), request.reader))
    }

    async fn receive_and_offer(mut self, mut stream: oneshot::Sender<Result<ReceivedRequest, Status>>) {
        let received = tokio::select! {
            received = self.receive_large() => received,
            () = stream.closed() => return,
        };

        // Sending fails only if the client has disconnected.
        match received {
            Ok((frame, _memory)) => {
                let budget = self.budget.clone();
                let frame = Arc::new(frame);
                let (task, taken) = oneshot::channel();
                let _ = stream.send(Ok(ReceivedRequest {
                    reader: self,
                    frame: Arc::downgrade(&frame),
                    _task: task,
                }));
                let _ = budget.within_timeout(taken).await;
            }
            Err(status) => _ = stream.send(Err(status)),
        }
    }

    /// Returns the current document, or `None` if it exceeds `max_bytes`.
    async fn receive_document(&mut self, max_bytes: usize) -> Result<Option<Bytes>, Status> {
        if max_bytes > BODY_START_BYTES {
            self.open_window();
        }

        while self.documents.buffer.len() <= max_bytes {
            if !self.receive().await? {
                return Err(Status::invalid_argument("the request ends within a JSON object"));
            }
            if let Some(document) = self.documents.pop() {
                return Ok(Some(document));
            }
        }
        Ok(None)
    }

    /// Returns `false` at the end of the body.
    async fn receive(&mut self) -> Result<bool, Status> {
        let Some(chunk) = self.chunks.next().await else {
            return Ok(false);
        };
        self.documents.push(&chunk.map_err(unreadable)?);
        Ok(true)
    }

    fn open_window(&mut self) {
        if let Some(window) = self.window.take() {
            window.open();
        }
    }
}

/// Finds the ends of JSON objects, and looks at each byte only once. The parser rejects anything else.
#[derive(Default)]
struct DocumentSplitter {
    /// Begins with the first byte of a document.
    buffer: BytesMut,
    scanned: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl DocumentSplitter {
    fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
        self.skip_white_space();
    }

    fn skip_white_space(&mut self) {
        let spaces = self.buffer.len() - self.buffer.trim_ascii_start().len();
        self.buffer.advance(spaces);
        if self.buffer.is_empty() {
            // Frees the allocation.
            self.buffer = BytesMut::new();
        }
    }

    /// Removes the first document, if it is complete.
    fn pop(&mut self) -> Option<Bytes> {
        loop {
            match (*self.buffer.get(self.scanned)?, self.is_in_string) {
                _ if self.is_escaped => self.is_escaped = false,
                (b'\\', true) => self.is_escaped = true,
                (b'"', _) => self.is_in_string = !self.is_in_string,
                (b'{', false) => self.depth += 1,
                (b'}', false) => self.depth = self.depth.saturating_sub(1),
                _ => {}
            }
            self.scanned += 1;

            if self.depth == 0 {
                let document = self.buffer.split_to(std::mem::take(&mut self.scanned));
                if document.len() > BODY_START_BYTES {
                    // The rest would otherwise keep the document's allocation.
                    self.buffer = BytesMut::from(&self.buffer[..]);
                }
                self.skip_white_space();
                return Some(document.freeze());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;
    use futures_util::stream::{iter, pending};
    use storage::memory::MemoryAccount;
    use tokio::time::sleep;
    use tonic::Code;

    use super::super::request::method;
    use super::*;
    use crate::request_memory::RequestMemory;

    #[test]
    fn documents_are_split_however_they_arrive() {
        let documents = ["{}", r#"{"a":{"b":"}\"{\\"},"c":[{}]}"#, "{ \"d\"\n:1}"];
        let text = format!(" {}{}\r\n {}\n", documents[0], documents[1], documents[2]);
        for size in 1..=text.len() {
            let mut splitter = DocumentSplitter::default();
            let mut found = Vec::new();
            for chunk in text.as_bytes().chunks(size) {
                splitter.push(chunk);
                found.extend(std::iter::from_fn(|| splitter.pop()));
            }
            assert_eq!(found, documents, "in chunks of {size}");
            assert!(splitter.is_empty());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_document_is_limited_in_size_and_in_time() {
        let padding = |bytes| " ".repeat(bytes);
        for (start, middle, end, expected) in [
            ("{", padding(90_000), "}", Code::Ok),
            ("{", padding(110_000), "}", Code::ResourceExhausted),
            ("{}{", padding(30_000), "}", Code::Ok),
            ("{}{", padding(90_000), "}", Code::Ok),
            ("{}{", padding(110_000), "}", Code::ResourceExhausted),
            ("{", padding(10), " ", Code::DeadlineExceeded),
            ("{", "nonsense".to_owned(), "}", Code::InvalidArgument),
        ] {
            let chunks = iter([start.to_owned(), middle, end.to_owned()]).chain(pending());
            let body = Body::from_stream(chunks.map(Ok::<_, Status>));
            let watch = method("etcdserverpb.Watch/Watch").unwrap();
            let budget = RequestBudget::new(RequestMemory::without_budget(), usize::MAX);
            let mut requests = request_frames(body, None, watch, budget, 100_000);

            if start == "{}{" {
                requests.next().await.unwrap().unwrap();
            }
            let last = requests.next().await.unwrap();
            assert_eq!(last.map_or_else(|status| status.code(), |_| Code::Ok), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_suspended_stream_releases_the_memory_of_a_large_document() {
        for end in ["}", " "] {
            let chunks = iter(["{}{".to_owned(), " ".repeat(90_000), end.to_owned()]).chain(pending());
            let body = Body::from_stream(chunks.map(Ok::<_, Status>));
            let watch = method("etcdserverpb.Watch/Watch").unwrap();
            let account = Arc::<MemoryAccount>::default();
            let budget = RequestBudget::new(RequestMemory::new(1 << 20, 0, account.clone()), usize::MAX);
            let mut requests = request_frames(body, None, watch, budget, 100_000);

            requests.next().await.unwrap().unwrap();
            assert!(requests.next().now_or_never().is_none());
            sleep(Duration::from_secs(1)).await;
            assert_eq!(account.used(), 100_000);

            sleep(Duration::from_secs(60)).await;
            assert_eq!(account.used(), 0);
            let error = requests.next().await.unwrap().unwrap_err();
            assert_eq!(error.code(), Code::DeadlineExceeded);
        }
    }
}
