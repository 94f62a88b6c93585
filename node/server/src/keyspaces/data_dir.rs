//! The data directory of a keyspace on this node. It is created exactly once each time the node becomes a member (S1 to
//! S3, [`Keyspace::participation`]).

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use base::failure::{FatalError, during};
use base::space::DiskReserve;
use paxos::MemberId;
use quorum::NodeId;
use settings::Settings;
use settings::keyspace::KeyspaceRecord;
use status::capacity::KEYSPACE_BYTES;
use storage::machine::{Keyspace, KeyspaceDiskState, Participation};
use storage::{DirectoryStatus, Store};
use tracing::{info, warn};

use super::KeyspaceRoster;
use crate::directory::UnservedReason;
use crate::group::disk::directory_status;
use crate::group::options::identity;

/// Finds the keyspace's directory, or creates it if this node is a new member. `disk` is this node's identity in
/// `default`, and `trusted` tells whether a peer has confirmed in `default` that the disk is not outdated (A10). U5:
/// `admit` decides whether a new replica may be created. The error is the reason why this node does not serve the
/// keyspace.
pub(super) fn find(
    settings: &Settings,
    roster: &mut KeyspaceRoster,
    keyspace: &Keyspace,
    disk: MemberId,
    trusted: bool,
    admit: impl FnOnce(MemberId) -> Result<(), UnservedReason>,
) -> Result<KeyspaceRecord, UnservedReason> {
    let (data_dir, name, node) = (&settings.data_dir, &keyspace.name, disk.node);
    let dir = KeyspaceRecord::dir(data_dir, keyspace.number);
    let enrolled = roster.member(keyspace.number);
    let listed = keyspace
        .newest()
        .and_then(|newest| newest.member(node).map(MemberId::of));
    // S8: after a restart, the catalogue may still list the member that has left.
    if listed.is_none() || roster.has_left(keyspace.number, listed) {
        return Err(UnservedReason::NotMember);
    }
    // Ignore a record that is damaged or belongs to an earlier incarnation: it says nothing about the directory.
    let record = KeyspaceRecord::find(data_dir, keyspace.number).filter(|record| record.member(node) >= enrolled);
    let recorded = record.as_ref().and_then(|record| record.member(node));
    let owner = match (directory_status(&dir)?, recorded) {
        (DirectoryStatus::Something, Some(member)) => Some(member),
        (DirectoryStatus::Something, None) => match Store::owner(&dir) {
            Ok(owner) => Some(MemberId {
                node: owner.node,
                incarnation: owner.incarnation,
            }),
            Err(_) if enrolled.is_some() => None,
            Err(error) => {
                return Err(UnservedReason::Failed(format!(
                    "the directory {} has no readable owner ({error}). Run {}, and only then remove that directory",
                    dir.display(),
                    rejoin_command(node, name)
                )));
            }
        },
        _ => None,
    };
    let begun = enrolled.max(recorded).max(owner);
    let directory = owner.is_some() && owner == begun;
    match keyspace.participation(
        disk,
        trusted,
        KeyspaceDiskState {
            begun,
            folder: directory,
        },
    ) {
        Participation::Continues => match record {
            Some(record) => Ok(record),
            None => {
                warn!(keyspace = %name, "keyspace record missing or damaged, rewriting it");
                Ok(record_membership(settings, roster, record_of(keyspace, node, begun)?)?)
            }
        },
        Participation::Begins(member) => {
            admit(member)?;
            let record = record_of(keyspace, node, Some(member))?;
            create(settings, &record, &dir, member)?;
            let record = record_membership(settings, roster, record)?;
            info!(keyspace = %name, number = keyspace.number, "joined keyspace");
            Ok(record)
        }
        Participation::Outside => Err(UnservedReason::NotMember),
        Participation::FolderLost => Err(UnservedReason::Failed(missing_directory_message(&dir, node, name))),
        Participation::DiskReplaced => Err(UnservedReason::Failed(format!(
            "this node's disk was replaced since it became a member, so it must rejoin under a new incarnation: {}",
            rejoin_command(node, name)
        ))),
        Participation::Unproven => Err(UnservedReason::Opening),
    }
}

/// S2: returns the error message for a missing directory, which the node must not recreate empty.
pub(super) fn missing_directory_message(dir: &Path, node: NodeId, name: &str) -> String {
    format!(
        "its directory {} is missing, and with it what this node has promised. If a volume is not mounted, mount it. If the directory is \
         lost, rejoin the node under a new incarnation: {}",
        dir.display(),
        rejoin_command(node, name)
    )
}

fn rejoin_command(node: NodeId, name: &str) -> String {
    format!("synod member replace {node} --keyspace {name}")
}

/// Returns the keyspace record for this node. Fails unless the catalogue lists this node as `member`.
fn record_of(keyspace: &Keyspace, node: NodeId, member: Option<MemberId>) -> Result<KeyspaceRecord, FatalError> {
    let record = KeyspaceRecord::new(keyspace, node).filter(|record| record.member(node) == member);
    record.ok_or_else(|| FatalError("the log of default does not know its newest members yet".to_owned()))
}

/// S2: durably records that this disk has joined the keyspace.
fn record_membership(
    settings: &Settings,
    roster: &mut KeyspaceRoster,
    record: KeyspaceRecord,
) -> Result<KeyspaceRecord, FatalError> {
    let member = record.member(settings.node);
    let enrolled = member.map_or(Ok(()), |member| roster.add(record.number(), member));
    enrolled
        .and_then(|()| record.save(&settings.data_dir))
        .map_err(during(format!(
            "cannot record that this node has joined keyspace {}",
            record.name()
        )))?;
    Ok(record)
}

/// Creates an empty directory, replacing anything that an earlier incarnation of this node left there.
fn create(settings: &Settings, record: &KeyspaceRecord, dir: &Path, member: MemberId) -> Result<(), FatalError> {
    let own = settings
        .for_keyspace(record)
        .map_err(|error| FatalError(error.to_string()))?;
    if directory_status(dir)? == DirectoryStatus::Something {
        warn!(keyspace = record.name(), dir = %dir.display(), "rejoining keyspace under a new incarnation, removing the old data");
        std::fs::remove_dir_all(dir).map_err(during(format!("cannot remove {}", dir.display())))?;
    }
    let space = DiskReserve::new(dir, settings.reserve_bytes).check(KEYSPACE_BYTES);
    space.map_err(|error| FatalError(format!("{error}. This node joins as soon as it has the space")))?;
    Store::create(dir, &identity(&own, member)).map_err(during("cannot create the directory of a keyspace"))
}

/// The reason why a replica does not count as erased.
#[derive(Debug, thiserror::Error)]
pub(super) enum EraseError {
    #[error(
        "its directory {0} is missing, so its data may be on a volume that is not mounted. Mount the volume. If its data \
         is destroyed, confirm that by creating the empty directory"
    )]
    Missing(PathBuf),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// S8: erases the replica of a keyspace that `member` has left. Returns whether this node had a directory for it.
pub(super) fn erase(
    data_dir: &Path,
    roster: &mut KeyspaceRoster,
    number: u64,
    member: MemberId,
) -> Result<bool, EraseError> {
    let dir = KeyspaceRecord::dir(data_dir, number);
    let had_replica = dir.try_exists()?;
    let joined_as = roster.member(number);
    let is_expected = joined_as.is_some() && !roster.has_left(number, joined_as);
    // The record is beside the directory, so it shows that the volume is mounted.
    if is_expected && !had_replica && KeyspaceRecord::find(data_dir, number).is_none() {
        return Err(EraseError::Missing(dir));
    }
    // The roster comes first, so that a half-erased directory is never opened.
    remove(data_dir, number, || roster.mark_left(number, member))?;
    Ok(had_replica)
}

/// Calls `update_roster`, and then removes the directory and the record of a keyspace whose replica has stopped.
///
/// If the disk has no space for the new roster, the replica's state is removed first. A7: that is safe even if the node
/// then crashes, because the promises and votes are in the journal.
pub(super) fn remove(
    data_dir: &Path,
    number: u64,
    mut update_roster: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    if let Err(error) = update_roster() {
        let dir = KeyspaceRecord::dir(data_dir, number);
        let state = dir.join("state");
        if !matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) || !state.exists() {
            return Err(error);
        }
        std::fs::remove_dir_all(state)?;
        // A file system may release the space only once the removal is durable.
        std::fs::File::open(dir)?.sync_all()?;
        update_roster()?;
    }
    KeyspaceRecord::remove(data_dir, number)
}

#[cfg(test)]
mod tests {
    use paxos::{Batch, Command as Logged, CommandId, Entry, Slot, Value};
    use quorum::Configuration;
    use settings::SettingsLayers;
    use storage::machine::{Command, KeyspaceChange, StateMachine};
    use storage::tables::MemoryTables;

    use super::*;

    const MINIMAL: &str = include_str!("../../../settings/src/minimal.toml");

    /// Returns the catalogue entry of a new keyspace.
    fn created(genesis: &Configuration) -> Keyspace {
        let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
        machine.set_genesis(genesis.clone());
        let keyspace = Keyspace::new("orders".to_owned(), 7, "r".to_owned(), genesis.clone());
        let id = CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence: 1,
        };
        let payload = Command::Keyspace(KeyspaceChange::Create(keyspace)).encode();
        let value = Value::Commands(Batch::pack(&[Logged { id, payload }]));
        let entry = Entry { slot: Slot(1), value };
        let applied = machine.apply_entries(&[entry], |_| false, |_, _| {});
        applied.expect("memory does not fail");
        machine.reader().keyspaces().catalogue["orders"].clone()
    }

    /// A node that has joined a keyspace.
    struct TestNode {
        _dir: tempfile::TempDir,
        settings: Settings,
        roster: KeyspaceRoster,
        keyspace: Keyspace,
    }

    impl TestNode {
        fn new() -> TestNode {
            let dir = tempfile::tempdir().expect("a directory");
            let layers = SettingsLayers::new().with_text("synod.toml", dir.path().to_owned(), MINIMAL.to_owned());
            let settings = Settings::resolve(&layers).unwrap_or_else(|faults| panic!("{faults}"));
            let mut node = TestNode {
                _dir: dir,
                roster: KeyspaceRoster::empty(&settings.data_dir, settings.node),
                keyspace: created(&settings.genesis),
                settings,
            };
            node.find().expect("it takes part");
            node
        }

        fn find(&mut self) -> Result<KeyspaceRecord, UnservedReason> {
            let me = self.settings.member().map(MemberId::of).expect("it is a member");
            find(&self.settings, &mut self.roster, &self.keyspace, me, true, |_| Ok(()))
        }

        fn path(&self, name: &str) -> std::path::PathBuf {
            self.settings.data_dir.join(name)
        }

        fn misses_its_directory(&mut self) -> bool {
            matches!(self.find(), Err(UnservedReason::Failed(reason)) if reason.contains("is missing"))
        }
    }

    /// S2: the node may continue because the directory still contains its promises.
    #[test]
    fn a_node_that_has_lost_only_the_record_goes_on_with_its_directory() {
        let mut node = TestNode::new();
        let (record, mark) = (node.find(), node.path("keyspaces/1/mark"));
        std::fs::write(&mark, "").expect("it is writable");
        std::fs::remove_file(node.path("keyspaces/1.toml")).expect("it was written");
        assert_eq!(node.find(), record);
        assert!(mark.exists(), "the directory was recreated");
        assert_eq!(KeyspaceRecord::find(&node.settings.data_dir, 1), record.ok());
    }

    #[test]
    fn a_node_without_its_keyspaces_waits_until_they_are_back() {
        let mut node = TestNode::new();
        let (there, away) = (node.path("keyspaces"), node.path("away"));
        std::fs::rename(&there, &away).expect("it was made");
        assert!(node.misses_its_directory());
        assert!(!there.exists(), "the directory was recreated");
        std::fs::rename(&away, &there).expect("it is put back");
        assert!(node.find().is_ok());
    }

    #[test]
    fn a_replica_is_erased_although_the_disk_has_no_space_for_the_roster() {
        let node = TestNode::new();
        let (state, journal) = (node.path("keyspaces/1/state"), node.path("keyspaces/1/journal"));
        let result = remove(&node.settings.data_dir, 1, || {
            assert!(journal.exists(), "the promises must stay until the roster is written");
            if state.exists() {
                return Err(ErrorKind::StorageFull.into());
            }
            Ok(())
        });
        result.expect("the state has freed the space");
        assert!(!node.path("keyspaces/1").exists());
    }

    #[test]
    fn the_journal_stays_while_the_roster_cannot_be_written() {
        let node = TestNode::new();
        for (kind, has_state) in [
            (ErrorKind::PermissionDenied, true),
            (ErrorKind::StorageFull, false),
            (ErrorKind::StorageFull, false),
        ] {
            let result = remove(&node.settings.data_dir, 1, || Err(kind.into()));
            assert_eq!(result.expect_err("the roster is not written").kind(), kind);
            assert_eq!(node.path("keyspaces/1/state").exists(), has_state);
            assert!(node.path("keyspaces/1/journal").exists());
        }
    }

    /// A volume that was thought lost is mounted again, and hides the directory of the node's newer incarnation.
    #[test]
    fn the_directory_of_an_earlier_member_does_not_pass_for_that_of_a_later_one() {
        let mut node = TestNode::new();
        let later = MemberId {
            node: node.settings.node,
            incarnation: quorum::Incarnation(7),
        };
        node.roster.add(1, later).expect("it is writable");
        assert!(node.misses_its_directory());
    }
}
