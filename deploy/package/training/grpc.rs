//! A gRPC connection over plaintext HTTP/2, which many threads share.
//!
//! It does not decode response headers: a call has failed if it ends without a message.

use std::collections::HashMap;
use std::io::{self, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use crate::error::{Error, Result};
use crate::hpack::Encoder;
use crate::protobuf::Message;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];
const DEFAULT_WINDOW: usize = 65_535;
const RECEIVE_WINDOW: u32 = 4 << 20;
const MAX_FRAME_BYTES: usize = 16_384;
const MESSAGE_PREFIX_BYTES: usize = 5;
/// The connection is not read while a stream has this many unread messages.
const MAX_QUEUED_MESSAGES: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(30);

pub struct Connection {
    state: Mutex<State>,
    window_grew: Condvar,
}

struct State {
    socket: TcpStream,
    encoder: Encoder,
    next_stream: u32,
    send_window: usize,
    streams: HashMap<u32, Stream>,
}

struct Stream {
    /// Receives each message, and then `None`.
    responses: SyncSender<Option<Message>>,
    received: Vec<u8>,
    unacknowledged: u32,
}

impl Connection {
    pub fn open(port: u16) -> Result<Arc<Connection>> {
        let mut socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        socket.set_nodelay(true)?;
        let window = RECEIVE_WINDOW.to_be_bytes();
        socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")?;
        socket.write_all(&frame(SETTINGS, 0, 0, &[&INITIAL_WINDOW_SIZE[..], &window].concat()))?;
        socket.write_all(&frame(WINDOW_UPDATE, 0, 0, &window))?;
        let input = BufReader::with_capacity(1 << 16, socket.try_clone()?);
        let connection = Arc::new(Connection {
            state: Mutex::new(State {
                socket,
                encoder: Encoder::default(),
                next_stream: 1,
                send_window: DEFAULT_WINDOW,
                streams: HashMap::new(),
            }),
            window_grew: Condvar::new(),
        });
        let reader = Arc::clone(&connection);
        thread::spawn(move || {
            if let Err(error) = reader.read_frames(input) {
                eprintln!("training: the connection to port {port} failed: {error}");
                reader.lock().streams.clear();
            }
        });
        Ok(connection)
    }

    /// Makes a unary call.
    pub fn call(&self, method: &'static str, request: &Message) -> Result<Message> {
        match self.start(method, request, true)?.recv_timeout(TIMEOUT) {
            Ok(response) => response.ok_or(Error::Rejected(method)),
            Err(_) => Err(Error::NoResponse(method)),
        }
    }

    /// Sends one request on a stream that stays open, and returns its responses.
    pub fn stream(&self, method: &'static str, request: &Message) -> Result<Receiver<Option<Message>>> {
        self.start(method, request, false)
    }

    fn start(&self, method: &'static str, request: &Message, unary: bool) -> Result<Receiver<Option<Message>>> {
        let body = [&[0][..], &(request.0.len() as u32).to_be_bytes(), &request.0].concat();
        if body.len() > MAX_FRAME_BYTES {
            return Err(Error::TooLarge(body.len()));
        }
        let (mut state, waited) = self
            .window_grew
            .wait_timeout_while(self.lock(), TIMEOUT, |state| state.send_window < body.len())
            .unwrap_or_else(PoisonError::into_inner);
        if waited.timed_out() {
            return Err(Error::NoResponse(method));
        }
        state.send_window -= body.len();
        let id = state.next_stream;
        state.next_stream += 2;
        let (responses, receiver) = sync_channel(MAX_QUEUED_MESSAGES);
        let stream = Stream {
            responses,
            received: Vec::new(),
            unacknowledged: 0,
        };
        state.streams.insert(id, stream);
        // The time that is left of a real client's deadline differs from call to call.
        let timeout = unary.then_some(20_000_000 - id % 9973);
        let headers = state.encoder.request(&format!("/etcdserverpb.{method}"), timeout);
        let flags = if unary { END_STREAM } else { 0 };
        let frames = [frame(HEADERS, END_HEADERS, id, &headers), frame(DATA, flags, id, &body)];
        state.socket.write_all(&frames.concat())?;
        Ok(receiver)
    }

    fn read_frames(&self, mut input: impl Read) -> io::Result<()> {
        let mut unacknowledged = 0;
        loop {
            let mut header = [0; 9];
            input.read_exact(&mut header)?;
            let (kind, flags, id) = (header[3], header[4], big_endian(&header[5..]) as u32);
            let mut payload = vec![0; big_endian(&header[..3])];
            input.read_exact(&mut payload)?;
            let state = &mut *self.lock();
            match kind {
                SETTINGS if flags & ACK == 0 => state.socket.write_all(&frame(SETTINGS, ACK, 0, &[]))?,
                PING if flags & ACK == 0 => state.socket.write_all(&frame(PING, ACK, 0, &payload))?,
                WINDOW_UPDATE if id == 0 => {
                    state.send_window += big_endian(&payload);
                    self.window_grew.notify_all();
                }
                DATA => {
                    acknowledge(&mut state.socket, 0, &mut unacknowledged, &payload)?;
                    if let Some(stream) = state.streams.get_mut(&id) {
                        acknowledge(&mut state.socket, id, &mut stream.unacknowledged, &payload)?;
                        stream.receive(&payload);
                    }
                }
                _ => {}
            }
            let ends = kind == RST_STREAM || (kind == HEADERS && flags & END_STREAM != 0);
            if ends && let Some(stream) = state.streams.remove(&id) {
                // The caller may already have left with its response.
                let _ = stream.responses.send(None);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Stream {
    fn receive(&mut self, payload: &[u8]) {
        self.received.extend(payload);
        while let Some(length) = self.received.get(1..MESSAGE_PREFIX_BYTES).map(big_endian)
            && let Some(message) = self.received[MESSAGE_PREFIX_BYTES..].get(..length)
        {
            let _ = self.responses.send(Some(Message(message.to_vec())));
            self.received.drain(..MESSAGE_PREFIX_BYTES + length);
        }
    }
}

/// Counts a payload against the window of a stream or of the connection (0), and renews the window in large steps.
fn acknowledge(socket: &mut TcpStream, id: u32, unacknowledged: &mut u32, payload: &[u8]) -> io::Result<()> {
    *unacknowledged += payload.len() as u32;
    if *unacknowledged >= RECEIVE_WINDOW / 4 {
        socket.write_all(&frame(
            WINDOW_UPDATE,
            0,
            id,
            &std::mem::take(unacknowledged).to_be_bytes(),
        ))?;
    }
    Ok(())
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn big_endian(bytes: &[u8]) -> usize {
    bytes.iter().fold(0, |value, &byte| value << 8 | usize::from(byte))
}
