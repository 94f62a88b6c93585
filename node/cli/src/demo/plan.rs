//! The plan of the demo, which is fully validated before any process starts.

use std::{
    net::{Ipv4Addr, TcpListener, UdpSocket},
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use base::random::random_u64;
use layout::certs::CertificateFiles;
use layout::{ClusterLayout, NodeLayout, PORTS_PER_NODE, Ports};
use quorum::{
    Configuration, NodeId, Phase, SystemSpec,
    goal::find_improvement,
    latency::{RoundTrips, commit_cost, write_cost},
    planner::{self, PlanRequest},
};
use relay::rtt::RttTable;
use settings::PeerCertificateFiles;

use super::Args;

/// The demo cluster's name, in settings and certificates.
const CLUSTER_NAME: &str = "demo";
/// Maximum number of nodes.
const MAX_NODES: usize = 25;

/// The validated nodes, round-trip times and quorum systems of a demo.
#[derive(Clone, Debug)]
pub(super) struct DemoPlan {
    /// Regions in the given order; the leader should be in the first.
    pub(super) regions: Vec<String>,
    /// All nodes, region by region.
    pub(super) nodes: Vec<PlannedNode>,
    /// The round-trip times between regions, or `None` with `--no-wan`.
    pub(super) table: Option<RttTable>,
    /// Whether the relay runs without delay.
    pub(super) zero_delay: bool,
    /// Whether regions are measured one after the other, so that their clients do not compete for the CPU.
    pub(super) sequential: bool,
    /// The quorum systems to measure, in order. The cluster keeps running with the last one.
    pub(super) systems: Vec<PlannedSystem>,
    /// Keeps other demos off the nodes' ports, which look free until the nodes have started.
    _reservations: Arc<[UdpSocket]>,
}

/// A node and the loopback ports on which it will listen.
#[derive(Clone, Debug)]
pub(super) struct PlannedNode {
    pub(super) node: NodeId,
    pub(super) name: String,
    pub(super) region: String,
    /// The peer port (UDP).
    pub(super) peers: u16,
    /// The client port (TCP).
    pub(super) clients: u16,
    /// The admin port (TCP).
    pub(super) http: u16,
    /// The client port of the keyspace whose home is this node's region (TCP).
    pub(super) home: u16,
}

impl PlannedNode {
    fn layout(&self, certificates: &Path) -> NodeLayout {
        let ports = Ports {
            clients: self.clients,
            http: self.http,
            peers: self.peers,
        };
        let mut node = NodeLayout::new(
            self.node,
            &self.region,
            "127.0.0.1",
            ports.on(Ipv4Addr::LOCALHOST.into()),
        );
        node.member.name.clone_from(&self.name);
        // Each node has its own zone, so that users can try the goal to survive one.
        node.member.zone = format!("zone-{}", self.node);
        node.data_dir = format!("data-{}", self.node).into();
        let CertificateFiles { certificate, key } = CertificateFiles::for_node(certificates, self.node);
        let ca = CertificateFiles::for_ca(certificates).certificate;
        node.certificates = PeerCertificateFiles { ca, certificate, key };
        node.limit_history();
        node
    }
}

/// A quorum system that is known to be safe for the plan's nodes.
#[derive(Clone, Debug)]
pub(super) struct PlannedSystem {
    pub(super) text: String,
    pub(super) configuration: Configuration,
    /// The intended leader.
    pub(super) leader: NodeId,
}

impl DemoPlan {
    /// Validates the arguments and builds the plan.
    pub(super) fn new(args: &Args) -> Result<Self> {
        let regions: Vec<String> = args.regions.iter().map(|region| region.trim().to_owned()).collect();
        if let Some(twice) = regions
            .iter()
            .enumerate()
            .find(|(at, region)| regions[..*at].contains(region))
        {
            bail!("region {} is listed twice", twice.1);
        }
        let counts = match (args.homes, &args.nodes[..]) {
            // A commit within the home region needs the vote of a second node there.
            (true, []) => vec![2; regions.len()],
            (_, nodes) => counts(nodes, regions.len())?,
        };
        let table = if args.no_wan {
            None
        } else {
            Some(table(&args.rtt, &regions)?)
        };
        let total: usize = counts.iter().sum();
        if total > MAX_NODES {
            bail!("{total} nodes are more than the {MAX_NODES} that fit on one machine");
        }
        let (base, reservations) = match args.base_port {
            Some(base) => (base, reserve_ports(base, total)?),
            None => reserve_any_ports(total).context("cannot find free ports on 127.0.0.1; pass --base-port")?,
        };
        let mut nodes = Vec::new();
        for (region, count) in regions.iter().zip(&counts) {
            for number in 1..=*count {
                let node = NodeId(nodes.len() as u64 + 1);
                let [peers, clients, http, home] = ports_of(base, nodes.len());
                let name = if *count == 1 {
                    region.clone()
                } else {
                    format!("{region}-{number}")
                };
                nodes.push(PlannedNode {
                    node,
                    name,
                    region: region.clone(),
                    peers,
                    clients,
                    http,
                    home,
                });
            }
        }
        let mut plan = Self {
            regions,
            nodes,
            zero_delay: false,
            sequential: args.planned || table.is_none(),
            table,
            systems: Vec::new(),
            _reservations: reservations.into(),
        };
        if args.planned {
            plan.systems = plan.recommended()?;
            return Ok(plan);
        }
        let chosen = match &args.system {
            Some(text) => plan.system(text)?,
            // Every region is a home, so none can be given more weight.
            None if args.homes => plan.system(&any_two_commit(total))?,
            None => plan.default_system()?,
        };
        if !args.no_compare && !args.homes && *chosen.configuration.spec() != SystemSpec::Majority {
            plan.systems.push(plan.system("majority")?);
        }
        plan.systems.push(chosen);
        Ok(plan)
    }

    /// Checks that a quorum system is safe for these nodes.
    fn system(&self, text: &str) -> Result<PlannedSystem> {
        let configuration = self.layout(text, Path::new("")).validate()?;
        Ok(PlannedSystem {
            text: text.to_owned(),
            configuration,
            leader: NodeId(1),
        })
    }

    /// Returns the system that survives the most, among those that commit in the first region as fast as any two nodes.
    fn default_system(&self) -> Result<PlannedSystem> {
        let counts = self.system(&any_two_commit(self.nodes.len()))?;
        let (members, mut round_trips) = (counts.configuration.members(), RoundTrips::default());
        for (member, node) in members.iter().zip(&self.nodes) {
            round_trips.record(
                &members[0],
                member,
                self.round_trip(&self.nodes[0], node).as_micros() as u64,
            );
        }
        match find_improvement(&counts.configuration, &self.regions[0], &round_trips) {
            Some(better) => self.system(&better.configuration.spec().to_string()),
            None => Ok(counts),
        }
    }

    /// Returns all quorum systems that the planner recommends for these nodes, each with its planned leader.
    fn recommended(&self) -> Result<Vec<PlannedSystem>> {
        let members = self.system("majority")?.configuration.members().to_vec();
        let table = self.table.as_ref().context("--planned needs round-trip times")?;
        let trip = |from: &String, to: &String| -> Result<u64> {
            let trip = table.round_trip(from, to)?;
            Ok(trip.as_micros() as u64)
        };
        let row = |from: &String| self.regions.iter().map(|to| trip(from, to)).collect();
        let round_trips: Result<Vec<Vec<u64>>> = self.regions.iter().map(row).collect();
        let request = PlanRequest::with_defaults(members, self.regions.clone(), round_trips?);
        let planned = planner::plan(&request)?;
        let systems = planned.choices.into_iter().map(|choice| {
            Ok(PlannedSystem {
                leader: choice.leader,
                ..self.system(&choice.system.to_string())?
            })
        });
        systems.collect()
    }

    /// Returns this plan without network delay between its nodes.
    pub(super) fn without_delay(&self) -> Self {
        Self {
            zero_delay: true,
            ..self.clone()
        }
    }

    /// Returns the cluster with this quorum system. All runs share the directory `certificates`.
    pub(super) fn layout(&self, system: &str, certificates: &Path) -> ClusterLayout {
        let nodes = self.nodes.iter().map(|node| node.layout(certificates));
        ClusterLayout {
            system: system.to_owned(),
            ..ClusterLayout::new(CLUSTER_NAME, nodes.collect())
        }
    }

    /// Issues every node's certificate into `dir`, which is absolute.
    pub(super) fn issue_certificates(&self, dir: &Path) -> Result<()> {
        let layout = self.layout("majority", dir);
        let ca = layout.create_ca()?;
        layout::ignore_secrets(dir)?;
        ca.write(dir, false)?;
        for node in &layout.nodes {
            layout.write_certificates(node, &ca, dir)?;
        }
        Ok(())
    }

    /// Returns the round-trip time between two nodes. It is 0 from a node to itself, and the intra-region time within a
    /// region.
    pub(super) fn round_trip(&self, from: &PlannedNode, to: &PlannedNode) -> Duration {
        match &self.table {
            Some(table) if from.node != to.node && !self.zero_delay => table
                .round_trip(&from.region, &to.region)
                .expect("the plan has checked every region"),
            _ => Duration::ZERO,
        }
    }

    /// Returns the longest round-trip time between any two nodes.
    pub(super) fn longest_round_trip(&self) -> Duration {
        let pairs = self
            .nodes
            .iter()
            .flat_map(|from| self.nodes.iter().map(move |to| self.round_trip(from, to)));
        pairs.max().unwrap_or_default()
    }

    /// Returns the predicted latency of a commit or linearizable read at `leader`: the round-trip time to the farthest
    /// member of the nearest phase 2 quorum.
    pub(super) fn commit_cost(&self, system: &PlannedSystem, leader: &PlannedNode) -> Duration {
        let members = system.configuration.members();
        let from = members.iter().position(|member| member.node == leader.node);
        let round_trips = self.costs(system, |to| self.round_trip(leader, to));
        let from = from.unwrap_or_default() as u8;
        let cost = commit_cost(&system.configuration, Phase::Two, from, &round_trips);
        Duration::from_micros(cost.expect("every member answers, and a checked system has a quorum"))
    }

    /// Returns the predicted latency of a write or linearizable read for a client of `node`.
    pub(super) fn request_cost(&self, system: &PlannedSystem, leader: &PlannedNode, node: &PlannedNode) -> Duration {
        // The nodes are numbered from 1, in the order of the members.
        let index = |node: &PlannedNode| (node.node.0 - 1) as u8;
        let trip = |from: u8, to: u8| {
            self.round_trip(&self.nodes[usize::from(from)], &self.nodes[usize::from(to)])
                .as_micros() as u64
        };
        let cost = write_cost(&system.configuration, index(leader), index(node), trip);
        Duration::from_micros(cost.expect("every member answers, and a checked system has a quorum"))
    }

    /// Evaluates `of` for each member of the quorum system, in microseconds.
    fn costs(&self, system: &PlannedSystem, of: impl Fn(&PlannedNode) -> Duration) -> Vec<u64> {
        let node = |member: NodeId| self.nodes.iter().find(|node| node.node == member);
        let members = system.configuration.members().iter();
        members
            .map(|member| of(node(member.node).expect("members are the plan's nodes")).as_micros() as u64)
            .collect()
    }

    /// Returns the node that a region's clients use: the leader if it is in that region, otherwise the region's first
    /// node.
    pub(super) fn nearest<'a>(&'a self, region: &str, leader: &'a PlannedNode) -> &'a PlannedNode {
        if leader.region == region {
            return leader;
        }
        self.nodes
            .iter()
            .find(|node| node.region == region)
            .expect("every region has a node")
    }
}

/// Returns the number of nodes in each region.
fn counts(given: &[usize], regions: usize) -> Result<Vec<usize>> {
    let counts = match given {
        [] if regions == 3 => vec![2, 2, 1],
        [] => vec![1; regions],
        [each] => vec![*each; regions],
        each if each.len() == regions => each.to_vec(),
        each => {
            bail!(
                "--nodes lists {} counts for {regions} regions: give one for each, or one for all",
                each.len()
            );
        }
    };
    if counts.contains(&0) {
        bail!("every region needs at least one node; leave a region out instead");
    }
    Ok(counts)
}

/// Returns the quorum system in which any two nodes can commit, or `majority` if two nodes already are a majority.
fn any_two_commit(nodes: usize) -> String {
    if nodes > 3 {
        format!("counts {}/2", nodes - 1)
    } else {
        "majority".to_owned()
    }
}

fn table(name: &str, regions: &[String]) -> Result<RttTable> {
    let table = RttTable::named(name)?;
    for region in regions {
        table.check(region)?;
    }
    Ok(table)
}

/// Returns the peer, client, admin and home port of the node with this index.
fn ports_of(base: u16, index: usize) -> [u16; 4] {
    let first = base + index as u16 * PORTS_PER_NODE;
    [first + 2, first, first + 1, first + 3]
}

/// Checks that the ports from `base` on are free. Reserves each node's by binding the number of its client port for
/// UDP, which the node does not use.
fn reserve_ports(base: u16, nodes: usize) -> Result<Vec<UdpSocket>> {
    let last = usize::from(base) + nodes * usize::from(PORTS_PER_NODE);
    if base < 1024 || last > usize::from(u16::MAX) {
        bail!(
            "--base-port {base} is out of range: {nodes} nodes need the ports {base} to {last}, which must lie between 1024 and 65535"
        );
    }
    let mut reservations = Vec::new();
    for index in 0..nodes {
        let [peers, clients, http, home] = ports_of(base, index);
        let taken = |port: u16, kind: &str, error: std::io::Error| {
            anyhow!("port {port}/{kind} on 127.0.0.1 cannot be used ({error}); choose another --base-port")
        };
        reservations.push(UdpSocket::bind(("127.0.0.1", clients)).map_err(|error| taken(clients, "udp", error))?);
        for port in [clients, http, home] {
            TcpListener::bind(("127.0.0.1", port)).map_err(|error| taken(port, "tcp", error))?;
        }
        UdpSocket::bind(("127.0.0.1", peers)).map_err(|error| taken(peers, "udp", error))?;
    }
    Ok(reservations)
}

/// Finds consecutive free ports below the system's ephemeral range. They are laid out as with `--base-port`, so that a
/// command that knows one node's port can find the ports of the other nodes.
fn reserve_any_ports(nodes: usize) -> Option<(u16, Vec<UdpSocket>)> {
    const BASES: std::ops::Range<u64> = 1_500..3_000;
    (0..20).find_map(|_| {
        let base = BASES.start + random_u64() % (BASES.end - BASES.start);
        let base = u16::try_from(base * u64::from(PORTS_PER_NODE)).ok()?;
        Some((base, reserve_ports(base, nodes).ok()?))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::Parser;

    use super::*;

    const WEIGHTED: &str = "weighted 4/4 of (1=2, 2=2, 3, 4, 5)";

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: Args,
    }

    fn plan(line: &[&str]) -> Result<DemoPlan> {
        DemoPlan::new(
            &Cli::try_parse_from([&["demo"], line].concat())
                .expect("a good command line")
                .args,
        )
    }

    #[test]
    fn the_default_is_five_nodes_with_more_weight_in_the_first_region() {
        let plan = plan(&[]).expect("good");
        assert_eq!(plan.nodes.len(), 5);
        let systems: Vec<&str> = plan.systems.iter().map(|system| system.text.as_str()).collect();
        assert_eq!(systems, ["majority", WEIGHTED]);
        let leader = &plan.nodes[0];
        // The expected values come from deploy/rtt/rtt_aws.csv. `near` is the round trip within the leader's region,
        // and `far` is the round trip to the third nearest node, which is across an ocean.
        let table = RttTable::aws();
        let near = table.round_trip("us-east-1", "us-east-1").expect("there");
        let far = table.round_trip("us-east-1", "eu-west-1").expect("there");
        assert_eq!(plan.commit_cost(&plan.systems[1], leader), near);
        assert_eq!(plan.commit_cost(&plan.systems[0], leader), far);
        // The votes of the leader's region reach Ireland together with the proposal.
        let ireland = plan.nearest("eu-west-1", leader);
        assert!(plan.request_cost(&plan.systems[0], leader, ireland) < far + near * 2);
        assert_eq!(plan.request_cost(&plan.systems[0], leader, leader), far);
        let ports: BTreeSet<u16> = plan.nodes.iter().flat_map(|node| [node.clients, node.http]).collect();
        assert_eq!(ports.len(), 10, "all TCP ports differ");
    }

    #[test]
    fn planned_systems_use_the_planned_leader() {
        let plan = plan(&["--planned"]).expect("good");
        let systems: Vec<(&str, u64)> = plan.systems.iter().map(|it| (&*it.text, it.leader.0)).collect();
        assert_eq!(systems[..2], [("majority", 1), ("majority", 3)]);
        assert!(systems.contains(&(WEIGHTED, 1)), "{systems:?}");
    }

    #[test]
    fn a_grid_may_name_nodes() {
        let plan = plan(&[
            "--regions",
            "us-east-1,eu-west-1",
            "--nodes",
            "2",
            "--no-compare",
            "--system",
            "grid [us-east-1-1 us-east-1-2 | eu-west-1-1 eu-west-1-2] columns/rows",
        ])
        .expect("good");
        assert_eq!(plan.systems.len(), 1);
        assert!(
            plan.commit_cost(&plan.systems[0], &plan.nodes[0]) < Duration::from_millis(5),
            "a row is one region"
        );
    }

    #[test]
    fn a_demo_whose_nodes_have_not_started_keeps_its_ports() {
        let first = plan(&[]).expect("good");
        let overlapping = first.nodes[4].clients.to_string();
        let error = plan(&["--base-port", &overlapping]).expect_err("the ports are reserved");
        assert!(error.to_string().contains("cannot be used"), "{error}");
    }

    #[test]
    fn invalid_arguments_are_rejected_before_anything_starts() {
        let taken = TcpListener::bind("127.0.0.1:0").expect("binds");
        let base = taken.local_addr().expect("bound").port().min(65_000).to_string();
        let directory = tempfile::tempdir().expect("a directory");
        let table = directory.path().join("none.csv").display().to_string();
        for (line, expected) in [
            (&["--regions", "us-east-1,mars-1"][..], "there is no region \"mars-1\""),
            (
                &["--regions", "us-east-1,us-east-1"],
                "region us-east-1 is listed twice",
            ),
            (&["--nodes", "1,2"], "--nodes lists 2 counts for 3 regions"),
            (&["--nodes", "0"], "every region needs at least one node"),
            (&["--nodes", "20"], "60 nodes are more than"),
            (
                &["--system", "counts 2/2"],
                "quorum system \"counts 2/2\" cannot be used",
            ),
            (&["--system", "most"], "quorum system \"most\""),
            (&["--rtt", &table], "cannot read the round trips"),
            (&["--base-port", &base], "cannot be used"),
            (&["--base-port", "65530"], "is out of range"),
        ] {
            let error = format!("{:#}", plan(line).expect_err(expected));
            assert!(error.contains(expected), "{error}");
        }
    }
}
