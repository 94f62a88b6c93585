//! Fuzzes the payload of a peer's frame: a protocol message, and the commands in it.

use std::collections::HashMap;
use std::mem::discriminant;

use bytes::Bytes;
use paxos::Value;
use paxos::wire::{Envelope, Message};
use stage::{Cluster, Step};
use storage::machine::{Command, Compare, CompareResult, CompareTarget, DeleteRange, LogCommand, Op, Put, Range, Txn};

/// Messages of the same kind and length are similar, so only this many of them become seeds.
const SEEDS_PER_SHAPE: usize = 2;
/// The maximum size of a seed. The fuzzer derives its maximum input length from the longest seed, and long inputs are
/// slow.
const MAX_SEED_BYTES: usize = 4000;

/// Runs one input, as a message and as a command.
///
/// # Panics
/// If an accepted value changes when it is encoded and decoded again.
pub fn run(input: &[u8]) {
    let bytes = Bytes::copy_from_slice(input);
    check_command(&bytes);
    let Ok(envelope) = Envelope::decode(bytes) else { return };
    // Encoding a relayed proposal may omit payloads (N9), so the check compares the second encoding with the first, and
    // not with the input.
    let encoded = envelope.encode();
    let again = Envelope::decode(encoded.clone()).expect("an encoded message decodes");
    assert_eq!(again.encode(), encoded);
    match &envelope.message {
        Message::Relay(_) => return,
        Message::Accept(accept) => {
            if let Value::Commands(batch) = &accept.value {
                assert_eq!(batch.iter().count(), batch.len());
            }
        }
        _ => {}
    }
    assert_eq!(again, envelope);
}

fn check_command(payload: &Bytes) {
    if let Ok(command) = LogCommand::decode(payload) {
        assert_eq!(LogCommand::decode(&command.encode()), Ok(command));
    }
}

/// Returns the seed corpus: the messages that replicas send in the test scripts of `paxos`, and some commands.
///
/// # Panics
/// If a script fails.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let (mut seeds, mut shapes) = (Vec::new(), HashMap::new());
    let mut scripts = super::test_files("paxos/tests/scripts");
    scripts.sort();
    let mut clusters = Vec::new();
    for command in scripts
        .iter()
        .flat_map(|script| script.lines())
        .filter_map(|line| line.strip_prefix("> "))
    {
        match (command.strip_prefix("cluster "), clusters.last_mut()) {
            (Some(setup), _) => clusters.push(Cluster::new(setup.parse().expect("a valid setup"))),
            (None, Some(cluster)) => assert!(cluster.play(command).is_ok(), "{command}"),
            (None, None) => panic!("a script begins with `cluster`"),
        }
    }
    for (_, step) in clusters.iter().flat_map(|cluster| &cluster.steps) {
        if let Step::Sent(envelope) | Step::Received(envelope) = step {
            let bytes = envelope.encode();
            let count = shapes
                .entry((discriminant(&envelope.message), bytes.len()))
                .or_insert(0);
            *count += 1;
            if *count <= SEEDS_PER_SHAPE && bytes.len() <= MAX_SEED_BYTES {
                seeds.push(bytes.to_vec());
            }
        }
    }
    seeds.extend(commands().map(|command| command.encode().to_vec()));
    seeds
}

fn commands() -> [Command; 3] {
    let put = Put {
        key: "k".into(),
        value: "v".into(),
        ..Put::default()
    };
    let txn = Txn {
        compare: vec![Compare {
            result: CompareResult::NotEqual,
            target: CompareTarget::Value("v".into()),
            key: "k".into(),
            range_end: "\0".into(),
        }],
        success: vec![Op::Put(put.clone()), Op::Range(Range::default())],
        failure: vec![Op::DeleteRange(DeleteRange::default()), Op::Txn(Txn::default())],
    };
    [
        Command::Put(put),
        Command::Txn(txn),
        Command::DeleteRange(DeleteRange::default()),
    ]
}
