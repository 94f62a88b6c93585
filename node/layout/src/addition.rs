//! Adds the directories of nodes to that of an existing cluster.
//!
//! A new node gets the settings and files of a member, so that it shares later edits such as TLS or backups.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use quorum::NodeId;
use settings::ListenAddresses;
use settings::normalize::split_address;
use settings::token;
use toml::Table;
use transport::Identity;

use crate::certs::{CertificateFiles, CertsError, file_error};
use crate::directory::LAST_NODE_FILE;
use crate::existing_node::ExistingNode;
use crate::files::NODE_DAYS;
use crate::port_choice::{choose_addresses, loopback_family, ports_on};
use crate::settings_file::HEADER;
use crate::staged_file::{StagedFile, sync};
use crate::template::Template;
use crate::{
    CERTIFICATES_DIR, ClusterDirectory, LayoutError, NodeLayout, Ports, SETTINGS_FILE, TOKEN_FILE, ignore_secrets,
};

/// The directory that holds those of the new nodes until all are complete.
const STAGING_DIR: &str = ".new-node";

/// Where a new node runs.
#[derive(Clone, Debug)]
pub struct NewNode<'a> {
    /// A DNS name or an IP address, in canonical form.
    pub host: &'a str,
    /// The region.
    pub region: &'a str,
    /// The zone.
    pub zone: &'a str,
    /// The ports; by default the first that no other node uses on that machine.
    pub ports: Option<Ports>,
}

/// A node whose directory was written.
#[derive(Clone, Debug)]
pub struct AddedNode {
    /// The node.
    pub layout: NodeLayout,
    /// Its directory.
    pub directory: PathBuf,
    /// The directory from which its settings were copied.
    pub template: PathBuf,
    /// Each setting in which other members differ from the template, with those members.
    pub differences: BTreeMap<String, BTreeSet<NodeId>>,
    /// The names in its certificate that come from those of the members.
    pub shared_hosts: BTreeSet<String>,
    /// The names in the template's certificate that seem to belong to that node alone.
    pub omitted_hosts: BTreeSet<String>,
    /// Whether another node is on the same machine.
    pub shares_machine: bool,
    /// The directories of nodes with the same peer address that were added earlier, but never seen as members.
    pub duplicates: Vec<PathBuf>,
}

impl ClusterDirectory {
    /// Writes the directories of nodes that join when they start. If one node cannot be added, none is.
    /// `protections` has the settings that a new node must get, each with the name of a member that runs with it.
    pub fn add_nodes(
        &mut self,
        new: &[NewNode<'_>],
        protections: &BTreeMap<String, String>,
    ) -> Result<Vec<AddedNode>, LayoutError> {
        let (members, addresses) = (self.read_members()?, self.peer_addresses());
        let mut active = addresses.clone();
        active.retain(|node, _| self.is_active(*node));
        let (mut number, mut planned) = (self.highest_node()?, Vec::new());
        for new in new {
            self.check_host(new, &members, &active)?;
            let template = Template::select(&members, new.region);
            template.check_protections(protections)?;
            let neighbours = ports_on(new.host, active.values());
            let mut taken = neighbours.clone();
            // On this machine, a removed node may still be running.
            if new.ports.is_none() && loopback_family(new.host).is_some() {
                taken.extend(ports_on(new.host, addresses.values()));
            }
            let listen = choose_addresses(members[0].listen, &taken, new.host, new.ports)?;
            number = NodeId(number.0.saturating_add(1));
            let mut added = self.plan_node(number, new, listen, &template, &addresses)?;
            added.shares_machine = !neighbours.is_empty();
            active.insert(number, added.layout.member.address.clone());
            planned.push((added, template));
        }
        ignore_secrets(&self.ca_dir)?;
        let staging = self.root.join(STAGING_DIR);
        // An interrupted command may have left this directory. If it cannot be removed, creating it reports the error.
        let _ = fs::remove_dir_all(&staging);
        create_dir(&staging, 0o755)?;
        let written = self.write_nodes(&planned, &active, &staging, number);
        let _ = fs::remove_dir_all(&staging);
        written?;
        let added = Vec::from_iter(planned.into_iter().map(|(added, _)| added));
        let dirs = added.iter().map(|one| (one.layout.member.node, one.directory.clone()));
        self.node_dirs.extend(dirs);
        Ok(added)
    }

    /// Returns the regions of the members, and of the nodes that are about to join.
    #[must_use]
    pub fn regions(&self) -> BTreeSet<String> {
        let dirs = self.current_dirs().filter(|(node, _)| self.is_active(**node));
        let nodes = dirs.flat_map(|(node, dir)| ExistingNode::read(dir, self.ca.cluster(), *node));
        let members = self.membership.iter().flat_map(|known| &known.members);
        let regions = nodes.map(|node| node.region);
        regions.chain(members.map(|member| member.region.clone())).collect()
    }

    /// Checks that a new node can reach the `active` nodes, and that the command is not a repetition.
    fn check_host(
        &self,
        new: &NewNode<'_>,
        members: &[ExistingNode],
        active: &BTreeMap<NodeId, String>,
    ) -> Result<(), LayoutError> {
        let (family, initial) = (loopback_family(new.host), self.initial_nodes());
        for (node, address) in active {
            let Some((host, _)) = split_address(address) else {
                continue;
            };
            let lacks_ipv6 = |member: &ExistingNode| member.node == *node && member.listen.peers.is_ipv4();
            if loopback_family(host) != family || (new.host.contains(':') && members.iter().any(lacks_ipv6)) {
                return Err(LayoutError::Unreachable(host.to_owned(), new.host.to_owned()));
            }
            let is_repeated = host == new.host && family.is_none() && new.ports.is_none() && !initial.contains(node);
            if let Some(dir) = self.node_dirs.get(node).filter(|_| is_repeated) {
                return Err(LayoutError::AlreadyAdded(dir.clone(), host.to_owned()));
            }
        }
        Ok(())
    }

    fn plan_node(
        &self,
        number: NodeId,
        new: &NewNode<'_>,
        listen: ListenAddresses,
        template: &Template<'_>,
        addresses: &BTreeMap<NodeId, String>,
    ) -> Result<AddedNode, LayoutError> {
        let source = template.source;
        if source.text("self_join", "role").is_none_or(|role| role == "none") {
            return Err(LayoutError::NoSelfJoin(source.dir.join(SETTINGS_FILE)));
        }
        let mut layout = NodeLayout::new(number, new.region, new.host, listen);
        new.zone.clone_into(&mut layout.member.zone);
        if source.text("client_tls", "cert_file").is_some() {
            layout.enable_client_tls();
        }
        if source.text("http_tls", "cert_file").is_some() {
            layout.enable_admin_tls();
        }
        let mut machines = BTreeSet::from_iter(layout.certificate_hosts());
        machines.extend(
            addresses
                .values()
                .filter_map(|address| Some(split_address(address)?.0.to_owned())),
        );
        let shared_hosts = &template.shared_hosts() - &machines;
        let is_duplicate =
            |node: &NodeId| !self.is_removed(*node) && addresses.get(node) == Some(&layout.member.address);
        let duplicates = self.node_dirs.iter().filter(|(node, _)| is_duplicate(node));
        let duplicates = duplicates.map(|(_, dir)| dir.clone()).collect();
        Ok(AddedNode {
            directory: self.root.join(&layout.member.name),
            layout,
            template: source.dir.clone(),
            differences: template.differences(),
            omitted_hosts: &(&source.hosts - &machines) - &shared_hosts,
            shared_hosts,
            shares_machine: false,
            duplicates,
        })
    }

    fn write_nodes(
        &self,
        planned: &[(AddedNode, Template<'_>)],
        seeds: &BTreeMap<NodeId, String>,
        staging: &Path,
        last: NodeId,
    ) -> Result<(), LayoutError> {
        let staged_dir = |added: &AddedNode| staging.join(&added.layout.member.name);
        for (added, template) in planned {
            self.write_node(added, &template.derive_settings(added, seeds), &staged_dir(added))?;
        }
        let last = StagedFile::new(&self.ca_dir.join(LAST_NODE_FILE), &format!("{last}\n"), 0o644)?;
        for (added, _) in planned {
            fs::rename(staged_dir(added), &added.directory).map_err(file_error("create", &added.directory))?;
        }
        StagedFile::commit(&[last])?;
        Ok(sync(&self.root)?)
    }

    fn write_node(&self, added: &AddedNode, settings: &Table, dir: &Path) -> Result<(), LayoutError> {
        let member = &added.layout.member;
        let identity = Identity::new(self.ca.cluster(), member.node, &member.region)?;
        let mut hosts = added.layout.certificate_hosts();
        hosts.extend(added.shared_hosts.iter().cloned());
        let issued = self.ca.issue(&identity, &hosts, NODE_DAYS)?;
        let (_, trusted) = self.updated_trust(&added.template)?;
        create_dir(dir, 0o755)?;
        copy_shared_files(&added.template.join(CERTIFICATES_DIR), &dir.join(CERTIFICATES_DIR))?;
        hash_tokens(&dir.join(CERTIFICATES_DIR).join(TOKEN_FILE))?;
        self.update_list_copy(dir)?;
        issued.write_to(&CertificateFiles::in_node_dir(dir), true)?;
        let text = format!(
            "{HEADER}# This node asks the nodes in self_join.seeds to admit it. [[member]] lists the initial members.\n\n\
             {settings}"
        );
        Ok(StagedFile::commit(&[
            StagedFile::new(&dir.join(&added.layout.certificates.ca), &trusted, 0o644)?,
            StagedFile::new(&dir.join(SETTINGS_FILE), &text, 0o644)?,
        ])?)
    }
}

fn create_dir(path: &Path, mode: u32) -> Result<(), CertsError> {
    let created = DirBuilder::new().mode(mode).create(path);
    created.map_err(file_error("create", path))
}

/// Keeps only the hashes in a new node's token file, because the member that it was copied from may have the tokens.
fn hash_tokens(file: &Path) -> Result<(), LayoutError> {
    if file.try_exists().map_err(file_error("read", file))? {
        let hashes = token::format_hashes(&token::read_all(file)?);
        StagedFile::commit(&[StagedFile::replacing(file, &hashes, 0o600)?])?;
    }
    Ok(())
}

/// Copies tokens, CAs and revocation lists. A private key belongs to one node, and is left out.
fn copy_shared_files(from: &Path, to: &Path) -> Result<(), CertsError> {
    create_dir(to, 0o700)?;
    for entry in fs::read_dir(from).map_err(file_error("read", from))? {
        let name = entry.map_err(file_error("read", from))?.file_name();
        let (source, target) = (from.join(&name), to.join(&name));
        if source.is_dir() {
            copy_shared_files(&source, &target)?;
            continue;
        }
        let content = fs::read(&source).map_err(file_error("read", &source))?;
        if !String::from_utf8_lossy(&content).contains("PRIVATE KEY-----") {
            fs::copy(&source, &target).map_err(file_error("write", &target))?;
            sync(&target)?;
        }
    }
    sync(to)
}
