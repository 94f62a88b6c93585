//! Passes the revocations in the state of `default` to the ports, which reject those certificates (U8, U12).

use std::sync::Arc;
use std::time::Duration;

use api::listen::PortTls;
use control::node_access::{find_client_limits, implied_record, with_implied_records};
use engine::current_state::StateHandle;
use tokio::time::sleep;
use transport::{RevokedNodes, Transport};

use crate::cluster_logs::ClusterLogs;

/// How often the state is checked for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the revoked certificates of the cluster with this name, or `None` while the state is incomplete.
pub(crate) fn read(state: &StateHandle, cluster: &str) -> Option<RevokedNodes> {
    let records = state.access()?;
    let nodes = records.revoked_nodes.iter();
    Some(RevokedNodes {
        cluster: cluster.to_owned(),
        issued_before: nodes.map(|(node, record)| (*node, record.issued_before)).collect(),
        others_issued_before: None,
    })
}

/// Returns the certificates that the client port rejects, which include those of removed nodes. The other ports accept
/// those, because a node must learn of its removal, and report when it may be switched off.
fn read_for_clients(logs: &ClusterLogs, cluster: &str) -> Option<RevokedNodes> {
    let (identity, status) = (logs.caller.identity, logs.default.status());
    let members = status.newest_members();
    let records = with_implied_records(
        &*logs.state.access()?,
        identity,
        members.iter().map(|member| member.node),
    );
    Some(RevokedNodes {
        cluster: cluster.to_owned(),
        issued_before: find_client_limits(&records, members),
        others_issued_before: implied_record(identity).map(|implied| implied.revoked_at),
    })
}

/// Keeps the peer port and the ports with TLS up to date. Runs until the runtime shuts down.
pub(crate) async fn enforce(
    logs: ClusterLogs,
    cluster: String,
    transport: Transport,
    client_port: Option<PortTls>,
    admin_port: Option<PortTls>,
) {
    let (mut enforced, mut enforced_for_clients) = (Arc::<RevokedNodes>::default(), Arc::<RevokedNodes>::default());
    loop {
        if let Some(revoked) = read(&logs.state, &cluster).filter(|revoked| *revoked != *enforced) {
            enforced = Arc::new(revoked);
            transport.set_revoked(enforced.clone());
            if let Some(port) = &admin_port {
                port.set_revoked_nodes(enforced.clone());
            }
        }
        if let Some(port) = &client_port
            && let Some(rejected) = read_for_clients(&logs, &cluster)
            && rejected != *enforced_for_clients
        {
            enforced_for_clients = Arc::new(rejected);
            port.set_revoked_nodes(enforced_for_clients.clone());
        }
        sleep(POLL_INTERVAL).await;
    }
}
