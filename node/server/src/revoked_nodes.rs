//! Passes the revocations in the state of `default` to the ports, which reject those certificates (U8).

use std::sync::Arc;
use std::time::Duration;

use api::listen::PortTls;
use engine::current_state::StateHandle;
use tokio::time::sleep;
use transport::{RevokedNodes, Transport};

/// How often the state is checked for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the revoked certificates of the cluster with this name, or `None` while the state is incomplete.
pub(crate) fn read(state: &StateHandle, cluster: &str) -> Option<RevokedNodes> {
    let records = state.access()?;
    let nodes = records.revoked_nodes.iter();
    Some(RevokedNodes {
        cluster: cluster.to_owned(),
        issued_before: nodes.map(|(node, record)| (*node, record.issued_before)).collect(),
    })
}

/// Keeps the peer port and the TLS `ports` up to date. Runs until the runtime shuts down.
pub(crate) async fn enforce(state: Arc<StateHandle>, cluster: String, transport: Transport, ports: Vec<PortTls>) {
    let mut enforced = Arc::<RevokedNodes>::default();
    loop {
        if let Some(revoked) = read(&state, &cluster).filter(|revoked| *revoked != *enforced) {
            enforced = Arc::new(revoked);
            transport.set_revoked(enforced.clone());
            for port in &ports {
                port.set_revoked_nodes(enforced.clone());
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
