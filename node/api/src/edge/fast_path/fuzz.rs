//! The fuzz target for HTTP/2 and HPACK.
//!
//! The first byte of an input selects the mode. If it is 0, the rest is a list of header blocks, each preceded by a
//! length byte. Any other value sets the size of socket reads and writes, and the rest is what a client sends after the
//! preface.

use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Wake, Waker};

use bytes::BytesMut;
use h2::Reason;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::{Builder, Runtime};

use super::FastPathConnection;
use super::fixtures::{CountingService, PREFACE, block, request, violations};
use super::frame::{self, FrameHeader};
use super::headers::HpackDecoder;
use super::hpack;

/// The preface without the settings that follow it.
const MAGIC: &[u8] = PREFACE.split_at(24).0;
/// The flow-control window of a new connection.
const INITIAL_WINDOW: usize = 65_535;
/// A connection that needs more polls than this to become idle is in a busy loop.
const MAX_POLLS: usize = 1 << 20;

/// A Tokio runtime, which is needed to create timers. The runtime is never driven, so no timer fires.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_time().build().expect("a runtime"));

/// Runs one input.
///
/// # Panics
/// If the code under test violates a property.
pub fn run(input: &[u8]) {
    match input {
        [] => {}
        [0, blocks @ ..] => check_header_blocks(blocks),
        [size, frames @ ..] => {
            let (sent, chunk) = ([MAGIC, frames].concat(), usize::from(*size).pow(2));
            check_responses(frames, &serve(&sent, chunk));
        }
    }
}

/// Checks that re-encoding a header block as literals, as the fast path does for hyper, preserves its fields.
fn check_header_blocks(mut input: &[u8]) {
    let mut table = HpackDecoder::new();
    while let Some((length, rest)) = input.split_first() {
        let block;
        (block, input) = rest.split_at(rest.len().min(usize::from(*length)));
        let Ok(fields) = table.decode(block) else { return };
        let literal = fields.encode_literal();
        let again = HpackDecoder::new().decode(&literal).expect("a literal block decodes");
        assert_eq!(again.encode_literal(), literal);
        assert_eq!(again.call.is_some(), fields.call.is_some());
    }
}

/// Checks that the server sent only complete frames, and no more data than the client's window allows.
fn check_responses(sent: &[u8], received: &[u8]) {
    let updates = frames(sent).filter(|(head, _)| head.kind == frame::WINDOW_UPDATE && head.stream == 0);
    let increments = updates.filter_map(|(_, payload)| Some(u32::from_be_bytes(*payload.first_chunk()?) << 1 >> 1));
    let window = INITIAL_WINDOW + increments.map(|bytes| bytes as usize).sum::<usize>();
    let data = frames(received).filter(|(head, _)| head.kind == frame::DATA);
    let data: usize = data.map(|(head, _)| head.length).sum();
    assert!(data <= window, "{data} bytes of data in a window of {window}");
    let whole: usize = frames(received).map(|(head, _)| frame::HEADER_LEN + head.length).sum();
    assert_eq!(whole, received.len(), "the last frame is incomplete");
}

fn frames(mut bytes: &[u8]) -> impl Iterator<Item = (FrameHeader, &[u8])> {
    std::iter::from_fn(move || {
        let head = FrameHeader::parse(bytes)?;
        let payload;
        (payload, bytes) = bytes[frame::HEADER_LEN..].split_at_checked(head.length)?;
        Some((head, payload))
    })
}

/// Serves one connection, and returns what the server wrote. The client's bytes are delivered in chunks, one each time
/// the server becomes idle.
fn serve(sent: &[u8], chunk: usize) -> Vec<u8> {
    let _runtime = RUNTIME.enter();
    let mut socket = MemorySocket::new(sent, chunk);
    let woken = Arc::new(WakeFlag::default());
    let waker = Waker::from(woken.clone());
    let is_readable = socket.is_readable.clone();
    {
        let stop = std::future::pending();
        let mut server = pin!(FastPathConnection::new(
            &mut socket,
            BytesMut::new(),
            CountingService::new(),
            stop
        ));
        // The loop runs one extra iteration to deliver EOF.
        'connection: for _ in 0..=sent.len().div_ceil(chunk) {
            is_readable.store(true, Ordering::Relaxed);
            for polls in 0.. {
                assert!(polls < MAX_POLLS, "the connection does not become idle");
                if server.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
                    break 'connection;
                }
                if !woken.0.swap(false, Ordering::Relaxed) {
                    break;
                }
            }
        }
    }
    socket.written
}

#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// An in-memory connection that transfers at most `chunk` bytes at a time.
struct MemorySocket<'a> {
    unread: &'a [u8],
    written: Vec<u8>,
    chunk: usize,
    /// Cleared after each chunk. Reads are pending until it is set again.
    is_readable: Arc<AtomicBool>,
}

impl MemorySocket<'_> {
    fn new(unread: &[u8], chunk: usize) -> MemorySocket<'_> {
        MemorySocket {
            unread,
            written: Vec::new(),
            chunk,
            is_readable: Arc::default(),
        }
    }
}

impl AsyncRead for MemorySocket<'_> {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.is_readable.load(Ordering::Relaxed) {
            return Poll::Pending;
        }
        let available = self.chunk.min(self.unread.len());
        let (now, later) = self.unread.split_at(available.min(buffer.remaining()));
        buffer.put_slice(now);
        self.unread = later;
        self.is_readable.store(now.len() < available, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MemorySocket<'_> {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let length = self.chunk.min(bytes.len());
        self.written.extend_from_slice(&bytes[..length]);
        Poll::Ready(Ok(length))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Returns the seed corpus: the connections of the tests, and the examples of RFC 7541, appendix C.4.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let mut connections: Vec<BytesMut> = violations().into_iter().map(|(_, bytes)| bytes).collect();
    connections.retain(|bytes| bytes.len() < frame::MAX_PAYLOAD_LEN);
    connections.push(ordinary_calls());
    connections.extend([block("Range"), slow_range_block()].map(|block| large_response(&block)));
    let with_chunks = |bytes: &BytesMut| [4, 255].map(|size| [&[size], &bytes[MAGIC.len()..]].concat());
    let mut seeds: Vec<Vec<u8>> = connections.iter().flat_map(with_chunks).collect();
    let blocks: [&[u8]; 4] = [
        b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff",
        b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf",
        b"\x82\x87\x85\xbf\x40\x88\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\xe9\x5b\xb8\xe8\xb4\xbf",
        &slow_range_block(),
    ];
    let mut list = vec![0];
    blocks.iter().for_each(|block| hpack::write_string(block, &mut list));
    seeds.push(list);
    seeds
}

/// Returns one call of each method, and the frames that may follow a call.
fn ordinary_calls() -> BytesMut {
    let mut bytes = BytesMut::from(PREFACE);
    for (stream, method) in [(1, "Range"), (3, "Put"), (5, "Compact"), (7, "DeleteRange"), (9, "Txn")] {
        bytes.extend_from_slice(&request(stream, method));
    }
    frame::write_headers(0, 11, &block("Put"), &mut bytes);
    frame::write(frame::DATA, 0, 11, &[0; 5], &mut bytes);
    frame::write(frame::DATA, frame::END_STREAM, 11, &[], &mut bytes);
    frame::write_reset(11, Reason::CANCEL, &mut bytes);
    frame::write(frame::PING, 0, 0, &[0; 8], &mut bytes);
    frame::write_go_away(0, Reason::NO_ERROR, &mut bytes);
    bytes
}

/// Returns a `Range` header block with an invalid authority, and with a field that makes hyper handle the call.
fn slow_range_block() -> Vec<u8> {
    [b"\x41\x0bhttp://a:1/", &block("Range")[..], b"\x40\x06expect\x01x"].concat()
}

/// Returns two range requests whose responses exceed the flow-control windows, followed by window updates.
fn large_response(first_block: &[u8]) -> BytesMut {
    let mut bytes = BytesMut::from(MAGIC);
    frame::write(frame::SETTINGS, 0, 0, b"\0\x04\0\0\xc0\0", &mut bytes);
    for (stream, block) in [(1, first_block), (3, &block("Range"))] {
        frame::write_headers(0, stream, block, &mut bytes);
        // `limit: 32768`
        let message = b"\0\0\0\0\x04\x18\x80\x80\x02";
        frame::write(frame::DATA, frame::END_STREAM, stream, message, &mut bytes);
    }
    for stream in [0, 1, 3, 0] {
        frame::write_window_update(stream, 40_000, &mut bytes);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seeds_pass_and_fill_the_window() {
        seeds().iter().for_each(|seed| run(seed));
        let received = serve(&large_response(&block("Range")), 16);
        assert!(received.len() > INITIAL_WINDOW, "{} bytes", received.len());
    }
}
