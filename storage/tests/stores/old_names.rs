//ALIAS //! Code that uses the names of earlier releases still compiles.

//ALIAS #![allow(deprecated, unused_imports, reason = "this test only names the old items")]

//ALIAS use storage::tables::{MemorySnapshot, MemoryTables};

//ALIAS mod root {
//ALIAS     use storage::{Content, Found, Leftover, Looked, Survivor, SurvivorError, Verdict};
//ALIAS }

//ALIAS mod journal {
//ALIAS     use storage::journal::{Hooks, JournalFindings};
//ALIAS }

//ALIAS mod machine {
//ALIAS     use storage::machine::{
//ALIAS         Applied, Content, Copied, Extent, Found, FoundKeyspace, Founding, Guarded, Hash, Hearing, Indispensable,
//ALIAS         Inventory, KeyCount, LeaseNews, Leave, LeaveChange, LeaveKind, Leaves, Leftovers, Limits, Machine, Objection,
//ALIAS         Origin, Outcome, Place, Progress, Reads, Round, Sighting, StateFindings, Stretch, Stride, Summary, Surveyor,
//ALIAS         Sweeper, Swept, Switch, Undecodable, Version, Wanted, is_governance,
//ALIAS     };
//ALIAS }

//ALIAS mod auth {
//ALIAS     use storage::machine::auth::{Auth, Keys, Seal};
//ALIAS }

//ALIAS mod watch {
//ALIAS     use storage::machine::watch::{
//ALIAS         Bounds, Closed, Counts, Delivery, Event, Events, Hub, Letter, Pass, Refusal, Request, Roll, Told, Wants,
//ALIAS     };
//ALIAS }

//ALIAS mod snapshot {
//ALIAS     use storage::snapshot::{
//ALIAS         Composer, Header, Joiner, LONGEST_PIECE, Origin, Slicer, Source, Staging, Summary, TakeRow, Taken,
//ALIAS         Verifier,
//ALIAS     };
//ALIAS }

//ALIAS mod step {
//ALIAS     use storage::step::{Step, watch};
//ALIAS }

//ALIAS mod tables {
//ALIAS     use storage::tables::{Caching, Finder, Frozen, FrozenMemory, FrozenRocks, LOCAL, SUFFIX, Source, Step, Stored};
//ALIAS }

//ALIAS #[test]
//ALIAS fn old_methods_exist() {
//ALIAS     let _ = storage::journal::Journal::recall_applied;
//ALIAS     let _ = storage::journal::JournalFindings::reaches;
//ALIAS     let _ = storage::journal::Journal::rest;
//ALIAS     let _ = storage::journal::Journal::recover_beside;
//ALIAS     let _ = storage::Store::found;
//ALIAS     let _ = storage::Store::condemn_state;
//ALIAS     let _ = storage::Store::is_state_condemned;
//ALIAS     let _ = storage::Store::condemn_journal;
//ALIAS     let _ = storage::Survivor::is_whole;
//ALIAS     let _ = storage::snapshot::RocksSink::founding;
//ALIAS     let _ = storage::snapshot::Source::<MemorySnapshot>::for_a_file;
//ALIAS     let _ = storage::machine::Hearing::hears;
//ALIAS     let _ = storage::machine::Leaves::needs_judging;
//ALIAS     let _ = storage::machine::Leaves::judge;
//ALIAS     let _ = storage::machine::Leaves::come_back;
//ALIAS     let _ = storage::machine::Reader::<MemoryTables>::leaves;
//ALIAS     let _ = storage::machine::Command::adds;
//ALIAS     let _ = storage::machine::Machine::<MemoryTables>::found;
//ALIAS     let _ = storage::machine::Machine::<MemoryTables>::sweeper;
//ALIAS     let _ = storage::machine::Mirror::has_outlived;
//ALIAS     let _ = storage::machine::Reader::<MemoryTables>::copied;
//ALIAS     let _ = storage::machine::Reader::<MemoryTables>::examine;
//ALIAS     let _ = storage::machine::Keyspace::following;
//ALIAS     let _ = storage::machine::Keyspace::place;
//ALIAS     let _ = storage::machine::Machine::<MemoryTables>::lease_news;
//ALIAS     let _ = storage::machine::Reader::<MemoryTables>::is_surveyed;
//ALIAS     let _ = storage::machine::Reader::<MemoryTables>::swept;
//ALIAS     let _ = storage::machine::Reader::<MemoryTables>::sound;
//ALIAS     let _ = storage::machine::Sweeper::<MemoryTables>::surveyor;
//ALIAS     let _ = storage::machine::watch::Hub::<MemoryTables>::on_room;
//ALIAS     let _ = storage::machine::watch::Hub::<MemoryTables>::next_pass;
//ALIAS     let _ = storage::machine::watch::Hub::<MemoryTables>::passed;
//ALIAS     let _ = storage::machine::watch::Hub::<MemoryTables>::leave;
//ALIAS     let _ = storage::machine::watch::Hub::<MemoryTables>::take_over;
//ALIAS     let _ = |hub: &storage::machine::watch::Hub<MemoryTables>| hub.on_news(|| {});
//ALIAS     let _ = storage::machine::watch::Hub::<MemoryTables>::dismiss;
//ALIAS     let _ = storage::machine::watch::Hub::<MemoryTables>::ask_progress;
//ALIAS     let _ = storage::machine::watch::Hub::<MemoryTables>::remind;
//ALIAS     let _ = storage::machine::watch::Hub::<MemoryTables>::hear;
//ALIAS     let _ = storage::snapshot::RocksSink::without;
//ALIAS }

//ALIAS #[test]
//ALIAS fn old_names_work_with_variants_fields_and_traits() {
//ALIAS     use storage::machine::slip::Slip;
//ALIAS     use storage::machine::{FoundKeyspace, Leaves, Machine, Place, Stride};
//ALIAS     use storage::tables::{Frozen, Step, TableBatch, Tables};

//ALIAS     let dir = tempfile::tempdir().expect("a temporary directory");
//ALIAS     assert_eq!(storage::Store::found(dir.path()), storage::Found::Nothing);
//ALIAS     let _ = (
//ALIAS         Place::FolderLost,
//ALIAS         Slip::FolderForgotten,
//ALIAS         FoundKeyspace::default().folder,
//ALIAS     );

//ALIAS     let tables = MemoryTables::new();
//ALIAS     let mut batch = tables.batch(0);
//ALIAS     batch.put(b"i/key", b"value");
//ALIAS     tables.write(batch).expect("memory does not fail");
//ALIAS     let mut rows = 0;
//ALIAS     let mut count = |_: &[u8], _: &[u8]| {
//ALIAS         rows += 1;
//ALIAS         Step::Next
//ALIAS     };
//ALIAS     let snapshot: <MemoryTables as Tables>::Frozen<'_> = tables.freeze();
//ALIAS     Frozen::scan(&snapshot, b"", None, &mut count).expect("memory does not fail");
//ALIAS     tables
//ALIAS         .scan_through(b"", None, &mut count)
//ALIAS         .expect("memory does not fail");
//ALIAS     assert_eq!(rows, 2);

//ALIAS     let machine = Machine::open(tables, 0).expect("valid tables");
//ALIAS     assert_eq!(*machine.reader().leaves(), Leaves::default());
//ALIAS     assert_eq!(
//ALIAS         machine.sweeper().expect("memory does not fail").step(Stride::default()),
//ALIAS         Ok(None)
//ALIAS     );
//ALIAS }
