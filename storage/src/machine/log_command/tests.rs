//! The bytes of every kind of command. They are in released logs and archives, so they must never change.

use quorum::NodeId;

use super::*;
use crate::machine::auth::AuthChange;
use crate::machine::{
    Alarm, AlarmChange, Compact, CopyChange, CopyStep, DeleteRange, LeaseExpire, LeaseGrant, LeaseRevoke, LeaseTerm,
    PermitChange, Put, RollbackStep, Txn,
};

#[track_caller]
fn check(command: LogCommand, bytes: &[u8]) {
    assert_eq!(command.encode(), bytes);
    assert_eq!(LogCommand::decode(&bytes.to_vec().into()), Ok(command.clone()));
    for invalid in [[bytes, &[0]].concat(), bytes[..bytes.len() - 1].to_vec()] {
        assert_eq!(LogCommand::decode(&invalid.into()), Err(CommandDecodeError::Malformed));
    }
    for format in (0..=FORMAT).filter(|format| *format != bytes[0]) {
        let other = [&[format], &bytes[1..]].concat();
        assert_ne!(LogCommand::decode(&other.into()), Ok(command.clone()));
    }
}

#[test]
fn store_commands_keep_their_bytes() {
    let check = |command, bytes: &[u8]| check(LogCommand::Store(command), bytes);
    let put = Put {
        key: "k".into(),
        value: "v".into(),
        ..Put::default()
    };
    check(Command::Put(put), &[1, 0, 1, b'k', 1, b'v', 0, 0, 0, 0]);
    check(Command::DeleteRange(DeleteRange::default()), &[1, 1, 0, 0, 0]);
    check(Command::Txn(Txn::default()), &[1, 2, 0, 0, 0]);
    check(Command::Compact(Compact { revision: 5 }), &[2, 3, 10]);
    check(Command::LeaseGrant(LeaseGrant { id: 1, ttl: 2 }), &[3, 4, 2, 4]);
    check(Command::LeaseRevoke(LeaseRevoke { id: 7 }), &[3, 5, 14]);
    let (term, leases) = (LeaseTerm { round: 4, leader: 2 }, vec![(3, 9)]);
    check(
        Command::LeaseExpire(LeaseExpire { term, leases }),
        &[3, 6, 4, 2, 1, 6, 9],
    );
    check(Command::LeaseTerm(term), &[3, 7, 4, 2]);
    check(Command::Auth(AuthChange::Disable), &[3, 8, 1]);
    let guarded = |payload| Command::Guarded(GuardedCommand { auth: 7, payload });
    check(guarded(vec![2, 3, 10].into()), &[3, 9, 7, 3, 2, 3, 10]);
    check(guarded(vec![4, 11, 4, 6].into()), &[4, 9, 7, 4, 4, 11, 4, 6]);
    let (raise, alarm, member) = (true, Alarm::NoSpace, 2);
    check(Command::Alarm(AlarmChange { raise, alarm, member }), &[3, 10, 1, 0, 2]);
    check(Command::Keyspace(KeyspaceChange::Purge { number: 6 }), &[4, 11, 4, 6]);
    check(Command::Keyspace(KeyspaceChange::Limit(None)), &[5, 11, 9, 0]);
    let step = CopyStep::Leases(Vec::new());
    check(Command::Copy(CopyChange { source: 7, step }), &[5, 12, 7, 2, 0]);
    let (node, granted) = (NodeId(2), 3);
    check(Command::Leave(PermitChange::End { node, granted }), &[5, 13, 1, 2, 3]);
}

#[test]
fn administrative_commands_keep_their_bytes() {
    let (number, node) = (5, NodeId(2));
    check(LogCommand::Goal(GoalCommand::End), &[6, 0x7f, 1]);
    let (version, epoch) = (3, quorum::Epoch(4));
    let settle = PlacementCommand::Settle { number, version, epoch };
    check(LogCommand::Placement(settle), &[6, 0x7e, 2, 5, 3, 4]);
    let (source, step) = (9, RollbackStep::Close);
    let close = RollbackCommand { number, source, step };
    check(LogCommand::Rollback(close), &[7, 0x7f, 5, 9, 3]);
    let purge = DeletionCommand::Purge { number, at: 8 };
    check(LogCommand::Deletion(purge), &[7, 0x7e, 1, 5, 8]);
    check(LogCommand::Access(AccessCommand::AllowNode { node }), &[7, 0x7d, 3, 2]);
    check(LogCommand::Policy(PolicyCommand::DropClientCa), &[8, 0x7f, 2]);
    check(LogCommand::Recovery(RecoveryCommand::NoLoss), &[8, 0x7e, 0]);
    let skip = RecoveryCommand::SkipRevisions { count: 3 };
    check(LogCommand::Recovery(skip), &[9, 0x7e, 2, 6]);
    check(LogCommand::Hash, b"\0hash");
}

#[test]
fn decoding_does_not_copy_the_value_of_a_put() {
    for lease in [0, 1] {
        let put = Put {
            value: "value".into(),
            lease,
            ..Put::default()
        };
        let payload = Command::Put(put).encode();
        let Ok(LogCommand::Store(Command::Put(put))) = LogCommand::decode(&payload) else {
            panic!("it is a put");
        };
        assert!(payload.as_ptr_range().contains(&put.value.as_ptr()));
    }
}
