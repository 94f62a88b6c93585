//! A connection, encrypted or not, and how it ends.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};
use tokio_rustls::server::TlsStream;

use super::Traffic;

/// Timeout for the client to close the connection after this side has.
const FAREWELL: Duration = Duration::from_secs(1);

/// What a client is connected with.
pub struct Socket {
    stream: Transport,
    /// Hears how much is read and written.
    traffic: Option<Traffic>,
    /// Runs from when this side has closed the connection.
    farewell: Option<Pin<Box<Sleep>>>,
}

enum Transport {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// Calls a function of the stream, with or without TLS.
macro_rules! either {
    ($socket:expr, $inner:ident => $call:expr) => {
        match &mut $socket.get_mut().stream {
            Transport::Plain($inner) => $call,
            Transport::Tls($inner) => $call,
        }
    };
}

impl Socket {
    /// A connection without encryption.
    pub fn plain(stream: TcpStream) -> Socket {
        Socket {
            stream: Transport::Plain(stream),
            traffic: None,
            farewell: None,
        }
    }

    /// A connection after its handshake.
    pub fn tls(stream: TlsStream<TcpStream>) -> Socket {
        Socket {
            stream: Transport::Tls(Box::new(stream)),
            traffic: None,
            farewell: None,
        }
    }

    /// Has `traffic` count the `first` bytes, which were read already, and all that is read and written from now on.
    pub fn count(&mut self, traffic: Traffic, first: usize) {
        traffic.received.inc_by(first as u64);
        self.traffic = Some(traffic);
    }

    fn note_sent(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let (Some(traffic), Poll::Ready(Ok(bytes))) = (&self.traffic, &written) {
            traffic.sent.inc_by(*bytes as u64);
        }
        written
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = either!(self.as_mut(), inner => Pin::new(inner).poll_read(cx, buffer));
        if let Some(traffic) = &self.traffic {
            traffic.received.inc_by((buffer.filled().len() - before) as u64);
        }
        read
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = either!(self.as_mut(), inner => Pin::new(inner).poll_write(cx, bytes));
        self.note_sent(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = either!(self.as_mut(), inner => Pin::new(inner).poll_write_vectored(cx, bytes));
        self.note_sent(written)
    }

    fn is_write_vectored(&self) -> bool {
        match &self.stream {
            Transport::Plain(inner) => inner.is_write_vectored(),
            Transport::Tls(inner) => inner.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, inner => Pin::new(inner).poll_flush(cx))
    }

    /// Says that nothing more comes, and reads until the client hangs up too. A socket that is closed with something
    /// unread in it resets the connection, and the client may lose the answers that it has not read.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.farewell.is_none() {
            ready!(either!(self.as_mut(), inner => Pin::new(inner).poll_shutdown(cx)))?;
            self.farewell = Some(Box::pin(sleep(FAREWELL)));
        }
        let mut unread = [0; 1024];
        loop {
            if let Some(farewell) = &mut self.farewell
                && farewell.as_mut().poll(cx).is_ready()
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
