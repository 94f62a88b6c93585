//! The receiver's side: returns the bytes of a stream in order, using parity to fill gaps.

use std::{io, time::Duration};

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use quinn::RecvStream;
use tokio::{io::AsyncReadExt, sync::mpsc};

use super::{block::ParityDatagram, reassembly::Reassembler};

/// The delay of each read while more than two stream windows are buffered behind a lost packet.
const BACKPRESSURE_DELAY: Duration = Duration::from_millis(10);
/// The maximum number of chunks to process before the in-order bytes are returned.
const MAX_CHUNKS_PER_READ: usize = 128;

/// An inbound stream, together with its parity datagrams.
pub(crate) struct RecoveringStream {
    stream: RecvStream,
    parity: mpsc::Receiver<Bytes>,
    /// The number of bytes returned in order.
    read: u64,
    window: u32,
    /// The reassembler, which is created when the first parity datagram arrives. Until then, QUIC itself delivers the
    /// stream in order.
    reassembly: Option<Reassembler>,
}

impl RecoveringStream {
    /// Wraps a stream from which `read` bytes were already read.
    pub(crate) fn new(stream: RecvStream, parity: mpsc::Receiver<Bytes>, read: u64, window: u32) -> Self {
        Self {
            stream,
            parity,
            read,
            window,
            reassembly: None,
        }
    }

    /// Appends the next bytes and returns their number; 0 at the end of the stream.
    pub(crate) async fn read(&mut self, to: &mut BytesMut) -> io::Result<usize> {
        if self.reassembly.is_none() {
            tokio::select! {
                biased;
                read = self.stream.read_buf(to) => {
                    self.read += *read.as_ref().unwrap_or(&0) as u64;
                    return read;
                }
                Some(datagram) = self.parity.recv() => {
                    self.reassembly = Some(Reassembler::new(self.read));
                    self.on_parity(datagram);
                }
            }
        }
        loop {
            if self.waiting() > 2 * self.window as usize {
                tokio::time::sleep(BACKPRESSURE_DELAY).await;
            }
            let mut more = self.receive_next().await?;
            for _ in 0..MAX_CHUNKS_PER_READ {
                match self.receive_next().now_or_never() {
                    Some(Ok(came)) if more => more = came,
                    // No more input is ready, so return the bytes received so far. An error can be ignored here,
                    // because the next read reports it again.
                    _ => break,
                }
            }
            let read = self.reassembly.as_mut().map_or(0, |reassembly| reassembly.deliver(to));
            if read > 0 || !more {
                return Ok(read);
            }
        }
    }

    /// Returns the number of bytes restored from parity since the last call.
    pub(crate) fn take_restored(&mut self) -> u64 {
        self.reassembly.as_mut().map_or(0, Reassembler::take_restored)
    }

    fn waiting(&self) -> usize {
        self.reassembly.as_ref().map_or(0, Reassembler::waiting)
    }

    /// Processes one stream chunk or parity datagram. Returns false at the end of the stream.
    async fn receive_next(&mut self) -> io::Result<bool> {
        tokio::select! {
            biased;
            chunk = self.stream.read_chunk(usize::MAX, false) => match (chunk?, &mut self.reassembly) {
                (Some(chunk), Some(reassembly)) => reassembly.insert(chunk.offset, chunk.bytes),
                _ => return Ok(false),
            },
            Some(datagram) = self.parity.recv() => self.on_parity(datagram),
        }
        Ok(true)
    }

    fn on_parity(&mut self, datagram: Bytes) {
        // Invalid parity is ignored.
        if let (Some(parity), Some(reassembly)) = (ParityDatagram::decode(datagram), &mut self.reassembly) {
            reassembly.insert_parity(parity);
        }
    }
}
