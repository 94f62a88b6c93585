//! Code that uses the names of earlier releases still compiles.

#![allow(deprecated, unused_imports, reason = "this test only names the old items")]

use storage::tables::{MemorySnapshot, MemoryTables};

mod root {
    use storage::{Content, Found, Leftover, Looked, Survivor, SurvivorError, Verdict};
}

mod journal {
    use storage::journal::{Hooks, JournalFindings};
}

mod machine {
    use storage::machine::{
        Applied, Content, Copied, Extent, Found, FoundKeyspace, Founding, Guarded, Hash, Hearing, Indispensable,
        Inventory, KeyCount, LeaseNews, Leave, LeaveChange, LeaveKind, Leaves, Leftovers, Limits, Machine, Objection,
        Origin, Outcome, Place, Progress, Reads, Round, Sighting, StateFindings, Stretch, Stride, Summary, Surveyor,
        Sweeper, Swept, Switch, Undecodable, Version, Wanted, is_governance,
    };
}

mod auth {
    use storage::machine::auth::{Auth, Keys, Seal};
}

mod watch {
    use storage::machine::watch::{
        Bounds, Closed, Counts, Delivery, Event, Events, Hub, Letter, Pass, Refusal, Request, Roll, Told, Wants,
    };
}

mod snapshot {
    use storage::snapshot::{
        Composer, Header, Joiner, LONGEST_PIECE, Origin, PIECE_BYTES, Piece, Slicer, Source, Staging, Summary, TakeRow,
        Taken, Verifier,
    };
}

mod step {
    use storage::step::{Step, watch};
}

mod tables {
    use storage::tables::{Caching, Finder, Frozen, FrozenMemory, FrozenRocks, LOCAL, SUFFIX, Source, Step, Stored};
}

/// A glob import compiles only if the old name is the enum itself, and not a type alias.
mod variants {
    use storage::machine::watch::{Closed::*, Refusal::*, Told::*};
    use storage::machine::{
        Content::*, Indispensable::*, LeaseNews::*, LeaveChange::*, LeaveKind::*, Objection::*, Outcome::*, Place::*,
        Reads::*, Switch::*, Undecodable::*,
    };
    use storage::step::Step::*;
    use storage::tables::{Caching::*, Step::*};
    use storage::{Content::*, Found::*, SurvivorError::*, Verdict::*};
}

#[test]
fn old_methods_exist() {
    let _ = storage::journal::Journal::recall_applied;
    let _ = storage::journal::JournalFindings::reaches;
    let _ = storage::journal::Journal::rest;
    let _ = storage::journal::Journal::recover_beside;
    let _ = storage::Store::found;
    let _ = storage::Store::condemn_state;
    let _ = storage::Store::is_state_condemned;
    let _ = storage::Store::condemn_journal;
    let _ = storage::Survivor::is_whole;
    let _ = storage::snapshot::RocksSink::founding;
    let _ = storage::snapshot::Source::<MemorySnapshot>::for_a_file;
    let _ = storage::machine::Hearing::hears;
    let _ = storage::machine::Leaves::needs_judging;
    let _ = storage::machine::Leaves::judge;
    let _ = storage::machine::Leaves::come_back;
    let _ = storage::machine::Reader::<MemoryTables>::leaves;
    let _ = storage::machine::Command::adds;
    let _ = storage::machine::Machine::<MemoryTables>::found;
    let _ = storage::machine::Machine::<MemoryTables>::sweeper;
    let _ = storage::machine::Mirror::has_outlived;
    let _ = storage::machine::Reader::<MemoryTables>::copied;
    let _ = storage::machine::Reader::<MemoryTables>::examine;
    let _ = storage::machine::Keyspace::following;
    let _ = storage::machine::Keyspace::place;
    let _ = storage::machine::Machine::<MemoryTables>::lease_news;
    let _ = storage::machine::Reader::<MemoryTables>::is_surveyed;
    let _ = storage::machine::Reader::<MemoryTables>::swept;
    let _ = storage::machine::Reader::<MemoryTables>::sound;
    let _ = storage::machine::Sweeper::<MemoryTables>::surveyor;
    let _ = storage::machine::watch::Hub::<MemoryTables>::on_room;
    let _ = storage::machine::watch::Hub::<MemoryTables>::next_pass;
    let _ = storage::machine::watch::Hub::<MemoryTables>::passed;
    let _ = storage::machine::watch::Hub::<MemoryTables>::leave;
    let _ = storage::machine::watch::Hub::<MemoryTables>::take_over;
    let _ = |hub: &storage::machine::watch::Hub<MemoryTables>| hub.on_news(|| {});
    let _ = storage::machine::watch::Hub::<MemoryTables>::dismiss;
    let _ = storage::machine::watch::Hub::<MemoryTables>::ask_progress;
    let _ = storage::machine::watch::Hub::<MemoryTables>::remind;
    let _ = storage::machine::watch::Hub::<MemoryTables>::hear;
    let _ = storage::snapshot::RocksSink::without;
}

#[test]
fn old_names_work_with_variants_fields_and_traits() {
    use storage::machine::slip::Slip;
    use storage::machine::{FoundKeyspace, Leaves, Machine, Place, Stride};
    use storage::tables::{Frozen, Step, TableBatch, Tables};

    let dir = tempfile::tempdir().expect("a temporary directory");
    assert_eq!(storage::Store::found(dir.path()), storage::Found::Nothing);
    let _ = (
        Place::FolderLost,
        Slip::FolderForgotten,
        FoundKeyspace::default().folder,
    );

    let tables = MemoryTables::new();
    let mut batch = tables.batch(0);
    batch.put(b"i/key", b"value");
    tables.write(batch).expect("memory does not fail");
    let mut rows = 0;
    let mut count = |_: &[u8], _: &[u8]| {
        rows += 1;
        Step::Next
    };
    let snapshot: <MemoryTables as Tables>::Frozen<'_> = tables.freeze();
    Frozen::scan(&snapshot, b"", None, &mut count).expect("memory does not fail");
    tables
        .scan_through(b"", None, &mut count)
        .expect("memory does not fail");
    assert_eq!(rows, 2);

    let machine = Machine::open(tables, 0).expect("valid tables");
    assert_eq!(*machine.reader().leaves(), Leaves::default());
    assert_eq!(
        machine.sweeper().expect("memory does not fail").step(Stride::default()),
        Ok(None)
    );
}

#[test]
fn the_old_decoders_and_replies_behave_as_released() {
    use storage::machine::{
        Command, CommandDecodeError, GoalCommand, HASH_COMMAND, PolicyCommand, Reply, StateMachine,
    };
    let policy = PolicyCommand::RequireClientCa.encode();
    assert_eq!(PolicyCommand::decode(&policy), Some(PolicyCommand::RequireClientCa));
    assert_eq!(GoalCommand::decode(&policy), None);
    assert_eq!(Command::decode(&policy), Err(CommandDecodeError::Malformed));
    let commands = [(1, policy), (2, HASH_COMMAND.into())].map(|(sequence, payload)| {
        let (origin, boot) = (quorum::NodeId(1), 1);
        let id = paxos::CommandId { origin, boot, sequence };
        paxos::Command { id, payload }
    });
    let entry = paxos::Entry {
        slot: paxos::Slot(1),
        value: paxos::Value::Commands(paxos::Batch::pack(&commands)),
    };
    let mut machine = StateMachine::open(storage::tables::MemoryTables::new(), 0).unwrap();
    let mut replies = Vec::new();
    machine
        .apply([&entry], |_| true, |_, applied| replies.push(applied.result.unwrap()))
        .unwrap();
    assert_eq!(replies, [Reply::Leave { changed: true }, Reply::Keyspace(None)]);
    assert!(PolicyCommand::took_effect(&replies[0]));
}

#[test]
fn the_old_journal_interface_releases_the_messages_of_a_write() {
    use storage::journal::{Journal, JournalHooks};

    use crate::common::{identity, voted, write};
    let dir = tempfile::tempdir().unwrap();
    let (sender, released) = std::sync::mpsc::sync_channel(1);
    let hooks = JournalHooks {
        release: Box::new(move |envelopes| sender.send(envelopes).unwrap()),
        persisted: Box::new(drop),
        failed: Box::new(drop),
    };
    Journal::create(dir.path(), &identity()).unwrap();
    let journal = Journal::open(dir.path(), &identity(), Default::default(), hooks, &Default::default()).unwrap();
    let write = paxos::Write::from(write(1, vec![voted(1, 1)]));
    journal.submit(vec![write.clone()]).unwrap();
    assert_eq!(
        released.recv_timeout(std::time::Duration::from_secs(60)),
        Ok(write.then)
    );
}
