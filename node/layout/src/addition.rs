//! Adds a node's directory to that of an existing cluster.
//!
//! The new node gets the settings and files of an existing one, so that it shares later edits such as TLS or backups.

use std::fs::{self, DirBuilder};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use quorum::NodeId;
use settings::ListenAddresses;
use toml::{Table, Value};
use transport::Identity;

use crate::certs::{CertificateFiles, CertsError, file_error};
use crate::directory::{LAST_NODE_FILE, members, read_certificate, read_settings};
use crate::files::NODE_DAYS;
use crate::settings_file::HEADER;
use crate::staged_file::{StagedFile, sync};
use crate::{CERTIFICATES_DIR, ClusterDirectory, LayoutError, NodeLayout, Ports, REMOTE_RELUCTANCE, SETTINGS_FILE};

/// The name of a node's directory until it is complete.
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
    /// Whether another node is on the same machine.
    pub shares_machine: bool,
}

/// A node that has a directory.
struct ExistingNode {
    dir: PathBuf,
    region: String,
    settings: Table,
    listen: ListenAddresses,
}

impl ClusterDirectory {
    /// Writes the directory of a node that joins when it starts. The directory appears only when it is complete.
    pub fn add_node(&self, new: &NewNode<'_>) -> Result<AddedNode, LayoutError> {
        let existing = self
            .node_dirs
            .iter()
            .map(|(node, dir)| ExistingNode::read(dir, self.ca.cluster(), *node));
        let existing = existing.collect::<Result<Vec<_>, _>>()?;
        let first = existing
            .first()
            .ok_or_else(|| LayoutError::NoNodes(self.root.clone()))?;
        let template = existing.iter().find(|node| node.region == new.region).unwrap_or(first);
        if template.text("self_join", "role").is_none_or(|role| role == "none") {
            return Err(LayoutError::NoSelfJoin(template.dir.join(SETTINGS_FILE)));
        }
        let taken = find_taken_ports(&existing, new)?;
        let listen = choose_addresses(first.listen, &taken, new)?;
        let mut used = &self.nodes_with_certificates() | &self.initial_nodes();
        used.extend(self.last_added_node()?);
        let number = NodeId(used.last().map_or(1, |last| last.0.saturating_add(1)));
        let mut layout = NodeLayout::new(number, new.region, new.host, listen);
        new.zone.clone_into(&mut layout.member.zone);
        if template.text("client_tls", "cert_file").is_some() {
            layout.enable_client_tls();
        }
        if template.text("http_tls", "cert_file").is_some() {
            layout.enable_admin_tls();
        }
        let added = AddedNode {
            directory: self.root.join(&layout.member.name),
            layout,
            template: template.dir.clone(),
            shares_machine: !taken.is_empty(),
        };
        self.write_node(&added, &template.derive_settings(&added))?;
        Ok(added)
    }

    fn write_node(&self, added: &AddedNode, settings: &Table) -> Result<(), LayoutError> {
        let member = &added.layout.member;
        let identity = Identity::new(self.ca.cluster(), member.node, &member.region)?;
        let issued = self.ca.issue(&identity, &added.layout.certificate_hosts(), NODE_DAYS)?;
        let (_, trusted) = self.updated_trust(&added.template)?;
        let staging = self.root.join(STAGING_DIR);
        // An interrupted command may have left this directory. If it cannot be removed, creating it reports the error.
        let _ = fs::remove_dir_all(&staging);
        DirBuilder::new()
            .mode(0o755)
            .create(&staging)
            .map_err(file_error("create", &staging))?;
        copy_shared_files(&added.template.join(CERTIFICATES_DIR), &staging.join(CERTIFICATES_DIR))?;
        issued.write_to(&CertificateFiles::in_node_dir(&staging), true)?;
        let text = format!(
            "{HEADER}# This node asks the initial members below to admit it, with the values in [self_join].\n\n{settings}"
        );
        StagedFile::commit(&[
            StagedFile::new(&staging.join(&added.layout.certificates.ca), &trusted, 0o644)?,
            StagedFile::new(&staging.join(SETTINGS_FILE), &text, 0o644)?,
        ])?;
        let last = StagedFile::new(&self.ca_dir.join(LAST_NODE_FILE), &format!("{}\n", member.node), 0o644)?;
        fs::rename(&staging, &added.directory).map_err(file_error("create", &added.directory))?;
        StagedFile::commit(&[last])?;
        Ok(sync(&self.root)?)
    }
}

impl ExistingNode {
    fn read(dir: &Path, cluster: &str, node: NodeId) -> Result<ExistingNode, CertsError> {
        let (identity, _) = read_certificate(&CertificateFiles::in_node_dir(dir).certificate, cluster, node)?;
        let settings = read_settings(dir)?;
        let address = |key: &str| {
            let text = settings.get("listen").and_then(|listen| listen.get(key)?.as_str());
            text.and_then(|text| text.parse::<SocketAddr>().ok())
                .ok_or_else(|| CertsError::Content {
                    path: dir.join(SETTINGS_FILE),
                    reason: format!("listen.{key} must be set to an IP address and a port"),
                })
        };
        let listen = ListenAddresses {
            peers: address("peers")?,
            clients: address("clients")?,
            http: address("http")?,
        };
        Ok(ExistingNode {
            dir: dir.to_owned(),
            region: identity.region,
            settings,
            listen,
        })
    }

    fn text(&self, table: &str, key: &str) -> Option<&str> {
        self.settings.get(table)?.get(key)?.as_str()
    }

    /// Returns these settings with the name and the addresses of another node.
    fn derive_settings(&self, added: &AddedNode) -> Table {
        let NodeLayout {
            member,
            listen,
            data_dir,
            ..
        } = &added.layout;
        let mut settings = self.settings.clone();
        settings.remove("advertise");
        settings.remove("join");
        settings.insert("node".to_owned(), member.name.clone().into());
        if added.shares_machine {
            settings.insert("data_dir".to_owned(), data_dir.display().to_string().into());
        }
        if let Some(reluctance) = settings.get_mut("reluctance").filter(|_| self.region != member.region) {
            *reluctance = REMOTE_RELUCTANCE.into();
        }
        let keyspaces = self
            .text("listen", "keyspaces")
            .and_then(|ports| move_ports(ports, self.listen.clients, listen.clients));
        let values = [
            ("listen", "peers", listen.peers.to_string()),
            ("listen", "clients", listen.clients.to_string()),
            ("listen", "http", listen.http.to_string()),
            ("self_join", "zone", member.zone.clone()),
            ("self_join", "address", member.address.clone()),
            ("self_join", "client_url", member.client_url.clone()),
        ];
        for (table, key, value) in values
            .into_iter()
            .chain(keyspaces.map(|ports| ("listen", "keyspaces", ports)))
        {
            if let Some(Value::Table(table)) = settings.get_mut(table) {
                table.insert(key.to_owned(), value.into());
            }
        }
        settings
    }
}

/// Moves the ports of `listen.keyspaces` along with the client port.
fn move_ports(ports: &str, from: SocketAddr, to: SocketAddr) -> Option<String> {
    let moved = ports.split(',').map(|entry| {
        let (name, address) = entry.split_once('=')?;
        let address: SocketAddr = address.trim().parse().ok()?;
        let port = u16::try_from(i32::from(address.port()) + i32::from(to.port()) - i32::from(from.port())).ok()?;
        let ip = if address.ip() == from.ip() {
            to.ip()
        } else {
            address.ip()
        };
        Some(format!("{name}={}", SocketAddr::new(ip, port)))
    });
    Some(moved.collect::<Option<Vec<_>>>()?.join(","))
}

/// Returns the peer ports of the nodes on the new node's machine, after checking that it can reach all nodes.
fn find_taken_ports(existing: &[ExistingNode], new: &NewNode<'_>) -> Result<Vec<u16>, LayoutError> {
    let loopback_family = |host: &str| {
        host.parse::<IpAddr>()
            .ok()
            .filter(IpAddr::is_loopback)
            .map(|ip| ip.is_ipv6())
    };
    let is_local = loopback_family(new.host).is_some();
    let mut taken = Vec::new();
    for node in existing {
        let added = node.text("self_join", "address");
        let initial = members(&node.settings).filter_map(|member| member.get("address")?.as_str());
        for address in initial.chain(added) {
            let Some((host, port)) = address.rsplit_once(':') else {
                continue;
            };
            let host = host.trim_matches(['[', ']']);
            let lacks_ipv6 = new.host.contains(':') && node.listen.peers.is_ipv4();
            if loopback_family(host) != loopback_family(new.host) || lacks_ipv6 {
                return Err(LayoutError::Unreachable(host.to_owned(), new.host.to_owned()));
            }
            if host == new.host && added == Some(address) && !is_local && new.ports.is_none() {
                return Err(LayoutError::AlreadyAdded(node.dir.clone(), host.to_owned()));
            }
            if is_local || host == new.host {
                taken.extend(port.parse::<u16>());
            }
        }
    }
    Ok(taken)
}

/// Returns listen addresses like those of the `first` node, with ports that are free on the new node's machine.
fn choose_addresses(first: ListenAddresses, taken: &[u16], new: &NewNode<'_>) -> Result<ListenAddresses, LayoutError> {
    // The three ports of a node may be consecutive.
    let is_free = |ports: &Ports| taken.iter().all(|port| port.abs_diff(ports.peers) > 2);
    let usual = Ports {
        clients: first.clients.port(),
        http: first.http.port(),
        peers: first.peers.port(),
    };
    let ports = match new.ports {
        Some(ports) => Some(ports).filter(is_free),
        None => (0..).map_while(|position| usual.for_position(position)).find(is_free),
    };
    let ports = ports.ok_or(LayoutError::NoFreePorts)?;
    let own = new.host.parse::<IpAddr>().ok();
    // A port that an administrator has restricted to one interface must not be opened on all.
    let address = |other: SocketAddr, port| match own {
        Some(own) if own.is_loopback() => Ok(SocketAddr::new(own, port)),
        _ if other.ip().is_unspecified() || other.ip().is_loopback() => Ok(SocketAddr::new(other.ip(), port)),
        Some(own) => Ok(SocketAddr::new(own, port)),
        None => Err(LayoutError::NeedsAddress(other)),
    };
    Ok(ListenAddresses {
        peers: address(first.peers, ports.peers)?,
        clients: address(first.clients, ports.clients)?,
        http: address(first.http, ports.http)?,
    })
}

/// Copies tokens, CAs and revocation lists. A private key belongs to one node, and is left out.
fn copy_shared_files(from: &Path, to: &Path) -> Result<(), CertsError> {
    DirBuilder::new()
        .mode(0o700)
        .create(to)
        .map_err(file_error("create", to))?;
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
