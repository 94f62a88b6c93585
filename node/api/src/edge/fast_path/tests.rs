//! Differential tests: clients must see no difference between the fast path and hyper alone.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use h2::Reason;
use http::{HeaderMap, HeaderValue};
use proptest::prelude::*;
use prost::Message as _;
use proto::etcdserverpb::*;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf, duplex};
use tokio::sync::oneshot;
use tokio::task::yield_now;

use super::super::connection::HyperConnection;
use super::super::rejection::RequestRejection;
use super::FastPathConnection;
use super::fixtures::{CountingService, PREFACE, block, request, violations};
use super::frame::{self, FrameHeader};
use super::headers::HpackDecoder;

/// A connection that limits the number of bytes per read and write.
struct ChunkedSocket(DuplexStream, usize);

impl AsyncRead for ChunkedSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut chunk = vec![0; self.1.min(buffer.remaining())];
        let mut chunk = ReadBuf::new(&mut chunk);
        ready!(Pin::new(&mut self.0).poll_read(cx, &mut chunk))?;
        buffer.put_slice(chunk.filled());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ChunkedSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let length = self.1.min(bytes.len());
        Pin::new(&mut self.0).poll_write(cx, &bytes[..length])
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// The buffer size of a test connection. It is large, so that two ends that write without reading do not deadlock.
const BUFFER_BYTES: usize = 16 << 20;

/// Serves a client until `stop` is dropped.
async fn serve(shop: CountingService, socket: ChunkedSocket, is_fast: bool, stop: oneshot::Receiver<()>) -> bool {
    let stop = async { _ = stop.await };
    if is_fast {
        FastPathConnection::new(socket, BytesMut::new(), shop, stop)
            .await
            .is_ok()
    } else {
        HyperConnection::new(socket, shop, Arc::default())
            .serve(stop)
            .await
            .is_ok()
    }
}

/// The description of one test request.
#[derive(Clone, Debug)]
struct TestRequest {
    kind: u8,
    /// The payload size of the request and of the response.
    size: usize,
    turns: u8,
    note: Vec<u8>,
    code: Option<u8>,
    /// Whether the request has a header that the fast path does not support.
    is_unsupported: bool,
    /// Whether the client ends the stream with a separate, empty frame.
    ends_late: bool,
    /// Whether the client cancels the request.
    is_cancelled: bool,
}

fn message(ask: &TestRequest) -> Vec<u8> {
    let key = Bytes::from_static(b"key");
    let value = Bytes::from(vec![b'w'; ask.size]);
    let limit = ask.size as i64;
    let message = match ask.kind {
        0 => RangeRequest {
            key,
            limit,
            ..RangeRequest::default()
        }
        .encode_to_vec(),
        1 => PutRequest {
            key,
            value,
            lease: 7,
            ..PutRequest::default()
        }
        .encode_to_vec(),
        2 => DeleteRangeRequest {
            key,
            ..DeleteRangeRequest::default()
        }
        .encode_to_vec(),
        3 => TxnRequest::default().encode_to_vec(),
        _ => CompactionRequest::default().encode_to_vec(),
    };
    let length = (message.len() as u32).to_be_bytes();
    [&[0], &length[..], &message].concat()
}

const METHODS: [&str; 5] = ["Range", "Put", "DeleteRange", "Txn", "Compact"];

/// The headers, body and trailers that the client receives, or `None` if it cancelled the request.
type ReceivedResponse = Option<(HeaderMap, Vec<u8>, Option<HeaderMap>)>;

async fn send_one(client: &h2::client::SendRequest<Bytes>, ask: TestRequest) -> ReceivedResponse {
    let mut client = client.clone().ready().await.expect("the connection is open");
    let mut request = http::Request::post(format!(
        "http://node:1/etcdserverpb.KV/{}",
        METHODS[usize::from(ask.kind)]
    ))
    .header("content-type", "application/grpc")
    .header("te", "trailers")
    .header("turns", ask.turns.to_string());
    if !ask.note.is_empty() {
        request = request.header(
            "note",
            HeaderValue::from_bytes(&ask.note).expect("a valid header value"),
        );
    }
    if let Some(code) = ask.code {
        request = request.header("code", code.to_string());
    }
    if ask.is_unsupported {
        request = request.header("expect", "nothing");
    }
    let request = request.body(()).expect("a request");
    let (response, mut stream) = client.send_request(request, false).expect("sent");
    stream.send_data(message(&ask).into(), !ask.ends_late).expect("sent");
    if ask.ends_late {
        stream.send_data(Bytes::new(), true).expect("sent");
    }
    if ask.is_cancelled {
        yield_now().await;
        stream.send_reset(Reason::CANCEL);
        return None;
    }
    let response = response.await.expect("a response");
    let (head, mut body) = response.into_parts();
    let mut bytes = Vec::new();
    while let Some(chunk) = body.data().await {
        let chunk = chunk.expect("the rest of it");
        bytes.extend_from_slice(&chunk);
        body.flow_control().release_capacity(chunk.len()).expect("it was taken");
    }
    let trailers = body.trailers().await.expect("the rest of it");
    Some((head.headers, bytes, trailers))
}

/// Sends all requests concurrently with the given stream window, and returns the responses.
async fn send_all(
    asks: &[TestRequest],
    is_fast: bool,
    cut: usize,
    window: u32,
    shop: &CountingService,
) -> Vec<ReceivedResponse> {
    let (near, far) = duplex(BUFFER_BYTES);
    let (stop, stopped) = oneshot::channel();
    let server = tokio::spawn(serve(shop.clone(), ChunkedSocket(far, cut), is_fast, stopped));
    let (client, connection) = h2::client::Builder::new()
        .initial_window_size(window)
        .handshake(near)
        .await
        .expect("HTTP/2");
    let connection = tokio::spawn(connection);
    let heard = join_all(asks.iter().map(|one| send_one(&client, one.clone()))).await;
    drop(client);
    connection.await.expect("no panic").expect("no protocol error");
    server.await.expect("no panic");
    drop(stop);
    heard
}

fn any_request() -> impl Strategy<Value = TestRequest> {
    let size = prop_oneof![4 => 0..100_usize, 2 => 0..20_000_usize, 1 => 0..200_000_usize];
    let note = prop_oneof![
        3 => Just(Vec::new()),
        2 => prop::collection::vec((32..=255_u8).prop_filter("DEL", |byte| *byte != 127), 1..40),
    ];
    let code = prop_oneof![9 => Just(None), 1 => (1..16_u8).prop_map(Some)];
    let rarely = || prop::bool::weighted(0.2);
    (0..5_u8, size, 0..4_u8, note, code, [rarely(), rarely(), rarely()]).prop_map(
        |(kind, size, turns, note, code, [is_unsupported, ends_late, is_cancelled])| {
            let note = note.trim_ascii().to_vec();
            TestRequest {
                kind,
                size,
                turns,
                note,
                code,
                is_unsupported,
                ends_late,
                is_cancelled,
            }
        },
    )
}

fn run<T>(work: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().build().expect("a runtime").block_on(work)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// Covers any mix of requests, any read size and any window size.
    #[test]
    fn both_paths_give_the_same_responses(
        asks in prop::collection::vec(any_request(), 1..30),
        cut in prop_oneof![1..40_usize, 40..100_000_usize],
        window in prop_oneof![1..200_u32, 200..1_000_000_u32],
    ) {
        // Limit the payload size, because large responses in tiny chunks are slow.
        let most = 100 * cut.min(window as usize);
        let asks: Vec<_> = asks.into_iter().map(|ask| TestRequest { size: ask.size.min(most), ..ask }).collect();
        let [slow, fast] = [false, true].map(|is_fast| run(send_all(&asks, is_fast, cut, window, &CountingService::new())));
        prop_assert_eq!(slow, fast);
    }

    #[test]
    fn random_frames_cause_no_panic(
        frames in prop::collection::vec((0..11_u8, any::<u8>(), 0..8_u8, prop::collection::vec(any::<u8>(), 0..40)), 0..20),
        is_cut in any::<bool>(),
    ) {
        run(async {
            let (near, far) = duplex(BUFFER_BYTES);
            let far = ChunkedSocket(far, if is_cut { 1 } else { BUFFER_BYTES });
            let (_stop, stopped) = oneshot::channel();
            let server = tokio::spawn(serve(CountingService::new(), far, true, stopped));
            let mut bytes = BytesMut::from(PREFACE);
            for (kind, flags, stream, payload) in &frames {
                frame::write(*kind, *flags, u32::from(*stream), payload, &mut bytes);
            }
            let (mut reader, mut writer) = tokio::io::split(near);
            let write = async {
                // The server may already have closed the connection.
                _ = writer.write_all(&bytes).await;
                _ = writer.shutdown().await;
            };
            let mut heard = Vec::new();
            _ = tokio::join!(write, reader.read_to_end(&mut heard));
            server.await.expect("no panic");
        });
    }
}

/// A client that sends raw frames.
struct RawClient(DuplexStream);

impl RawClient {
    /// Starts a server, connects to it and sends `bytes`.
    async fn connect(shop: &CountingService, is_fast: bool, bytes: &[u8]) -> (RawClient, oneshot::Sender<()>) {
        let (near, far) = duplex(BUFFER_BYTES);
        let (stop, stopped) = oneshot::channel();
        tokio::spawn(serve(shop.clone(), ChunkedSocket(far, BUFFER_BYTES), is_fast, stopped));
        let mut raw = RawClient(near);
        raw.0.write_all(bytes).await.expect("the write succeeds");
        (raw, stop)
    }

    async fn next(&mut self) -> Option<(FrameHeader, Vec<u8>)> {
        let mut head = [0; frame::HEADER_LEN];
        self.0.read_exact(&mut head).await.ok()?;
        let head = FrameHeader::parse(&head)?;
        let mut payload = vec![0; head.length];
        self.0.read_exact(&mut payload).await.ok()?;
        Some((head, payload))
    }

    /// Returns the next frame of type `kind`.
    async fn next_of_kind(&mut self, kind: u8) -> Option<(FrameHeader, Vec<u8>)> {
        loop {
            let (head, payload) = self.next().await?;
            if head.kind == kind {
                return Some((head, payload));
            }
        }
    }

    /// Returns the error code of the server's GOAWAY.
    async fn goaway_code(&mut self) -> Option<u32> {
        let (_, payload) = self.next_of_kind(frame::GOAWAY).await?;
        Some(u32::from_be_bytes(*payload[4..].first_chunk()?))
    }
}

#[tokio::test]
async fn ordinary_calls_bypass_hyper_and_other_calls_do_not() {
    let shop = CountingService::new();
    let ordinary = |kind| TestRequest {
        kind,
        size: 10,
        turns: 1,
        note: b"x".to_vec(),
        code: None,
        is_unsupported: false,
        ends_late: kind % 2 == 0,
        is_cancelled: false,
    };
    let asks: Vec<_> = (0..4).map(ordinary).collect();
    send_all(&asks, true, 1 << 16, 1 << 16, &shop).await;
    let count = |count: &AtomicUsize| count.load(Ordering::Relaxed);
    assert_eq!((count(&shop.fast), count(&shop.slow)), (4, 0));
    let odd = TestRequest {
        is_unsupported: true,
        ..ordinary(0)
    };
    let long = TestRequest {
        size: 20_000,
        ..ordinary(1)
    };
    send_all(&[odd, long, ordinary(4)], true, 1 << 16, 1 << 16, &shop).await;
    assert_eq!((count(&shop.fast), count(&shop.slow)), (4, 3));
}

#[tokio::test]
async fn protocol_violations_cause_goaway_on_both_paths() {
    for (what, bytes) in violations() {
        for is_fast in [false, true] {
            let shop = CountingService::new();
            let (mut raw, _stop) = RawClient::connect(&shop, is_fast, &bytes).await;
            let reason = raw.goaway_code().await;
            assert!(
                reason.is_some_and(|reason| reason != 0),
                "{what}, {is_fast}: {reason:?}"
            );
            assert_eq!(raw.next().await, None, "{what}, {is_fast}");
        }
    }
}

#[tokio::test]
async fn responses_respect_the_stream_window() {
    let mut bytes = BytesMut::from(&PREFACE[..24]);
    // Set the initial stream window to 0.
    frame::write(frame::SETTINGS, 0, 0, b"\0\x04\0\0\0\0", &mut bytes);
    bytes.extend_from_slice(&request(1, "Range"));
    let (mut raw, _stop) = RawClient::connect(&CountingService::new(), true, &bytes).await;
    assert_eq!(
        raw.next_of_kind(frame::HEADERS).await.map(|(head, _)| head.stream),
        Some(1)
    );
    let mut whole = Vec::new();
    for bytes in [1, 2, 100] {
        let mut more = BytesMut::new();
        frame::write_window_update(1, bytes, &mut more);
        raw.0.write_all(&more).await.expect("the write succeeds");
        let (head, payload) = raw.next_of_kind(frame::DATA).await.expect("some of it");
        assert!(head.stream == 1 && (payload.len() == bytes as usize || bytes == 100));
        whole.extend_from_slice(&payload);
    }
    assert_eq!(
        whole.len(),
        5 + u32::from_be_bytes(*whole[1..].first_chunk().expect("a length")) as usize
    );
    let (head, _) = raw.next_of_kind(frame::HEADERS).await.expect("the end of it");
    assert!(head.has_flag(frame::END_STREAM));

    // A larger initial window applies only after the server has acknowledged the settings.
    raw.0.write_all(&request(3, "Range")).await.expect("the write succeeds");
    assert_eq!(
        raw.next_of_kind(frame::HEADERS).await.map(|(head, _)| head.stream),
        Some(3)
    );
    let mut more = BytesMut::new();
    frame::write(frame::SETTINGS, 0, 0, b"\0\x04\0\0\x10\0", &mut more);
    raw.0.write_all(&more).await.expect("the write succeeds");
    let (head, _) = raw.next().await.expect("an acknowledgement");
    assert!(head.kind == frame::SETTINGS && head.has_flag(frame::ACK));
    let (head, payload) = raw.next().await.expect("the message");
    assert!(head.kind == frame::DATA && payload.len() == whole.len());
}

#[tokio::test]
async fn a_stopping_server_finishes_started_requests_and_announces_the_last_stream() {
    let shop = CountingService::new();
    shop.echo.puts_enabled.send_replace(false);
    let mut bytes = BytesMut::from(PREFACE);
    for stream in [1, 3, 5] {
        bytes.extend_from_slice(&request(stream, "Put"));
    }
    let (mut raw, stop) = RawClient::connect(&shop, true, &bytes).await;
    drop(stop);
    let last = |payload: &[u8]| payload.first_chunk().map(|last| u32::from_be_bytes(*last));
    let (_, payload) = raw.next_of_kind(frame::GOAWAY).await.expect("the first GOAWAY");
    assert_eq!(last(&payload), Some(u32::MAX >> 1));
    let (_, ping) = raw
        .next_of_kind(frame::PING)
        .await
        .expect("a PING after the first GOAWAY");
    let mut more = request(7, "Put");
    frame::write(frame::PING, frame::ACK, 0, &ping, &mut more);
    more.extend_from_slice(&request(9, "Put"));
    raw.0.write_all(&more).await.expect("the write succeeds");
    let (_, payload) = raw.next_of_kind(frame::GOAWAY).await.expect("the final GOAWAY");
    assert_eq!(last(&payload), Some(7));
    shop.echo.puts_enabled.send_replace(true);
    let mut ended = Vec::new();
    while let Some((head, _)) = raw.next().await {
        if head.kind == frame::HEADERS && head.has_flag(frame::END_STREAM) {
            ended.push(head.stream);
        }
    }
    ended.sort_unstable();
    assert_eq!(ended, [1, 3, 5, 7]);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_pauses_keeps_its_connection_but_does_not_delay_a_shutdown() {
    const PAUSE: Duration = Duration::from_secs(600);
    let (near, far) = duplex(BUFFER_BYTES);
    let (stop, stopped) = oneshot::channel();
    let socket = ChunkedSocket(far, BUFFER_BYTES);
    let mut server = tokio::spawn(serve(CountingService::new(), socket, true, stopped));
    let mut raw = RawClient(near);
    raw.0.write_all(PREFACE).await.expect("the write succeeds");

    assert!(tokio::time::timeout(PAUSE, &mut server).await.is_err());
    raw.next_of_kind(frame::PING).await.expect("an unanswered PING");

    drop(stop);
    assert!(tokio::time::timeout(PAUSE, server).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn scarce_files_close_only_the_connection_of_a_client_that_pauses() {
    let mut service = CountingService::new();
    service.are_connections_scarce = true;
    let (mut raw, _stop) = RawClient::connect(&service, true, PREFACE).await;

    for _ in 0..10 {
        let (_, ping) = raw.next_of_kind(frame::PING).await.expect("an open connection");
        let mut answer = BytesMut::new();
        frame::write(frame::PING, frame::ACK, 0, &ping, &mut answer);
        raw.0.write_all(&answer).await.expect("the write succeeds");
    }

    let closed = tokio::time::timeout(Duration::from_secs(600), raw.0.read_to_end(&mut Vec::new()))
        .await
        .is_ok();
    assert!(closed);
}

#[tokio::test]
async fn a_rejected_client_with_an_invalid_authority_gets_a_status_and_goaway() {
    // `Compact` is not served by the fast path. Writes carry the reason in a separate header.
    for (method, is_write) in [("Range", false), ("Put", true), ("Compact", true)] {
        let (near, far) = duplex(BUFFER_BYTES);
        tokio::spawn(RequestRejection::unavailable("not yet").reject_http2(far, BytesMut::new()));
        let mut bytes = BytesMut::from(PREFACE);
        frame::write_headers(0, 1, &[b"\x41\x0bhttp://a:1/", &block(method)[..]].concat(), &mut bytes);
        frame::write(frame::DATA, frame::END_STREAM, 1, &[0; 5], &mut bytes);
        let mut raw = RawClient(near);
        raw.0.write_all(&bytes).await.expect("the write succeeds");
        let (mut headers, mut got_goaway) = (None, false);
        while headers.is_none() || !got_goaway {
            let (head, payload) = raw.next().await.expect("a response and GOAWAY");
            got_goaway |= head.kind == frame::GOAWAY;
            if head.kind == frame::HEADERS {
                headers = Some(
                    HpackDecoder::new()
                        .decode(&payload)
                        .expect("a header block")
                        .encode_literal(),
                );
            }
        }
        let headers = String::from_utf8_lossy(&headers.unwrap_or_default()).into_owned();
        assert!(headers.contains("grpc-status\x0214"), "{method}: {headers:?}");
        assert_eq!(headers.contains("synod-reason"), is_write, "{method}: {headers:?}");
    }
}
