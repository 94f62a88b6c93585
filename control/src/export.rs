//! M18: whether applying an exported configuration would undo changes that were made after the export.
//!
//! A log keeps no retired configurations, so the file itself records what was exported: its [`Origin`]. That allows a
//! three-way comparison. Where the file differs from the present configuration, it either has an edited value, which
//! the administrator wants, or still the exported one, which would undo a later change.
//!
//! Epochs and cluster IDs do not decide this. Leaders and interrupted commands advance the epoch without a conflict,
//! and a restored cluster has a new ID and other epochs, but may have the same members.
//!
//! A node's settings file has the same keys, and counts as an export of the initial configuration.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use quorum::{Configuration, Epoch, Member};

use crate::mutant::{ControlMutant, mutated};

/// The number of hexadecimal digits in the hash of one value.
const HASH_DIGITS: usize = 8;

/// Where and when a file was exported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The name of the cluster; `None` in a file of 0.6.0.
    cluster: Option<String>,
    keyspace: String,
    epoch: Epoch,
    /// The hashes of the exported values; `None` in a file of 0.6.0. Unlike a copy of the values, they are unaffected
    /// if the administrator replaces an address or a name throughout the file.
    values: Option<BTreeSet<u32>>,
}

/// A change that a file asks for.
#[derive(Clone, Copy, Debug)]
pub struct FileChange<'a> {
    /// The name of the cluster that would change.
    pub cluster: &'a str,
    /// The name of the keyspace that would change.
    pub keyspace: &'a str,
    /// Its newest configuration.
    pub present: &'a Configuration,
    /// The configuration that the file describes.
    pub next: &'a Configuration,
    /// Whether the file has a quorum system. Otherwise that of `next` is inherited or derived.
    pub names_system: bool,
}

/// Why a file needs a confirmation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OriginError {
    /// The file is from another cluster.
    #[error("it was exported from the cluster {exported}, but this is {present}")]
    OtherCluster {
        /// The cluster of the file.
        exported: String,
        /// The cluster that would change.
        present: String,
    },
    /// The file is from another keyspace.
    #[error("it was exported from the keyspace {exported}, but the command would change {present}")]
    OtherKeyspace {
        /// The keyspace of the file.
        exported: String,
        /// The keyspace that would change.
        present: String,
    },
    /// The file would undo later changes.
    #[error(
        "it is from epoch {exported}, and would undo later changes: {}",
        Vec::from_iter(.undone.iter().map(LaterChange::to_string)).join("; ")
    )]
    Outdated {
        /// The epoch of the file.
        exported: Epoch,
        /// The changes. There is at least one.
        undone: Vec<LaterChange>,
    },
    /// A node's settings file lacks the members with these names.
    #[error("it is a settings file, which lists only the initial members, and would remove {}", .0.join(", "))]
    SettingsOmitMembers(Vec<String>),
}

/// A change that was made after an export.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LaterChange {
    /// The member with this name has joined.
    Joined(String),
    /// The member with this name has joined, or has replaced its disk.
    NewDisk(String),
    /// The member with this name was removed.
    Removed(String),
    /// A value of a member has changed.
    Updated {
        /// The member's name.
        name: String,
        /// The key in the member's table.
        key: &'static str,
        /// The present value.
        value: String,
    },
    /// The quorum system has become this one.
    System(String),
}

/// A text is not the record of an origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the record of its origin is damaged")]
pub struct ParseOriginError;

impl Origin {
    /// Returns the origin of a file that describes `configuration`.
    #[must_use]
    pub fn new(cluster: &str, keyspace: &str, configuration: &Configuration) -> Origin {
        Origin {
            cluster: Some(cluster.trim().to_owned()),
            keyspace: keyspace.to_owned(),
            epoch: configuration.epoch(),
            values: Some(hash_values(configuration)),
        }
    }

    /// Returns the origin of a file of 0.6.0, which records only the keyspace and the epoch.
    #[must_use]
    pub fn of_epoch(keyspace: &str, epoch: Epoch) -> Origin {
        Origin {
            cluster: None,
            keyspace: keyspace.to_owned(),
            epoch,
            values: None,
        }
    }

    /// Returns the epoch of the export.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns whether `configuration` is the exported one, apart from replaced disks.
    #[must_use]
    pub fn describes(&self, configuration: &Configuration) -> bool {
        match &self.values {
            Some(values) => *values == hash_values(configuration),
            None => self.epoch == configuration.epoch(),
        }
    }

    /// Decides whether the file may be applied without a confirmation.
    ///
    /// # Errors
    /// Fails if the file is from another log, or would undo later changes.
    pub fn check(&self, change: &FileChange<'_>) -> Result<(), OriginError> {
        if !mutated(ControlMutant::ForeignExportApplied) {
            self.check_same_log(change)?;
        }

        let undone = match &self.values {
            Some(exported) => find_undone_changes(exported, change),
            None => find_removed_new_disks(self.epoch, change),
        };
        if undone.is_empty() || mutated(ControlMutant::OutdatedExportApplied) {
            return Ok(());
        }
        Err(OriginError::Outdated {
            exported: self.epoch,
            undone,
        })
    }

    fn check_same_log(&self, change: &FileChange<'_>) -> Result<(), OriginError> {
        if let Some(exported) = self.cluster.as_ref().filter(|name| *name != change.cluster.trim()) {
            return Err(OriginError::OtherCluster {
                exported: exported.clone(),
                present: change.cluster.to_owned(),
            });
        }
        if self.keyspace != change.keyspace {
            return Err(OriginError::OtherKeyspace {
                exported: self.keyspace.clone(),
                present: change.keyspace.to_owned(),
            });
        }
        Ok(())
    }
}

/// Decides whether a node's settings file may be applied without a confirmation. `initial` is the origin of an export
/// of the initial configuration.
///
/// Nothing proves that the file ever listed a member, so an omission is never taken for an edit.
///
/// # Errors
/// Fails if the file would remove a member, is from another log, or would undo later changes.
pub fn check_settings_file(initial: &Origin, change: &FileChange<'_>) -> Result<(), OriginError> {
    let members = change.present.members().iter();
    let omitted = members.filter(|member| change.next.member(member.node).is_none());
    let names = Vec::from_iter(omitted.map(|member| member.name.clone()));
    if !names.is_empty() && !mutated(ControlMutant::OutdatedExportApplied) {
        return Err(OriginError::SettingsOmitMembers(names));
    }
    initial.check(change)
}

/// Returns the differences in which the file still has what was exported.
fn find_undone_changes(exported: &BTreeSet<u32>, change: &FileChange<'_>) -> Vec<LaterChange> {
    let FileChange { present, next, .. } = *change;
    let was_member = |member: &Member| exported.contains(&hash(member, "name", &member.name));

    let mut undone = Vec::new();
    for member in present.members() {
        let Some(wanted) = next.member(member.node) else {
            if !was_member(member) {
                undone.push(LaterChange::Joined(member.name.clone()));
            }
            continue;
        };
        for ((key, value), (_, wanted)) in member_values(member).into_iter().zip(member_values(wanted)) {
            if value != wanted && exported.contains(&hash(member, key, &wanted)) {
                let name = member.name.clone();
                undone.push(LaterChange::Updated { name, key, value });
            }
        }
    }

    for member in next.members() {
        if present.member(member.node).is_none() && was_member(member) {
            undone.push(LaterChange::Removed(member.name.clone()));
        }
    }

    if change.names_system && next.spec() != present.spec() && exported.contains(&hash_system(next)) {
        undone.push(LaterChange::System(present.spec().to_string()));
    }
    undone
}

/// Returns the only later changes that an epoch reveals: a disk's incarnation is at least the epoch that added it (R9).
fn find_removed_new_disks(exported: Epoch, change: &FileChange<'_>) -> Vec<LaterChange> {
    // A keyspace starts in epoch 1 with the incarnations of its cluster, which may be higher.
    if exported == change.present.epoch() {
        return Vec::new();
    }

    let members = change.present.members().iter();
    members
        .filter(|member| member.incarnation.0 > exported.0 && change.next.member(member.node).is_none())
        .map(|member| LaterChange::NewDisk(member.name.clone()))
        .collect()
}

/// Returns the keys and values of a member's table. A file has no incarnations, so that it outlives a disk.
fn member_values(member: &Member) -> [(&'static str, String); 6] {
    [
        ("name", member.name.clone()),
        ("role", member.role.to_string()),
        ("region", member.region.clone()),
        ("zone", member.zone.clone()),
        ("address", member.address.clone()),
        ("client_url", member.client_url.clone()),
    ]
}

fn hash_values(configuration: &Configuration) -> BTreeSet<u32> {
    let members = configuration.members().iter();
    let values = members.flat_map(|member| member_values(member).map(|(key, value)| hash(member, key, &value)));
    values.chain([hash_system(configuration)]).collect()
}

fn hash(member: &Member, key: &str, value: &str) -> u32 {
    hash_text(&format!("{}.{key}={value}", member.node))
}

fn hash_system(configuration: &Configuration) -> u32 {
    hash_text(&format!("system={}", configuration.spec()))
}

/// FNV-1a. Files keep these hashes, so neither the function nor its inputs may change.
fn hash_text(text: &str) -> u32 {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    text.bytes().fold(0x811c_9dc5, step)
}

/// One line, such as `cluster shop, keyspace default, epoch 4, values 0a1b….` The full stop reveals a truncation.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cluster = self.cluster.as_deref().unwrap_or_default();
        write!(
            f,
            "cluster {cluster}, keyspace {}, epoch {}, values ",
            self.keyspace, self.epoch
        )?;
        for hash in self.values.iter().flatten() {
            write!(f, "{hash:0HASH_DIGITS$x}")?;
        }
        f.write_str(".")
    }
}

impl FromStr for Origin {
    type Err = ParseOriginError;

    fn from_str(text: &str) -> Result<Origin, ParseOriginError> {
        parse(text).ok_or(ParseOriginError)
    }
}

fn parse(text: &str) -> Option<Origin> {
    let text = text.trim().strip_prefix("cluster ")?.strip_suffix('.')?;
    let (text, hashes) = text.rsplit_once(", values ")?;
    let (text, epoch) = text.rsplit_once(", epoch ")?;
    let (cluster, keyspace) = text.rsplit_once(", keyspace ")?;

    let starts = (0..hashes.len().max(1)).step_by(HASH_DIGITS);
    let values = starts.map(|start| u32::from_str_radix(hashes.get(start..start + HASH_DIGITS)?, 16).ok());
    Some(Origin {
        cluster: Some(cluster.to_owned()),
        keyspace: keyspace.to_owned(),
        epoch: Epoch(epoch.parse().ok()?),
        values: Some(values.collect::<Option<_>>()?),
    })
}

impl fmt::Display for LaterChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LaterChange::Joined(name) => write!(f, "{name} has joined"),
            LaterChange::NewDisk(name) => write!(f, "{name} may have joined since then"),
            LaterChange::Removed(name) => write!(f, "{name} was removed"),
            LaterChange::Updated { name, key, value } => write!(f, "the {key} of {name} is now \"{value}\""),
            LaterChange::System(system) => write!(f, "the system is now \"{system}\""),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutant;

    /// Parses `SYSTEM: MEMBER …`. A member is its number, then `?` for a learner or `'` for another address. Nodes
    /// above 3 have joined in epoch 2.
    fn configuration(epoch: u64, text: &str) -> Configuration {
        let (system, members) = text.split_once(": ").expect("a system and members");
        let mut file = format!("epoch = {epoch}\nsystem = \"{system}\"\n");
        for word in members.split(' ') {
            let node: u64 = word[..1].parse().expect("a number");
            let role = if word.contains('?') { "learner" } else { "voter" };
            let host = if word.contains('\'') { "moved" } else { "h" };
            let incarnation = if node > 3 { 2 } else { 1 };
            file += &format!("[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r{node}\"\n");
            file += &format!("address = \"{host}:{node}\"\nrole = \"{role}\"\nincarnation = {incarnation}\n");
        }
        Configuration::new(toml::from_str(&file).expect("a proposal")).expect("safe")
    }

    fn change<'a>(present: &'a Configuration, next: &'a Configuration) -> FileChange<'a> {
        FileChange {
            cluster: "shop",
            keyspace: "default",
            present,
            next,
            names_system: true,
        }
    }

    fn origin() -> Origin {
        Origin::new("shop", "default", &configuration(1, "majority: 1 2 3"))
    }

    fn undone(origin: &Origin, present: &str, file: &str) -> String {
        match origin.check(&change(&configuration(3, present), &configuration(4, file))) {
            Ok(()) => String::new(),
            Err(OriginError::Outdated { undone, .. }) => {
                Vec::from_iter(undone.iter().map(ToString::to_string)).join("; ")
            }
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn only_unedited_values_undo_later_changes() {
        for (present, file, expected) in [
            ("majority: 1 2 3", "counts 2/1: 1' 2 4?", ""),
            // The file is applied twice, resumed, or edited further.
            ("counts 3/2: 1 2 4", "counts 3/2: 1 2 4", ""),
            ("majority: 1 2 3 4?", "counts 3/2: 1 2 4", ""),
            ("counts 3/2: 1 2 4", "counts 2/3: 1' 2 4", ""),
            (
                "majority: 1 2 3 4 5",
                "counts 3/2: 1 2 3",
                "n4 has joined; n5 has joined",
            ),
            ("majority: 1 2", "majority: 1 2 3", "n3 was removed"),
            (
                "majority: 1 2 3?",
                "majority: 1 2 3",
                "the role of n3 is now \"learner\"",
            ),
            (
                "majority: 1' 2 3",
                "majority: 1? 2 3",
                "the address of n1 is now \"moved:1\"",
            ),
            (
                "counts 3/2: 1 2 3",
                "majority: 1' 2 3",
                "the system is now \"counts 3/2\"",
            ),
        ] {
            assert_eq!(undone(&origin(), present, file), expected, "{present} to {file}");
        }
    }

    #[test]
    fn a_settings_file_removes_no_member_and_undoes_no_change() {
        let check = |present, file| {
            check_settings_file(&origin(), &change(&configuration(3, present), &configuration(4, file)))
        };
        assert_eq!(check("majority: 1 2 3", "counts 3/2: 1 2 3 4"), Ok(()));
        for (present, file, omitted) in [
            ("majority: 1 2 3 4", "majority: 1 2 3", "n4"),
            ("majority: 1 2 3", "majority: 1 2", "n3"),
        ] {
            let expected = OriginError::SettingsOmitMembers(vec![omitted.to_owned()]);
            assert_eq!(check(present, file), Err(expected));
        }
        let returning = check("majority: 1 2", "majority: 1 2 3");
        assert!(matches!(returning, Err(OriginError::Outdated { .. })), "{returning:?}");
    }

    #[test]
    fn neither_an_outdated_nor_a_foreign_file_removes_voters() {
        let file = configuration(4, "majority: 1 2 3");
        let grown = configuration(3, "majority: 1 2 3 4 5");
        let other = Origin::new("shop", "orders", &grown);
        for (killed, origin) in [
            (ControlMutant::OutdatedExportApplied, origin()),
            (ControlMutant::ForeignExportApplied, other),
        ] {
            for enabled in [Some(killed), None] {
                mutant::set(enabled);
                let is_applied = origin.check(&change(&grown, &file)).is_ok();
                assert_eq!(is_applied, enabled.is_some(), "{killed:?}");
            }
        }
    }

    #[test]
    fn a_derived_system_undoes_nothing() {
        let (present, next) = (configuration(2, "counts 3/2: 1 2 3"), configuration(3, "majority: 1 2"));
        let derived = FileChange {
            names_system: false,
            ..change(&present, &next)
        };
        assert_eq!(origin().check(&derived), Ok(()));
    }

    #[test]
    fn an_epoch_alone_protects_the_members_that_joined_later() {
        let of_epoch = |epoch| Origin::of_epoch("default", Epoch(epoch));
        let (present, file) = ("majority: 1 2 3 4", "counts 2/1: 1 2");
        assert_eq!(undone(&of_epoch(1), present, file), "n4 may have joined since then");
        assert_eq!(undone(&of_epoch(2), present, file), "");
    }

    #[test]
    fn a_file_of_another_cluster_or_keyspace_is_rejected() {
        let same = configuration(1, "majority: 1 2 3");
        let check = |cluster, keyspace| Origin::new(cluster, keyspace, &same).check(&change(&same, &same));
        assert!(matches!(
            check("test", "default"),
            Err(OriginError::OtherCluster { .. })
        ));
        assert!(matches!(
            check("shop", "orders"),
            Err(OriginError::OtherKeyspace { .. })
        ));
    }

    #[test]
    fn a_record_is_read_completely_or_not_at_all() {
        let text = origin().to_string();
        assert_eq!(text.parse(), Ok(origin()));
        for end in 0..text.len() {
            assert_eq!(text[..end].parse::<Origin>(), Err(ParseOriginError), "{end}");
        }
        assert_eq!(
            text.replace("values ", "values é").parse::<Origin>(),
            Err(ParseOriginError)
        );
    }

    #[test]
    fn the_hashes_in_files_are_stable() {
        // The first value is a test vector of FNV-1a, and the others were computed in Python.
        assert_eq!(hash_text("foobar"), 0xbf9c_f968);
        let values = origin().values.expect("it has values");
        assert!(
            values.contains(&0x2039_97a4) && values.contains(&0xf70b_2cc2),
            "{values:x?}"
        );
    }
}
