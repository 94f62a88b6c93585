//! `synod init`: writes a directory for each node of a new cluster, or for each region in Kubernetes.
//!
//! * [`add_node`]: more nodes for an existing cluster
//! * [`pods`], [`regions`]: add and remove those in Kubernetes
//! * [`import`]: takes over the values of Helm's releases
//! * [`procedure`]: the steps that apply such a change
//! * [`freshness`]: whether the cluster has anything newer than the directory
//! * [`helm`]: the commands that install and upgrade the chart
//! * [`kubernetes`]: the flags and the plan of `--kubernetes`
//! * [`membership`]: the present members of that cluster
//! * [`node_spec`]: the values of `--node` and `--add-node`
//! * [`report`], [`kubernetes_report`]: what the cluster survives, and how to start it
//! * [`system`]: the initial quorum system

mod add_node;
#[cfg(test)]
mod change_tests;
pub(crate) mod freshness;
pub(crate) mod helm;
mod import;
mod kubernetes;
mod kubernetes_report;
#[cfg(test)]
mod kubernetes_tests;
pub(crate) mod membership;
mod node_spec;
mod pods;
mod procedure;
mod regions;
mod report;
mod system;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::Args;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use layout::kubernetes::Region;
use layout::{ClusterLayout, NodeLayout, Ports, REMOTE_RELUCTANCE};
use quorum::NodeId;
use quorum::goal::Survive;

use crate::output::{exit_code, invalid_usage, print_result};
use kubernetes::{KubernetesOptions, KubernetesPlan};
use kubernetes_report::KubernetesReport;
use membership::MembershipOptions;
use node_spec::{Addition, NodeSpec, position_on_machine};
use report::InitReport;
use system::{derive_system, parse_system};

/// The arguments that create a cluster or add to it.
#[rustfmt::skip]
const OTHER_MODES: [&str; 12] = [
    "nodes", "kubernetes", "add_node", "add_region", "tls", "insecure", "domain", "system", "survive", "home",
    "base_port", "ipv6",
];

/// Writes the certificates and settings of a new cluster, or changes its nodes
///
/// Each node gets a directory with its certificate, its settings and the admin token's hash; with --kubernetes, each
/// region gets the Helm chart's values and secrets. Except on localhost, both ports use TLS and clients need a
/// certificate; the first is ca/client-root.pem. The CA's key is kept apart, .gitignore keeps all secrets out of Git,
/// and prometheus.yaml scrapes all nodes. The command prints what the cluster will survive and how to start it. It
/// overwrites no node's files. Only --add-node, --remove-node and --add-region contact a cluster, in Kubernetes at
/// --endpoints. They refuse a directory that is older than the cluster; without a response, they warn and rely on it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod init shop --node 10.1.0.1,us-east-1 --node 10.2.0.1,eu-west-1 --node 10.3.0.1,ap-northeast-1
  synod init shop --add-node 10.1.0.2,us-east-1 --add-node 10.2.0.2,eu-west-1 --add-node 10.3.0.2,ap-northeast-1
  synod init shop --survive zone --node db1,eu-west-1,a --node db2,eu-west-1,b --node db3,eu-west-1,c
  synod init shop --home dc1 --node a1,dc1 --node a2,dc1 --node b1,dc2 --node b2,dc2
  synod init test --base-port 23790 --node localhost,us --node localhost,eu --node localhost,ap
  synod init shop --kubernetes --image registry.example.com/synod --network mcs --region us=3 --region eu=3 --region ap=3
  synod init shop --add-node us --add-node eu --add-node ap
  synod init shop --remove-node eu-3

Exit codes: 0 success; 1 the directory is not empty or cannot be written, or the change is refused; 2 invalid usage.")]
pub(super) struct Arguments {
    /// The name of the cluster
    cluster: String,
    /// A node: the host name or IP address at which the others reach it, its region, and its zone; repeat for each node
    #[arg(long = "node", value_name = "HOST,REGION[,ZONE]", value_parser = NodeSpec::parse)]
    #[arg(required_unless_present_any = ["add_node", "add_region", "kubernetes", "regions"])]
    #[arg(required_unless_present_any = ["remove_node", "remove_region", "import_values"])]
    nodes: Vec<NodeSpec>,
    /// Enables TLS on the client port and the admin port, and advertises https URLs [default: on, except on localhost
    /// and with --insecure]
    #[arg(long)]
    tls: bool,
    /// Admits clients without a certificate, so that whoever reaches the client port can read and change all keys.
    /// Both ports use plaintext, unless you add --tls or --kubernetes
    #[arg(long, conflicts_with_all = ["add_node", "add_region"])]
    insecure: bool,
    /// Serves each keyspace as NAME.DOMAIN, and adds *.DOMAIN to the certificates. With TLS, each keyspace can get
    /// its own client CA without a restart. With --kubernetes, it is instead the domain of the peer addresses, which
    /// lb-per-pod and host-network need
    #[arg(long, value_name = "DOMAIN", value_parser = parse_domain)]
    domain: Option<String>,
    /// Adds a node to the directory of an existing cluster, with the settings of its members; repeat for each node. It
    /// joins when it starts. For a cluster in Kubernetes, give only the REGION
    #[arg(long, value_name = "HOST,REGION[,ZONE]", value_parser = Addition::parse)]
    #[arg(conflicts_with_all = ["nodes", "tls", "domain", "system", "survive", "home", "ipv6"])]
    add_node: Vec<Addition>,
    /// Adds a region to the directory of an existing cluster in Kubernetes, with the values of the others, which must
    /// agree. Its nodes join when they start
    #[arg(long, value_name = "NAME=NODES[,LOCATION]", value_parser = kubernetes::parse_region)]
    #[arg(conflicts_with_all = ["nodes", "add_node", "kubernetes", "tls", "domain"])]
    #[arg(conflicts_with_all = ["system", "survive", "home", "base_port", "ipv6"])]
    add_region: Option<Region>,
    /// Removes a region's last pod from the directory of a cluster in Kubernetes, and prints the steps that remove it
    /// from the cluster; may be repeated. With a member's name, a second run only prints them again
    #[arg(long, value_name = "REGION|MEMBER", conflicts_with_all = OTHER_MODES)]
    remove_node: Vec<String>,
    /// Removes a region from the directory of a cluster in Kubernetes, and prints the steps that remove it from the
    /// cluster
    #[arg(long, value_name = "REGION", conflicts_with_all = OTHER_MODES, conflicts_with = "remove_node")]
    remove_region: Option<String>,
    /// Takes over the output of `helm get values`; - is the standard input. If the directory is lost, give that of
    /// every region, and it is rebuilt with a new CA
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = OTHER_MODES)]
    #[arg(conflicts_with_all = ["remove_node", "remove_region"])]
    import_values: Vec<PathBuf>,
    /// A removed region, whose values --import-values does not need; may be repeated
    #[arg(long, value_name = "REGION", requires = "import_values", conflicts_with_all = OTHER_MODES)]
    #[arg(conflicts_with_all = ["remove_node", "remove_region"])]
    without_region: Vec<String>,
    /// The initial quorum system, as any expression [default: majority quorums; with --kubernetes and three or more
    /// regions, one that survives a region]
    #[arg(long, value_name = "SYSTEM", conflicts_with = "survive")]
    system: Option<String>,
    /// Sets the goal to survive the loss of any one zone, or of any one region, from which the cluster derives its
    /// quorum system
    #[arg(long, value_name = "DOMAIN")]
    #[arg(value_parser = PossibleValuesParser::new(["zone", "region"]).try_map(|text| text.parse::<Survive>()))]
    survive: Option<Survive>,
    /// The preferred region of the leader [default: with --survive, that of the first node]
    #[arg(long, value_name = "REGION")]
    home: Option<String>,
    /// The output directory, which must be new or empty for a new cluster [default: the name of the cluster]
    #[arg(long, value_name = "DIR", value_parser = NonEmptyStringValueParser::new())]
    dir: Option<String>,
    /// The client port; the admin port and the peer port follow it. Each further node on a host adds 10 to its ports
    /// [default: 2379, 7480 and 7400]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    base_port: Option<u16>,
    /// Listens on IPv6 too, for host names with IPv6 addresses [default: only if a host is an IPv6 address]
    #[arg(long)]
    ipv6: bool,
    #[command(flatten)]
    kubernetes: KubernetesOptions,
    #[command(flatten)]
    membership: MembershipOptions,
}

fn parse_domain(text: &str) -> Result<String, &'static str> {
    let domain = settings::keyspace::parse_domain(text.strip_prefix("*.").unwrap_or(text));
    let domain = domain.filter(|domain| layout::certs::check_host(&format!("*.{domain}")).is_ok());
    domain.ok_or("expected a domain such as synod.example")
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    if arguments.kubernetes.kubernetes {
        return match KubernetesPlan::new(arguments) {
            Ok(plan) => exit_code("init", write_for_kubernetes(arguments, &plan)),
            Err(error) => invalid_usage("init", error),
        };
    }
    let imports = !arguments.import_values.is_empty();
    if let Err(error) = arguments
        .kubernetes
        .check_unused(arguments.add_region.is_some(), imports)
    {
        return invalid_usage("init", error);
    }
    if let Some(region) = &arguments.add_region {
        return exit_code("init", regions::add(arguments, region));
    }
    if let Some(region) = &arguments.remove_region {
        return exit_code("init", regions::remove(arguments, region));
    }
    if !arguments.remove_node.is_empty() {
        return exit_code("init", pods::remove(arguments));
    }
    if imports {
        return exit_code("init", import::run(arguments));
    }
    if !arguments.add_node.is_empty() {
        return add_node::run(arguments);
    }
    match arguments.plan() {
        Ok(layout) => exit_code("init", write(arguments, &layout)),
        Err(error) => invalid_usage("init", error),
    }
}

fn write(arguments: &Arguments, layout: &ClusterLayout) -> Result<()> {
    let report = InitReport::new(arguments, layout)?;
    layout.write_directories(arguments.directory())?;
    print_result(&report, &report);
    Ok(())
}

fn write_for_kubernetes(arguments: &Arguments, plan: &KubernetesPlan) -> Result<()> {
    let report = KubernetesReport::new(arguments, plan)?;
    plan.installation
        .write(&plan.cluster, &plan.values, arguments.directory())?;
    print_result(&report, &report);
    Ok(())
}

impl Arguments {
    fn directory(&self) -> &Path {
        Path::new(self.dir.as_ref().unwrap_or(&self.cluster))
    }

    fn home(&self) -> Option<&str> {
        self.home
            .as_deref()
            .or(self.survive.map(|_| self.nodes[0].region.as_str()))
    }

    /// Returns whether all nodes run on this machine, where no other one reaches them.
    fn is_local(&self) -> bool {
        self.nodes[0].loopback().is_some()
    }

    fn requires_client_certificates(&self) -> bool {
        !self.insecure && !self.is_local()
    }

    fn has_tls(&self) -> bool {
        self.tls || self.requires_client_certificates()
    }

    /// Validates the arguments, and returns the cluster that they describe.
    fn plan(&self) -> Result<ClusterLayout> {
        let first = &self.nodes[0];
        let loopback_family = |node: &NodeSpec| node.loopback().map(|ip| ip.is_ipv6());
        for node in &self.nodes {
            ensure!(
                loopback_family(node) == loopback_family(first),
                "nodes at {} and {} cannot reach each other: use the same loopback address for all nodes, or for none",
                first.host,
                node.host
            );
        }
        if let Some(home) = self.home() {
            ensure!(
                self.nodes.iter().any(|node| node.region == home),
                "--home {home} is not the region of any node"
            );
        }
        let nodes = (0..self.nodes.len()).map(|index| self.plan_node(index));
        let mut layout = ClusterLayout::new(&self.cluster, nodes.collect::<Result<_>>()?);
        let majority = layout.validate()?;
        if let Some(text) = &self.system {
            layout.system = parse_system(&layout, text)?;
        } else if let Some((survive, home)) = self.survive.zip(self.home()) {
            layout.system = derive_system(&majority, survive, home)?;
        }
        Ok(layout)
    }

    fn plan_node(&self, index: usize) -> Result<NodeLayout> {
        let spec = &self.nodes[index];
        let position = position_on_machine(&self.nodes, index);
        let first = self.base_port.map_or(Some(Ports::DEFAULT), Ports::starting_at);
        let ports = first.and_then(|first| first.for_position(position));
        let ports = ports.context("the ports would exceed 65535: choose a lower --base-port")?;
        // Behind NAT, a machine cannot bind the address at which others reach it.
        let ip = spec.loopback().unwrap_or_else(|| self.wildcard_address());
        let mut node = NodeLayout::new(NodeId(index as u64 + 1), &spec.region, &spec.host, ports.on(ip));
        node.member.zone.clone_from(&spec.zone);
        node.require_token();
        if self.has_tls() {
            node.enable_client_tls();
            node.enable_admin_tls();
        }
        if self.requires_client_certificates() {
            node.require_client_certificates();
        }
        if let Some(domain) = &self.domain {
            node.enable_domain(domain);
        }
        node.limit_history();
        node.set(
            "self_join.role",
            "voter",
            "A node with an empty disk asks its peers whether it has run before, and then gets a new identity from them.\n\
             So whoever has a node's private key can change the membership (docs/operating/add-node.md).",
        );
        if let Some(home) = self.home() {
            let reluctance = if home == spec.region { 0 } else { REMOTE_RELUCTANCE };
            node.set(
                "reluctance",
                reluctance,
                "The nodes with the lowest value are preferred as leader.",
            );
        }
        if let Some((survive, home)) = self.survive.zip(self.home()) {
            node.set(
                "initial_goal.survive",
                survive.to_string(),
                "The survival goal that the new cluster sets once. `synod keyspace goal` changes it later.",
            );
            node.set("initial_goal.home", home, "The region whose writes are fastest.");
        }
        Ok(node)
    }

    fn wildcard_address(&self) -> IpAddr {
        if self.ipv6 || self.nodes.iter().filter_map(NodeSpec::ip).any(|ip| ip.is_ipv6()) {
            Ipv6Addr::UNSPECIFIED.into()
        } else {
            Ipv4Addr::UNSPECIFIED.into()
        }
    }
}
