//! Mutants of the rules that keep configuration changes safe together with other features.

use super::ExpectedResult::Elsewhere;
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{
    Agreement, Ballots, Configurations, ExactlyOnce, Liveness, RealTime, Stale,
};

pub(super) const TRANSITIONS: Chapter = Chapter {
    title: "Changes together with other features",
    introduction: "These faults need several events in a particular order, which ordinary runs rarely produce. The \
[search over transitions](simulator.md#the-search-over-transitions) looks for such orders.",
    entries: &[
        CatalogueEntry {
            name: "distant-configuration-ignored",
            title: "A configuration beyond the window",
            change: "A restarted node ignores a recorded configuration that begins beyond its window.",
            outcome: "As leader it takes all slots for open, and proposes in the new ones without their phase 1.",
            expected: Elsewhere(Agreement),
        },
        CatalogueEntry {
            name: "change-witnessed",
            title: "A witness of a change",
            change: "A configuration change has witnesses like any other value.",
            outcome: "The new members elect the witness and accept writes, while the old leader still confirms reads with the old members.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "incarnations-share-ballots",
            title: "One ballot for two disks",
            change: "A candidate takes the next round, whatever its incarnation.",
            outcome: "A new disk repeats a ballot of the old one, which can then have two values in one slot.",
            expected: Elsewhere(Ballots),
        },
        CatalogueEntry {
            name: "incarnations-share-processes",
            title: "One process number for two disks",
            change: "A process number depends only on the clock, the journal and the state.",
            outcome: "A new disk that restarts while it catches up repeats a number, and acknowledges new writes with the results of old ones.",
            expected: Elsewhere(ExactlyOnce),
        },
        CatalogueEntry {
            name: "own-node-forwards",
            title: "Requests from the replacement",
            change: "A leader accepts requests from another incarnation of its own node.",
            outcome: "It tracks them as its own, and reports their outcomes to the wrong clients.",
            expected: Elsewhere(ExactlyOnce),
        },
        CatalogueEntry {
            name: "late-promise-awaited",
            title: "Waiting for a dead member",
            change: "A leader opens no configuration before it has learned every slot that any promise reported as chosen.",
            outcome: "If only that promise's sender knew them and has died, the leader waits for ever.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "promise-not-renewed",
            title: "A prefix that was forgotten",
            change: "A leader never requests a complete promise again.",
            outcome: "Its sender may restart, and then have only a vote for a slot that it reported as chosen.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "replaced-source-skipped",
            title: "Fetching only from the new disk",
            change: "A node never fetches from an incarnation that is being replaced.",
            outcome: "The new disk may not have started, and only the old one knows that the slots are chosen.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "demoted-candidate-stays",
            title: "A candidate that may not lead",
            change: "A candidate that learns of its demotion stays a candidate.",
            outcome: "It never finishes its campaign, and denies every pre-vote.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "unhealthy-leader-prepares",
            title: "Prepares without a quorum",
            change: "A leader that receives nothing keeps requesting promises from the new members.",
            outcome: "Each request restarts their election timers.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "leaderless-change-accepted",
            title: "Quorums without a leader",
            change: "A change is accepted although no reachable node may lead afterwards.",
            outcome: "The leader steps down, and no node can undo the change.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "lower-ballot-deposed",
            title: "A new leader below a deposed one",
            change: "A follower takes every ballot below that of a deposed leader for deposed too.",
            outcome: "After a change, the new voters elect a leader with a lower ballot. All requests at that follower fail.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "logged-term-ignored",
            title: "A ballot below the lease term",
            change: "A leader continues although the log has a higher lease term.",
            outcome: "Client leases are neither renewed nor expired.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "joining-node-retired",
            title: "Removed before joining",
            change: "A joining node accepts a removal notice from the epoch before its admission.",
            outcome: "It reports that it may stop although the cluster needs it.",
            expected: Elsewhere(Configurations),
        },
        CatalogueEntry {
            name: "trim-awaits-space",
            title: "Trimming that needs space",
            change: "Nothing is trimmed while a configuration's record waits for disk space.",
            outcome: "A full disk stays full.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "stalled-reader-retained",
            title: "A peer that never catches up",
            change: "The log is retained for a snapshot's receiver as long as it repeats a request.",
            outcome: "A peer that can only send keeps the journal above its limit.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "retention-limit-ignored",
            title: "A stopped member fills the other disks",
            change: "A nearly full disk keeps as much log for lagging members as any other.",
            outcome: "While a member is down, the journals of the others grow until they accept no writes.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "staleness-capped",
            title: "No older than the process",
            change: "A state's age is measured from the start of the process at most.",
            outcome: "A node that starts beside an isolated leader reports an old state as recent.",
            expected: Elsewhere(Stale),
        },
        CatalogueEntry {
            name: "staleness-without-drift",
            title: "An age on a slow clock",
            change: "A state's age is reported as the clocks have measured it.",
            outcome: "More time may have passed.",
            expected: Elsewhere(Stale),
        },
    ],
};
