//! A client socket, with or without TLS, that counts its traffic and closes gracefully.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};
use tokio_rustls::server::TlsStream;

use super::TrafficCounter;
use super::client_validity::{self, ClientValidity};
use super::header_timer::ReadCounter;
use crate::client_ca_gate::ConnectionGates;
use crate::edge::raw_output::RawOutput;

/// How long to wait for the client to close the connection after this side has shut down.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// A client's TCP connection, with or without TLS.
pub struct ClientSocket {
    stream: Transport,
    /// Bytes that were put back with `with_unread`. Reads return these bytes first, before reading from `stream`.
    unread: BytesMut,
    /// Counts the bytes read and written.
    traffic: Option<TrafficCounter>,
    /// The linger timer, which starts when this side shuts down.
    linger: Option<Pin<Box<Sleep>>>,
    /// Set for TLS. Reads and writes fail once the client is no longer trusted, which ends every protocol on the socket.
    validity: Option<ClientValidity>,
    /// Reads and writes also fail once a keyspace that the client has used is closed.
    gates: ConnectionGates,
    /// Set for HTTP/1.1.
    http1: Option<(ReadCounter, RawOutput)>,
}

enum Transport {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// Evaluates an expression on the inner stream, with or without TLS.
macro_rules! either {
    ($socket:expr, $inner:ident => $call:expr) => {
        match &mut $socket.get_mut().stream {
            Transport::Plain($inner) => $call,
            Transport::Tls($inner) => $call,
        }
    };
}

impl ClientSocket {
    /// Wraps an unencrypted connection.
    pub fn plain(stream: TcpStream) -> ClientSocket {
        ClientSocket {
            stream: Transport::Plain(stream),
            unread: BytesMut::new(),
            traffic: None,
            linger: None,
            validity: None,
            gates: ConnectionGates::default(),
            http1: None,
        }
    }

    /// Wraps a TLS connection after its handshake.
    pub(super) fn tls(stream: TlsStream<TcpStream>, validity: ClientValidity) -> ClientSocket {
        ClientSocket {
            stream: Transport::Tls(Box::new(stream)),
            unread: BytesMut::new(),
            traffic: None,
            linger: None,
            validity: Some(validity),
            gates: ConnectionGates::default(),
            http1: None,
        }
    }

    /// Starts counting traffic, including the `first` bytes that were already read.
    pub fn count_traffic(&mut self, traffic: TrafficCounter, first: usize) {
        traffic.received.inc_by(first as u64);
        self.traffic = Some(traffic);
    }

    /// Puts back bytes that were already read and counted, so that the next reads return them again.
    pub(super) fn with_unread(self, unread: BytesMut) -> ClientSocket {
        ClientSocket { unread, ..self }
    }

    /// Reports each read to `reads`, and makes each flush write `output` first.
    pub(super) fn for_http1(self, reads: ReadCounter, output: RawOutput) -> ClientSocket {
        let http1 = Some((reads, output));
        ClientSocket { http1, ..self }
    }

    /// Resolves shortly before the client's certificate expires, when the connection should be closed gracefully.
    pub fn certificate_expiring(&self) -> impl Future<Output = ()> + use<> {
        client_validity::expiring(self.validity.as_ref())
    }

    pub(crate) fn gates(&self) -> ConnectionGates {
        self.gates.clone()
    }

    fn check_access(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        self.gates.check()?;
        self.validity.as_mut().map_or(Ok(()), |validity| validity.check(cx))
    }

    fn record_read(&self) {
        if let Some((reads, _)) = &self.http1 {
            reads.increment();
        }
    }

    fn record_sent(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let (Some(traffic), Poll::Ready(Ok(bytes))) = (&self.traffic, &written) {
            traffic.sent.inc_by(*bytes as u64);
        }
        written
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_access(cx)?;
        if !self.unread.is_empty() {
            let length = self.unread.len().min(buffer.remaining());
            buffer.put_slice(&self.unread[..length]);
            self.unread.advance(length);
            if self.unread.is_empty() {
                // Frees the allocation.
                self.unread = BytesMut::new();
            }
            self.record_read();
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        let read = either!(self.as_mut(), inner => Pin::new(inner).poll_read(cx, buffer));
        if let Some(traffic) = &self.traffic {
            traffic.received.inc_by((buffer.filled().len() - before) as u64);
        }
        if read.is_ready() {
            self.record_read();
        }
        read
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_access(cx)?;
        let written = either!(self.as_mut(), inner => Pin::new(inner).poll_write(cx, bytes));
        self.record_sent(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_access(cx)?;
        let written = either!(self.as_mut(), inner => Pin::new(inner).poll_write_vectored(cx, bytes));
        self.record_sent(written)
    }

    fn is_write_vectored(&self) -> bool {
        match &self.stream {
            Transport::Plain(inner) => inner.is_write_vectored(),
            Transport::Tls(inner) => inner.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some((_, output)) = &self.http1 {
            let output = output.clone();
            ready!(output.poll_drain(&mut *self, cx))?;
        }
        either!(self, inner => Pin::new(inner).poll_flush(cx))
    }

    /// Shuts down the write side, then discards input until the client closes too. Closing a socket with unread input
    /// resets the connection, and the client could lose responses that it has not read yet.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.linger.is_none() {
            ready!(either!(self.as_mut(), inner => Pin::new(inner).poll_shutdown(cx)))?;
            self.linger = Some(Box::pin(sleep(LINGER_TIMEOUT)));
        }
        let mut unread = [0; 1024];
        loop {
            if let Some(linger) = &mut self.linger
                && linger.as_mut().poll(cx).is_ready()
            {
                return Poll::Ready(Ok(()));
            }
            let mut unread = ReadBuf::new(&mut unread);
            let read = ready!(self.as_mut().poll_read(cx, &mut unread));
            if read.is_err() || unread.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
    }
}
