//! Forward error correction, so that streams need not wait for retransmissions.
//!
//! After a lost packet, a stream returns no bytes until QUIC has retransmitted the packet, one round trip later. On a
//! link between distant regions that loses a few packets per second, replication would be stalled almost all the time.
//! On paths that lose packets without congestion, the sender therefore adds parity in separate datagrams, and the
//! receiver restores lost packets within milliseconds. QUIC still retransmits the lost packets, but the stream does not
//! wait for them.
//!
//! | file | content |
//! |---|---|
//! | `encoder` | the sender: how much parity to send, and when |
//! | `tail` | the sender: copies of unacknowledged control frames during an outage |
//! | `block` | the Reed-Solomon code and the datagram format |
//! | `field` | the finite field arithmetic |
//! | `incoming` | the receiver's stream |
//! | `reassembly` | orders received chunks and restores lost ones |
//! | `sparse_buffer` | stores received bytes by offset |

mod block;
mod encoder;
mod field;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzz;
mod incoming;
mod reassembly;
mod sparse_buffer;
mod tail;

pub(super) use encoder::ParityEncoder;
pub(super) use incoming::RecoveringStream;
pub(super) use tail::TailRepeater;
