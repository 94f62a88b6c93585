//! Why this node cannot connect directly to a member.

use serde::{Deserialize, Serialize};

/// The failure of the last attempt to connect to a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConnectionErrorStatus {
    /// The member's peer address, followed by the one that was dialled if that is another one.
    pub address: String,
    /// The kind of failure. `docs/reference/http-api.md` lists the values.
    pub reason: String,
    /// The error, as this node logs it.
    pub message: String,
}

impl ConnectionErrorStatus {
    /// Returns what the administrator should check, unless the message says that.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self.reason.as_str() {
            "unresolved" => "Check DNS, or correct the address with `synod member update`",
            "only_ipv6" => "Set listen.peers to an IPv6 address, such as [::]:7400",
            "no_answer" => {
                "If the node runs, check the address, and that firewalls allow UDP to its peer port. If it has moved, \
                 record its address with `synod member update`"
            }
            "port_closed" => {
                "If the node runs, check that the address matches its listen.peers. If it has moved, record its \
                 address with `synod member update`"
            }
            "large_packets_dropped" => "Raise the MTU of the path to at least 1280 bytes",
            "no_handshake" => "Read that node's log, and check the MTU of the path back",
            "wrong_identity" => "Correct the address with `synod member update`",
            "unknown_ca" | "expired" | "bad_certificate" => "See docs/operating/certificates.md",
            _ => return None,
        })
    }

    /// Returns whether the failure shows that another node runs at the member's address.
    #[must_use]
    pub fn shows_other_node(&self) -> bool {
        self.reason == "wrong_identity"
    }

    /// Returns whether the failure shows that a process runs at the member's address.
    #[must_use]
    pub fn shows_running_process(&self) -> bool {
        ["large_packets_dropped", "unknown_ca", "expired"].contains(&self.reason.as_str())
    }
}
