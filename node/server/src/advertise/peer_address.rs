//! Warns if this node runs at another peer address than the one in its member entry.
//!
//! Such a node may seem to work, because its peers also dial the address from which it has connected. The node does not
//! correct the entry itself: it cannot know which of its addresses the other machines reach.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use base::shell::quote;
use quorum::{Epoch, Member, NodeId};
use settings::normalize::{join_address, split_address};
use settings::{ListenAddresses, Settings};
use tokio::net::lookup_host;
use tokio::time::{Instant, sleep};
use tracing::warn;
use transport::PeerAddress;

use super::{MAX_RETRY_INTERVAL, MIN_RETRY_INTERVAL};
use crate::address_warning::AddressWarning;
use crate::calls::{self, AddressTest, CallResponse};
use crate::cluster_logs::ClusterLogs;

/// How long a DNS name may still point to the node's previous machine or pod.
const DNS_UPDATE_TIME: Duration = Duration::from_secs(60);

/// Compares this node's address with its member entry.
pub(super) struct AddressCheck {
    logs: ClusterLogs,
    listen: ListenAddresses,
    /// The address that the settings give this node.
    configured: Option<String>,
    /// The initial epoch, if this node's `[[member]]` table has another address than at its first start. Until the
    /// configuration changes, each node takes the addresses from its own settings.
    edited_epoch: Option<Epoch>,
    /// Whether the node records its client URL itself.
    advertises_url: bool,
}

enum Finding {
    Matches,
    /// The node does not respond at this recorded address.
    Differs(String),
}

impl AddressCheck {
    pub(super) fn new(settings: &Settings, logs: ClusterLogs) -> AddressCheck {
        AddressCheck {
            logs,
            listen: settings.listen,
            configured: settings.configured_address().map(str::to_owned),
            edited_epoch: settings.has_edited_address().then(|| settings.genesis.epoch()),
            advertises_url: settings.advertise.client_url.is_some(),
        }
    }

    /// Repeats the check until the address matches the current configuration.
    pub(super) async fn run(self, shown: AddressWarning) {
        let (started, mut reported) = (Instant::now(), None);
        // A node without a fixed port has no peers.
        while self.listen.peers.port() != 0 {
            let status = self.logs.default.status();
            if let Some(newest) = status.newest().map(|newest| &newest.configuration)
                && let Some(own) = newest.members.iter().find(|member| member.node == self.logs.me)
            {
                let is_edited = self.edited_epoch == Some(newest.epoch);
                match self.compare(own, &newest.members, is_edited).await {
                    Finding::Matches => {
                        shown.set(&own.address, None);
                        if status.is_current() {
                            return;
                        }
                    }
                    Finding::Differs(recorded) => {
                        let actual = self.find_address(&recorded, &newest.members, started.elapsed()).await;
                        let warning = actual.map(|actual| self.describe(own, &recorded, &actual));
                        shown.set(&own.address, warning.clone());
                        if let Some(text) = warning.as_ref().filter(|_| warning != reported) {
                            warn!("{text}");
                            reported = warning;
                        }
                    }
                }
            }
            sleep((started.elapsed() / 2).clamp(MIN_RETRY_INTERVAL, MAX_RETRY_INTERVAL)).await;
        }
    }

    async fn compare(&self, own: &Member, members: &[Member], is_edited: bool) -> Finding {
        if !is_edited && (is_bound(&own.address, self.listen.peers) || self.responds_at(&own.address).await) {
            return Finding::Matches;
        }
        // Behind NAT, only other machines may reach the recorded address.
        let caller = &self.logs.caller;
        let responses = caller.call_all(&caller.peers(members), calls::TestAddress);
        let mut is_reached = false;
        for (_, response) in responses.join_all().await {
            match response {
                Ok(test) if test.is_reachable => is_reached = true,
                Ok(test) if is_edited && test.address != own.address => {
                    return Finding::Differs(test.address);
                }
                _ => {}
            }
        }
        if is_reached || (is_edited && self.responds_at(&own.address).await) {
            return Finding::Matches;
        }
        Finding::Differs(own.address.clone())
    }

    /// Returns the most likely address at which this node responds, instead of the `recorded` one.
    async fn find_address(&self, recorded: &str, members: &[Member], uptime: Duration) -> Option<String> {
        let (listen, (host, _)) = (self.listen.peers, split_address(recorded)?);
        let mut candidates = Vec::from_iter(self.configured.clone());
        candidates.push(join_address(host, listen.port()));
        if host.parse::<IpAddr>().is_ok() || uptime >= DNS_UPDATE_TIME {
            let ip = match listen.ip() {
                ip if ip.is_unspecified() => find_source_address(&self.logs.caller.peers(members)).await,
                ip => Some(ip),
            };
            candidates.extend(ip.map(|ip| SocketAddr::new(ip, listen.port()).to_string()));
        }
        for candidate in candidates {
            if candidate != recorded && self.responds_at(&candidate).await {
                return Some(candidate);
            }
        }
        None
    }

    async fn responds_at(&self, address: &str) -> bool {
        let (node, address) = (self.logs.me, address.to_owned());
        let own = PeerAddress { node, address };
        self.logs.caller.test_address_directly(&own).await
    }

    fn describe(&self, own: &Member, recorded: &str, actual: &str) -> String {
        let url = move_client_url(&own.client_url, recorded, actual, self.listen.clients);
        let url = url.filter(|_| !self.advertises_url);
        // With the edited table, this node would report that there is nothing to update.
        let preparation = if own.address == recorded {
            ""
        } else {
            "restore the old address in its [[member]] table, restart it, and "
        };
        format!(
            "this node runs at {actual}, but its recorded peer address is {recorded}, where it does not respond. \
             If it has moved, {preparation}run: synod member update {} --address {}{}",
            own.name,
            quote(actual),
            url.map_or_else(String::new, |url| format!(" --client-url {}", quote(url)))
        )
    }
}

/// Serves [`calls::TestAddress`].
pub(crate) async fn test_caller_address(logs: &ClusterLogs, caller: NodeId) -> CallResponse {
    let status = logs.default.status();
    let members = status.newest_members();
    let member = members.iter().find(|member| member.node == caller);
    match member.zip(logs.caller.peers(member).pop()) {
        Some((member, peer)) => CallResponse::AddressTested(AddressTest {
            address: member.address.clone(),
            // Two nodes that have both moved reach each other through a detour, whatever their recorded addresses are.
            is_reachable: logs.caller.test_address_directly(&peer).await,
        }),
        None => CallResponse::Later(format!("node {caller} is not a member")),
    }
}

/// Returns whether `address` is an IP address of this machine that the socket `listen` covers.
fn is_bound(address: &str, listen: SocketAddr) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| {
        let is_local = || listen.ip().is_unspecified() && UdpSocket::bind((address.ip(), 0)).is_ok();
        address.port() == listen.port() && (address.ip() == listen.ip() || is_local())
    })
}

/// Returns the address from which this machine would send to one of `peers`. Sends nothing to them.
async fn find_source_address(peers: &[PeerAddress]) -> Option<IpAddr> {
    for peer in peers {
        for target in lookup_host(&peer.address).await.into_iter().flatten() {
            let socket = UdpSocket::bind(if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" });
            if let Ok(source) = socket.and_then(|socket| socket.connect(target).and_then(|()| socket.local_addr())) {
                return Some(source.ip());
            }
        }
    }
    None
}

/// Returns the new client URL of a node that has moved, unless `url` has another host, such as a load balancer.
fn move_client_url(url: &str, recorded: &str, actual: &str, listen: SocketAddr) -> Option<String> {
    let (scheme, _) = url.split_once("://")?;
    let [(url_host, _), (old_host, _), (host, _)] =
        [split_address(url)?, split_address(recorded)?, split_address(actual)?];
    let moved = format!("{scheme}://{}", join_address(host, listen.port()));
    (url_host == old_host && moved != url).then_some(moved)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_url_moves_only_if_it_has_the_host_of_the_peer_address() {
        for (url, actual, expected) in [
            ("https://10.0.0.1:2379", "10.0.0.2:7400", Some("https://10.0.0.2:2379")),
            ("http://10.0.0.1:2379", "[fd00::2]:7400", Some("http://[fd00::2]:2379")),
            ("https://10.0.0.1:2379", "10.0.0.1:7500", None),
            ("https://balancer.example:2379", "10.0.0.2:7400", None),
            ("", "10.0.0.2:7400", None),
        ] {
            let moved = move_client_url(url, "10.0.0.1:7400", actual, ([0, 0, 0, 0], 2379).into());
            assert_eq!(moved.as_deref(), expected, "{url}");
        }
    }
}
