//! `synod quorum plan`: finds the best quorum system and region for the leader.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use client::admin_http::keyspace_of;
use client::survey::cluster_status::ClusterStatus;
use client::survey::keyspace_endpoints::KeyspaceEndpoints;
use client::survey::reads::writes_per_second;
use quorum::latency::RoundTrips;
use quorum::planner::{
    ClientShare, FailureCounts, Plan as Planned, PlanChoice, PlanRequest, evaluate, plan, worst_commit,
};
use quorum::resilience::FailureDomain;
use quorum::succession::Leadership;
use quorum::{Configuration, Incarnation, Member, NodeId, Role, SystemSpec};
use relay::rtt::RttTable;
use serde_json::json;
use settings::{document, genesis, parse_duration};
use status::ReadsStatus;

use super::plan_table::{commands, table};
use crate::configuration::read_modes::{DEFAULT_WRITE_RATE, WriteOptions};
use crate::output::{fail, failure_json, is_json, print_json, print_result};

#[derive(Debug, Args)]
#[command(after_help = "\
The nodes come from one of three sources: the running cluster with its measured round-trip times (one endpoint is \
enough), a file as for `synod quorum check`, or a number of nodes in each of --regions. Latencies count network \
round trips only, not disks.

Write failures as `region`, `2 nodes`, `1 region, 2 nodes` or `nothing`; they may hit any nodes. Elections survive a \
failure if a leader can still be elected and no acknowledged write is lost. Commits survive a failure if a running \
leader can continue.

Examples:
  synod quorum plan --endpoints 10.1.0.1:7480
  synod quorum plan --regions us-east-1,eu-west-1,ap-northeast-1 --nodes 2,2,1 --survive region
  synod quorum plan --regions us-east-1,eu-west-1,ap-northeast-1 --nodes 3 --system 'zones 2x2/2x2'
  synod quorum plan cluster.toml --rtt gcp --clients us-east4=3,europe-west2=1
  synod quorum plan cluster.toml --elections-survive node --commits-survive 'region, 2 nodes'

Exit codes: 0 a plan was found; 1 the requirements cannot be met, or no node responded; 2 invalid usage.")]
pub(super) struct PlanArgs {
    /// A file with the members; by default the members of the running cluster
    #[arg(conflicts_with = "regions")]
    file: Option<PathBuf>,
    /// Regions to plan for
    #[arg(long, value_delimiter = ',', value_name = "REGION,…")]
    regions: Vec<String>,
    /// The number of nodes in each of --regions, or one number for all [default: 1]
    #[arg(long, value_delimiter = ',', value_name = "N,…", requires = "regions")]
    #[arg(conflicts_with = "file")]
    nodes: Vec<usize>,
    /// Round-trip times between regions: aws, gcp (both measured in 2020), or a file with lines from,to,milliseconds
    /// [default: measured by the running cluster, otherwise aws]
    #[arg(long, value_name = "TABLE")]
    rtt: Option<String>,
    /// Regions of the clients, with their shares of the requests [default: all regions, equal shares]
    #[arg(long, value_delimiter = ',', value_name = "REGION=PART,…", value_parser = clients)]
    clients: Vec<ClientShare>,
    /// The percentage of requests that are reads. It matters only with --leases or --local-reads; otherwise a read
    /// takes as long as a write
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=100))]
    reads: u32,
    /// Assumes that the leader serves reads under a lease, without contacting other nodes
    #[arg(long)]
    leases: bool,
    /// Assumes that every node serves reads locally, which makes writes slower [default: as in the running keyspace]
    #[arg(long = "local-reads")]
    everywhere: bool,
    #[command(flatten)]
    writes: WriteOptions,
    /// The failures that elections and commits must survive [default: a region and a node if there are three regions,
    /// otherwise a node; with two regions, commits reach both if possible]
    #[arg(long, value_name = "FAILURES")]
    survive: Option<FailureCounts>,
    /// The failures that elections must survive; overrides --survive
    #[arg(long = "elections-survive", value_name = "FAILURES")]
    electing: Option<FailureCounts>,
    /// The failures that commits must survive; overrides --survive
    #[arg(long = "commits-survive", value_name = "FAILURES")]
    committing: Option<FailureCounts>,
    /// The maximum commit latency
    #[arg(long = "max-commit-latency", value_name = "TIME", value_parser = parse_duration)]
    commit_within: Option<Duration>,
    /// Adds this quorum system to the comparison; may be repeated
    #[arg(long = "system", value_name = "SYSTEM")]
    systems: Vec<String>,
    #[command(flatten)]
    admin: KeyspaceEndpoints,
}

/// The nodes to plan for, and what is known about the running cluster.
pub(super) struct PlanInput {
    members: Vec<Member>,
    measured: Option<RoundTrips>,
    /// The current configuration, if there is a running cluster.
    pub(super) current: Option<Configuration>,
    /// The current leader, home region and reluctances.
    pub(super) leadership: Leadership,
    /// The members' `reluctance` settings.
    reluctance: BTreeMap<NodeId, u32>,
    /// Whether the keyspace has a survival goal.
    pub(super) has_goal: bool,
    /// The keyspace, if it is not `default`.
    pub(super) keyspace: Option<String>,
    /// The keyspace's current read mode.
    pub(super) reads: ReadsStatus,
    writes_per_second: f64,
}

impl PlanInput {
    /// Creates the input for a cluster that does not exist yet.
    fn hypothetical(members: Vec<Member>) -> PlanInput {
        PlanInput {
            members,
            measured: None,
            current: None,
            leadership: Leadership::default(),
            reluctance: BTreeMap::new(),
            has_goal: false,
            keyspace: None,
            reads: ReadsStatus::default(),
            writes_per_second: DEFAULT_WRITE_RATE,
        }
    }
}

pub(super) fn run(plan: &PlanArgs) -> ExitCode {
    match plan.compute() {
        Ok((input, requirements, planned)) => {
            let apply = commands(&input, &requirements, &planned);
            let json = json!({ "wish": requirements, "plan": planned, "apply": apply });
            print_result(table(&input, &requirements, &planned), json);
            ExitCode::SUCCESS
        }
        Err(reason) => {
            if is_json() {
                let mut failure = failure_json(&reason);
                failure["impossible"] = failure["text"].clone();
                print_json(failure);
            }
            fail("quorum plan", reason)
        }
    }
}

impl PlanArgs {
    fn compute(&self) -> Result<(PlanInput, PlanRequest, Planned)> {
        let input = self.input()?;
        let (requirements, mut hypothetical) = self.plan_preferring_durability(self.requirements(&input)?)?;
        let current = input
            .current
            .iter()
            .map(|now| evaluate_current(&requirements, now, &input.leadership));
        let asked =
            (self.systems.iter()).map(|text| evaluate_system(&requirements, text).with_context(|| text.clone()));
        for choice in current.chain(asked) {
            let choice = choice?;
            let known = |known: &PlanChoice| (&known.system, &known.region) == (&choice.system, &choice.region);
            if !hypothetical.choices.iter().any(known) {
                hypothetical.choices.push(choice);
            }
        }
        Ok((input, requirements, hypothetical))
    }

    fn input(&self) -> Result<PlanInput> {
        if !self.regions.is_empty() {
            return Ok(PlanInput::hypothetical(hypothetical_members(
                &self.regions,
                &self.nodes,
            )?));
        }
        if let Some(file) = &self.file {
            return Ok(PlanInput::hypothetical(members_in_file(file)?));
        }
        let live = ClusterStatus::fetch_all(&self.admin).map_err(|error| {
            anyhow!(
                "{error}\nTo plan without a running cluster, list the nodes: \
                 --regions us-east-1,eu-west-1,ap-northeast-1 --nodes 2,2,1"
            )
        })?;
        Ok(PlanInput {
            leadership: live.leadership(),
            reluctance: live.reluctance_settings(),
            has_goal: live.most_current().goal.is_some(),
            members: live.newest().members().to_vec(),
            measured: Some(live.round_trips()),
            current: Some(live.newest().clone()),
            keyspace: keyspace_of(&live.nodes[0].0).map(str::to_owned),
            reads: live.nodes[0].1.reads.clone(),
            writes_per_second: writes_per_second(&live, self.admin.timeout).unwrap_or(DEFAULT_WRITE_RATE),
        })
    }

    fn requirements(&self, input: &PlanInput) -> Result<PlanRequest> {
        let mut regions: Vec<String> = Vec::new();
        let homes = input.members.iter().map(|member| &member.region);
        for region in homes.chain(self.clients.iter().map(|clients| &clients.region)) {
            if !regions.contains(region) {
                regions.push(region.clone());
            }
        }
        for warning in crate::configuration::region_names::warnings(regions.iter().map(String::as_str)) {
            eprintln!("warning: {warning}");
        }
        let round_trips = match (&self.rtt, &input.measured) {
            (None, Some(measured)) => measured_round_trips(&regions, &input.members, measured)?,
            (named, _) => round_trips_from_table(named.as_deref().unwrap_or("aws"), &regions)?,
        };
        let survive = self
            .survive
            .unwrap_or_else(|| FailureCounts::default_for(&input.members));
        let rate = self.writes.writes_per_second.unwrap_or(input.writes_per_second);
        let everywhere = self.everywhere || input.reads.everywhere;
        Ok(PlanRequest {
            members: input.members.clone(),
            regions,
            round_trips,
            clients: self.clients.clone(),
            reads: self.reads,
            leases: self.leases,
            everywhere: everywhere.then(|| input.reads.planned(rate, self.writes.write_within)),
            electing: self.electing.unwrap_or(survive),
            committing: self.committing.unwrap_or(survive),
            commit_within: self
                .commit_within
                .map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX)),
            reluctance: input.reluctance.clone(),
        })
    }

    /// With two regions, commits reach both, unless the options name other failures or rule that out.
    fn plan_preferring_durability(&self, request: PlanRequest) -> Result<(PlanRequest, Planned)> {
        let durable = request.clone().with_two_site_durability();
        if self.survive.or(self.electing).or(self.committing).is_none()
            && durable != request
            && let Ok(planned) = plan(&durable)
        {
            return Ok((durable, planned));
        }
        let planned = plan(&request)?;
        Ok((request, planned))
    }
}

/// Evaluates a quorum system with its leader in the best region.
fn evaluate_system(request: &PlanRequest, text: &str) -> Result<PlanChoice> {
    let choices = evaluate(request, &SystemSpec::read(text, &request.members)?)?;
    let best = choices.into_iter().min_by_key(|choice| choice.mean);
    best.context("no member may lead")
}

/// Evaluates the running system with its present leader and successors, which need not be those of a home region.
fn evaluate_current(request: &PlanRequest, current: &Configuration, leadership: &Leadership) -> Result<PlanChoice> {
    let leader = leadership.leader.and_then(|leader| current.member(leader));
    let is_elsewhere = |choice: &PlanChoice| leader.is_some_and(|leader| leader.region != choice.region);
    let choices = evaluate(request, current.spec())?.into_iter();
    let choice = choices.min_by_key(|choice| (is_elsewhere(choice), choice.mean));
    let choice = choice.context("no member may lead")?;
    if leader.is_none() {
        return Ok(choice);
    }

    let without = |domain| worst_commit(request, current.spec(), leadership, domain);
    Ok(PlanChoice {
        commit_without_node: without(FailureDomain::Node)?,
        commit_without_region: without(FailureDomain::Region)?,
        ..choice
    })
}

fn clients(text: &str) -> Result<ClientShare> {
    let (region, share) = text.rsplit_once('=').unwrap_or((text, "1"));
    let region = region.trim().to_owned();
    match share.trim().parse() {
        Ok(share) if !region.is_empty() && share <= 1_000_000 => Ok(ClientShare { region, share }),
        _ => Err(anyhow!("\"{text}\" is not of the form REGION=PART, as in us-east-1=3")),
    }
}

/// Returns hypothetical members, named like those of `synod demo`.
pub(super) fn hypothetical_members(regions: &[String], nodes: &[usize]) -> Result<Vec<Member>> {
    let count = |position: usize| match nodes {
        [] => Ok(1),
        [all] => Ok(*all),
        each if each.len() == regions.len() => Ok(each[position]),
        each => Err(anyhow!(
            "--nodes lists {} counts for {} regions: give one for each, or one for all",
            each.len(),
            regions.len()
        )),
    };
    let mut members = Vec::new();
    for (position, region) in regions.iter().map(|region| region.trim()).enumerate() {
        if regions[..position].iter().any(|known| known.trim() == region) {
            bail!("region {region} is listed twice");
        }
        let count = count(position)?;
        for number in 1..=count.min(65) {
            let node = members.len() as u64 + 1;
            members.push(Member {
                node: NodeId(node),
                incarnation: Incarnation(1),
                name: if count == 1 {
                    region.to_owned()
                } else {
                    format!("{region}-{number}")
                },
                region: region.to_owned(),
                zone: region.to_owned(),
                address: format!("node-{node}:7400"),
                client_url: String::new(),
                role: Role::Voter,
            });
        }
    }
    Ok(members)
}

fn members_in_file(path: &Path) -> Result<Vec<Member>> {
    let name = path.display().to_string();
    let text = formats::text::read(path).map_err(|reason| anyhow!("{name} cannot be read: {reason}"))?;
    let (mut values, faults) = document::parse(&name, &text);
    // The file's quorum system is irrelevant to the plan.
    values.remove("system");
    let checked = if faults.is_empty() {
        genesis::check(&values)
    } else {
        Err(faults)
    };
    match checked {
        Ok(configuration) => Ok(configuration.members().to_vec()),
        Err(faults) => {
            let faults: Vec<String> = faults.iter().map(|fault| format!("\n  {fault}")).collect();
            Err(anyhow!("{name} cannot be used:{}", faults.concat()))
        }
    }
}

fn round_trips_from_table(name: &str, regions: &[String]) -> Result<Vec<Vec<u64>>> {
    let table = RttTable::named(name)?;
    let trip = |from: &String, to: &String| {
        let trip = table.round_trip(from, to)?;
        Ok(trip.as_micros() as u64)
    };
    regions
        .iter()
        .map(|from| regions.iter().map(|to| trip(from, to)).collect())
        .collect()
}

/// Returns the shortest measured round-trip time for each pair of regions.
fn measured_round_trips(regions: &[String], members: &[Member], measured: &RoundTrips) -> Result<Vec<Vec<u64>>> {
    let trip = |from: &String, to: &String| {
        let of = |region: &String| {
            members
                .iter()
                .filter(move |member| member.region == *region)
                .collect::<Vec<_>>()
        };
        let (ours, theirs) = (of(from), of(to));
        if ours.is_empty() || theirs.is_empty() {
            bail!("no node measures round trips between {from} and {to}: give a table with --rtt");
        }
        let pairs = ours
            .iter()
            .flat_map(|a| theirs.iter().map(move |b| (a, b)))
            .filter(|(a, b)| a.node != b.node);
        let known = pairs
            .clone()
            .filter_map(|(a, b)| measured.between(a, b).into_iter().chain(measured.between(b, a)).min())
            .min();
        match known {
            Some(micros) => Ok(micros),
            None if pairs.count() == 0 => Ok(0),
            None if from == to => Err(anyhow!(
                "the round trip between the nodes of {from} is not known: add one of them to --endpoints, or give a table with --rtt"
            )),
            None => Err(anyhow!(
                "the round trip between {from} and {to} is not known: add a node in one of them to --endpoints, or give a table with --rtt"
            )),
        }
    };
    regions
        .iter()
        .map(|from| regions.iter().map(|to| trip(from, to)).collect())
        .collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        plan: PlanArgs,
    }

    fn planned(line: &[&str]) -> Result<(PlanInput, PlanRequest, Planned)> {
        let cli = Cli::try_parse_from([&["plan"], line].concat());
        cli?.plan.compute()
    }

    #[test]
    fn regions_alone_make_a_plan_that_can_be_applied() {
        let (input, request, plan) =
            planned(&["--regions", "us-east-1,eu-west-1,ap-northeast-1", "--nodes", "2,2,1"]).expect("possible");
        assert_eq!((request.electing.regions, request.electing.nodes), (1, 1));
        let text = table(&input, &request, &plan);
        assert!(text.contains("a commit waits for eu-west-1-1, 70.5 ms"), "{text}");
        assert!(
            text.contains("a write, or a linearizable read") && text.contains("70.6 ms"),
            "a far read takes as long as a write:\n{text}"
        );
        assert!(text.lines().all(|line| line.chars().count() < 200), "{text}");
        let lines = commands(&input, &request, &plan);
        assert!(
            lines.iter().any(|line| line.starts_with("synod quorum apply --system")),
            "{lines:?}"
        );
        let near = planned(&[
            "--regions",
            "us-east-1,eu-west-1,ap-northeast-1",
            "--nodes",
            "2,2,1",
            "--survive",
            "node",
        ]);
        let (input, _, near) = near.expect("possible");
        assert!(near.choices[0].commit < 1_000);
        assert!(
            commands(&input, &request, &near)
                .concat()
                .contains("--accept-risk one-zone")
        );
        assert_eq!(
            commands(&input, &request, &near)[1],
            format!("synod keyspace move default --home {}", near.choices[0].region)
        );
        let orders = PlanInput {
            keyspace: Some("orders".to_owned()),
            ..input
        };
        let lines = commands(&orders, &request, &near);
        assert!(
            lines[0].starts_with("synod quorum apply --keyspace orders --system"),
            "{lines:?}"
        );
        assert!(lines[1].starts_with("synod keyspace move orders --home"), "{lines:?}");
    }

    #[test]
    fn a_plan_that_puts_a_region_at_risk_warns_and_accepts_that_in_its_command() {
        let mut text = String::new();
        for (node, region) in (1..).zip(["us-east-1", "us-east-1", "eu-west-1", "eu-west-1", "ap-northeast-1"]) {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\nzone = \"z{node}\"\naddress = \"h:{node}\"\n"
            );
        }
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("cluster.toml");
        std::fs::write(&file, text).expect("written");
        let file = file.to_str().expect("a plain name");
        let (input, request, plan) = planned(&[file, "--survive", "node"]).expect("possible");
        let text = table(&input, &request, &plan);
        assert!(
            text.contains("warning: phase 2 quorum {n1, n2} lies within one region: losing us-east-1"),
            "{text}"
        );
        let lines = commands(&input, &request, &plan);
        assert!(lines[0].ends_with(" --accept-risk one-region"), "{lines:?}");
    }

    #[test]
    fn two_sites_get_a_system_that_loses_no_write_and_the_faster_one_as_an_alternative() {
        for nodes in ["2,2", "3,2", "2,1", "1,1"] {
            let sites = ["--regions", "us-east-1,eu-west-1", "--nodes", nodes];
            let (input, request, plan) = planned(&sites).expect(nodes);
            let (best, text) = (&plan.choices[0], table(&input, &request, &plan));
            assert!(best.hazards.is_empty() && best.commit > 50_000, "{text}");
            assert_eq!(
                text.contains("loss of one node can stop"),
                nodes.ends_with('1'),
                "{text}"
            );
            if nodes != "1,1" {
                assert!(text.contains("is faster, but can lose acknowledged writes"), "{text}");
                let (_, _, fast) = planned(&[&sites[..], &["--survive", "node"]].concat()).expect(nodes);
                assert!(fast.choices[0].commit < 1_000, "{nodes}");
            }
        }
    }

    #[test]
    fn a_latency_limit_below_the_round_trip_of_two_sites_gets_the_faster_system_with_a_warning() {
        let sites = ["--regions", "us-east-1,eu-west-1", "--nodes", "2,2"];
        for (limit, is_risky) in [("10ms", true), ("500ms", false)] {
            let options = [&sites[..], &["--max-commit-latency", limit]].concat();
            let (input, request, plan) = planned(&options).expect(limit);
            let text = table(&input, &request, &plan);
            assert_eq!(plan.choices[0].commit < 10_000, is_risky, "{text}");
            assert_eq!(text.contains("warning: "), is_risky, "{text}");
        }
    }

    #[test]
    fn local_reads_are_compared_with_reads_at_the_leader() {
        let three = ["--regions", "us-east-1,eu-west-1,ap-northeast-1", "--nodes", "2,2,1"];
        let more = ["--local-reads", "--writes-per-second", "3", "--max-write-delay", "1s"];
        let (input, request, plan) = planned(&[&three[..], &more].concat()).expect("possible");
        let text = table(&input, &request, &plan);
        let squeezed = text.split_whitespace().collect::<Vec<_>>().join(" ").replace("│ ", "");
        for part in [
            "ap-northeast-1 152.6 ms 14.3 ms",
            "writes at 3/s",
            "synod keyspace reads default --local-reads --max-write-delay 1000ms",
        ] {
            assert!(squeezed.contains(part), "{part} is missing in\n{text}");
        }
        assert!(planned(&[&three[..], &more[1..]].concat()).is_err());
    }

    #[test]
    fn invalid_input_is_explained() {
        let three = "us-east-1,eu-west-1,ap-northeast-1";
        for (line, reason) in [
            (&["--regions", "us-east-1,mars-1"][..], "there is no region \"mars-1\""),
            (
                &["--regions", "us-east-1,us-east-1"],
                "region us-east-1 is listed twice",
            ),
            (
                &["--regions", three, "--nodes", "1,2"],
                "--nodes lists 2 counts for 3 regions",
            ),
            (&["--regions", three, "--nodes", "0"], "no member is a voter"),
            (&["--regions", three, "--nodes", "99"], "the maximum is 64"),
            (
                &["--regions", three, "--clients", "mars=1"],
                "there is no region \"mars\"",
            ),
            (
                &["--regions", three, "--clients", "eu-west-1=x"],
                "is not of the form REGION=PART",
            ),
            (
                &["--regions", three, "--survive", "planet"],
                "is not a valid failure count",
            ),
            (
                &["--regions", three, "--survive", "2 regions"],
                "takes 5 regions with voters, and there are 3",
            ),
            (
                &["--regions", three, "--nodes", "2", "--max-commit-latency", "5ms"],
                "commits must leave the region: 70.5 ms at least",
            ),
            (
                &["--regions", three, "--system", "2 of (any@eu-west-1, any@eu)"],
                "    2 of (any@eu-west-1, any@eu)\n                         ^^^^^^",
            ),
            (&["/no/such/file.toml"], "/no/such/file.toml cannot be read"),
        ] {
            let message = planned(line).err().unwrap_or_else(|| panic!("{line:?} is possible"));
            assert!(format!("{message:#}").contains(reason), "{line:?}: {message:#}");
        }
    }

    #[test]
    fn measured_round_trips_are_used_in_either_direction() {
        let regions = ["us", "us", "eu", "ap"].map(str::to_owned);
        let members = hypothetical_members(&["us", "eu", "ap"].map(str::to_owned), &[2, 1, 1]).expect("members");
        let mut measured = RoundTrips::default();
        measured.record(&members[0], &members[1], 300);
        measured.record(&members[0], &members[2], 70_000);
        measured.record(&members[1], &members[3], 150_000);
        let unknown =
            measured_round_trips(&regions[1..], &members, &measured).expect_err("no node in eu or ap was asked");
        assert!(
            unknown
                .to_string()
                .starts_with("the round trip between eu and ap is not known"),
            "{unknown}"
        );
        measured.record(&members[3], &members[2], 210_000);
        let trips = measured_round_trips(&regions[1..], &members, &measured).expect("all known");
        assert_eq!(
            trips,
            [[300, 70_000, 150_000], [70_000, 0, 210_000], [150_000, 210_000, 0]]
        );
    }
}
