//! Checks that code which uses the names of earlier releases still compiles and works.

#![allow(deprecated, unused_imports, reason = "the old names are the subject of this test")]

use paxos::extension::{Endorse, Extension};
use paxos::message::{self, MemberId, Message, Relay, Urgency as _};
use paxos::{
    Abandoned, Address, Batch, Change, Configurations, Doubt, Echo, Extent, Inquirer, LeaseOptions, Left,
    LendingOptions, LendingStatus, Lessor, LetGo, Logged, MUTABLE, MalformedBatch, Moment, Objection, Outcome, Path,
    Pieces, Pulse, Question, Recovered, Refusal, Release, Renewal, RequestId, Room, ServedBy, Standing, Stays, Unlent,
    Urgency, Waivers, Wake, heeds_expiry,
};
use quorum::{Incarnation, NodeId};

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

#[test]
fn an_unknown_or_malformed_extension_is_ignored() {
    let leader = MemberId {
        node: NodeId(1),
        incarnation: Incarnation(1),
    };
    let extension = Extension::Endorse(Endorse {
        leader,
        boot: 2,
        batch: 3,
    });
    let Message::Told(told) = extension.to_message() else {
        panic!("older builds ignore only a response");
    };
    let decode = |told| Extension::of(&Message::Told(told));
    assert_eq!(decode(told.clone()), Some(extension));
    assert_eq!(
        decode(message::Told {
            number: 99,
            ..told.clone()
        }),
        None
    );
    assert_eq!(
        decode(message::Told {
            boot: 1,
            ..told.clone()
        }),
        None
    );
    let result = told.result.clone().map(|fields| fields.slice(1..));
    assert_eq!(decode(message::Told { result, ..told }), None);
}

#[test]
fn the_old_envelope_converts_every_message_without_loss() {
    for (bytes, description) in crate::released_messages::released() {
        let old = paxos::Envelope::decode(bytes.clone()).expect(description);
        assert_eq!(old.encode(), bytes, "{description}");
        assert_eq!(Ok(old.into()), paxos::wire::Envelope::decode(bytes));
    }
}

#[test]
fn a_driver_with_the_old_inputs_and_outputs_commits_a_command() {
    use paxos::{Input, Output, Replica, Time, Value};
    let mut replica = Replica::new(crate::reports::options(), Recovered::default(), 1, Time::ZERO);
    for (id, payload) in [(RequestId(1), "cancelled"), (RequestId(2), "kept")] {
        let (payload, deadline) = (payload.into(), Time::NEVER);
        replica.step(Time::ZERO, Input::Propose { id, payload, deadline });
    }
    replica.cancel(Time::ZERO, &[RequestId(1)]);
    let mut applied = Vec::new();
    for now in (0..100).map(|tick| Time(tick * 10_000_000)) {
        replica.step(now, Input::Tick);
        while let Some(output) = replica.next_output() {
            match output {
                Output::Write(write) => {
                    for envelope in write.then {
                        replica.step(now, Input::Receive(envelope));
                    }
                    replica.step(now, Input::Persisted(write.id));
                }
                Output::Apply(entry) => {
                    replica.step(now, Input::Applied(entry.slot));
                    if let Value::Commands(batch) = entry.value {
                        applied.extend(batch.iter().map(|command| command.payload));
                    }
                }
                _ => {}
            }
        }
    }
    assert_eq!(applied, ["kept"]);
}
