//! Checks that code which uses the names of earlier releases still compiles.

//ALIAS #![allow(deprecated, unused_imports, reason = "the old names are the subject of this test")]

//ALIAS use paxos::message::{Relay, Urgency as _};
//ALIAS use paxos::{Abandoned, Address, Batch, Change, Configurations, Doubt, Echo, Extent, Inquirer, LeaseOptions, Left, LendingOptions, LendingStatus, Lessor, LetGo, Logged, MUTABLE, MalformedBatch, Moment, Objection, Outcome, Path, Pieces, Pulse, Question, Recovered, Refusal, Release, Renewal, RequestId, Room, ServedBy, Standing, Stays, Unlent, Urgency, Waivers, Wake, heeds_expiry};

//ALIAS #[test]
//ALIAS fn renamed_methods_keep_their_old_names() {
//ALIAS     let _ = Configurations::consider;
//ALIAS     let _ = Configurations::take;
//ALIAS     let _ = Logged::encode_behind;
//ALIAS     let _ = LeaseOptions::held;
//ALIAS     let _ = Lessor::knows;
//ALIAS     let _ = Lessor::names;
//ALIAS     let _ = Lessor::wants_term;
//ALIAS     let _ = Lessor::left;
//ALIAS     let _ = Lessor::overdue;
//ALIAS     let _ = Lessor::again;
//ALIAS     let _ = Relay::into_said;
//ALIAS     let _ = RequestId::apart;
//ALIAS     let _ = Waivers::taken_by;
//ALIAS }

//ALIAS #[test]
//ALIAS fn aliases_work_in_expressions_and_patterns() {
//ALIAS     assert!(matches!(Batch::from_bytes(vec![0].into()), Err(MalformedBatch)));
//ALIAS     assert!(matches!(Outcome::Stays(Stays::NoneFit), Outcome::Stays(Stays::NobodyFit)));
//ALIAS     assert_eq!(Room::default(), Room::Ample);
//ALIAS     assert!(Extent::default().covers(Extent::default()));
//ALIAS }
