//! Checks that code which uses the names of earlier releases still compiles.

//ALIAS #![allow(deprecated, unused_imports, reason = "the old names are the subject of this test")]

//ALIAS use quorum::everywhere::{Everywhere, FARTHEST, HEARTBEAT, JOINING, MARGIN, Trade, Waits, lease_span, longest_hidden};
//ALIAS use quorum::latency::{Prediction, RoundTrips};
//ALIAS use quorum::minimal::TooMany as _;
//ALIAS use quorum::planner::{Capacity, Choice, Clients, Impossible, Losses, Outage, Reason, Wait, Wish, appraise, at_home};
//ALIAS use quorum::resilience::{Domain, FATAL_SETS, Hazard, Tolerance, Unit};
//ALIAS use quorum::validity::{Limits, Proof};
//ALIAS use quorum::{Configuration, Fate, Fault, Faults, Indexes, Layout, Line, Obstacle, Place, Proposal, RuleFault, Shortage, SystemSpec, TooMany, Verdict, Who};

//ALIAS #[test]
//ALIAS fn renamed_methods_keep_their_old_names() {
//ALIAS     let _ = Configuration::shortage;
//ALIAS     let _ = Configuration::fates;
//ALIAS     let _ = Configuration::towards;
//ALIAS     let _ = SystemSpec::is_known_of_old;
//ALIAS     let _ = RoundTrips::note;
//ALIAS     let _ = Everywhere::trades;
//ALIAS     let _ = Choice::trades;
//ALIAS     let _ = Losses::usual;
//ALIAS     let _ = Wish::usual;
//ALIAS }

//ALIAS #[test]
//ALIAS fn aliases_work_in_expressions_and_patterns() {
//ALIAS     let proposal: Proposal = toml::from_str("member = []").expect("valid TOML");
//ALIAS     let faults: Faults = Configuration::new(proposal).expect_err("there are no voters");
//ALIAS     assert!(matches!(faults.as_slice(), [Fault::NoVoters]));
//ALIAS     assert_eq!(Fault::NoVoters.places(), [Place::Key("member")]);

//ALIAS     let Waits { read, .. } = Everywhere::new(0.0, HEARTBEAT, FARTHEST).waits(0, 0, [0].into_iter());
//ALIAS     assert_eq!(read, 0);
//ALIAS }
