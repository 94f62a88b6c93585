//! The join document, which `synod member add` writes for a node that joins a running cluster.
//!
//! Such a node starts with an empty disk and a new incarnation, and learns everything from the log. The document gives
//! it the addresses of its peers and the first configuration of the log, so that it validates changes like every other
//! node (R2).
//!
//! A document is valid for one empty disk. The node keeps a copy in its data directory and does not need the original
//! again. On another empty disk, the same document would start the same incarnation a second time, without its promises
//! (A6).

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use formats::text;
use quorum::{Configuration, Epoch, Incarnation, NodeId, Proposal};
use serde::{Deserialize, Serialize};
use storage::ClusterIdentity;
use thiserror::Error;

use super::FileError;
use super::credentials::{self, CredentialDirectory};
use super::keys::SettingsReader;
use super::toml_error::{self, TomlError};
use super::value_error::ValueError;

/// The name of the copy in the data directory.
pub const FILE_NAME: &str = "join.toml";

/// A join document as it is stored in a file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinDocument {
    /// The cluster's name.
    pub cluster: String,
    /// The joining node.
    pub node: NodeId,
    /// The cluster's identity, if it has one.
    pub identity: Option<ClusterIdentity>,
    /// The first configuration of the log.
    pub genesis: Proposal,
    /// The configuration that made the node a member.
    pub introduced: Proposal,
}

/// A join document whose configurations have been validated.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ValidatedJoin {
    pub(super) cluster: String,
    pub(super) node: NodeId,
    pub(super) identity: Option<ClusterIdentity>,
    pub(super) genesis: Configuration,
    pub(super) introduced: Configuration,
}

/// The join document that applies to a node that is not an initial member.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct JoinSource {
    pub(super) joining: ValidatedJoin,
    /// The path of the document that the administrator provided, if any.
    pub(super) given: Option<PathBuf>,
}

/// A join document cannot be used. The message continues a sentence that begins with the file name.
#[derive(Debug, Error)]
pub enum JoinDocumentError {
    /// The file cannot be read.
    #[error("cannot be read: {0}")]
    Unreadable(#[from] std::io::Error),
    /// The text does not parse.
    #[error("is not a join document from `synod member`: {0}")]
    Malformed(TomlError),
    /// One of the two configurations is invalid.
    #[error("has an invalid {which} configuration: {faults}")]
    InvalidConfiguration {
        /// `first` or `newest`.
        which: &'static str,
        /// The validation errors.
        faults: quorum::ConfigurationErrors,
    },
    /// The node is not a member of the newest configuration.
    #[error("is for node {0}, which is not among its members")]
    NotMember(NodeId),
}

impl JoinDocument {
    /// Serialises the document in the format that [`JoinDocument::parse`] reads.
    #[must_use]
    pub fn to_text(&self) -> String {
        let member = self.introduced.members.iter().find(|member| member.node == self.node);
        let name = member.map_or("", |member| member.name.as_str());
        let text = toml::to_string(self).expect("a document is plain data");
        format!(
            "# For node {} ({name}), which joins the running cluster {}. Written by `synod member` for one empty disk: start\n\
             # the node with it, synod start --settings FILE --join THIS, and take it away when the node runs.\n\n{text}",
            self.node, self.cluster
        )
    }

    /// Parses a join document.
    pub fn parse(text: &str) -> Result<JoinDocument, JoinDocumentError> {
        toml_error::from_str(text).map_err(JoinDocumentError::Malformed)
    }

    fn check(self) -> Result<ValidatedJoin, JoinDocumentError> {
        let checked = |which: &'static str, proposal: Proposal| {
            Configuration::new(proposal).map_err(|faults| JoinDocumentError::InvalidConfiguration { which, faults })
        };
        let joining = ValidatedJoin {
            cluster: self.cluster,
            node: self.node,
            identity: self.identity,
            genesis: checked("first", self.genesis)?,
            introduced: checked("newest", self.introduced)?,
        };
        match joining.introduced.member(joining.node) {
            Some(_) => Ok(joining),
            None => Err(JoinDocumentError::NotMember(joining.node)),
        }
    }
}

impl ValidatedJoin {
    /// Returns the node's incarnation and the document's epoch. Comparing these pairs orders documents from oldest to
    /// newest.
    fn version(&self) -> (Incarnation, Epoch) {
        let incarnation = self.introduced.member(self.node).map(|member| member.incarnation);
        (incarnation.unwrap_or(Incarnation(0)), self.introduced.epoch())
    }

    fn document(&self) -> JoinDocument {
        JoinDocument {
            cluster: self.cluster.clone(),
            node: self.node,
            identity: self.identity,
            genesis: self.genesis.proposal().clone(),
            introduced: self.introduced.proposal().clone(),
        }
    }

    /// Writes a durable copy to the data directory, unless an identical one exists.
    pub(super) fn save(&self, data_dir: &Path) -> std::io::Result<()> {
        let text = self.document().to_text();
        if fs::read_to_string(data_dir.join(FILE_NAME)).is_ok_and(|kept| kept == text) {
            return Ok(());
        }
        write_atomically(data_dir, FILE_NAME, &text)
    }
}

/// Writes a file in the data directory, atomically and durably.
pub fn write_atomically(data_dir: &Path, name: &str, text: &str) -> std::io::Result<()> {
    let fresh = data_dir.join(format!("{name}.new"));
    let mut file = File::create(&fresh)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&fresh, data_dir.join(name))?;
    File::open(data_dir)?.sync_all()
}

/// Selects the join document: the one named in the settings, or the copy in the data directory. If both exist, the
/// higher incarnation wins, and then the higher epoch. A document that does not match the data directory is rejected
/// later, when the store is opened. Returns `None` after recording an error in `keys`.
pub(super) fn read(keys: &mut SettingsReader, data_dir: Option<&Path>) -> Option<Option<JoinSource>> {
    let named = keys
        .optional_directory("join")
        .map(|path| resolve_path(path, keys.peek("node")));
    let given = match named.transpose() {
        Ok(path) => path.flatten(),
        Err(reason) => {
            keys.add_error("join", &reason.to_string());
            return None;
        }
    };
    let kept = data_dir
        .filter(|dir| super::bootstrap::has_entry(keys, dir, FILE_NAME))
        .map(|dir| dir.join(FILE_NAME));
    let mut load = |path: Option<&PathBuf>| match path.map(|path| load(path)).transpose() {
        Ok(joining) => Some(joining),
        Err(error) => {
            keys.add_error("join", &error.to_string());
            None
        }
    };
    let (invited, kept) = (load(given.as_ref()), load(kept.as_ref()));
    let latest = [kept?, invited?]
        .into_iter()
        .flatten()
        .max_by_key(ValidatedJoin::version);
    Some(latest.map(|joining| JoinSource { joining, given }))
}

/// Resolves the `join` setting to a file. If the setting names a directory, the file is `NODE.toml` in it, where `NODE`
/// is the value of the `node` setting. Returns `None` if the directory has no such file.
fn resolve_path(named: CredentialDirectory, node: Option<String>) -> Result<Option<PathBuf>, ValueError> {
    let Ok(files) = named.files() else {
        return Ok(Some(credentials::readable_path(named.path, named.copies.as_deref())));
    };
    let node = node.ok_or(ValueError::JoinDirectoryWithoutNode)?;
    let own = files.into_iter().find(|(name, _)| *name == format!("{node}.toml"));
    Ok(own.map(|(_, path)| path).filter(|path| may_exist(path)))
}

/// Loads the copy in a data directory. Returns `None` for an initial member.
pub(super) fn load_saved(data_dir: &Path) -> Result<Option<ValidatedJoin>, FileError> {
    let kept = Some(data_dir.join(FILE_NAME)).filter(|path| may_exist(path));
    kept.as_deref().map(load).transpose()
}

/// Returns `false` only for a file that is certainly missing. Reading any other file reports its error (C12).
fn may_exist(path: &Path) -> bool {
    storage::files::exists(path).unwrap_or(true)
}

fn load(path: &Path) -> Result<ValidatedJoin, FileError> {
    let text = text::read(path).map_err(JoinDocumentError::from);
    let checked = text.and_then(|text| JoinDocument::parse(&text)?.check());
    checked.map_err(|cause| FileError::JoinDocument {
        path: path.to_owned(),
        cause,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proposal(epoch: u64, nodes: u64) -> Proposal {
        let mut text = format!("epoch = {epoch}\n");
        for node in 1..=nodes {
            text += &format!("[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r\"\naddress = \"h:{node}\"\n");
        }
        toml::from_str(&text).expect("a proposal")
    }

    #[test]
    fn a_document_round_trips_and_must_name_a_member() {
        let join = JoinDocument {
            cluster: "c".to_owned(),
            node: NodeId(4),
            identity: Some(ClusterIdentity::new(u64::MAX, None)),
            genesis: proposal(1, 3),
            introduced: proposal(2, 4),
        };
        assert_eq!(JoinDocument::parse(&join.to_text()).ok(), Some(join.clone()));
        assert!(join.clone().check().is_ok());
        let stranger = JoinDocument {
            node: NodeId(9),
            ..join
        };
        assert_eq!(
            stranger.check().expect_err("no member").to_string(),
            "is for node 9, which is not among its members"
        );
        assert!(JoinDocument::parse("cluster = 1").is_err());
    }

    fn validated_join(incarnation: u64, epoch: u64) -> ValidatedJoin {
        let mut introduced = proposal(epoch, 4);
        introduced.members[3].incarnation = Incarnation(incarnation);
        let join = JoinDocument {
            cluster: "c".to_owned(),
            node: NodeId(4),
            identity: Some(ClusterIdentity::new(u64::MAX, None)),
            genesis: proposal(1, 3),
            introduced,
        };
        join.check().expect("valid")
    }

    fn keys(join: Option<&Path>) -> SettingsReader {
        let mut values = config::Map::new();
        let mut put = |key: &str, value: String| values.insert(key.to_owned(), config::Value::new(None, value));
        put("node", "n4".to_owned());
        if let Some(path) = join {
            put("join", path.display().to_string());
        }
        SettingsReader::new(values, None)
    }

    #[test]
    fn the_newer_of_the_saved_and_the_given_document_is_used() {
        let directory = tempfile::tempdir().expect("a directory");
        let data = directory.path().join("data");
        fs::create_dir(&data).expect("made");
        let given = directory.path().join("given.toml");
        let effective = |document: Option<&ValidatedJoin>| {
            if let Some(document) = document {
                fs::write(&given, document.document().to_text()).expect("written");
            }
            let read = read(&mut keys(document.map(|_| given.as_path())), Some(&data)).expect("no errors");
            read.map(|invitation| (invitation.joining.version(), invitation.given.is_some()))
        };
        assert_eq!(effective(None), None, "an initial member");
        assert_eq!(
            effective(Some(&validated_join(2, 2))),
            Some(((Incarnation(2), Epoch(2)), true))
        );
        validated_join(2, 2).save(&data).expect("kept");
        assert_eq!(
            effective(None),
            Some(((Incarnation(2), Epoch(2)), false)),
            "the document is gone"
        );
        assert_eq!(
            effective(Some(&validated_join(1, 1))),
            Some(((Incarnation(2), Epoch(2)), true)),
            "an outdated document is ignored"
        );
        assert_eq!(
            effective(Some(&validated_join(5, 5))),
            Some(((Incarnation(5), Epoch(5)), true)),
            "a newer document wins, and is rejected when the store is opened"
        );
        fs::write(data.join(FILE_NAME), "rot").expect("written");
        assert!(read(&mut keys(None), Some(&data)).is_none());
    }

    #[test]
    fn a_directory_may_have_no_document_for_this_node() {
        let directory = tempfile::tempdir().expect("a directory");
        let read = || read(&mut keys(Some(directory.path())), None).expect("no errors");
        assert_eq!(read(), None);
        fs::write(directory.path().join("n3.toml"), "for another node").expect("written");
        assert_eq!(read(), None);
        fs::write(
            directory.path().join("n4.toml"),
            validated_join(2, 2).document().to_text(),
        )
        .expect("written");
        assert_eq!(
            read().and_then(|invitation| invitation.given),
            Some(directory.path().join("n4.toml"))
        );
        let nameless = resolve_path(directory.path().to_owned().into(), None);
        assert!(
            nameless
                .expect_err("no node is set")
                .to_string()
                .starts_with("is a directory")
        );
    }
}
