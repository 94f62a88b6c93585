//! The result of `synod init`: what the cluster survives, and the commands that start and use it.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use base::shell::{option, quote, quote_path};
use layout::certs::CertificateFiles;
use layout::{
    CA_DIR, ClusterDirectory, ClusterLayout, NodeLayout, ROOT_CLIENT, SCRAPE_CONFIG_FILE, SETTINGS_FILE, TOKEN_FILE,
};
use quorum::goal::Survive;
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Phase};
use serde::Serialize;

use super::Arguments;
use crate::configuration::region_names;

pub(super) const TWO_REGIONS: &str =
    "With two regions, failover needs `synod recover`, or a third site (docs/install/two-datacentres.md).";

#[derive(Debug, Serialize)]
pub(super) struct InitReport {
    cluster: String,
    system: String,
    survive: Option<Survive>,
    survives: Tolerance,
    warnings: Vec<String>,
    tls: bool,
    ca_file: PathBuf,
    ca_key_file: PathBuf,
    /// The first client's certificate, if clients need one.
    client_cert_file: Option<PathBuf>,
    client_key_file: Option<PathBuf>,
    token_file: PathBuf,
    prometheus_file: PathBuf,
    nodes: Vec<NodeReport>,
    /// The endpoints for the clients in each region.
    client_endpoints: BTreeMap<String, Vec<String>>,
    /// The command that has the effect of the setting `initial_goal`.
    goal_command: Option<String>,
    /// Whether all nodes run on this machine.
    #[serde(skip)]
    is_local: bool,
    #[serde(skip)]
    root: PathBuf,
}

/// How many arbitrary failure domains may be lost while commits and elections continue.
#[derive(Debug, Serialize)]
pub(super) struct Tolerance {
    nodes: u32,
    zones: u32,
    regions: u32,
}

#[derive(Debug, Serialize)]
pub(super) struct NodeReport {
    name: String,
    host: String,
    region: String,
    zone: String,
    directory: PathBuf,
    peer_address: String,
    client_endpoint: String,
    admin_endpoint: String,
    command: String,
}

impl NodeReport {
    pub(super) fn new(node: &NodeLayout, directory: PathBuf) -> NodeReport {
        NodeReport {
            name: node.member.name.clone(),
            host: node.host.clone(),
            region: node.member.region.clone(),
            zone: node.member.zone.clone(),
            peer_address: node.member.address.clone(),
            client_endpoint: node.client_endpoint(),
            admin_endpoint: node.admin_endpoint(),
            command: format!("synod start --settings {}", quote_path(directory.join(SETTINGS_FILE))),
            directory,
        }
    }
}

impl fmt::Display for NodeReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (directory, region, address) = (self.directory.display(), &self.region, &self.peer_address);
        writeln!(
            f,
            "  # {directory} in {region}; peers connect to {address} (UDP and TCP)"
        )?;
        write!(f, "  {}", self.command)
    }
}

impl InitReport {
    pub(super) fn new(arguments: &Arguments, layout: &ClusterLayout) -> Result<InitReport> {
        let (configuration, root) = (layout.validate()?, arguments.directory());
        let nodes = layout
            .nodes
            .iter()
            .map(|node| NodeReport::new(node, root.join(&node.member.name)));
        let ca = CertificateFiles::for_ca(&root.join(CA_DIR));
        let goal_command = arguments.survive.zip(arguments.home()).map(|(survive, home)| {
            let risk = if survive == Survive::Zone {
                " --accept-risk one-region"
            } else {
                ""
            };
            let option = option("--home", home);
            format!("synod keyspace goal default --survive {survive} {option}{risk}")
        });
        let client = CertificateFiles::for_client(&root.join(CA_DIR), ROOT_CLIENT);
        let is_closed = arguments.requires_client_certificates();
        let mut client_endpoints: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for node in &layout.nodes {
            let region = client_endpoints.entry(node.member.region.clone()).or_default();
            region.push(node.client_endpoint());
        }
        Ok(InitReport {
            cluster: layout.name.clone(),
            system: layout.system.clone(),
            survives: Tolerance::of(&configuration)?,
            warnings: list_warnings(arguments, &configuration),
            tls: arguments.has_tls(),
            ca_file: ca.certificate,
            ca_key_file: ca.key,
            client_cert_file: is_closed.then_some(client.certificate),
            client_key_file: is_closed.then_some(client.key),
            token_file: root.join(TOKEN_FILE),
            prometheus_file: root.join(SCRAPE_CONFIG_FILE),
            survive: arguments.survive,
            nodes: nodes.collect(),
            client_endpoints,
            goal_command,
            is_local: arguments.is_local(),
            root: root.to_owned(),
        })
    }
}

impl fmt::Display for InitReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "Wrote the cluster {}, with the quorum system {}.",
            self.cluster, self.system
        )?;
        if let Some(survive) = self.survive {
            writeln!(
                f,
                "It keeps the goal to survive a {survive}, and derives the system again when the members change."
            )?;
        }
        writeln!(f, "{}", self.survives)?;
        if self.client_endpoints.len() == 2 {
            writeln!(f, "{TWO_REGIONS}")?;
        }
        writeln!(
            f,
            "Keep {} secret and off the nodes: it issues and renews their certificates.",
            self.ca_key_file.display()
        )?;
        for warning in &self.warnings {
            writeln!(f, "WARNING: {warning}")?;
        }
        if self.is_local {
            writeln!(f, "\nStart each node in its own terminal:")?;
        } else {
            writeln!(
                f,
                "\nCopy each node's directory to its machine, and start the node there:"
            )?;
        }
        for node in &self.nodes {
            writeln!(f, "{node}")?;
        }
        writeln!(f, "The same commands restart the nodes at any time.")?;
        self.write_usage(f)
    }
}

impl InitReport {
    fn write_client_endpoints(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("\n\nGive each application only the endpoints of its own region:")?;
        for (region, endpoints) in &self.client_endpoints {
            write!(f, "\n  {region}: {}", endpoints.join(","))?;
        }
        if self.client_endpoints.len() > 1 {
            f.write_str("\netcd's Go client uses all its endpoints in turn. Leave its AutoSyncInterval off, which adds all regions.")?;
        }
        Ok(())
    }

    /// Writes the commands that use the running cluster.
    fn write_usage(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let admin: Vec<&str> = self.nodes.iter().map(|node| node.admin_endpoint.as_str()).collect();
        let clients: Vec<&str> = self.nodes.iter().map(|node| node.client_endpoint.as_str()).collect();
        let first = &self.nodes[0];
        let absolute = |file: &PathBuf| quote(std::path::absolute(file).unwrap_or_else(|_| file.clone()));
        writeln!(f, "\nThen create the cluster, and write a key:")?;
        writeln!(
            f,
            "  export SYNOD_ENDPOINTS={} SYNOD_CLI_TOKEN_FILE={}",
            quote(admin.join(",")),
            absolute(&self.token_file)
        )?;
        writeln!(f, "  export SYNOD_CLIENT_ENDPOINTS={}", quote(clients.join(",")))?;
        if self.tls {
            writeln!(f, "  export ETCDCTL_CACERT={}", absolute(&self.ca_file))?;
        }
        if let Some((certificate, key)) = self.client_cert_file.as_ref().zip(self.client_key_file.as_ref()) {
            writeln!(
                f,
                "  export ETCDCTL_CERT={} ETCDCTL_KEY={}",
                absolute(certificate),
                absolute(key)
            )?;
        }
        writeln!(f, "  synod bootstrap\n  synod status")?;
        write!(
            f,
            "  etcdctl --endpoints {} put hello world",
            quote(&first.client_endpoint)
        )?;
        let scheme = if self.tls { "" } else { "http://" };
        write!(f, "\nThe console is at {scheme}{}/.", first.admin_endpoint)?;
        self.write_client_endpoints(f)?;
        if self.client_cert_file.is_some() {
            let root = quote_path(&self.root);
            write!(
                f,
                "\n\nThe nodes reject clients without a certificate. Issue one for each application:"
            )?;
            write!(f, "\n  synod certs client --dir {root} --name NAME")?;
            write!(f, "\nTo use passwords instead, see docs/operating/security.md.")?;
        } else if self.tls {
            write!(f, "\n\nTo make clients log in:")?;
            for command in ["user add root", "user grant-role root root", "auth enable"] {
                write!(f, "\n  etcdctl --endpoints {} {command}", quote(&first.client_endpoint))?;
            }
        }
        write!(f, "\n\n{}", describe_monitoring(&self.prometheus_file))
    }
}

impl Tolerance {
    pub(super) fn of(configuration: &Configuration) -> Result<Tolerance> {
        let count = |domain| -> Result<u32> {
            let [elect, commit] = Phase::BOTH.map(|phase| configuration.tolerance(phase, domain));
            Ok(elect?.survives.min(commit?.survives))
        };
        Ok(Tolerance {
            nodes: count(FailureDomain::Node)?,
            zones: count(FailureDomain::Zone)?,
            regions: count(FailureDomain::Region)?,
        })
    }
}

impl fmt::Display for Tolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut survived, mut fatal) = (Vec::new(), Vec::new());
        for (count, domain) in [(self.nodes, "node"), (self.zones, "zone"), (self.regions, "region")] {
            match count {
                0 => fatal.push(domain),
                1 => survived.push(format!("any 1 {domain}")),
                _ => survived.push(format!("any {count} {domain}s")),
            }
        }
        if survived.is_empty() {
            return f.write_str("It does not survive the loss of a node; that takes at least three nodes.");
        }
        write!(f, "It survives the loss of {}.", survived.join(", or "))?;
        if !fatal.is_empty() {
            write!(f, " The loss of one {} can stop it.", fatal.join(" or "))?;
        }
        Ok(())
    }
}

fn list_warnings(arguments: &Arguments, configuration: &Configuration) -> Vec<String> {
    let mut warnings: Vec<String> = configuration
        .hazards_with_regions()
        .iter()
        .map(ToString::to_string)
        .collect();
    let mut machines: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (spec, member) in arguments.nodes.iter().zip(configuration.members()) {
        machines.entry(spec.machine()).or_default().push(&member.name);
    }
    for (machine, names) in machines.iter().filter(|(_, names)| names.len() > 1) {
        warnings.push(format!(
            "{} share the machine {machine}, so they fail together, whatever their zones and regions",
            names.join(", ")
        ));
    }
    warnings.extend(region_names::warnings(
        arguments.nodes.iter().map(|spec| spec.region.as_str()),
    ));
    if arguments.insecure && !arguments.is_local() {
        let transport = if arguments.tls {
            ""
        } else {
            ", and both ports use plaintext"
        };
        warnings.push(format!(
            "with --insecure, whoever reaches the client port can read and change all keys{transport} \
             (docs/operating/security.md)"
        ));
    }
    warnings
}

/// Adds new nodes to the scrape configuration. Returns a warning if it cannot, because they exist by then.
pub(super) fn update_scrape_config(directory: &ClusterDirectory) -> Option<String> {
    match directory.update_scrape_config() {
        Ok(Some(_)) => None,
        Ok(None) => Some(format!(
            "{SCRAPE_CONFIG_FILE} is your own, so change its nodes yourself"
        )),
        Err(error) => Some(format!("{SCRAPE_CONFIG_FILE} is outdated: {error}")),
    }
}

/// Returns how to start Prometheus with the generated configuration.
pub(super) fn describe_monitoring(file: &Path) -> String {
    format!(
        "{} lets one Prometheus scrape all nodes. \
         Copy dashboards/rules into its directory for the dashboards and alerts.",
        file.display()
    )
}
