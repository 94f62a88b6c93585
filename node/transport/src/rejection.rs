//! The reasons for rejected connections, and a rate limit for logging them.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quinn::ConnectionError;
use quorum::NodeId;

/// TLS alerts (RFC 8446, section 6) as QUIC transports them: 0x100 plus the alert.
mod alert {
    pub(super) const BAD_CERTIFICATE: u64 = 0x100 + 42;
    pub(super) const CERTIFICATE_EXPIRED: u64 = 0x100 + 45;
    pub(super) const UNKNOWN_CA: u64 = 0x100 + 48;
    pub(super) const DECRYPT_ERROR: u64 = 0x100 + 51;
    pub(super) const CERTIFICATE_REQUIRED: u64 = 0x100 + 116;
    pub(super) const ALL: std::ops::Range<u64> = 0x100..0x200;
}

/// Why a connection was rejected, by this node or by the peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerRejection {
    /// The certificate was not issued by a trusted CA.
    #[error("its certificate was issued by a CA that this node does not trust ({0})")]
    UnknownCa(String),
    /// The certificate is no longer, or not yet, valid.
    #[error("its certificate is not valid at this time ({0})")]
    Expired(String),
    /// An administrator has revoked the certificate of this node.
    #[error("{}", revoked_close_reason(*.0))]
    Revoked(NodeId),
    /// The peer's certificate is missing or invalid.
    #[error("its certificate cannot be accepted ({0})")]
    BadCertificate(String),
    /// The peer is not the expected node, or claims a different node id than its certificate has.
    #[error("it is not the expected node: {0}")]
    WrongIdentity(String),
    /// The peer belongs to another cluster.
    #[error("it belongs to another cluster: {0}")]
    WrongCluster(String),
    /// The peer has no wire version in common with this node.
    #[error("{0}")]
    WireVersion(String),
    /// The peer does not trust the CA of this node's certificate.
    #[error(
        "the peer rejected this node: it does not trust the CA that issued this node's certificate. Compare the files under [certificates] on both nodes"
    )]
    UntrustedByPeer,
    /// The peer has rejected this node for another reason.
    #[error("the peer rejected this node: {0}")]
    RefusedByPeer(String),
    /// The handshake failed for another reason.
    #[error("the handshake failed: {0}")]
    Handshake(String),
}

/// Returns the reason with which a connection of a revoked node is closed. It is part of the wire protocol and must not
/// change, because all rejections share one close code.
fn revoked_close_reason(node: NodeId) -> String {
    format!("the certificate of node {node} is revoked: see `synod member revoked`")
}

impl PeerRejection {
    /// All values of the label `reason`.
    pub const REASONS: [&'static str; 9] = [
        "unknown_ca",
        "expired",
        "revoked",
        "bad_certificate",
        "wrong_identity",
        "wrong_cluster",
        "wire_version",
        "refused_by_peer",
        "handshake",
    ];

    /// Returns the value of the label `reason` in `synod_peer_rejections_total`.
    pub const fn reason(&self) -> &'static str {
        match self {
            PeerRejection::UnknownCa(_) => "unknown_ca",
            PeerRejection::Expired(_) => "expired",
            PeerRejection::Revoked(_) => "revoked",
            PeerRejection::BadCertificate(_) => "bad_certificate",
            PeerRejection::WrongIdentity(_) => "wrong_identity",
            PeerRejection::WrongCluster(_) => "wrong_cluster",
            PeerRejection::WireVersion(_) => "wire_version",
            PeerRejection::UntrustedByPeer | PeerRejection::RefusedByPeer(_) => "refused_by_peer",
            PeerRejection::Handshake(_) => "handshake",
        }
    }

    /// Like [`reason`](Self::reason), but an unknown CA is named as such whichever side has found it.
    pub const fn cause(&self) -> &'static str {
        match self {
            PeerRejection::UntrustedByPeer => "unknown_ca",
            _ => self.reason(),
        }
    }

    /// Returns whether the peer has rejected this node, whose number is `me`, because its certificate is revoked.
    pub(super) fn is_own_revocation(&self, me: NodeId) -> bool {
        matches!(self, PeerRejection::RefusedByPeer(reason) if *reason == revoked_close_reason(me))
    }

    /// Returns whether the peer has rejected this node as a member of another cluster or generation.
    pub(super) fn is_wrong_cluster_for_peer(&self) -> bool {
        let prefix = PeerRejection::WrongCluster(String::new()).to_string();
        matches!(self, PeerRejection::RefusedByPeer(reason) if reason.starts_with(&prefix))
    }

    /// Converts a connection error to a rejection. Returns `None` if the network or the peer is merely down.
    pub fn from_connection(error: &ConnectionError) -> Option<Self> {
        match error {
            ConnectionError::TransportError(error) => {
                let (code, text) = (u64::from(error.code), error.reason.clone());
                Some(match code {
                    alert::UNKNOWN_CA | alert::DECRYPT_ERROR => Self::UnknownCa(text),
                    alert::CERTIFICATE_EXPIRED => Self::Expired(text),
                    // The certificate is valid and from a trusted CA, but was issued for a different node. rustls
                    // reveals this only in the text.
                    alert::BAD_CERTIFICATE if text.contains("not valid for name") => Self::WrongIdentity(text),
                    alert::BAD_CERTIFICATE | alert::CERTIFICATE_REQUIRED => Self::BadCertificate(text),
                    _ => Self::Handshake(error.to_string()),
                })
            }
            ConnectionError::ConnectionClosed(close) if alert::ALL.contains(&u64::from(close.error_code)) => {
                Some(match u64::from(close.error_code) {
                    alert::UNKNOWN_CA | alert::DECRYPT_ERROR => Self::UntrustedByPeer,
                    _ => Self::RefusedByPeer(close.to_string()),
                })
            }
            ConnectionError::ApplicationClosed(close) if close.error_code == super::quic::CLOSE_REFUSED => {
                Some(Self::RefusedByPeer(String::from_utf8_lossy(&close.reason).into_owned()))
            }
            ConnectionError::VersionMismatch => Some(Self::WireVersion(error.to_string())),
            _ => None,
        }
    }
}

/// Rate-limits repeated log lines: the first is logged immediately, and later ones at growing intervals.
///
/// The map cannot grow without bound: its keys are built from rejection reasons and known peers, so unknown hosts
/// cannot add any.
#[derive(Debug, Default)]
pub(super) struct LogRateLimiter {
    seen: Mutex<BTreeMap<String, LogBackoff>>,
}

#[derive(Debug)]
struct LogBackoff {
    next: Instant,
    pause: Duration,
    suppressed: u64,
}

impl LogRateLimiter {
    const MIN_INTERVAL: Duration = Duration::from_secs(1);
    const MAX_INTERVAL: Duration = Duration::from_secs(60);

    /// Decides whether a line should be logged. If so, returns the number of lines that were suppressed since the last
    /// logged line. Otherwise, returns `None`.
    pub(super) fn admit(&self, key: &str, now: Instant) -> Option<u64> {
        let mut seen = self.seen.lock();
        let Some(repeat) = seen.get_mut(key) else {
            seen.insert(
                key.to_owned(),
                LogBackoff {
                    next: now + Self::MIN_INTERVAL,
                    pause: Self::MIN_INTERVAL,
                    suppressed: 0,
                },
            );
            return Some(0);
        };
        if now < repeat.next {
            repeat.suppressed += 1;
            return None;
        }
        // After a long quiet period, start again with the shortest interval.
        let quiet = now.duration_since(repeat.next) > Self::MAX_INTERVAL;
        repeat.pause = if quiet {
            Self::MIN_INTERVAL
        } else {
            (repeat.pause * 2).min(Self::MAX_INTERVAL)
        };
        repeat.next = now + repeat.pause;
        Some(std::mem::take(&mut repeat.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_close_reason_of_released_builds_tells_a_node_of_its_revocation() {
        let released = "the certificate of node 4 is revoked: see `synod member revoked`";
        assert_eq!(PeerRejection::Revoked(NodeId(4)).to_string(), released);
        let received = PeerRejection::RefusedByPeer(released.to_owned());
        assert!(received.is_own_revocation(NodeId(4)) && !received.is_own_revocation(NodeId(3)));
    }

    #[test]
    fn the_close_reason_of_released_builds_tells_a_node_of_another_generation() {
        let released = "it belongs to another cluster: its cluster id is 0000000000000001";
        assert!(PeerRejection::RefusedByPeer(released.to_owned()).is_wrong_cluster_for_peer());
        assert!(!PeerRejection::RefusedByPeer("it is busy".to_owned()).is_wrong_cluster_for_peer());
    }

    #[test]
    fn repeats_are_logged_ever_more_rarely() {
        let (repeats, start) = (LogRateLimiter::default(), Instant::now());
        let logged = (0..600).filter(|second| repeats.admit("x", start + Duration::from_secs(*second)).is_some());
        assert_eq!(logged.collect::<Vec<_>>()[..7], [0, 1, 3, 7, 15, 31, 63]);
        assert_eq!(repeats.admit("y", start), Some(0), "another key has its own count");
    }

    #[test]
    fn a_line_says_how_many_were_suppressed() {
        let (repeats, start) = (LogRateLimiter::default(), Instant::now());
        assert_eq!(repeats.admit("x", start), Some(0));
        assert_eq!(repeats.admit("x", start), None);
        assert_eq!(repeats.admit("x", start), None);
        assert_eq!(repeats.admit("x", start + Duration::from_secs(1)), Some(2));
    }
}
