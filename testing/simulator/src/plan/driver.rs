//! The part of a plan that concerns the server around the core: its version, and the optional inputs that it gives.

use std::time::Duration;

use control::mutant::ControlMutant;
use paxos::mutant::Mutant as CoreMutant;
use quorum::NodeSet;
use test_common::random::{Random, RandomStream};

use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::plan::swarm::Plan;

/// Above this window, the no-ops of L13 would take most events of a run, so more runs have older builds.
const LARGE_WINDOW: u64 = 32;

/// The behaviour of the nodes' drivers. The default is a cluster of older builds without optional inputs, in which no
/// newer rule hides a mutant.
#[derive(Clone, Debug, Default)]
pub(crate) struct DriverPlan {
    /// A number below eight. The lowest ones stand for mixed versions.
    version_draw: u64,
    /// The nodes that follow L13 and X6 in a run with mixed versions.
    upgraded: NodeSet,
    /// Whether the log controllers execute their read barriers in `default` (M9).
    pub(crate) refreshes_catalogue: bool,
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
}

impl DriverPlan {
    pub(super) fn draw(seed: u64, election_timeout: Duration) -> DriverPlan {
        let random = &mut Random::new(!seed, RandomStream::Process);
        DriverPlan {
            version_draw: random.below(8),
            upgraded: NodeSet::from_bits(random.next_u64() & random.next_u64()),
            refreshes_catalogue: true,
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
        }
    }

    /// Returns whether a mutant shows only in runs that have a drawn plan.
    pub(super) fn is_needed_by(mutant: Mutant) -> bool {
        matches!(
            mutant.rule(),
            "L13" | "X6" | "E15" | "E16" | "M9" | "M10" | "M11" | "M12" | "M14" | "M15"
        ) || matches!(
            mutant,
            Mutant::Core(CoreMutant::SnapshotSourcePinned)
                | Mutant::Control(ControlMutant::ChangeLockIgnored | ControlMutant::LatePermitIgnored)
        )
    }
}

impl Plan {
    pub(crate) fn has_older_builds(&self) -> bool {
        self.driver.version_draw
            < if self.configuration.alpha() > LARGE_WINDOW {
                6
            } else {
                1
            }
    }

    pub(crate) fn is_older_build(&self, host: NodeIndex) -> bool {
        self.has_older_builds() && !self.driver.upgraded.contains(host.0)
    }
}
