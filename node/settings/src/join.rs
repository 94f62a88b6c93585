//! The join document for a node that joins a running cluster, written by `synod member add`.
//!
//! Such a node starts with an empty disk and a new incarnation, and learns everything from the log. The document gives it
//! the first configuration of the log, so that it checks changes like all others (R2), and the addresses of its peers.
//!
//! The document is for one empty disk. The node keeps a copy in its data folder and does not need the original again; on
//! another empty disk the same document would start the same incarnation a second time, without its promises (A6).

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use quorum::{Configuration, Epoch, Incarnation, NodeId, Proposal};
use serde::{Deserialize, Serialize};

use super::copies::{self, Folder};
use super::keys::Keys;
use super::text;

/// The copy's name in the data folder.
pub const KEPT: &str = "join.toml";

/// The document.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Join {
    /// The cluster's name.
    pub cluster: String,
    /// The node.
    pub node: NodeId,
    /// The first configuration of the log.
    pub genesis: Proposal,
    /// The configuration that made the node a member.
    pub introduced: Proposal,
}

/// The document, checked.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Joining {
    pub(super) cluster: String,
    pub(super) node: NodeId,
    pub(super) genesis: Configuration,
    pub(super) introduced: Configuration,
}

/// The join document of a node that did not found its cluster.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Invitation {
    pub(super) joining: Joining,
    /// The path of the operator's document, if there is one.
    pub(super) given: Option<PathBuf>,
}

impl Join {
    /// As a file that [`Join::parse`] reads.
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

    /// Reads a document.
    ///
    /// # Errors
    /// A sentence.
    pub fn parse(text: &str) -> Result<Join, String> {
        toml::from_str(text).map_err(|error| format!("is not a document of `synod member`: {}", error.message()))
    }

    fn check(self) -> Result<Joining, String> {
        let checked = |what: &str, proposal: Proposal| {
            Configuration::new(proposal)
                .map_err(|faults| format!("holds a {what} configuration that cannot be used: {faults}"))
        };
        let joining = Joining {
            cluster: self.cluster,
            node: self.node,
            genesis: checked("first", self.genesis)?,
            introduced: checked("newest", self.introduced)?,
        };
        match joining.introduced.member(joining.node) {
            Some(_) => Ok(joining),
            None => Err(format!("is for node {}, which is not among its members", joining.node)),
        }
    }
}

impl Joining {
    /// The node's incarnation and the epoch in the document, for comparisons.
    fn age(&self) -> (Incarnation, Epoch) {
        let life = self.introduced.member(self.node).map(|member| member.incarnation);
        (life.unwrap_or(Incarnation(0)), self.introduced.epoch())
    }

    fn document(&self) -> Join {
        Join {
            cluster: self.cluster.clone(),
            node: self.node,
            genesis: self.genesis.proposal().clone(),
            introduced: self.introduced.proposal().clone(),
        }
    }

    /// Stores a durable copy in the data folder, unless it has the same one.
    pub(super) fn keep(&self, data_dir: &Path) -> std::io::Result<()> {
        let text = self.document().to_text();
        if fs::read_to_string(data_dir.join(KEPT)).is_ok_and(|kept| kept == text) {
            return Ok(());
        }
        keep_text(data_dir, KEPT, &text)
    }
}

/// Writes a file in the data folder, atomically and durably.
pub fn keep_text(data_dir: &Path, name: &str, text: &str) -> std::io::Result<()> {
    let fresh = data_dir.join(format!("{name}.new"));
    let mut file = File::create(&fresh)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&fresh, data_dir.join(name))?;
    File::open(data_dir)?.sync_all()
}

/// The document to use: from the settings, or the copy in the data folder. Of two, the one with the higher incarnation or, if
/// they are equal, the newer one; a document that does not fit the data is refused when the data are opened. `None` if one is
/// faulty, which `keys` has recorded.
pub(super) fn read(keys: &mut Keys, data_dir: Option<&Path>) -> Option<Option<Invitation>> {
    let named = keys
        .optional_folder("join")
        .map(|path| in_folder(path, keys.peek("node")));
    let given = match named.transpose() {
        Ok(path) => path.flatten(),
        Err(reason) => {
            keys.fault("join", &reason);
            return None;
        }
    };
    let kept = data_dir.map(|dir| dir.join(KEPT)).filter(|path| path.exists());
    let mut load = |path: Option<&PathBuf>| match path.map(|path| load(path)).transpose() {
        Ok(joining) => Some(joining),
        Err(reason) => {
            keys.fault("join", &reason);
            None
        }
    };
    let (invited, kept) = (load(given.as_ref()), load(kept.as_ref()));
    let latest = [kept?, invited?].into_iter().flatten().max_by_key(Joining::age);
    Some(latest.map(|joining| Invitation { joining, given }))
}

/// The document of a node in a folder of documents, `NODE.toml` with `node` as in the settings; `None` if there is none. A
/// path to a file is the document itself.
fn in_folder(named: Folder, node: Option<String>) -> Result<Option<PathBuf>, String> {
    let Ok(files) = named.files() else {
        return Ok(Some(copies::readable(named.path, named.copies.as_deref())));
    };
    let node = node.ok_or("is a folder, so `node` has to say whose document in it is meant")?;
    let own = files.into_iter().find(|(name, _)| *name == format!("{node}.toml"));
    Ok(own.map(|(_, path)| path).filter(|path| path.exists()))
}

/// The copy in a data folder; `None` if its node is a founder.
pub(super) fn kept(data_dir: &Path) -> Result<Option<Joining>, String> {
    let kept = Some(data_dir.join(KEPT)).filter(|path| path.exists());
    kept.as_deref().map(load).transpose()
}

fn load(path: &Path) -> Result<Joining, String> {
    let shown = path.display();
    let text = text::read(path).map_err(|reason| format!("{shown} {reason}"))?;
    let checked = Join::parse(&text).and_then(Join::check);
    checked.map_err(|reason| format!("{shown} {reason}"))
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
    fn what_is_written_is_read_and_must_name_the_node() {
        let join = Join {
            cluster: "c".to_owned(),
            node: NodeId(4),
            genesis: proposal(1, 3),
            introduced: proposal(2, 4),
        };
        assert_eq!(Join::parse(&join.to_text()), Ok(join.clone()));
        assert!(join.clone().check().is_ok());
        let stranger = Join {
            node: NodeId(9),
            ..join
        };
        assert_eq!(
            stranger.check().expect_err("no member"),
            "is for node 9, which is not among its members"
        );
        assert!(Join::parse("cluster = 1").is_err());
    }

    fn told(life: u64, epoch: u64) -> Joining {
        let mut introduced = proposal(epoch, 4);
        introduced.members[3].incarnation = Incarnation(life);
        let join = Join {
            cluster: "c".to_owned(),
            node: NodeId(4),
            genesis: proposal(1, 3),
            introduced,
        };
        join.check().expect("sound")
    }

    fn keys(join: Option<&Path>) -> Keys {
        let mut values = config::Map::new();
        let mut put = |key: &str, value: String| values.insert(key.to_owned(), config::Value::new(None, value));
        put("node", "n4".to_owned());
        if let Some(path) = join {
            put("join", path.display().to_string());
        }
        Keys::new(values, None)
    }

    #[test]
    fn a_disk_goes_by_what_it_was_told_at_first_and_by_what_is_for_a_later_life() {
        let folder = tempfile::tempdir().expect("a folder");
        let data = folder.path().join("data");
        fs::create_dir(&data).expect("made");
        let given = folder.path().join("given.toml");
        let effective = |document: Option<&Joining>| {
            if let Some(document) = document {
                fs::write(&given, document.document().to_text()).expect("written");
            }
            let read = read(&mut keys(document.map(|_| given.as_path())), Some(&data)).expect("no faults");
            read.map(|invitation| (invitation.joining.age(), invitation.given.is_some()))
        };
        assert_eq!(effective(None), None, "a founder");
        assert_eq!(effective(Some(&told(2, 2))), Some(((Incarnation(2), Epoch(2)), true)));
        told(2, 2).keep(&data).expect("kept");
        assert_eq!(
            effective(None),
            Some(((Incarnation(2), Epoch(2)), false)),
            "the document is gone"
        );
        assert_eq!(
            effective(Some(&told(1, 1))),
            Some(((Incarnation(2), Epoch(2)), true)),
            "an old one was forgotten there"
        );
        assert_eq!(
            effective(Some(&told(5, 5))),
            Some(((Incarnation(5), Epoch(5)), true)),
            "the data must refuse it"
        );
        fs::write(data.join(KEPT), "rot").expect("written");
        assert!(read(&mut keys(None), Some(&data)).is_none());
    }

    #[test]
    fn a_folder_holds_documents_for_many_and_perhaps_none_for_this_node() {
        let folder = tempfile::tempdir().expect("a folder");
        let read = || read(&mut keys(Some(folder.path())), None).expect("no faults");
        assert_eq!(read(), None);
        fs::write(folder.path().join("n3.toml"), "for another node").expect("written");
        assert_eq!(read(), None);
        fs::write(folder.path().join("n4.toml"), told(2, 2).document().to_text()).expect("written");
        assert_eq!(
            read().and_then(|invitation| invitation.given),
            Some(folder.path().join("n4.toml"))
        );
        let nameless = in_folder(folder.path().to_owned().into(), None);
        assert!(nameless.expect_err("whose?").starts_with("is a folder"));
    }
}
