//! Which nodes of a directory are members. The directory keeps the last configuration that a command has seen.
//!
//! The cluster does not list its former members. So a node counts as removed if it was an initial member, or was seen
//! as a member, and is no longer one. Any other node that is not a member may never have been started.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorum::{Configuration, Epoch, Member, NodeId};
use toml::{Table, Value};

use crate::certs::{CertsError, file_error};
use crate::directory::{initial_addresses, read_settings, text};
use crate::staged_file::StagedFile;
use crate::{ClusterDirectory, LayoutError};

/// The name of the file beside the CA.
pub(crate) const FILE_NAME: &str = "members.toml";

const HEADER: &str = "# The members when `synod init` or `synod certs renew` last reached the cluster. Do not edit.\n";

/// The members of the cluster at one time.
pub(crate) struct Membership {
    epoch: Epoch,
    /// The highest node number in use when this epoch was first seen.
    last_node: NodeId,
    removed: BTreeSet<NodeId>,
    pub(crate) members: Vec<Member>,
    /// Whether the cluster has reported the members to this process.
    is_verified: bool,
}

impl Membership {
    /// Returns `None` if no command has reached the cluster yet.
    pub(crate) fn load(ca_dir: &Path) -> Result<Option<Membership>, CertsError> {
        let path = ca_dir.join(FILE_NAME);
        let content = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            other => other.map_err(file_error("read", &path))?,
        };
        Membership::parse(&content).map(Some).ok_or(CertsError::Content {
            path,
            reason: "it is damaged. Delete it, and repeat the command while the cluster runs".to_owned(),
        })
    }

    fn parse(content: &[u8]) -> Option<Membership> {
        let mut table: Table = toml::from_slice(content).ok()?;
        Some(Membership {
            epoch: table.remove("epoch")?.try_into().ok()?,
            last_node: table.remove("last_node")?.try_into().ok()?,
            removed: table.remove("removed")?.try_into().ok()?,
            members: table.remove("member")?.try_into().ok()?,
            is_verified: false,
        })
    }

    fn format(&self) -> Result<String, toml::ser::Error> {
        let fields = [
            ("epoch", Value::try_from(self.epoch)?),
            ("last_node", Value::try_from(self.last_node)?),
            ("removed", Value::try_from(&self.removed)?),
            ("member", Value::try_from(&self.members)?),
        ];
        let table = Table::from_iter(fields.map(|(key, value)| (key.to_owned(), value)));
        Ok(format!("{HEADER}\n{table}"))
    }

    fn contains(&self, node: NodeId) -> bool {
        self.members.iter().any(|member| member.node == node)
    }

    /// Returns the numbers of the members and of the removed nodes.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        let members = self.members.iter().map(|member| member.node);
        members.chain(self.removed.iter().copied())
    }
}

impl ClusterDirectory {
    /// Records the present configuration of the cluster, for this command and for later ones that cannot reach it.
    pub fn record_members(&mut self, present: &Configuration) -> Result<(), LayoutError> {
        let mut removed = self.initial_nodes();
        removed.extend(self.membership.iter().flat_map(Membership::nodes));
        removed.retain(|node| present.member(*node).is_none());
        let membership = Membership {
            epoch: present.epoch(),
            last_node: match &self.membership {
                Some(known) if known.epoch == present.epoch() => known.last_node,
                _ => self.highest_node()?,
            },
            removed,
            members: present.members().to_vec(),
            is_verified: true,
        };
        let path = self.ca_dir.join(FILE_NAME);
        let content = membership.format().map_err(|error| CertsError::Content {
            path: path.clone(),
            reason: error.to_string(),
        })?;
        StagedFile::commit(&[StagedFile::replacing(&path, &content, 0o644)?])?;
        self.membership = Some(membership);
        Ok(())
    }

    /// Returns whether a node is known to have been removed from the cluster.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        self.membership
            .as_ref()
            .is_some_and(|known| known.removed.contains(&node))
    }

    /// Returns whether the directory with this number is that of a removed node, whose number another member has now.
    pub(crate) fn has_stale_dir(&self, node: NodeId) -> bool {
        let mut members = self.membership.iter().flat_map(|known| &known.members);
        let member = members.find(|member| member.node == node);
        member.zip(self.node_dirs.get(&node)).is_some_and(|(member, dir)| {
            let settings = read_settings(dir).unwrap_or_default();
            // A node that is given by its number has no name to compare.
            let name = settings.get("node").and_then(Value::as_str).map(str::trim);
            name.is_some_and(|name| name != member.name && name != node.to_string())
        })
    }

    /// Returns the directories of the nodes, except those whose numbers have passed to other members.
    pub(crate) fn current_dirs(&self) -> impl Iterator<Item = (&NodeId, &PathBuf)> {
        self.node_dirs.iter().filter(|(node, _)| !self.has_stale_dir(**node))
    }

    /// Returns whether a node is a member. Without a response from the cluster, any node may be one unless it is
    /// removed.
    pub(crate) fn may_be_member(&self, node: NodeId) -> bool {
        match &self.membership {
            Some(known) if known.is_verified => known.contains(node),
            _ => !self.is_removed(node),
        }
    }

    /// Returns whether a node may be a member, or was added to the directory after the last change of the cluster.
    pub(crate) fn is_active(&self, node: NodeId) -> bool {
        let is_new = self.membership.as_ref().is_some_and(|known| node > known.last_node);
        self.may_be_member(node) || (is_new && !self.is_removed(node))
    }

    /// Returns the last known peer address of every node, including removed ones.
    #[must_use]
    pub fn peer_addresses(&self) -> BTreeMap<NodeId, String> {
        let (mut addresses, mut own) = (BTreeMap::new(), Vec::new());
        for (node, dir) in &self.node_dirs {
            let Ok(settings) = read_settings(dir) else { continue };
            let initial = initial_addresses(&settings);
            let address = text(&settings, "self_join", "address").filter(|address| !address.is_empty());
            let address = address.or(initial.get(node).map(String::as_str));
            own.extend(address.map(|address| (*node, address.to_owned())));
            addresses.extend(initial);
        }
        let members = self.membership.iter().flat_map(|known| &known.members);
        addresses.extend(own);
        addresses.extend(members.map(|member| (member.node, member.address.clone())));
        addresses
    }
}
