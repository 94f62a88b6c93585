//! U11: closes a keyspace on a node that has not loaded the client CA that the keyspace requires.
//!
//! If the CA is loaded, the port has verified every client against it, so the gate needs no knowledge of clients. It is
//! checked when a connection selects the keyspace, before each proposal, and before each read or write of a socket. The
//! state publishes a requirement before any later revision, so no client of another CA receives such a revision.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use control::serving::TenantCa;
use control::serving::client_ca::serves_clients;
use engine::client_ca_query;
use engine::current_state::StateHandle;
use engine::requests::{RequestError, RequestHandle};
use parking_lot::Mutex;
use status::NodeStatus;
use tokio::time::sleep;

/// How often a node that is behind asks the leader without a request, and how long it waits for the response.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// The keyspace with this name is closed on this node.
#[derive(Debug, thiserror::Error)]
#[error(
    "the keyspace {0} requires its own client CA, which is not loaded on this node. Put a valid {0}.pem into \
     client_tls.keyspace_ca_dir, or drop the requirement: synod keyspace client-ca {0} --shared"
)]
pub struct MissingCaError(String);

/// Decides whether this node serves the clients of one keyspace.
pub struct ClientCaGate {
    keyspace: String,
    local_ca: Box<dyn Fn(&str) -> TenantCa + Send + Sync>,
    state: Arc<StateHandle>,
    requests: RequestHandle,
    /// Whether the leader has reported a requirement that the local state may lack.
    is_required_by_leader: AtomicBool,
}

impl ClientCaGate {
    /// Creates the gate of a keyspace. `local_ca` returns what this node has of a keyspace's CA.
    pub fn new(
        keyspace: &str,
        local_ca: impl Fn(&str) -> TenantCa + Send + Sync + 'static,
        state: Arc<StateHandle>,
        requests: RequestHandle,
    ) -> Arc<ClientCaGate> {
        Arc::new(ClientCaGate {
            keyspace: keyspace.to_owned(),
            local_ca: Box::new(local_ca),
            state,
            requests,
            is_required_by_leader: AtomicBool::new(false),
        })
    }

    /// Checks the gate with what this node knows.
    ///
    /// # Errors
    /// Fails if the keyspace is closed.
    pub fn check(&self) -> Result<(), MissingCaError> {
        let is_required = self.is_required_by_leader() || self.state.policy().client_ca.is_required();
        let is_open = serves_clients(is_required, (self.local_ca)(&self.keyspace));
        is_open
            .then_some(())
            .ok_or_else(|| MissingCaError(self.keyspace.clone()))
    }

    /// Asks the leader if this node may have missed the requirement. Returns the rest of `timeout`.
    pub(crate) async fn refresh(&self, timeout: Duration) -> Result<Duration, RequestError> {
        if !self.may_have_missed_requirement(&self.requests.status()) {
            return Ok(timeout);
        }
        let started_at = Instant::now();
        // The future is boxed, so that it does not enlarge that of every write.
        Box::pin(async {
            tokio::select! {
                asked = self.ask_leader(timeout) => asked,
                () = self.requests.wait_for_status(|status| !self.may_have_missed_requirement(status)) => Ok(()),
            }
        })
        .await?;
        Ok(timeout.saturating_sub(started_at.elapsed()))
    }

    /// Keeps asking the leader while this node is behind, for the calls that need no leader. It never returns.
    pub async fn monitor(&self) {
        loop {
            let is_due = |status: &NodeStatus| {
                status.has_healthy_leader()
                    && (self.is_required_by_leader() || self.may_have_missed_requirement(status))
            };
            self.requests.wait_for_status(is_due).await;
            if self.state.policy().client_ca.is_required() && !is_behind(&self.requests.status()) {
                self.is_required_by_leader.store(false, Ordering::SeqCst);
            } else {
                // Without a response, the last one stands.
                let _ = self.ask_leader(QUERY_TIMEOUT).await;
            }
            sleep(QUERY_INTERVAL).await;
        }
    }

    async fn ask_leader(&self, timeout: Duration) -> Result<(), RequestError> {
        let is_required = client_ca_query::send(&self.requests, timeout).await?;
        self.is_required_by_leader.store(is_required, Ordering::SeqCst);
        Ok(())
    }

    fn is_required_by_leader(&self) -> bool {
        self.is_required_by_leader.load(Ordering::SeqCst)
    }

    fn may_have_missed_requirement(&self, status: &NodeStatus) -> bool {
        is_behind(status) && (self.local_ca)(&self.keyspace) != TenantCa::Loaded
    }
}

fn is_behind(status: &NodeStatus) -> bool {
    let is_current_leader = status.leader == Some(status.node) && status.initial_sync.is_none();
    !status.recovered || status.state_incomplete || (status.may_be_behind() && !is_current_leader)
}

/// The gates of the keyspaces that one connection has used. Clones share the list.
#[derive(Clone, Default)]
pub(crate) struct ConnectionGates(Arc<Mutex<Vec<Weak<ClientCaGate>>>>);

impl ConnectionGates {
    /// Admits the connection to a keyspace.
    pub(crate) fn admit(&self, gate: &Arc<ClientCaGate>) -> Result<(), MissingCaError> {
        gate.check()?;
        let mut gates = self.0.lock();
        if !gates.iter().any(|known| known.as_ptr() == Arc::as_ptr(gate)) {
            gates.retain(|known| known.strong_count() > 0);
            gates.push(Arc::downgrade(gate));
        }
        Ok(())
    }

    /// Fails if one of the keyspaces has been closed since.
    pub(crate) fn check(&self) -> io::Result<()> {
        let gates = self.0.lock();
        let checked = gates.iter().filter_map(Weak::upgrade).try_for_each(|gate| gate.check());
        checked.map_err(|error| io::Error::new(io::ErrorKind::PermissionDenied, error))
    }
}
