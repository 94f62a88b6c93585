//! A stable hash of a configuration.

use crate::Proposal;
use core::fmt::{self, Write};

/// FNV-1a, 64 bits. Not cryptographic: it guards against mistakes, not against forgery.
struct Fnv(u64);

impl Fnv {
    const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0100_0000_01b3;

    fn bytes(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(Fnv::PRIME);
        }
    }

    fn number(&mut self, number: u64) {
        self.bytes(&number.to_le_bytes());
    }

    /// Hashes the length first, so that different splits of the same characters have different hashes.
    fn text(&mut self, text: &str) {
        self.number(text.len() as u64);
        self.bytes(text.as_bytes());
    }
}

impl Write for Fnv {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.bytes(text.as_bytes());
        Ok(())
    }
}

/// Returns the hash of everything in the proposal, whose members must be in canonical order.
///
/// Nodes compare this value over the wire, so changing what is hashed, or in which order, changes the wire format.
pub(crate) fn fingerprint(proposal: &Proposal) -> u64 {
    let mut hash = Fnv(Fnv::OFFSET);
    hash.number(proposal.epoch.0);
    hash.number(u64::from(proposal.alpha));
    hash.number(proposal.members.len() as u64);
    for member in &proposal.members {
        hash.number(member.node.0);
        hash.number(member.incarnation.0);
        for text in [
            &member.name,
            &member.region,
            &member.zone,
            &member.address,
            &member.client_url,
        ] {
            hash.text(text);
        }
        write!(hash, "{}", member.role).expect("hashing does not fail");
    }
    write!(hash, " {}", proposal.system).expect("hashing does not fail");
    hash.0
}
