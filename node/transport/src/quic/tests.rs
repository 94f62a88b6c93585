//! Tests the QUIC configuration over a simulated path in simulated time, so that the rates do not depend on the
//! machine.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use bytes::BytesMut;
use quinn_proto::{Connection, DatagramEvent, Dir, Endpoint, StreamId, TransportConfig};
use rustls::RootCertStore;
use rustls_pki_types::PrivatePkcs8KeyDer;

use super::*;

/// The duration of a rate measurement. It follows a warm-up of a third of this time.
const MEASUREMENT_TIME: Duration = Duration::from_secs(9);

/// The properties of a path, which are the same in both directions.
#[derive(Clone, Copy, Debug)]
struct SimulatedPath {
    /// The minimum and maximum delay of a packet in milliseconds.
    delay: (f64, f64),
    loss: f64,
    /// The bandwidth in bytes per second. The bottleneck has a queue of 100 ms.
    rate: f64,
}

/// The packets in transit.
struct Network {
    path: SimulatedPath,
    /// The packets by arrival time and a tie-breaker, each with the side that receives it.
    packets: BTreeMap<(Instant, u64), (usize, BytesMut)>,
    /// When the queue towards each side becomes empty.
    idle: [Instant; 2],
    random: u64,
}

impl Network {
    fn next_random(&mut self) -> f64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 11) as f64 / (1_u64 << 53) as f64
    }

    fn send(&mut self, now: Instant, to: usize, packet: &[u8]) {
        let begin = self.idle[to].max(now);
        if packet.len() > 1472 || begin - now > Duration::from_millis(100) {
            return;
        }
        self.idle[to] = begin + Duration::from_secs_f64(packet.len() as f64 / self.path.rate);
        let (least, most) = self.path.delay;
        let delay = Duration::from_secs_f64((least + (most - least) * self.next_random()) / 1000.0);
        if self.next_random() >= self.path.loss {
            let arrival = (self.idle[to] + delay, self.random);
            self.packets.insert(arrival, (to, packet.into()));
        }
    }
}

fn address(side: usize) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, 1 + side as u8], 7400))
}

/// A sender (side 0) and a receiver (side 1), connected by a simulated network.
struct ConnectionPair {
    now: Instant,
    endpoints: [Endpoint; 2],
    connections: Vec<Connection>,
    network: Network,
}

impl ConnectionPair {
    fn dial(path: SimulatedPath, transport: TransportConfig) -> ConnectionPair {
        let certified = rcgen::generate_simple_self_signed(["peer".to_owned()]).expect("a certificate");
        let (certificate, transport) = (certified.cert.der().clone(), Arc::new(transport));
        let key = PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
        let mut server = ServerConfig::with_single_cert(vec![certificate.clone()], key.into()).expect("valid");
        let mut roots = RootCertStore::empty();
        roots.add(certificate).expect("valid");
        let mut client = ClientConfig::with_root_certificates(Arc::new(roots)).expect("valid");
        server.transport_config(transport.clone());
        client.transport_config(transport);
        let endpoint = |server| Endpoint::new(Arc::default(), server, true, Some([7; 32]));
        let (now, mut endpoints) = (Instant::now(), [None, Some(Arc::new(server))].map(endpoint));
        let (_, dialled) = endpoints[0].connect(now, client, address(1), "peer").expect("valid");
        let network = Network {
            path,
            packets: BTreeMap::new(),
            idle: [now; 2],
            random: 1,
        };
        ConnectionPair {
            now,
            endpoints,
            connections: vec![dialled],
            network,
        }
    }

    /// Sends all pending packets, then advances to the next packet or timer, by at most a millisecond.
    fn step(&mut self) {
        let mut buffer = Vec::new();
        let mut next = self.now + Duration::from_millis(1);
        for (side, connection) in self.connections.iter_mut().enumerate() {
            connection.handle_timeout(self.now);
            while connection.poll_transmit(self.now, 1, &mut buffer).is_some() {
                self.network.send(self.now, 1 - side, &buffer);
                buffer.clear();
            }
            while connection.poll().is_some() {}
            next = next.min(connection.poll_timeout().unwrap_or(next));
        }
        self.now = next.max(self.now + Duration::from_micros(10));
        let Some(first) = self
            .network
            .packets
            .first_entry()
            .filter(|first| first.key().0 <= self.now)
        else {
            return;
        };
        let ((arrival, _), (to, packet)) = first.remove_entry();
        self.now = arrival;
        let endpoint = &mut self.endpoints[to];
        match endpoint.handle(arrival, address(1 - to), None, None, packet, &mut buffer) {
            Some(DatagramEvent::ConnectionEvent(_, event)) => self.connections[to].handle_event(event),
            Some(DatagramEvent::NewConnection(incoming)) => {
                let accepted = endpoint.accept(incoming, arrival, &mut buffer, None);
                self.connections.push(accepted.expect("a good handshake").1);
            }
            Some(DatagramEvent::Response(_)) | None => {}
        }
    }

    /// Returns the number of stream bytes that have arrived in order since the last call.
    fn read(&mut self, stream: StreamId) -> usize {
        let mut stream = self.connections[1].recv_stream(stream);
        let Ok(mut chunks) = stream.read(true) else { return 0 };
        let chunk = || chunks.next(usize::MAX).ok().flatten();
        let bytes = std::iter::from_fn(chunk).map(|chunk| chunk.bytes.len()).sum();
        let _ = chunks.finalize();
        bytes
    }
}

/// Measures the in-order throughput in bytes per second, without parity. Like a leader, the sender keeps at most
/// `window` bytes unacknowledged. Also returns the packet ordering that the sender observed.
fn measure(path: SimulatedPath, window: usize, transport: TransportConfig) -> (f64, PacketOrdering) {
    let mut pair = ConnectionPair::dial(path, transport);
    while pair.connections[0].is_handshaking() {
        pair.step();
    }
    let stream = pair.connections[0].streams().open(Dir::Uni).expect("there is room");
    let (begin, back) = (
        pair.now + MEASUREMENT_TIME / 3,
        Duration::from_secs_f64(path.delay.1 / 1000.0),
    );
    let (mut answers, mut room, mut arrived) = (VecDeque::new(), window, 0);
    while pair.now < begin + MEASUREMENT_TIME {
        while let Some((_, bytes)) = answers.pop_front_if(|(at, _)| *at <= pair.now) {
            room += bytes;
        }
        if room >= window / 8 {
            let written = pair.connections[0].send_stream(stream).write(&vec![0; room]);
            room -= written.expect("the windows are large");
        }
        pair.step();
        let bytes = pair.read(stream);
        answers.push_back((pair.now + back, bytes));
        arrived += if pair.now > begin { bytes } else { 0 };
    }
    let order = PacketOrdering::observed_by(pair.connections[0].congestion_state().clone_box());
    (arrived as f64 / MEASUREMENT_TIME.as_secs_f64(), order)
}

fn synod_config(order: PacketOrdering) -> TransportConfig {
    transport_config(
        Duration::from_secs(60),
        crate::settings::DEFAULT_STREAM_WINDOW,
        CongestionControl::Rate,
        order,
    )
}

/// Returns a configuration with QUIC's default loss detection, which reacts fastest.
fn default_loss_config() -> TransportConfig {
    let (mut config, mut acks) = (synod_config(PacketOrdering::InOrder), AckFrequencyConfig::default());
    acks.ack_eliciting_threshold(VarInt::from_u32(ACK_THRESHOLD));
    config.ack_frequency_config(Some(acks)).packet_threshold(3);
    config
}

const MBIT: f64 = 125_000.0;

#[test]
fn reordering_is_detected_and_then_costs_little_throughput() {
    for delay in [(20.0, 22.0), (15.0, 25.0), (10.0, 30.0), (2.0, 4.0), (90.0, 110.0)] {
        let (loss, rate, window) = (0.0, 50.0 * MBIT, 64_000);
        let path = SimulatedPath { delay, loss, rate };
        assert_eq!(
            measure(path, window, synod_config(PacketOrdering::InOrder)).1,
            PacketOrdering::Reordered,
            "{path:?}"
        );
        let (mixed, _) = measure(path, window, synod_config(PacketOrdering::Reordered));
        let delay = (delay.1, delay.1);
        let (even, _) = measure(SimulatedPath { delay, ..path }, window, default_loss_config());
        assert!(
            mixed > 0.9 * even,
            "{path:?}: {mixed} bytes a second, and {even} in order"
        );
    }
}

#[test]
fn a_lossy_path_is_about_as_fast_as_with_default_loss_detection() {
    for (loss, mbit, window) in [(0.02, 8.0, 128_000), (0.02, 8.0, 1_000_000), (0.005, 100.0, 256_000)] {
        let (delay, rate) = ((35.0, 35.0), mbit * MBIT);
        let path = SimulatedPath { delay, loss, rate };
        let ((got, order), (best, _)) = (
            measure(path, window, synod_config(PacketOrdering::InOrder)),
            measure(path, window, default_loss_config()),
        );
        assert_eq!(order, PacketOrdering::InOrder, "{path:?}");
        assert!(got > 0.85 * best, "{path:?}: {got} bytes a second, and {best} at best");
    }
}
