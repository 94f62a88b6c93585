//! Writes the queued frames for a peer, with one task per class.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::OptionFuture;
use quinn::{Connection, SendStream};
use tokio::sync::oneshot;

use super::{
    TrafficClass,
    detour::socket::forwarder_of,
    frames::{Frame, FrameEncoder},
    link::PeerLink,
    metrics::DropReason,
    packing::{FrameCompressor, MIN_RTT_FOR_COMPRESSION},
    parity::{ParityEncoder, TailRepeater},
    port_probe::PortProbe,
    quic::CLOSE_MALFORMED,
    wire::HELLO_LEN,
};

/// Approximate size of one write to a stream.
const WRITE_BYTES: usize = 256 << 10;

/// Writes one class's queue to its stream, combining all queued frames into a few large chunks. When the sender of
/// `replaced` is dropped, it leaves the queue to the next connection's writer, and finishes the stream.
pub(super) async fn write(
    link: Arc<PeerLink>,
    class: TrafficClass,
    mut stream: SendStream,
    connection: Connection,
    probe: Option<Arc<PortProbe>>,
    mut replaced: oneshot::Receiver<()>,
) {
    let exclusive = link.writer_locks[class.index()].lock().await;
    let queue = &link.queues[class.index()];
    let forwarder = forwarder_of(&connection);
    let mut batch: Vec<Frame> = Vec::new();
    let mut encoder = FrameEncoder::default();
    let (mut min_rtt, mut packer) = (Duration::MAX, None);
    let mut cover = ParityEncoder::new(connection.clone(), class, link.metrics.clone(), HELLO_LEN as u64);
    let mut repeater =
        (class == TrafficClass::Control).then(|| TailRepeater::new(connection.clone(), HELLO_LEN as u64));
    let probe_if_silent = || {
        if let Some(probe) = &probe {
            probe.before_write(link.metrics.total_received(), || connection.rtt());
        }
    };
    loop {
        // This comes first, because the writer of a failed connection may have emptied the queue. A detour needs no
        // report of a loss, because it retransmits its own packets.
        if queue.take_recovered() && class != TrafficClass::Detour {
            link.record_loss();
        }
        tokio::select! {
            biased;
            _ = &mut replaced => break,
            more = queue.drain(&mut batch, WRITE_BYTES) => if !more { break },
            () = cover.due() => {
                cover.send();
                continue;
            }
            Some(copy) = OptionFuture::from(repeater.as_mut().map(TailRepeater::next_copy)) => {
                probe_if_silent();
                for datagram in copy {
                    link.metrics.parity.inc_by(datagram.len() as u64);
                    // Errors are ignored, because QUIC retransmits the stream anyway.
                    let _ = connection.send_datagram(datagram);
                }
                continue;
            }
        }
        if let Some(forwarder) = forwarder {
            let queued = batch.len();
            batch.retain(|frame| link.residency.permits(frame.scope, forwarder));
            let reason = if class == TrafficClass::Detour {
                DropReason::Disconnected
            } else {
                DropReason::Placement
            };
            link.metrics.dropped(class, reason, (queued - batch.len()) as u64);
        }
        batch.drain(..).for_each(|frame| encoder.push(frame));
        // Decide on compression by the minimum round trip, which reflects the network distance. Other samples also
        // include delays on busy machines.
        if min_rtt >= MIN_RTT_FOR_COMPRESSION {
            min_rtt = connection.stats().path.min_rtt;
        }
        // The packets of a detour are encrypted, so they do not compress.
        if class != TrafficClass::Detour && min_rtt >= MIN_RTT_FOR_COMPRESSION {
            let saved = encoder.pack(packer.get_or_insert_with(FrameCompressor::default));
            link.metrics.saved.inc_by(saved as u64);
        }
        let chunks = encoder.chunks();
        let bytes: usize = chunks.iter().map(Bytes::len).sum();
        probe_if_silent();
        cover.before_write(chunks);
        repeater.take_if(|_| !TailRepeater::is_needed(min_rtt));
        if let Some(repeater) = &mut repeater {
            repeater.before_write(chunks);
        }
        if stream.write_all_chunks(chunks).await.is_err() {
            // Either the connection has already closed, or the peer has stopped this stream. The connection is useless
            // without the stream, so close it.
            connection.close(CLOSE_MALFORMED, b"a stream was stopped");
            return;
        }
        encoder.clear();
        cover.after_write();
        link.metrics.sent(class, bytes as u64);
    }
    drop(exclusive);
    if stream.finish().is_ok() {
        let _ = stream.stopped().await;
    }
}
