//! Parity against lost packets, so that streams need not wait for retransmission.
//!
//! After a lost packet, a stream returns no bytes until QUIC has sent the packet again, a round trip later. Between far
//! regions that lose some packets each second, the log would nearly always wait. So on paths that lose packets without
//! congestion, the sender adds parity in separate datagrams, and the receiver restores lost packets within milliseconds.
//! QUIC still sends them again, but the stream does not wait for that.
//!
//! | file | content |
//! |---|---|
//! | `cover` | the sender: amount and time of parity |
//! | `block` | the code, and its datagrams |
//! | `field` | the arithmetic of the code |
//! | `incoming` | the receiver's stream |
//! | `reassembly` | puts received pieces in order |
//! | `pieces` | received bytes by offset |

mod block;
mod cover;
mod field;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzz;
mod incoming;
mod pieces;
mod reassembly;

pub(super) use cover::Cover;
pub(super) use incoming::Incoming;
