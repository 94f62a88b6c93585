//! Checks that every encoded value decodes to itself, and that invalid bytes cause an error, never a panic or a partial
//! result.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use paxos::wire::{Envelope, Message};
use paxos::{
    AckTiming, Ballot, Batch, ChangeRejection, ClusterId, CodecError, Command, CommandId, ConfigChange, Configurations,
    DiskWatermark, HeartbeatTiming, JournalEntry, LeaseRelease, MemberId, ProcessTime, RejectionReason, RiskWaivers,
    Slot, SnapshotId, Time, Value, Vote, message,
};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Proposal, Role};

fn slot() -> impl Strategy<Value = Slot> {
    any::<u64>().prop_map(Slot)
}

fn ballot() -> impl Strategy<Value = Ballot> {
    (any::<u64>(), any::<u64>()).prop_map(|(round, leader)| Ballot {
        round,
        leader: NodeId(leader),
    })
}

fn command() -> impl Strategy<Value = Command> {
    let payload = prop::collection::vec(any::<u8>(), 0..40);
    (any::<[u64; 3]>(), payload).prop_map(|([origin, boot, sequence], payload)| Command {
        id: CommandId {
            origin: NodeId(origin),
            boot,
            sequence,
        },
        payload: payload.into(),
    })
}

fn commands() -> impl Strategy<Value = Vec<Command>> {
    prop::collection::vec(command(), 0..6)
}

const SYSTEMS: [&str; 4] = ["majority", "counts 4/2", "grid 2x2 columns/rows", "zones 2x1/3x1"];

fn configuration() -> impl Strategy<Value = Configuration> {
    let system = prop::sample::select(SYSTEMS.to_vec());
    (1..100_u64, 1..=65536_u32, any::<u64>(), system).prop_filter_map("not valid", |(epoch, alpha, life, system)| {
        let members = (1..=4)
            .map(|node| Member {
                node: NodeId(node),
                incarnation: Incarnation(1 + life % 5),
                name: format!("n{node}"),
                region: format!("r{node}"),
                zone: format!("z{node}"),
                address: format!("127.0.0.1:{}", 7000 + node),
                client_url: String::new(),
                role: Role::Voter,
            })
            .collect();
        let system = system.parse().ok()?;
        let (epoch, members) = (Epoch(epoch), members);
        Configuration::new(Proposal {
            epoch,
            alpha,
            system,
            members,
        })
        .ok()
    })
}

fn change() -> impl Strategy<Value = ConfigChange> {
    (any::<[u64; 3]>(), configuration()).prop_map(|([origin, boot, sequence], configuration)| ConfigChange {
        id: CommandId {
            origin: NodeId(origin),
            boot,
            sequence,
        },
        configuration,
    })
}

fn objection() -> impl Strategy<Value = ChangeRejection> {
    let (number, counts) = (any::<u64>(), any::<[u8; 2]>());
    (0..8, number, counts).prop_map(|(kind, number, [caught_up, voters])| match kind {
        0 => ChangeRejection::Epoch { newest: Epoch(number) },
        1 => ChangeRejection::Pending { from: Slot(number) },
        2 => ChangeRejection::Alpha { alpha: number },
        3 => ChangeRejection::EarlierLife { node: NodeId(number) },
        4 => ChangeRejection::Unsettled { newest: Epoch(number) },
        5 => ChangeRejection::Behind { caught_up, voters },
        6 => ChangeRejection::OneDisk { node: NodeId(number) },
        _ => ChangeRejection::OneZone { node: NodeId(number) },
    })
}

fn value() -> impl Strategy<Value = Value> {
    prop_oneof![
        1 => Just(Value::Noop),
        6 => commands().prop_map(|commands| Value::Commands(Batch::pack(&commands))),
        2 => change().prop_map(|change| Value::Reconfigure(Box::new(change))),
    ]
}

fn vote() -> impl Strategy<Value = Vote> {
    (slot(), ballot(), value()).prop_map(|(slot, ballot, value)| Vote { slot, ballot, value })
}

fn refusal() -> impl Strategy<Value = RejectionReason> {
    use RejectionReason::{NoLeader, NoQuorum, NoSpace, NotLeader, Overloaded, TooLarge};
    prop_oneof![
        6 => prop::sample::select(vec![NoLeader, NoQuorum, NotLeader, Overloaded, TooLarge, NoSpace]),
        2 => objection().prop_map(RejectionReason::Change),
    ]
}

/// Generates the messages of phase 1 and phase 2, and those that announce chosen values.
fn log_message() -> impl Strategy<Value = Message> {
    let votes = prop::collection::vec(vote(), 0..4);
    let promise = (ballot(), slot(), prop::option::of(slot()), votes, slot(), slot());
    prop_oneof![
        (ballot(), slot(), prop::option::of(release()), watermark()).prop_map(|(ballot, from, release, remembered)| {
            Message::Prepare(message::Prepare {
                remembered,
                ballot,
                from,
                release,
            })
        }),
        promise.prop_map(
            |(ballot, from, to, votes, chosen, trimmed)| Message::Promise(message::Promise {
                ballot,
                from,
                to,
                votes,
                chosen,
                trimmed
            })
        ),
        (ballot(), slot(), value(), slot()).prop_map(|(ballot, slot, value, chosen)| Message::Accept(
            message::Accept {
                ballot,
                slot,
                value,
                chosen
            }
        )),
        (ballot(), slot()).prop_map(|(ballot, slot)| Message::Accepted(message::Accepted { ballot, slot })),
        (ballot(), ballot()).prop_map(|(ballot, promised)| Message::Reject(message::Reject { ballot, promised })),
        (ballot(), slot()).prop_map(|(ballot, chosen)| Message::Decided(message::Decided { ballot, chosen })),
        (ballot(), slot()).prop_map(|(ballot, chosen)| Message::Commit(message::Commit { ballot, chosen })),
        (slot(), slot()).prop_map(|(from, to)| Message::Fetch(message::Fetch { from, to })),
        (slot(), prop::collection::vec(value(), 0..4), slot())
            .prop_map(|(from, values, chosen)| Message::Chosen(message::Chosen { from, values, chosen })),
        slot().prop_map(|trimmed| Message::Trimmed(message::Trimmed { trimmed })),
        snapshot_message(),
    ]
}

/// Generates the messages of snapshot transfer.
fn snapshot_message() -> impl Strategy<Value = Message> {
    let snapshot = || (slot(), any::<u64>()).prop_map(|(slot, serial)| SnapshotId { slot, serial });
    let payload = prop::collection::vec(any::<u8>(), 0..64);
    let ask = (slot(), prop::option::of(snapshot()), any::<u64>(), any::<u64>());
    prop_oneof![
        ask.prop_map(
            |(least, snapshot, from, count)| Message::AskSnapshot(message::AskSnapshot {
                least,
                snapshot,
                from,
                count
            })
        ),
        (snapshot(), any::<u64>(), any::<bool>(), payload).prop_map(|(snapshot, number, last, payload)| {
            Message::SnapshotPiece(message::SnapshotPiece {
                snapshot,
                number,
                last,
                payload: payload.into(),
            })
        }),
        prop::option::of(snapshot()).prop_map(|snapshot| Message::SnapshotGone(message::SnapshotGone { snapshot })),
    ]
}

fn release() -> impl Strategy<Value = LeaseRelease> {
    (ballot(), any::<u64>()).prop_map(|(ballot, round)| LeaseRelease { ballot, round })
}

fn moment() -> impl Strategy<Value = ProcessTime> {
    any::<[u64; 2]>().prop_map(|[boot, at]| ProcessTime { boot, at: Time(at) })
}

fn pulse() -> impl Strategy<Value = HeartbeatTiming> {
    let span = any::<u64>().prop_map(Duration::from_nanos);
    let confirmed = any::<Option<u64>>().prop_map(|nanos| nanos.map(Duration::from_nanos));
    (any::<u64>(), span, confirmed, prop::option::of(moment())).prop_map(|(sent, lease, confirmed, heard)| {
        HeartbeatTiming {
            sent: Time(sent),
            lease,
            confirmed,
            heard,
        }
    })
}

fn member() -> impl Strategy<Value = MemberId> {
    any::<[u64; 2]>().prop_map(|[node, incarnation]| MemberId {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
    })
}

fn watermark() -> impl Strategy<Value = DiskWatermark> {
    (ballot(), slot()).prop_map(|(promised, chosen)| DiskWatermark { promised, chosen })
}

fn watermarks() -> impl Strategy<Value = (DiskWatermark, Vec<(MemberId, DiskWatermark)>)> {
    (watermark(), prop::collection::vec((member(), watermark()), 0..4))
}

fn echo() -> impl Strategy<Value = AckTiming> {
    (any::<u64>(), any::<bool>(), moment(), any::<Option<u32>>()).prop_map(|(sent, granted, heard, fit)| AckTiming {
        sent: Time(sent),
        granted,
        heard,
        fit,
    })
}

/// Generates the messages for leadership, client commands and reads.
fn other_message() -> impl Strategy<Value = Message> {
    let heartbeat = (
        ballot(),
        any::<u64>(),
        slot(),
        slot(),
        slot(),
        any::<bool>(),
        any::<u64>(),
        pulse(),
        watermarks(),
    );
    let sequences = prop::collection::vec(any::<u64>(), 0..6);
    let index = prop_oneof![slot().prop_map(Ok), refusal().prop_map(Err)];
    prop_oneof![
        (any::<u64>(), slot(), watermark()).prop_map(|(attempt, chosen, remembered)| Message::Canvass(
            message::Canvass {
                attempt,
                chosen,
                remembered
            }
        )),
        (any::<u64>(), any::<bool>(), ballot(), slot(), watermarks()).prop_map(
            |(attempt, granted, promised, chosen, (remembered, others))| {
                Message::CanvassReply(message::CanvassReply {
                    attempt,
                    granted,
                    promised,
                    chosen,
                    remembered,
                    others,
                })
            }
        ),
        heartbeat.prop_map(
            |(ballot, round, chosen, horizon, everywhere, healthy, oldest, pulse, (remembered, others))| {
                Message::Heartbeat(message::Heartbeat {
                    ballot,
                    round,
                    chosen,
                    horizon,
                    everywhere,
                    healthy,
                    oldest: Epoch(oldest),
                    pulse,
                    remembered,
                    others,
                })
            }
        ),
        (ballot(), any::<u64>(), slot(), slot(), watermark(), echo()).prop_map(
            |(ballot, round, chosen, flushed, watermark, echo)| {
                Message::HeartbeatAck(message::HeartbeatAck {
                    ballot,
                    round,
                    chosen,
                    flushed,
                    extent: watermark,
                    echo,
                })
            }
        ),
        (ballot(), any::<u64>(), change(), any::<[bool; 3]>()).prop_map(
            |(ballot, number, change, [behind, one_disk, one_zone])| Message::ForwardChange(message::ForwardChange {
                ballot,
                number,
                change,
                waivers: RiskWaivers {
                    behind,
                    one_disk,
                    one_zone
                }
            })
        ),
        (
            prop::collection::vec(member(), 1..4),
            any::<u64>(),
            ballot(),
            slot(),
            prop::option::of((slot(), value())),
            prop::collection::vec(member(), 0..3),
        )
            .prop_map(
                |(members, epoch, ballot, chosen, proposal, witnesses)| Message::Relay(message::Relay {
                    from: members[0],
                    epoch: Epoch(epoch),
                    to: members[1..].to_vec(),
                    ballot,
                    chosen,
                    proposal,
                    witnesses,
                    named: None,
                })
            ),
        any::<u64>().prop_map(|epoch| Message::Retired(message::Retired { epoch: Epoch(epoch) })),
        (release(), slot()).prop_map(|(release, chosen)| Message::HandOver(message::HandOver { release, chosen })),
        (ballot(), any::<u64>(), commands()).prop_map(|(ballot, number, commands)| Message::Forward(
            message::Forward {
                ballot,
                number,
                commands
            }
        )),
        (ballot(), any::<u64>(), refusal(), sequences).prop_map(|(ballot, boot, reason, sequences)| {
            Message::ForwardRefused(message::ForwardRefused {
                ballot,
                boot,
                reason,
                sequences,
            })
        }),
        any::<[u64; 2]>().prop_map(|[boot, batch]| Message::ReadIndex(message::ReadIndex { boot, batch })),
        (any::<[u64; 2]>(), index).prop_map(|([boot, batch], result)| Message::ReadIndexReply(
            message::ReadIndexReply { boot, batch, result }
        )),
        (moment(), any::<[u64; 2]>()).prop_map(|(since, [span, prefix])| Message::ReadLease(message::ReadLease {
            since,
            span: Duration::from_nanos(span),
            prefix: Slot(prefix)
        })),
        (any::<[u64; 2]>(), any::<Vec<u8>>()).prop_map(|([boot, number], question)| Message::Ask(message::Ask {
            boot,
            number,
            question: question.into()
        })),
        (
            any::<[u64; 2]>(),
            prop_oneof![
                any::<Vec<u8>>().prop_map(|answer| Ok(answer.into())),
                refusal().prop_map(Err)
            ]
        )
            .prop_map(|([boot, number], result)| Message::Told(message::Told { boot, number, result })),
    ]
}

fn envelope() -> impl Strategy<Value = Envelope> {
    let numbers = any::<[u64; 2]>();
    let message = prop_oneof![log_message(), other_message()];
    (member(), member(), numbers, message).prop_map(|(from, to, [cluster, epoch], message)| Envelope {
        cluster: ClusterId(cluster),
        from,
        to,
        epoch: Epoch(epoch),
        message,
    })
}

fn logged() -> impl Strategy<Value = JournalEntry> {
    prop_oneof![
        (ballot(), value()).prop_map(|(ballot, value)| JournalEntry::Voted(ballot, value)),
        value().prop_map(JournalEntry::Learned),
    ]
}

fn extended(bytes: &Bytes, more: &[u8]) -> Bytes {
    let mut long = BytesMut::from(&bytes[..]);
    long.put_slice(more);
    long.freeze()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn an_envelope_survives_the_wire(envelope in envelope()) {
        prop_assert_eq!(Envelope::decode(envelope.encode()), Ok(envelope));
    }

    #[test]
    fn a_journal_entry_survives_the_disk(logged in logged()) {
        prop_assert_eq!(JournalEntry::decode(logged.encode()), Ok(logged));
    }

    #[test]
    fn a_batch_survives_and_keeps_its_order(commands in commands()) {
        let batch = Batch::pack(&commands);
        prop_assert_eq!(batch.len(), commands.len());
        prop_assert_eq!(batch.as_bytes().len(), commands.iter().map(Command::encoded_len).sum::<usize>());
        let again = Batch::from_bytes(batch.as_bytes().clone()).expect("what was packed is whole");
        prop_assert_eq!(&again, &batch);
        prop_assert_eq!(again.iter().collect::<Vec<_>>(), commands);
    }

    #[test]
    fn truncated_input_is_rejected(envelope in envelope(), logged in logged(), at in any::<prop::sample::Index>()) {
        let (wire, disk) = (envelope.encode(), logged.encode());
        prop_assert!(Envelope::decode(wire.slice(..at.index(wire.len()))).is_err());
        prop_assert!(JournalEntry::decode(disk.slice(..at.index(disk.len()))).is_err());
    }

    #[test]
    fn trailing_bytes_are_rejected(
        envelope in envelope(),
        logged in logged(),
        more in prop::collection::vec(any::<u8>(), 1..40),
    ) {
        prop_assert_eq!(Envelope::decode(extended(&envelope.encode(), &more)), Err(CodecError::Long));
        prop_assert_eq!(JournalEntry::decode(extended(&logged.encode(), &more)), Err(CodecError::Long));
    }

    #[test]
    fn a_cut_batch_is_whole_only_between_commands(commands in commands(), at in any::<prop::sample::Index>()) {
        let batch = Batch::pack(&commands);
        let at = at.index(batch.as_bytes().len() + 1);
        let ends: Vec<usize> = (0..=commands.len())
            .map(|count| commands[..count].iter().map(Command::encoded_len).sum())
            .collect();
        let cut = Batch::from_bytes(batch.as_bytes().slice(..at));
        prop_assert_eq!(cut.is_ok(), ends.contains(&at));
    }

    #[test]
    fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let bytes = Bytes::from(bytes);
        // Any input that decodes must encode to the same bytes.
        if let Ok(envelope) = Envelope::decode(bytes.clone()) {
            prop_assert_eq!(envelope.encode(), bytes.clone());
        }
        if let Ok(logged) = JournalEntry::decode(bytes.clone()) {
            prop_assert_eq!(logged.encode(), bytes.clone());
        }
        if let Ok(batch) = Batch::from_bytes(bytes.clone()) {
            prop_assert_eq!(batch.iter().map(|command| command.encoded_len()).sum::<usize>(), bytes.len());
        }
    }

    #[test]
    fn a_flipped_byte_is_an_error_or_another_message(
        envelope in envelope(),
        at in any::<prop::sample::Index>(),
        flip in 1..=255_u8,
    ) {
        let mut bytes = BytesMut::from(&envelope.encode()[..]);
        let at = at.index(bytes.len());
        bytes[at] ^= flip;
        prop_assert_ne!(Envelope::decode(bytes.freeze()), Ok(envelope));
    }
}

/// A quorum system is encoded as text, where random flips rarely produce another spelling of the same system.
#[test]
fn no_flipped_byte_leaves_a_quorum_system_unchanged() {
    for text in SYSTEMS {
        let system: quorum::SystemSpec = text.parse().expect("a quorum system");
        let encoded = postcard::to_vec(&system).expect("plain data");
        for (at, flip) in (0..encoded.len()).flat_map(|at| (0..=255).map(move |flip| (at, flip))) {
            let mut bytes = encoded.clone();
            bytes[at] ^= flip;
            let is_same = postcard::take_from_bytes(&bytes) == Ok((system.clone(), &[][..]));
            assert_eq!(is_same, flip == 0, "{:?}", String::from_utf8_lossy(&bytes));
        }
    }
}

/// Trailing bytes are also rejected inside a value: a configuration must fill its declared length.
#[test]
fn trailing_bytes_in_a_configuration_are_rejected() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let configuration = configuration().new_tree(&mut runner).expect("some are valid").current();
    let id = CommandId {
        origin: NodeId(1),
        boot: 2,
        sequence: 3,
    };
    let change = ConfigChange { id, configuration };
    let whole = JournalEntry::Learned(Value::Reconfigure(Box::new(change))).encode();
    // Two tags, then the sender, then the length, then the configuration.
    let length = u32::from_le_bytes(whole[26..30].try_into().expect("four bytes"));
    let mut long = BytesMut::from(&whole[..26]);
    long.put_u32_le(length + 1);
    long.put_slice(&whole[30..]);
    long.put_u8(0);
    assert_eq!(JournalEntry::decode(long.freeze()), Err(CodecError::Long));
}

/// Encoded configurations round-trip, and inconsistent or truncated ones are rejected.
#[test]
fn configurations_that_do_not_follow_each_other_are_refused() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let first = configuration().new_tree(&mut runner).expect("some are valid").current();
    let renumbered = |epoch: u64| {
        let proposal = Proposal {
            epoch: Epoch(epoch),
            ..first.proposal().clone()
        };
        Configuration::new(proposal).expect("only its number differs")
    };
    let (epoch, alpha) = (first.epoch().0, first.alpha());
    let id = CommandId {
        origin: NodeId(1),
        boot: 2,
        sequence: 3,
    };
    let mut both = Configurations::new(first.clone());
    let change = ConfigChange {
        id,
        configuration: renumbered(epoch + 1),
    };
    assert_eq!(both.apply_change(Slot(5), &change), Ok(Slot(5 + alpha)));
    assert_eq!(Configurations::decode(both.encode()), Ok(both.clone()));
    let strange = [
        vec![],
        vec![(Slot(1), renumbered(epoch)), (Slot(9), renumbered(epoch + 2))],
        vec![(Slot(9), renumbered(epoch)), (Slot(9), renumbered(epoch + 1))],
    ];
    for entries in strange {
        assert_eq!(Configurations::from_entries(entries), None);
    }
    for cut in 0..both.encode().len() {
        assert!(
            Configurations::decode(both.encode().slice(..cut)).is_err(),
            "{cut} bytes"
        );
    }
}

/// A corrupt length must not make the decoder allocate that much.
#[test]
fn a_list_longer_than_its_bytes_is_refused_at_once() {
    let mut bytes = BytesMut::new();
    bytes.put_bytes(0, 6 * 8);
    bytes.put_u8(17);
    bytes.put_u64_le(1);
    bytes.put_u32_le(u32::MAX);
    assert_eq!(Envelope::decode(bytes.freeze()), Err(CodecError::Short));
}
