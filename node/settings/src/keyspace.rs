//! The settings of a keyspace other than `default`: those of its node, plus a few values of its own.
//!
//! A record file next to each keyspace's directory identifies the keyspace. The node can therefore serve its keyspaces
//! even while the log of `default`, which contains the catalogue, is unreadable.

use std::fs;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use paxos::{ClusterId, MemberId};
use quorum::{Configuration, Proposal};
use serde::{Deserialize, Serialize};
use storage::machine::Keyspace;
use thiserror::Error;

use super::Settings;
use super::join::write_atomically;
use super::keys::socket;
use super::toml_error;
use super::value_error::ValueError;

/// The keyspace that every cluster has. It receives the requests that name no keyspace.
pub const DEFAULT: &str = "default";

/// The subdirectory of the data directory that contains the directories and records of keyspaces.
pub const KEYSPACES_DIR: &str = "keyspaces";

/// The identity of a keyspace other than `default`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyspaceIdentity {
    /// The name of the keyspace.
    pub name: String,
    /// The ID of the keyspace's log in messages between peers.
    pub log: ClusterId,
    /// The keyspace's home region at the time when this node became a member.
    pub home: String,
}

/// The file that identifies a keyspace, stored next to its directory.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyspaceRecord {
    name: String,
    number: u64,
    /// The log ID in hexadecimal, because TOML integers cannot hold every `u64`.
    log: String,
    home: String,
    genesis: Proposal,
    /// The configuration that made this node a member; `None` if the node is an initial member of the keyspace.
    introduced: Option<Proposal>,
}

/// A keyspace record cannot be read or is invalid.
#[derive(Debug, Error)]
pub enum RecordError {
    /// The record, or the directory of all records, cannot be read.
    #[error("{} cannot be read: {cause}", path.display())]
    Unreadable {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        cause: std::io::Error,
    },
    /// The file does not parse.
    #[error("{} was changed since the node wrote it: {reason}", path.display())]
    Modified {
        /// The file.
        path: PathBuf,
        /// The parser's message.
        reason: String,
    },
    /// A configuration in the record is invalid.
    #[error("keyspace {keyspace} has an invalid configuration: {faults}")]
    InvalidConfiguration {
        /// The name of the keyspace.
        keyspace: String,
        /// The validation errors.
        faults: quorum::ConfigurationErrors,
    },
    /// The log ID in the record is not a hexadecimal number.
    #[error("keyspace {keyspace} has an invalid log ID")]
    InvalidLogId {
        /// The name of the keyspace.
        keyspace: String,
    },
}

/// A string cannot be the name of a new keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KeyspaceNameError {
    /// This name is not a lowercase DNS label.
    #[error(
        "\"{0}\" cannot be the name of a keyspace: use 1 to 63 lowercase letters, digits and -, and do not begin or end with -"
    )]
    Invalid(String),
    /// The name is `default`.
    #[error("the keyspace default always exists")]
    Reserved,
}

impl KeyspaceRecord {
    /// Creates the record for a node that joins the keyspace now. Returns `None` if the catalogue has no configuration
    /// for the keyspace.
    #[must_use]
    pub fn new(keyspace: &Keyspace, node: quorum::NodeId) -> Option<KeyspaceRecord> {
        let (genesis, newest) = (keyspace.genesis()?, keyspace.newest()?);
        let member = |configuration: &Configuration| configuration.member(node).map(MemberId::of);
        let introduced = (member(&genesis) != member(&newest)).then(|| newest.proposal().clone());
        Some(KeyspaceRecord {
            name: keyspace.name.clone(),
            number: keyspace.number,
            log: format!("{:016x}", keyspace.id),
            home: keyspace.home.clone(),
            genesis: genesis.proposal().clone(),
            introduced,
        })
    }

    /// Returns the name of the keyspace.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the number of the keyspace.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the member identity of `node` according to this record.
    #[must_use]
    pub fn member(&self, node: quorum::NodeId) -> Option<MemberId> {
        let proposal = self.introduced.as_ref().unwrap_or(&self.genesis);
        let member = proposal.members.iter().find(|member| member.node == node)?;
        Some(MemberId::of(member))
    }

    /// Loads all records in a data directory, ordered by keyspace number. An unreadable record yields an error in its
    /// place.
    #[must_use]
    pub fn load_all(data_dir: &Path) -> Vec<Result<KeyspaceRecord, RecordError>> {
        let directory = data_dir.join(KEYSPACES_DIR);
        let entries = match fs::read_dir(&directory).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Vec::new(),
            Err(cause) => return vec![Err(RecordError::Unreadable { path: directory, cause })],
        };
        let files = entries.iter().map(fs::DirEntry::path);
        let files = files.filter(|path| path.extension().is_some_and(|extension| extension == "toml"));
        let mut records: Vec<Result<KeyspaceRecord, RecordError>> =
            files.map(|path| KeyspaceRecord::load(&path)).collect();
        records.sort_by_key(|record| record.as_ref().map_or(0, |record| record.number));
        records
    }

    /// Loads the record of the keyspace with this number. Returns `None` if it is missing or damaged.
    #[must_use]
    pub fn find(data_dir: &Path, number: u64) -> Option<KeyspaceRecord> {
        KeyspaceRecord::load(&data_dir.join(KEYSPACES_DIR).join(file_name(number))).ok()
    }

    fn load(path: &Path) -> Result<KeyspaceRecord, RecordError> {
        let text = fs::read_to_string(path).map_err(|cause| RecordError::Unreadable {
            path: path.to_owned(),
            cause,
        })?;
        toml_error::from_str(&text).map_err(|error| RecordError::Modified {
            path: path.to_owned(),
            reason: error.to_string(),
        })
    }

    /// Writes the record durably.
    pub fn save(&self, data_dir: &Path) -> std::io::Result<()> {
        let text = toml::to_string(self).expect("a record is plain data");
        let head = "# A keyspace in which this node takes part. Written by the node; no edit changes the keyspace.\n\n";
        write_atomically(
            &data_dir.join(KEYSPACES_DIR),
            &file_name(self.number),
            &(head.to_owned() + &text),
        )
    }

    /// Durably removes the directory and the record of the keyspace with this number, if they exist.
    pub fn remove(data_dir: &Path, number: u64) -> std::io::Result<()> {
        let gone = |removed: std::io::Result<()>| match removed {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
        gone(fs::remove_dir_all(KeyspaceRecord::dir(data_dir, number)))?;
        let parent = data_dir.join(KEYSPACES_DIR);
        gone(fs::remove_file(parent.join(file_name(number))))?;
        // A file system may release the space only once the removal is durable.
        gone(fs::File::open(parent).and_then(|directory| directory.sync_all()))
    }

    /// Returns the directory of the keyspace with this number.
    #[must_use]
    pub fn dir(data_dir: &Path, number: u64) -> PathBuf {
        data_dir.join(KEYSPACES_DIR).join(number.to_string())
    }
}

/// Returns the file name of the record of the keyspace with this number.
fn file_name(number: u64) -> String {
    format!("{number}.toml")
}

/// Validates the name of a new keyspace. It must be a lowercase DNS label, and must not be `default`.
pub fn check_name(name: &str) -> Result<(), KeyspaceNameError> {
    let is_valid = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if name.is_empty() || name.len() > 63 || !name.bytes().all(is_valid) || name.starts_with('-') || name.ends_with('-')
    {
        return Err(KeyspaceNameError::Invalid(name.to_owned()));
    }
    if name == DEFAULT {
        return Err(KeyspaceNameError::Reserved);
    }
    Ok(())
}

/// Returns the canonical form of a value for `listen.domain`, or `None` if it is not a domain.
#[must_use]
pub fn parse_domain(text: &str) -> Option<String> {
    domain(text).ok().flatten()
}

/// Parses `listen.domain`. An empty string means no domain.
pub(super) fn domain(text: &str) -> Result<Option<String>, ValueError> {
    let domain = text.trim().trim_matches('.').to_ascii_lowercase();
    let is_valid = |label: &str| {
        let mut bytes = label.bytes();
        !label.is_empty() && bytes.all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    if !domain.is_empty() && !domain.split('.').all(is_valid) {
        return Err(ValueError::malformed(text, "a domain such as synod.example"));
    }
    Ok((!domain.is_empty()).then_some(domain))
}

/// Parses `listen.keyspaces`, such as `orders=0.0.0.0:2479, billing=0.0.0.0:2480`.
pub(super) fn ports(text: &str) -> Result<Vec<(String, SocketAddr)>, ValueError> {
    let mut ports: Vec<(String, SocketAddr)> = Vec::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let Some((name, at)) = entry.split_once('=') else {
            return Err(ValueError::malformed(entry, "of the form NAME=ADDRESS:PORT"));
        };
        let (name, at) = (name.trim().to_owned(), socket(at.trim())?);
        check_name(&name)?;
        if ports.iter().any(|(_, taken)| *taken == at && at.port() != 0) {
            return Err(ValueError::DuplicateAddress(at));
        }
        ports.push((name, at));
    }
    Ok(ports)
}

impl Settings {
    /// Returns this node's settings for the keyspace of `record`.
    pub fn for_keyspace(&self, record: &KeyspaceRecord) -> Result<Settings, RecordError> {
        let checked = |proposal: &Proposal| {
            Configuration::new(proposal.clone()).map_err(|faults| RecordError::InvalidConfiguration {
                keyspace: record.name.clone(),
                faults,
            })
        };
        let log = u64::from_str_radix(&record.log, 16);
        let log = log.map_err(|_| RecordError::InvalidLogId {
            keyspace: record.name.clone(),
        })?;
        Ok(Settings {
            data_dir: KeyspaceRecord::dir(&self.data_dir, record.number),
            genesis: checked(&record.genesis)?,
            introduced: record.introduced.as_ref().map(checked).transpose()?,
            overridden: None,
            join_document: None,
            keyspace: Some(KeyspaceIdentity {
                name: record.name.clone(),
                log: ClusterId(log),
                home: record.home.clone(),
            }),
            ..self.clone()
        })
    }

    /// Returns the name of the keyspace, or `None` for `default`.
    #[must_use]
    pub fn keyspace_name(&self) -> Option<&str> {
        self.keyspace.as_ref().map(|keyspace| keyspace.name.as_str())
    }

    /// Returns the node's top-level data directory, which contains the directories of its keyspaces.
    #[must_use]
    pub fn node_dir(&self) -> &Path {
        let of_node = self.keyspace.as_ref().and_then(|_| self.data_dir.ancestors().nth(2));
        of_node.unwrap_or(&self.data_dir)
    }

    /// Returns the home region of the keyspace. `moved` is the home region recorded in the keyspace's state; if it is
    /// empty, the initial home region applies. An empty result means that the keyspace has no home region.
    #[must_use]
    pub fn home<'h>(&'h self, moved: &'h str) -> &'h str {
        let first = self.keyspace.as_ref().map_or("", |keyspace| keyspace.home.as_str());
        if moved.is_empty() { first } else { moved }
    }

    /// Returns the client URL of this keyspace on this node. Returns `None` for `default`, and if `listen.domain` is
    /// not set.
    #[must_use]
    pub fn keyspace_url(&self) -> Option<String> {
        let (name, domain) = (&self.keyspace.as_ref()?.name, self.domain.as_ref()?);
        let scheme = if self.client_tls.is_some() { "https" } else { "http" };
        Some(format!("{scheme}://{name}.{domain}:{}", self.listen.clients.port()))
    }

    /// Returns whether this node is the first leader of a new keyspace: the lowest-numbered member in the home region
    /// that may lead.
    #[must_use]
    pub fn is_first_leader(&self, home: &str) -> bool {
        let mut members = self.genesis.members().iter();
        let first = members.find(|member| member.role.leads() && member.region == home);
        self.keyspace.is_some() && first.is_some_and(|first| first.node == self.node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keyspace_names_are_dns_labels() {
        for name in ["orders", "team-7", "7"] {
            assert_eq!(check_name(name), Ok(()), "{name}");
        }
        for name in ["", "Orders", "a.b", "-a", "a-", "a_b", "default", &"a".repeat(64)] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }

    #[test]
    fn domains_and_ports_are_parsed_leniently() {
        assert_eq!(domain("").ok(), Some(None));
        assert_eq!(domain(" .Synod.example. ").ok(), Some(Some("synod.example".to_owned())));
        assert!(domain("synod..example").is_err() && domain("https://synod.example").is_err());
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let read = ports("orders=localhost:2479, billing = 127.0.0.1:2480,");
        assert_eq!(
            read.ok(),
            Some(vec![("orders".to_owned(), at(2479)), ("billing".to_owned(), at(2480))])
        );
        assert_eq!(ports("").ok(), Some(Vec::new()));
        for wrong in [
            "orders",
            "orders=2479",
            "default=127.0.0.1:1",
            "a=127.0.0.1:1,b=127.0.0.1:1",
        ] {
            assert!(ports(wrong).is_err(), "{wrong}");
        }
    }
}
