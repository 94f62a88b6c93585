//! A group's handles for clients and operators.

use std::sync::Arc;

use api::AppliedState;
use api::watch::{Intervals, Watches};
use base::clock::Clock;
use engine::guard::StateGuard;
use engine::leases::{self, Keeper, LeaseClient, Leases};
use engine::metrics::{ConsensusMetrics, LeaseMetrics};
use engine::present::Present;
use engine::requests::{self, Requests};
use engine::shares::Share;
use engine::slow_requests::SlowRequests;
use prometheus::Registry;
use settings::Settings;
use tokio::sync::{mpsc, watch};

use super::options;
use super::state::LocalState;

/// The access of clients, operators and caretakers of the disk to a group. It is there before the group runs, and stays valid when a
/// peer's state takes the place of this node's. Cheap to clone.
#[derive(Clone)]
pub struct Handles {
    /// Takes what goes through the core.
    pub requests: Requests,
    /// Admits the requests of clients.
    pub share: Share,
    /// Warns of slow ones.
    pub slow_requests: Arc<SlowRequests>,
    /// Reads what is applied.
    pub state: Arc<dyn AppliedState>,
    /// The leases of clients.
    pub leases: Leases,
    /// The watches.
    pub watches: Watches,
    /// Leads to the state.
    pub present: Arc<Present>,
    /// Hears of a state that is not whole.
    pub guard: StateGuard,
    /// Counts what the core reports, and keeps the last commit.
    pub consensus: Arc<ConsensusMetrics>,
    /// Up to which compacted revision old versions are gone.
    pub(super) swept: watch::Sender<i64>,
    /// Turns true when the state is back where it was before this node started.
    pub(super) restored: watch::Sender<bool>,
}

impl Handles {
    /// For a log that began with so many `members`, or has them now. `shut` turns true when clients are to go; what `failed` hears
    /// ends the node. Needs the runtime.
    #[must_use]
    pub fn new(
        settings: &Settings,
        clock: Clock,
        members: usize,
        shut: watch::Receiver<bool>,
        failed: mpsc::Sender<String>,
        registry: &Registry,
    ) -> Handles {
        let status = options::fixed_status(settings);
        let (requests, _inbox) = requests::open(clock, settings.limits.max_waiting_requests, status);
        let known = requests.clone();
        let has_peers = move || match known.status().configurations.last() {
            Some(newest) => newest.configuration.members.len() > 1,
            // Nothing is published yet.
            None => members > 1,
        };
        let guard = StateGuard::new(&settings.data_dir, has_peers, failed).of_keyspace(settings.keyspace_name());
        let (present, swept) = (Arc::<Present>::default(), watch::Sender::new(0));
        let restored = watch::Sender::new(false);
        let state = LocalState {
            restored: restored.subscribe(),
            present: present.clone(),
            swept: swept.clone(),
            dir: settings.data_dir.clone(),
            guard: guard.clone(),
        };
        let metrics = LeaseMetrics::new(registry);
        let (none, drift) = (std::iter::empty(), settings.clock_drift_ppm);
        let leases = Leases {
            keeper: Arc::new(Keeper::new(clock, drift, none, metrics.clone())),
            client: LeaseClient::open(requests.clone(), settings.timing.request_timeout, metrics),
            shortest: leases::shortest(settings.timing.election_timeout),
            stopping: shut,
        };
        leases.keeper.speak_for(requests.clone());
        Handles {
            requests,
            share: Share::new(registry),
            slow_requests: Arc::new(SlowRequests::new(settings)),
            state: Arc::new(state),
            leases,
            watches: Watches::new(Intervals::new(&settings.timing)),
            present,
            guard,
            consensus: Arc::new(ConsensusMetrics::new(registry)),
            swept,
            restored,
        }
    }
}
