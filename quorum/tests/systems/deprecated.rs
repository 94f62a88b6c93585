//! Checks that code which uses the names of earlier releases still compiles.

#![allow(deprecated, unused_imports, reason = "the old names are the subject of this test")]

use quorum::everywhere::{Everywhere, FARTHEST, HEARTBEAT, JOINING, MARGIN, Trade, Waits, lease_span, longest_hidden};
use quorum::latency::{Prediction, RoundTrips};
use quorum::minimal::TooMany as _;
use quorum::planner::{Capacity, Choice, Clients, Impossible, Losses, Outage, Reason, Wait, Wish, appraise, at_home};
use quorum::resilience::{Domain, FATAL_SETS, Hazard, Tolerance, Unit};
use quorum::validity::{Limits, Proof};
use quorum::{
    Configuration, Fate, Fault, Faults, Indexes, Layout, Line, Obstacle, Place, Proposal, RuleFault, Shortage,
    SystemSpec, TooMany, Verdict, Who,
};

/// A glob import compiles only if the old name is the enum itself, and not a type alias.
mod variants {
    use quorum::planner::Reason::*;
    use quorum::resilience::Domain::*;
    use quorum::validity::Proof::*;
    use quorum::{Fate::*, Fault::*, Layout::*, Line::*, Obstacle::*, Place::*, RuleFault::*, Verdict::*};
}

#[test]
fn renamed_methods_keep_their_old_names() {
    let _ = Configuration::shortage;
    let _ = Configuration::fates;
    let _ = Configuration::towards;
    let _ = SystemSpec::is_known_of_old;
    let _ = RoundTrips::note;
    let _ = Everywhere::trades;
    let _ = Choice::trades;
    let _ = Losses::usual;
    let _ = Wish::usual;
}

#[test]
fn aliases_work_in_expressions_and_patterns() {
    let proposal: Proposal = toml::from_str("member = []").expect("valid TOML");
    let faults: Faults = Configuration::new(proposal).expect_err("there are no voters");
    assert!(matches!(faults.as_slice(), [Fault::NoVoters]));
    assert_eq!(Fault::NoVoters.places(), [Place::Key("member")]);

    let Waits { read, .. } = Everywhere::new(0.0, HEARTBEAT, FARTHEST).waits(0, 0, [0].into_iter());
    assert_eq!(read, 0);
}
