//! Mutants of the control plane.

use super::ExpectedResult::{Elsewhere, Killed};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{
    ErasedRetired, Liveness, PlacementHolds, QuorumKept, RefusalJustified, Replies, Stable, TargetReached,
};

pub(super) const CONTROL_PLANE: Chapter = Chapter {
    title: "The control plane",
    introduction: "All logs share the same machines. A change that is harmless for one log can end another.",
    entries: &[
        CatalogueEntry {
            name: "keyspaces-unassessed",
            title: "Only `default` is assessed",
            change: "A change of the cluster's members is assessed only for `default`.",
            outcome: "A keyspace in a region of two nodes needs both disks. One is replaced, and the keyspace never has a quorum again.",
            expected: Killed(QuorumKept),
        },
        CatalogueEntry {
            name: "deleted-unassessed",
            title: "Deleted keyspaces are not assessed",
            change: "The assessment skips the keyspaces that are deleted.",
            outcome: "Their replicas are stopped, and do not follow the members. After a few new disks, nothing is left to undelete.",
            expected: Killed(QuorumKept),
        },
        CatalogueEntry {
            name: "replaced-disk-votes",
            title: "A disk votes for its own replacement",
            change: "The assessment counts the disk that the change replaces.",
            outcome: "The old process is disconnected when the new one starts, before the keyspace has followed.",
            expected: Killed(QuorumKept),
        },
        CatalogueEntry {
            name: "replaced-disk-counted",
            title: "An earlier replacement is forgotten",
            change: "The assessment counts a member whose disk was replaced earlier.",
            outcome: "Each of two replacements looks harmless, and together they take the quorum of a deleted keyspace.",
            expected: Elsewhere(QuorumKept),
        },
        CatalogueEntry {
            name: "unaffected-assessed",
            title: "Unrelated keyspaces are assessed",
            change: "A change is refused because of a keyspace in which its node has no part.",
            outcome: "One tenant's regional outage stops repairs in all regions.",
            expected: Killed(RefusalJustified),
        },
        CatalogueEntry {
            name: "join-unassessed",
            title: "Self-join without an assessment",
            change: "A node with an empty disk is admitted whatever the assessment finds.",
            outcome: "Its old disk was only unmounted, and a log needed it. The new identity makes that disk useless.",
            expected: Elsewhere(QuorumKept),
        },
        CatalogueEntry {
            name: "stopped-keyspace-unnamed",
            title: "A permit that hides its cost",
            change: "A maintenance permit does not name the keyspaces that stop with the node.",
            outcome: "The administrator stops the node, and expects all keyspaces to keep working.",
            expected: Killed(QuorumKept),
        },
        CatalogueEntry {
            name: "reconfigured-at-target",
            title: "A controller that never finishes",
            change: "A leader keeps reconfiguring a keyspace that has reached its target.",
            outcome: "Each change fills a window of slots, and conflicts with the commands of administrators.",
            expected: Killed(Stable),
        },
        CatalogueEntry {
            name: "blocker-unpublished",
            title: "A blocker that nobody sees",
            change: "A leader does not publish why its log cannot reach its target.",
            outcome: "The log needs an administrator, who is never told.",
            expected: Killed(TargetReached),
        },
        CatalogueEntry {
            name: "adaptation-awaits-catalogue",
            title: "Adaptation waits for `default`",
            change: "A leader does not adapt until the catalogue has its last change.",
            outcome: "The same outage has stopped `default`, so the keyspace does not survive the next loss.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "deletion-age-inherited",
            title: "The second deletion has no grace period",
            change: "The grace period of a keyspace's second deletion counts from its first one.",
            outcome: "The keyspace is purged while it should still be possible to undelete it.",
            expected: Elsewhere(ErasedRetired),
        },
        CatalogueEntry {
            name: "later-deletion-purged",
            title: "A delayed purge",
            change: "A purge takes effect although the keyspace was undeleted and deleted again.",
            outcome: "The second deletion has no grace period.",
            expected: Elsewhere(ErasedRetired),
        },
        CatalogueEntry {
            name: "verdict-default-only",
            title: "A verdict about `default`",
            change: "The verdict ignores the other keyspaces.",
            outcome: "It promises that any region may fail, and one region stops the keyspaces that are placed there.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "verdict-old-labels",
            title: "A verdict from old labels",
            change: "The verdict uses the zones and regions in a keyspace's own configuration.",
            outcome: "A replica that cannot leave after a relabel still counts as inside the placement.",
            expected: Elsewhere(PlacementHolds),
        },
        CatalogueEntry {
            name: "verdict-old-disks",
            title: "A verdict from old disks",
            change: "The verdict counts a member whose disk was replaced.",
            outcome: "It promises that one more node may fail than really may.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "stale-users-accepted",
            title: "A renewal under outdated users",
            change: "The leader renews a lease for a node that has authorized the renewal with outdated users.",
            outcome: "Through a lagging node, a client without credentials keeps another user's lease alive.",
            expected: Elsewhere(Replies),
        },
        CatalogueEntry {
            name: "tenant-ca-dropped",
            title: "A replica without the tenant's CA",
            change: "A node creates a replica although it lacks the keyspace's client CA.",
            outcome: "It accepts the certificates of the cluster's other tenants.",
            expected: Elsewhere(Replies),
        },
        CatalogueEntry {
            name: "silence-means-no-ca",
            title: "No response counts as no CA",
            change: "A node that reaches no replica assumes that the keyspace has no client CA.",
            outcome: "A short partition during a move opens the keyspace to other tenants.",
            expected: Elsewhere(Replies),
        },
        CatalogueEntry {
            name: "removed-node-forwards",
            title: "A change from a removed node",
            change: "A node executes a change that a removed node has forwarded.",
            outcome: "A token that only the removed node still accepts deletes a keyspace.",
            expected: Elsewhere(Replies),
        },
        CatalogueEntry {
            name: "needed-node-revoked",
            title: "Revoking a node that is needed",
            change: "The certificate of a node is revoked although a log needs that node.",
            outcome: "A keyspace that has not followed the removal loses its quorum.",
            expected: Elsewhere(Liveness),
        },
    ],
};
