//! The part of a plan that concerns the server around the core: its window, and the optional inputs that it gives.

use std::time::Duration;

use control::mutant::ControlMutant;
use paxos::mutant::Mutant as CoreMutant;
use test_common::random::{Random, RandomStream};

use crate::mutant::Mutant;
use crate::node_index::NodeIndex;

/// Above this window, the no-ops of L13 take most events of a run, so few runs have a larger one.
pub(super) const LARGE_WINDOW: u64 = 32;

/// The behaviour of the nodes' drivers. The default gives no optional inputs.
#[derive(Clone, Debug, Default)]
pub(crate) struct DriverPlan {
    /// The window that the run uses instead of a large one.
    pub(super) smaller_window: Option<u64>,
    pub(crate) heartbeats_together: bool,
    /// The node that campaigns as soon as the log is created.
    pub(crate) bootstrap_leader: Option<NodeIndex>,
    /// The mean time between two optional inputs at one node.
    pub(crate) input_interval: Option<Duration>,
    /// A node that supplies no snapshot while another node could, even after the faults.
    pub(crate) failing_source: Option<NodeIndex>,
    pub(crate) has_two_administrators: bool,
    /// Whether most calls for their change lock fail, as in a partition that ends directly afterwards.
    pub(crate) fails_lock_calls: bool,
    /// Whether the run ends with faults that are never healed.
    pub(crate) has_lasting_faults: bool,
    /// Whether those are full disks that a quorum may need, in a run without keyspaces.
    pub(crate) fills_any_disks: bool,
    /// Whether those are failed links, in a run with keyspaces.
    pub(crate) fails_links: bool,
    /// M15: whether the administrator removes nodes with etcd's `MemberRemove`, and destroys them when it returns.
    pub(crate) uses_etcd_removal: bool,
    /// Whether the administrator otherwise uses the CLI, which changes members in steps, or the HTTP API.
    pub(crate) prefers_cli: bool,
    /// M21: whether a placement that is requested at the leader of `default` times out at once, which ends its lock.
    pub(crate) abandons_placements: bool,
}

impl DriverPlan {
    pub(super) fn draw(seed: u64, election_timeout: Duration) -> DriverPlan {
        let random = &mut Random::new(!seed, RandomStream::Process);
        let avoids_large_window = random.chance(750);
        let smaller_window = random.magnitude(1, LARGE_WINDOW);
        DriverPlan {
            smaller_window: avoids_large_window.then_some(smaller_window),
            heartbeats_together: random.chance(750),
            bootstrap_leader: random.chance(500).then(|| NodeIndex(random.below(3) as u8)),
            input_interval: (random.chance(400)).then(|| election_timeout * random.magnitude(1, 16) as u32),
            failing_source: random.chance(200).then(|| NodeIndex(random.below(3) as u8)),
            has_two_administrators: random.chance(300),
            has_lasting_faults: random.chance(400),
            fills_any_disks: random.chance(300),
            fails_links: random.chance(400),
            fails_lock_calls: random.chance(200),
            uses_etcd_removal: random.chance(500),
            prefers_cli: random.chance(600),
            abandons_placements: random.chance(200),
        }
    }

    /// Returns whether a mutant shows only in runs that have a drawn plan.
    pub(super) fn is_needed_by(mutant: Mutant) -> bool {
        matches!(
            mutant.rule(),
            "L13" | "X6" | "E15" | "E16" | "M9" | "M10" | "M11" | "M12" | "M14" | "M15" | "M21"
        ) || matches!(
            mutant,
            Mutant::Core(CoreMutant::SnapshotSourcePinned)
                | Mutant::Control(ControlMutant::ChangeLockIgnored | ControlMutant::LatePermitIgnored)
        )
    }
}
