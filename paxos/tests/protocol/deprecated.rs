//! Checks that code which uses the names of earlier releases still compiles.

#![allow(deprecated, unused_imports, reason = "the old names are the subject of this test")]

use paxos::message::{Relay, Urgency as _};
use paxos::{
    Abandoned, Address, Batch, Change, Configurations, Doubt, Echo, Extent, Inquirer, LeaseOptions, Left,
    LendingOptions, LendingStatus, Lessor, LetGo, Logged, MUTABLE, MalformedBatch, Moment, Objection, Outcome, Path,
    Pieces, Pulse, Question, Recovered, Refusal, Release, Renewal, RequestId, Room, ServedBy, Standing, Stays, Unlent,
    Urgency, Waivers, Wake, heeds_expiry,
};

/// A glob import compiles only if the old name is the enum itself, and not a type alias.
mod variants {
    use paxos::message::Urgency::*;
    use paxos::{
        Abandoned::*, Doubt::*, Left::*, LetGo::*, Logged::*, Objection::*, Refusal::*, Renewal::*, Room::*,
        ServedBy::*, Standing::*, Stays::*, Unlent::*, Urgency::*, Wake::*,
    };
}

#[test]
fn renamed_methods_keep_their_old_names() {
    let _ = Configurations::consider;
    let _ = Configurations::take;
    let _ = Logged::encode_behind;
    let _ = LeaseOptions::held;
    let _ = Lessor::knows;
    let _ = Lessor::names;
    let _ = Lessor::wants_term;
    let _ = Lessor::left;
    let _ = Lessor::overdue;
    let _ = Lessor::again;
    let _ = Relay::into_said;
    let _ = RequestId::apart;
    let _ = Waivers::taken_by;
}

#[test]
fn aliases_work_in_expressions_and_patterns() {
    assert!(matches!(Batch::from_bytes(vec![0].into()), Err(MalformedBatch)));
    assert!(matches!(
        Outcome::Stays(Stays::NoneFit),
        Outcome::Stays(Stays::NobodyFit)
    ));
    assert_eq!(Room::default(), Room::Ample);
    assert!(!matches!(Left::Later, Left::Left { .. }));
    assert!(Extent::default().covers(Extent::default()));
}
