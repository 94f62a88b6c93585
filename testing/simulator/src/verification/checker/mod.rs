//! The checked properties, one per file. Each file begins with the property, its number in the test plan, and the
//! protocol rules that it covers.
//!
//! Checkers see all issued and durable writes, sent messages, applied entries and replies to clients. They never trust
//! a node's own claims, but compare them with the facts in the [`ledger`](super::ledger). Each checker examines only
//! what an event changed, so all of them are cheap enough to be always enabled.

pub(crate) mod acknowledged;
pub(crate) mod adoption;
pub(crate) mod agreement;
pub(crate) mod applied;
pub(crate) mod assessment;
pub(crate) mod ballots;
pub(crate) mod bounds;
pub(crate) mod chosen_stays;
pub(crate) mod claims;
pub(crate) mod client_lease;
pub(crate) mod configurations;
pub(crate) mod down_voters;
pub(crate) mod evidence;
pub(crate) mod exactly_once;
pub(crate) mod goals;
pub(crate) mod identical_state;
pub(crate) mod keyspaces;
pub(crate) mod late_writes;
pub(crate) mod lease;
pub(crate) mod membership;
pub(crate) mod one_value;
pub(crate) mod placement;
pub(crate) mod promises;
pub(crate) mod quorum_intersection;
pub(crate) mod real_time;
pub(crate) mod replies;
pub(crate) mod snapshot_chunks;
pub(crate) mod trimming;
pub(crate) mod validity;
pub(crate) mod values_once;
pub(crate) mod watches;
pub(crate) mod window;

use std::fmt;

use crate::verification::coverage::counted;

counted! {
    /// A checked property. Most names begin with the property's number in the test plan.
    Property {
        /// I1: at most one value is chosen per slot.
        Agreement = "I1 agreement",
        /// I2: a value that a node reports as chosen is chosen.
        Claims = "I2 claims of chosen values",
        /// I3: every proposed command was submitted by a client.
        Validity = "I3 validity",
        /// I4: a ballot has one value per slot.
        OneValue = "I4 one value per ballot and slot",
        /// I5: promises never decrease.
        PromisesGrow = "I5 promises grow",
        /// I6: a node never votes below its promise.
        NoVoteBelow = "I6 no vote below a promise",
        /// I7: promises and votes are durable before they are sent.
        Evidence = "I7 messages about durable records",
        /// I8: a proposal is consistent with the votes of a phase-1 quorum.
        Adoption = "I8 proposals follow a phase-1 quorum",
        /// I9: later ballots propose the chosen value.
        ChosenStays = "I9 later ballots propose the chosen value",
        /// I10: nodes apply exactly the chosen prefix.
        Applied = "I10 applied is the chosen prefix",
        /// I11: an acknowledged write is durable on a quorum.
        Acknowledged = "I11 acknowledged is durable",
        /// I12: a command takes effect at most once.
        ExactlyOnce = "I12 one effect per command",
        /// I13: a leader proposes only within the window.
        Window = "I13 proposals keep to the window",
        /// L1: a ballot is durable before it is used, and is never reused.
        Ballots = "L1 a ballot is durable before use and never resumed",
        /// I16: the log order respects the real-time order of operations.
        RealTime = "I16 reads and writes in real-time order",
        /// Replies match those of a reference store that executes the chosen log.
        Replies = "witness: answers are the log's",
        /// The clients' histories are linearizable.
        Linearizable = "linearizable from the outside",
        /// I17: a journal is trimmed only up to the flushed state.
        Trimming = "I17 trimmed is durable elsewhere",
        /// I19: queues and memory are bounded.
        Bounds = "I19 queues are bounded",
        /// I20: no code panics.
        NoPanic = "I20 no panic",
        /// I14: phase-1 and phase-2 quorums intersect.
        QuorumIntersection = "I14 quorums of the two phases meet",
        /// I21: states at the same slot are byte-identical.
        IdenticalState = "I21 equal states are equal to the byte",
        /// No request completes without a phase-2 quorum.
        Starved = "no progress without a quorum",
        /// I18: only members promise and vote.
        Membership = "I18 only members vote",
        /// I13: the configurations follow from the log.
        Configurations = "I13 configurations follow from the log",
        /// Every request is answered, and the cluster makes progress once faults stop.
        Liveness = "liveness",
        /// I15: no other node leads while a leader lease is held.
        Lease = "I15 no other leader beside a lease",
        /// A state is no staler than its node reports.
        Stale = "a state is no older than its node says",
        /// W1, W2: watches receive exactly the events of the log.
        Watches = "watches receive the events of the log",
        /// K1: no client lease expires early.
        ClientLease = "K1 no lease of a client ends early",
        /// S4: a keyspace never goes back to the members of an older configuration of `default`.
        Followed = "S4 a keyspace follows no older members than before",
        /// S5: while a placement counts as met, no configuration has a member outside it.
        PlacementHolds = "S5 a placement that is met stays met",
        /// S6: no change adds a member outside the placement.
        NoOutsider = "S6 no member is added outside the placement",
        /// S7: a replica stops only after its configurations are retired.
        StoppedRetired = "S7 only retired replicas stop",
        /// S8: a replica is erased only after its configurations are retired, and never returns as the same member.
        ErasedRetired = "S8 only retired replicas are erased",
        /// G1: a configuration that was derived from a survival goal meets it.
        Goal = "G1 the survival goal holds",
        /// G2: a change for a survival goal needs only members that vote now.
        GoalChange = "G2 a change for a goal has its quorums",
        /// M1, V8: no admitted change takes a quorum from a log that is not purged, unless it names that risk.
        QuorumKept = "M1 admitted changes keep all quorums",
        /// M2: every refusal names a log that the change affects.
        RefusalJustified = "M2 a refusal names an affected log",
        /// M4: after the faults, ballots and epochs stop changing while the controllers keep running.
        Stable = "M4 ballots and epochs stop changing",
        /// M5: each log reaches its target, or publishes a blocker whose remedy lets it.
        TargetReached = "M5 each log reaches its target",
        /// L13, X6: no proposal can take effect after a later leader has answered, and no cancelled command is sent.
        LateWrites = "L13 no abandoned write returns",
        /// M10: no automatic or admitted action stops a log that commits.
        KeepsCommitting = "M10 a log that commits keeps committing",
        /// M16: a keyspace does not shrink to quorum sizes that one node stops, if a majority would survive that.
        ShrinksSensibly = "M16 shrinking keeps a majority's tolerance",
        /// M17: the loss of a node, zone or region becomes fatal for a log only if a command has said so.
        RiskAnnounced = "M17 every new risk is announced",
        /// M20: with the voters that are down, a log survives less after a change only if a command has said so.
        PresentRiskAnnounced = "M20 risks count the voters that are down",
        /// M11: no put is admitted while members keep voting on their disk reserves.
        ReserveKept = "M11 no put uses a disk reserve",
        /// R11: a recovery from some disks has every chosen value that its verdict promises.
        RecoveryVerdict = "R11 the verdict of a recovery is true",
        /// R14: a recovery fences the lost disks, and no others.
        RecoveryFence = "R14 exactly the lost disks are fenced",
        /// R17: a revision that a recovery has lost is never used again.
        RecoveryJump = "R17 lost revisions are not reused",
        /// R18: no recovery begins while a lost node responds.
        RecoveryProbe = "R18 responding nodes are not fenced",
        /// R21: a repeated rejoin keeps what an administrator has changed.
        RejoinOnce = "R21 a rejoin keeps later decisions",
        /// R20: a revision names the same changes before and after a recovery.
        RevisionValue = "R20 one value for each revision",
        /// N10: a slow link carries each value about once.
        ValuesOnce = "N10 one copy of each value",
    }
}

/// A violation of a property.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The violated property.
    pub property: Property,
    /// A description with the nodes, slots and values involved.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property.name(), self.detail)
    }
}

/// The result of a check.
pub(crate) type CheckResult = Result<(), Violation>;

/// Returns a violation unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $property:ident, $($words:tt)+) => {
        if !$holds {
            return Err($crate::verification::checker::Violation {
                property: $crate::verification::checker::Property::$property,
                detail: format!($($words)+),
            });
        }
    };
}
pub(crate) use ensure;
