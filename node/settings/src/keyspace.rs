//! The settings of a further keyspace: those of its node, except for the values that each log has for itself.
//!
//! Beside the folder of each keyspace lies a file that says which one it is, so that a node serves its keyspaces while the log of
//! `default`, which has their catalogue, cannot be read.

use std::fs;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use paxos::{ClusterId, MemberId};
use quorum::{Configuration, Proposal};
use serde::{Deserialize, Serialize};
use storage::machine::Keyspace;

use super::Settings;
use super::join::keep_text;
use super::keys::socket;

/// The keyspace of every cluster. Requests without the name of a keyspace go there.
pub const DEFAULT: &str = "default";

/// Where the folders and files of keyspaces are in the data folder.
pub const FOLDER: &str = "keyspaces";

/// Nodes elsewhere than at home wait so much longer before they stand.
const AWAY: u32 = 4;

/// What a further keyspace has of its own, besides its folder and its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Own {
    /// Its name.
    pub name: String,
    /// Names its log on the wire.
    pub log: ClusterId,
    /// Where it was at home when this node became a member.
    pub home: String,
}

/// The file beside a keyspace's folder.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Record {
    name: String,
    number: u64,
    /// In hexadecimal digits, because TOML has no such large numbers.
    log: String,
    home: String,
    genesis: Proposal,
    /// The configuration with which this node became a member, if it is not the first.
    introduced: Option<Proposal>,
}

impl Record {
    /// For a member that begins now; nothing if the catalogue has no configuration for it.
    #[must_use]
    pub fn of(keyspace: &Keyspace, node: quorum::NodeId) -> Option<Record> {
        let (genesis, newest) = (keyspace.genesis()?, keyspace.newest()?);
        let member = |configuration: &Configuration| configuration.member(node).map(MemberId::of);
        let introduced = (member(&genesis) != member(&newest)).then(|| newest.proposal().clone());
        Some(Record {
            name: keyspace.name.clone(),
            number: keyspace.number,
            log: format!("{:016x}", keyspace.id),
            home: keyspace.home.clone(),
            genesis: genesis.proposal().clone(),
            introduced,
        })
    }

    /// The name of the keyspace.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its number.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The member that this node is by this record.
    #[must_use]
    pub fn member(&self, node: quorum::NodeId) -> Option<MemberId> {
        let proposal = self.introduced.as_ref().unwrap_or(&self.genesis);
        let member = proposal.members.iter().find(|member| member.node == node)?;
        Some(MemberId::of(member))
    }

    /// Those of a node with this data folder, by number. One that cannot be read is a sentence.
    #[must_use]
    pub fn all(data_dir: &Path) -> Vec<Result<Record, String>> {
        let folder = data_dir.join(FOLDER);
        let entries = match fs::read_dir(&folder) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Vec::new(),
            Err(error) => return vec![Err(format!("{} cannot be read: {error}", folder.display()))],
        };
        let files = entries.flatten().map(|entry| entry.path());
        let files = files.filter(|path| path.extension().is_some_and(|extension| extension == "toml"));
        let mut records: Vec<Result<Record, String>> = files.map(|path| Record::load(&path)).collect();
        records.sort_by_key(|record| record.as_ref().map_or(0, |record| record.number));
        records
    }

    /// That of the keyspace with this number; nothing if it is missing or damaged.
    #[must_use]
    pub fn find(data_dir: &Path, number: u64) -> Option<Record> {
        Record::load(&data_dir.join(FOLDER).join(file_name(number))).ok()
    }

    fn load(path: &Path) -> Result<Record, String> {
        let shown = path.display();
        let text = fs::read_to_string(path).map_err(|error| format!("{shown} cannot be read: {error}"))?;
        toml::from_str(&text)
            .map_err(|error| format!("{shown} was changed since the node wrote it: {}", error.message()))
    }

    /// Writes it down, durably.
    ///
    /// # Errors
    /// The data folder cannot be written.
    pub fn keep(&self, data_dir: &Path) -> std::io::Result<()> {
        let text = toml::to_string(self).expect("a record is plain data");
        let head = "# A keyspace in which this node takes part. Written by the node; no edit changes the keyspace.\n\n";
        keep_text(
            &data_dir.join(FOLDER),
            &file_name(self.number),
            &(head.to_owned() + &text),
        )
    }

    /// Removes folder and record of the keyspace with this number, as far as they are there.
    ///
    /// # Errors
    /// The data folder cannot be written.
    pub fn erase(data_dir: &Path, number: u64) -> std::io::Result<()> {
        let gone = |removed: std::io::Result<()>| match removed {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
        gone(fs::remove_dir_all(Record::dir(data_dir, number)))?;
        gone(fs::remove_file(data_dir.join(FOLDER).join(file_name(number))))
    }

    /// The folder of the keyspace with this number.
    #[must_use]
    pub fn dir(data_dir: &Path, number: u64) -> PathBuf {
        data_dir.join(FOLDER).join(number.to_string())
    }
}

/// The record of the keyspace with this number.
fn file_name(number: u64) -> String {
    format!("{number}.toml")
}

/// A name for a keyspace: what the name of a host may have before its first dot.
///
/// # Errors
/// Why it is none.
pub fn check_name(name: &str) -> Result<(), String> {
    let sound = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if name.is_empty() || name.len() > 63 || !name.bytes().all(sound) || name.starts_with('-') || name.ends_with('-') {
        return Err(format!(
            "\"{name}\" cannot be the name of a keyspace: it has 1 to 63 small letters, digits and -, and neither begins nor ends with -"
        ));
    }
    if name == DEFAULT {
        return Err("the keyspace default is always there".to_owned());
    }
    Ok(())
}

/// The domain of the names of keyspaces; an empty one is none.
pub(super) fn domain(text: &str) -> Result<Option<String>, String> {
    let domain = text.trim().trim_matches('.').to_ascii_lowercase();
    let sound = |label: &str| {
        let mut bytes = label.bytes();
        !label.is_empty() && bytes.all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    if !domain.is_empty() && !domain.split('.').all(sound) {
        return Err(format!("\"{text}\" is not a domain such as synod.example"));
    }
    Ok((!domain.is_empty()).then_some(domain))
}

/// Ports of keyspaces, as in `orders=0.0.0.0:2479, billing=0.0.0.0:2480`.
pub(super) fn ports(text: &str) -> Result<Vec<(String, SocketAddr)>, String> {
    let mut ports: Vec<(String, SocketAddr)> = Vec::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let Some((name, at)) = entry.split_once('=') else {
            return Err(format!("\"{entry}\" does not say NAME=ADDRESS:PORT"));
        };
        let (name, at) = (name.trim().to_owned(), socket(at.trim())?);
        check_name(&name)?;
        if ports.iter().any(|(_, taken)| *taken == at && at.port() != 0) {
            return Err(format!("has {at} twice"));
        }
        ports.push((name, at));
    }
    Ok(ports)
}

impl Settings {
    /// The settings of this node for a keyspace.
    ///
    /// # Errors
    /// A sentence about the record.
    pub fn of_keyspace(&self, record: &Record) -> Result<Settings, String> {
        let checked = |proposal: &Proposal| {
            Configuration::new(proposal.clone()).map_err(|faults| {
                format!(
                    "keyspace {} has a configuration that cannot be used: {faults}",
                    record.name
                )
            })
        };
        let log = u64::from_str_radix(&record.log, 16);
        let log = log.map_err(|_| format!("keyspace {} has a log without a number", record.name))?;
        Ok(Settings {
            data_dir: Record::dir(&self.data_dir, record.number),
            genesis: checked(&record.genesis)?,
            introduced: record.introduced.as_ref().map(checked).transpose()?,
            ineffective: None,
            invitation: None,
            keyspace: Some(Own {
                name: record.name.clone(),
                log: ClusterId(log),
                home: record.home.clone(),
            }),
            ..self.clone()
        })
    }

    /// The name of the keyspace, unless it is `default`.
    #[must_use]
    pub fn keyspace_name(&self) -> Option<&str> {
        self.keyspace.as_ref().map(|keyspace| keyspace.name.as_str())
    }

    /// The data directory of the node, which contains those of its keyspaces.
    #[must_use]
    pub fn node_dir(&self) -> &Path {
        let of_node = self.keyspace.as_ref().and_then(|_| self.data_dir.ancestors().nth(2));
        of_node.unwrap_or(&self.data_dir)
    }

    /// The region where the log is at home whose state says `moved`; empty if it is at home nowhere in particular.
    #[must_use]
    pub fn home<'h>(&'h self, moved: &'h str) -> &'h str {
        let first = self.keyspace.as_ref().map_or("", |keyspace| keyspace.home.as_str());
        if moved.is_empty() { first } else { moved }
    }

    /// The URL of a further keyspace at this node, if it has a host name.
    #[must_use]
    pub fn keyspace_url(&self) -> Option<String> {
        let (name, domain) = (&self.keyspace.as_ref()?.name, self.domain.as_ref()?);
        let scheme = if self.client_tls.is_some() { "https" } else { "http" };
        Some(format!("{scheme}://{name}.{domain}:{}", self.listen.clients.port()))
    }

    /// Whether this node is the first to lead a new keyspace: of the members that may lead at home, the one with the lowest number.
    #[must_use]
    pub fn founds(&self, home: &str) -> bool {
        let mut members = self.genesis.members().iter();
        let first = members.find(|member| member.role.leads() && member.region == home);
        self.keyspace.is_some() && first.is_some_and(|first| first.node == self.node)
    }

    /// How much longer than others this node waits before it stands, if the log is at home there. At home no node waits, whatever its
    /// settings say of logs that are at home nowhere.
    #[must_use]
    pub fn reluctance_at(&self, home: &str) -> u32 {
        self.reluctance_in(self.member().map_or("", |member| &member.region), home)
    }

    /// The reluctance of this node in `region`, which may be another than when it became a member.
    #[must_use]
    pub fn reluctance_in(&self, region: &str, home: &str) -> u32 {
        if home.is_empty() {
            self.reluctance
        } else if region == home {
            0
        } else {
            AWAY + self.reluctance
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyspace_is_called_as_a_host_may_be() {
        for name in ["orders", "team-7", "7"] {
            assert_eq!(check_name(name), Ok(()), "{name}");
        }
        for name in ["", "Orders", "a.b", "-a", "a-", "a_b", "default", &"a".repeat(64)] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }

    #[test]
    fn domains_and_ports_are_read_as_people_write_them() {
        assert_eq!(domain(""), Ok(None));
        assert_eq!(domain(" .Synod.example. "), Ok(Some("synod.example".to_owned())));
        assert!(domain("synod..example").is_err() && domain("https://synod.example").is_err());
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let read = ports("orders=localhost:2479, billing = 127.0.0.1:2480,");
        assert_eq!(
            read,
            Ok(vec![("orders".to_owned(), at(2479)), ("billing".to_owned(), at(2480))])
        );
        assert_eq!(ports(""), Ok(Vec::new()));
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
