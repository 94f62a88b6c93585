//! Accepts every value of `:authority` from clients.
//!
//! Go's clients put the endpoint as it was given to them into `:authority`: `http://10.1.0.1:2379/`, `#initially=[…]`, the path of a
//! socket. These are no valid authorities, so the HTTP library would reset the stream. etcd ignores the value; a node looks for
//! the name of a keyspace in it. So invalid characters are replaced, and the words stay ([`mended`]).
//!
//! For served clients, the [fast path](crate::edge::fast_path) does this, because it reads all header fields. Clients that are only refused
//! have no fast path: there [`Lenient`] changes the bytes before the library reads them.
//!
//! The replacement has the same length, because the tables of known fields (HPACK) are limited in bytes, and must stay equal at
//! both ends. Only HEADERS frames are decoded, and only up to `:authority`; all other bytes go to the library without a copy.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use http::uri::Authority;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::host::{GAP, Host};
use super::hpack;

/// What a connection begins with.
const PREFACE: usize = 24;
const HEADER: usize = 9;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
/// The longest frame that a client may send; the library refuses longer ones.
const LONGEST: usize = 16 << 10;

/// A client's HTTP/2 connection.
pub struct Lenient<S> {
    socket: S,
    /// Bytes before the next frame's header: what is left of a frame, or of the preface.
    left: usize,
    /// An incomplete frame, which is checked when it is complete.
    held: BytesMut,
    /// Checked bytes for the library.
    ready: BytesMut,
}

impl<S> Lenient<S> {
    /// The connection, of which these bytes were read already.
    pub fn new(socket: S, read: BytesMut) -> Lenient<S> {
        let mut lenient = Lenient {
            socket,
            left: PREFACE,
            held: read,
            ready: BytesMut::new(),
        };
        lenient.settle();
        lenient
    }

    /// A connection on which something else is spoken: its bytes only pass.
    pub fn as_it_is(socket: S, read: BytesMut) -> Lenient<S> {
        Lenient {
            socket,
            left: usize::MAX,
            held: BytesMut::new(),
            ready: read,
        }
    }

    /// The number of bytes that can be passed on unchanged. After them there is the end of the bytes, an
    /// incomplete frame, or a frame that must be changed.
    fn pass(&mut self, bytes: &[u8]) -> usize {
        let mut at = 0;
        loop {
            let step = self.left.min(bytes.len() - at);
            at += step;
            self.left -= step;
            let rest = &bytes[at..];
            if rest.is_empty() {
                return at;
            }
            let Some(length) = length(rest) else { return at };
            if rest[3] == HEADERS && length <= HEADER + LONGEST {
                match rest.get(..length) {
                    Some(frame) if mended_frame(frame).is_none() => {}
                    _ => return at,
                }
            }
            self.left = length;
        }
    }

    /// Moves complete frames from `held` to `ready`, and changes them if necessary.
    fn settle(&mut self) {
        loop {
            let held = std::mem::take(&mut self.held);
            let passed = self.pass(&held);
            self.held = held;
            let good = self.held.split_to(passed);
            if self.ready.is_empty() {
                self.ready = good;
            } else {
                self.ready.extend_from_slice(&good);
            }
            let frame = length(&self.held).and_then(|length| self.held.get(..length));
            let Some(mended) = frame.and_then(mended_frame) else {
                return;
            };
            self.ready.extend_from_slice(&mended);
            let length = length(&self.held).expect("a whole frame was just mended");
            self.held.advance(length);
        }
    }
}

/// The length of the frame that begins here, with its header.
fn length(bytes: &[u8]) -> Option<usize> {
    let header = bytes.get(..HEADER)?;
    Some(HEADER + (usize::from(header[0]) << 16 | usize::from(header[1]) << 8 | usize::from(header[2])))
}

/// The replacement for an invalid `:authority`, of the same length; `None` if the value is valid.
pub(crate) fn mended(said: &[u8]) -> Option<Vec<u8>> {
    if said.is_empty() || Authority::try_from(said).is_ok() {
        return None;
    }
    let mut mended = Host::read(said).into_bytes();
    mended.resize(said.len(), GAP);
    Some(mended)
}

/// A frame of the kind HEADERS with another `:authority`; `None` if it may stay as it is.
fn mended_frame(frame: &[u8]) -> Option<Bytes> {
    let flags = *frame.get(4)?;
    let (mut begin, mut end) = (HEADER, frame.len());
    if flags & PADDED != 0 {
        end = end.checked_sub(usize::from(*frame.get(begin)?))?;
        begin += 1;
    }
    if flags & PRIORITY != 0 {
        begin += 5;
    }
    let found = hpack::authority(frame.get(begin..end)?)?;
    let spelt = hpack::spell(&mended(&found.said)?);
    let place = begin + found.place.start..begin + found.place.end;
    let payload = frame.len() - HEADER - place.len() + spelt.len();
    if payload > LONGEST {
        return None;
    }
    let mut mended = BytesMut::with_capacity(HEADER + payload);
    mended.extend_from_slice(&(payload as u32).to_be_bytes()[1..]);
    mended.extend_from_slice(&frame[3..place.start]);
    mended.extend_from_slice(&spelt);
    mended.extend_from_slice(&frame[place.end..]);
    Some(mended.freeze())
}

impl<S: AsyncRead + Unpin> AsyncRead for Lenient<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            if !this.ready.is_empty() {
                let piece = this.ready.len().min(buffer.remaining());
                buffer.put_slice(&this.ready[..piece]);
                this.ready.advance(piece);
                if this.ready.is_empty() {
                    // Most connections never need it again.
                    this.ready = BytesMut::new();
                }
                return Poll::Ready(Ok(()));
            }
            let before = buffer.filled().len();
            ready!(Pin::new(&mut this.socket).poll_read(cx, buffer))?;
            let read = &buffer.filled()[before..];
            if read.is_empty() {
                // The client is gone, and the rest of an incomplete frame is useless.
                return Poll::Ready(Ok(()));
            }
            if this.held.is_empty() {
                let passed = this.pass(read);
                if passed == read.len() {
                    return Poll::Ready(Ok(()));
                }
                this.held.extend_from_slice(&read[passed..]);
                buffer.set_filled(before + passed);
            } else {
                this.held.extend_from_slice(read);
                buffer.set_filled(before);
            }
            this.settle();
            if buffer.filled().len() > before {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Lenient<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;
    use tokio::io::AsyncReadExt;

    use super::*;

    /// Gives one piece at each read.
    struct Pieces(VecDeque<Vec<u8>>);

    impl AsyncRead for Pieces {
        fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
            if let Some(mut piece) = self.0.pop_front() {
                let rest = piece.split_off(piece.len().min(buffer.remaining()));
                buffer.put_slice(&piece);
                if !rest.is_empty() {
                    self.0.push_front(rest);
                }
            }
            Poll::Ready(Ok(()))
        }
    }

    /// What the library reads when the client's bytes come in these pieces.
    fn read(first: &[u8], pieces: Vec<Vec<u8>>) -> Vec<u8> {
        let pieces = pieces.into_iter().filter(|piece| !piece.is_empty()).collect();
        let mut lenient = Lenient::new(Pieces(pieces), first.into());
        let mut seen = Vec::new();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .expect("a runtime");
        runtime
            .block_on(lenient.read_to_end(&mut seen))
            .expect("it does not fail");
        seen
    }

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = (payload.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1][..], payload].concat()
    }

    fn request(authority: &[u8]) -> Vec<u8> {
        [&b"\x83\x86\x44\x04/a/b\x41"[..], &hpack::spell(authority), b"\x5f\x01x"].concat()
    }

    fn stream(frames: &[Vec<u8>]) -> Vec<u8> {
        [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frames.concat()].concat()
    }

    #[test]
    fn only_what_cannot_stand_there_is_replaced_and_by_as_much() {
        for (sent, read_as) in [
            (&b"10.1.0.1:2379"[..], &b"10.1.0.1:2379"[..]),
            (b"[::1]:2379", b"[::1]:2379"),
            (b"", b""),
            (b"http://10.1.0.1:2379/", b"http~~~10.1.0.1~2379~"),
            (b"10.1.0.1:2379/", b"10.1.0.1~2379~"),
            (b"a-b%2Fc", b"a-b~c~~"),
            (b"#initially=[a:1;b:2]", b"~initially~~a~1~b~2~"),
            (b"/run/etcd.sock", b"~run~etcd.sock"),
            (b"caf\xc3\xa9 \0", b"caf~~~~"),
        ] {
            let data = frame(0, 1, b"\x41\x03a/b");
            let before = stream(&[frame(4, 0, b""), frame(HEADERS, 4, &request(sent)), data.clone()]);
            let after = stream(&[frame(4, 0, b""), frame(HEADERS, 4, &request(read_as)), data]);
            assert_eq!(read(b"", vec![before]), after, "{}", sent.escape_ascii());
        }
    }

    #[test]
    fn padding_and_priority_stay() {
        let block = request(b"a/b");
        let sent = [&b"\x03\0\0\0\0\x10"[..], &block, b"\0\0\0"].concat();
        let expected = [&b"\x03\0\0\0\0\x10"[..], &request(b"a~b"), b"\0\0\0"].concat();
        let flags = 4 | PADDED | PRIORITY;
        let seen = read(b"", vec![stream(&[frame(HEADERS, flags, &sent)])]);
        assert_eq!(seen, stream(&[frame(HEADERS, flags, &expected)]));
        // More padding than there is.
        let nonsense = stream(&[frame(HEADERS, flags, b"\xff\0\0\0\0\x10\x41\x03a/b")]);
        assert_eq!(read(b"", vec![nonsense.clone()]), nonsense);
    }

    #[test]
    fn a_frame_that_could_not_be_sent_is_left_to_the_library() {
        let long = stream(&[frame(HEADERS, 4, &request(&vec![b'/'; LONGEST + 1]))]);
        assert_eq!(read(b"", vec![long.clone()]), long);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        /// Whatever a client sends, and however it is cut.
        #[test]
        fn the_cut_makes_no_difference(
            frames in prop::collection::vec((0..10_u8, any::<u8>(), prop::collection::vec(any::<u8>(), 0..40)), 0..6),
            authorities in prop::collection::vec("[a-z/:#]{0,12}", 0..4),
            tail in prop::collection::vec(any::<u8>(), 0..30),
            cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..12),
        ) {
            let mut all: Vec<_> = frames.iter().map(|(kind, flags, payload)| frame(*kind, *flags, payload)).collect();
            all.extend(authorities.iter().map(|authority| frame(HEADERS, 4, &request(authority.as_bytes()))));
            all.push(tail);
            let sent = stream(&all);
            let mut cuts: Vec<_> = cuts.iter().map(|cut| cut.index(sent.len())).collect();
            cuts.extend([0, sent.len()]);
            cuts.sort_unstable();
            let mut pieces: Vec<_> = cuts.windows(2).map(|cut| sent[cut[0]..cut[1]].to_vec()).collect();
            let first = pieces.remove(0);
            let whole = read(b"", vec![sent.clone()]);
            prop_assert_eq!(read(&first, pieces), whole.clone());
            prop_assert!(whole.len() <= sent.len());
        }
    }
}
