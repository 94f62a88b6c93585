//! The folder of a keyspace on this node: made once for each time that the node becomes a member, and never again (S1 to S3,
//! [`Keyspace::place`]).

use std::path::Path;

use paxos::MemberId;
use quorum::NodeId;
use storage::machine::{FoundKeyspace, Keyspace, Place};
use storage::{Found, Store};
use tracing::{info, warn};

use super::Unserved;
use crate::failure::{Failure, during};
use crate::group::options::identity;
use crate::settings::Settings;
use crate::settings::keyspace::Record;

/// Finds the folder, or creates it if this node is a new member. `disk` is this node as a member of `default`, and `trusted` is
/// whether its disk has passed the check of its extent there (A10).
///
/// # Errors
/// Why this node does not take part, in words for operators.
pub(super) fn find(
    settings: &Settings,
    keyspace: &Keyspace,
    disk: MemberId,
    trusted: bool,
) -> Result<Record, Unserved> {
    let (data_dir, name, node) = (&settings.data_dir, &keyspace.name, disk.node);
    let dir = Record::dir(data_dir, keyspace.number);
    let folder = Store::found(&dir) == Found::Something;
    let (record, begun) = match Record::find(data_dir, keyspace.number) {
        Ok(record) => {
            let begun = record.as_ref().and_then(|record| record.member(node));
            (record, begun)
        }
        // The record is damaged or missing. The folder knows as well which member has begun.
        Err(reason) => {
            let owner = Store::owner(&dir).map_err(during(format!(
                "{reason}, and the folder {} does not say who began there. {}; only then remove that folder",
                dir.display(),
                readmission(node, name)
            )))?;
            warn!(keyspace = %name, %reason, "the record of a keyspace is written anew");
            let owner = MemberId {
                node: owner.node,
                incarnation: owner.incarnation,
            };
            (None, Some(owner))
        }
    };
    let readmission = || readmission(node, name);
    match keyspace.place(disk, trusted, FoundKeyspace { begun, folder }) {
        Place::Continues => match record {
            Some(record) => Ok(record),
            None => Ok(write_down(data_dir, record_of(keyspace, node, begun)?)?),
        },
        Place::Begins(member) => {
            let record = record_of(keyspace, node, Some(member))?;
            make(settings, &record, &dir, member)?;
            let record = write_down(data_dir, record)?;
            info!(keyspace = %name, number = keyspace.number, "this node takes part in a keyspace");
            Ok(record)
        }
        Place::Outside => Err(Unserved::Outside),
        Place::FolderLost => Err(Unserved::Failed(missing(&dir, node, name))),
        Place::DiskReplaced => Err(Unserved::Failed(format!(
            "this node has another disk than when it became a member. {}",
            readmission()
        ))),
        Place::Unproven => Err(Unserved::Opening),
    }
}

/// S2: why a node does not begin anew in an empty folder.
pub(super) fn missing(dir: &Path, node: NodeId, name: &str) -> String {
    format!(
        "its folder {} is missing, and with it what this node has promised. {}",
        dir.display(),
        readmission(node, name)
    )
}

fn readmission(node: NodeId, name: &str) -> String {
    format!("It comes back as another member: synod member replace {node} --endpoint HOST:PORT/keyspaces/{name}")
}

/// The record of this node as `member`.
fn record_of(keyspace: &Keyspace, node: NodeId, member: Option<MemberId>) -> Result<Record, Failure> {
    let record = Record::of(keyspace, node).filter(|record| record.member(node) == member);
    record.ok_or_else(|| Failure("the log of default does not know its newest members yet".to_owned()))
}

/// S2: from now on this disk has taken part.
fn write_down(data_dir: &Path, record: Record) -> Result<Record, Failure> {
    record.keep(data_dir).map_err(during(format!(
        "cannot write down that this node takes part in keyspace {}",
        record.name()
    )))?;
    Ok(record)
}

/// An empty folder, in the place of what an earlier member of this node has left there.
fn make(settings: &Settings, record: &Record, dir: &Path, member: MemberId) -> Result<(), Failure> {
    let own = settings.of_keyspace(record).map_err(Failure)?;
    if Store::found(dir) == Found::Something {
        warn!(keyspace = record.name(), dir = %dir.display(), "this node is another member now: what it had as the one before is removed");
        std::fs::remove_dir_all(dir).map_err(during(format!("cannot remove {}", dir.display())))?;
    }
    Store::create(dir, &identity(&own, member)).map_err(during("cannot make the folder of a keyspace"))
}

#[cfg(test)]
mod tests {
    use paxos::{Batch, Command as Logged, CommandId, Entry, Slot, Value};
    use quorum::Configuration;
    use storage::machine::{Command, KeyspaceChange, Machine};
    use storage::tables::MemoryTables;

    use super::*;
    use crate::settings::Layers;
    use crate::settings::tests::MINIMAL;

    /// A new keyspace as the catalogue has it.
    fn created(genesis: &Configuration) -> Keyspace {
        let mut machine = Machine::open(MemoryTables::new(), 0).expect("empty tables");
        machine.found(genesis.clone());
        let keyspace = Keyspace::new("orders".to_owned(), 7, "r".to_owned(), genesis.clone());
        let id = CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence: 1,
        };
        let payload = Command::Keyspace(KeyspaceChange::Create(keyspace)).encode();
        let value = Value::Commands(Batch::pack(&[Logged { id, payload }]));
        let entry = Entry { slot: Slot(1), value };
        let applied = machine.apply(&[entry], |_| false, |_, _| {});
        applied.expect("memory does not fail");
        machine.reader().keyspaces().catalogue["orders"].clone()
    }

    /// S2: its folder has the promises.
    #[test]
    fn a_node_that_has_lost_only_the_record_goes_on_with_its_folder() {
        let dir = tempfile::tempdir().expect("a folder");
        let layers = Layers::new().with_text("synod.toml", dir.path().to_owned(), MINIMAL.to_owned());
        let settings = Settings::resolve(&layers).unwrap_or_else(|faults| panic!("{faults}"));
        let me = settings.member().map(MemberId::of).expect("it is a member");
        let keyspace = created(&settings.genesis);
        let find = || find(&settings, &keyspace, me, true).expect("it takes part");
        let record = find();
        let mark = Record::dir(&settings.data_dir, record.number()).join("mark");
        std::fs::write(&mark, "").expect("it is writable");
        record.forget(&settings.data_dir).expect("it was written");
        assert_eq!(find(), record);
        assert!(mark.exists(), "the folder was made anew");
        let written = Record::find(&settings.data_dir, record.number());
        assert!(matches!(written, Ok(Some(_))), "{written:?}");
    }
}
