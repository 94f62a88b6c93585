//! `synod demo`: runs a simulated geo-distributed cluster on one machine, and measures the latency of its quorum
//! system.
//!
//! Real node processes communicate over QUIC through a [relay] that delays every datagram by half the round-trip time
//! between their regions. Clients in each region then write and read, and their latency is printed next to the
//! prediction. If the quorum system is not `majority`, the same nodes first run with `majority` for comparison.
//!
//! * [`plan`]: the validated arguments
//! * [`cluster`]: the node processes
//! * [`mod@measure`]: the clients
//! * [`homes`]: one keyspace per region
//! * [`local_reads`]: reads served by every node
//! * [`mod@report`]: the result table
//! * [`trade_off`]: what a quorum system gives up
//! * [`prediction`]: the planner's predictions next to the measurements

mod cluster;
mod homes;
mod local_reads;
mod measure;
mod plan;
mod prediction;
mod report;
mod trade_off;

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;
use storage::{DirectoryStatus, Store};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

use crate::output::{exit_code, invalid_usage, print_report, print_step};
use cluster::DemoCluster;
use measure::{measure, requests_per_region};
use plan::{DemoPlan, PlannedNode, PlannedSystem};
use prediction::LocalOverhead;
use report::{SystemMeasurement, report, to_json, usage_hints};

/// How often the demo checks whether its nodes are still running.
const LIVENESS_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The subdirectory for the baseline run, which has no network delay.
const BASELINE_DIR: &str = "without-distance";

/// Starts a multi-region cluster on this machine
///
/// The demo simulates the network delay between regions, and measures client latency in each region.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  synod demo
  synod demo --once --system majority
  synod demo --regions us-east-1,us-west-2,eu-west-1 --nodes 3 --system 'grid regions each-row/rows'
  synod demo --rtt gcp --regions europe-west1,us-central1,asia-east1
  synod demo --dir /tmp/synod-demo --base-port 23790
  synod demo --planned --nodes 2
  synod demo --homes

Exit codes: 0 success; 1 a node failed; 2 invalid usage.")]
pub struct Args {
    /// The regions to simulate; the first one is the preferred location of the leader
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "REGION,…",
        default_value = "us-east-1,eu-west-1,ap-northeast-1"
    )]
    regions: Vec<String>,
    /// The number of nodes in each region, or one number for all [default: 2,2,1 for three regions, otherwise 1]
    #[arg(long, value_delimiter = ',', value_name = "N,…")]
    nodes: Vec<usize>,
    /// The quorum system, such as majority, "counts 4/2", "grid regions each-row/rows" or an expression [default:
    /// weights with which the first region commits as fast as any two nodes]
    #[arg(long, value_name = "SYSTEM")]
    system: Option<String>,
    /// Round-trip times between regions: aws, gcp (both measured in 2020), or a file with lines from,to,milliseconds
    #[arg(long, value_name = "TABLE", default_value = "aws")]
    rtt: String,
    /// Disables the simulated network delay
    #[arg(long, conflicts_with = "rtt")]
    no_wan: bool,
    /// Keeps settings, logs and data in this directory, which must be new or empty [default: a temporary one]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Keeps the temporary directory
    #[arg(long, conflicts_with = "dir")]
    keep: bool,
    /// The first port to listen on; each node uses ten [default: any free ports]
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,
    /// The number of writes and reads to measure in each region
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    samples: u16,
    /// Measures every quorum system that `synod quorum plan` suggests for these nodes, each with its planned leader,
    /// and exits
    #[arg(long, conflicts_with_all = ["system", "no_wan", "no_compare"])]
    planned: bool,
    /// Creates one keyspace per region with its leader there, and measures clients in their home region; then measures
    /// local reads
    #[arg(long, conflicts_with_all = ["planned", "system"])]
    homes: bool,
    /// Skips the comparison run with majority quorums
    #[arg(long)]
    no_compare: bool,
    /// Exits after printing the results
    #[arg(long)]
    once: bool,
}

/// Runs the demo until it finishes or receives a signal to stop.
pub fn run(args: &Args) -> ExitCode {
    let (plan, directory) = match prepare(args) {
        Ok(prepared) => prepared,
        Err(error) => return invalid_usage("demo", error),
    };
    let runtime = tokio::runtime::Runtime::new().context("cannot start the runtime");
    let result =
        runtime.and_then(|runtime| runtime.block_on(run_until_signal(run_demo(args, &plan, directory.path()))));
    // Remove the directory last, after every process that writes to it has stopped.
    directory.close();
    exit_code("demo", result)
}

fn prepare(args: &Args) -> Result<(DemoPlan, DemoDirectory)> {
    let plan = DemoPlan::new(args)?;
    let directory = DemoDirectory::open(args)?;
    plan.issue_certificates(&directory.path().join("certs"))?;
    if args.planned {
        plan.issue_certificates(&directory.path().join(BASELINE_DIR).join("certs"))?;
    }
    Ok((plan, directory))
}

/// Runs `work` until it finishes or Ctrl-C or SIGTERM arrives. Dropping `work` stops the nodes that it has started.
async fn run_until_signal(work: impl Future<Output = Result<()>>) -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for signals")?;
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for signals")?;
    tokio::select! {
        result = work => result,
        _ = interrupt.recv() => { eprintln!("Stopping the nodes."); Ok(()) }
        _ = terminate.recv() => Ok(()),
    }
}

async fn run_demo(args: &Args, plan: &DemoPlan, dir: &Path) -> Result<()> {
    let samples = usize::from(args.samples);
    let mut measured = Vec::new();
    let mut overheads = Vec::new();
    let mut last = None;
    for system in &plan.systems {
        // Run one cluster at a time: the clusters use the same ports, and would compete for the CPU.
        drop(last.take());
        if args.planned {
            let near = plan.without_delay();
            let (_cluster, _leader, figures) = measure_system(&near, system, &dir.join(BASELINE_DIR), samples).await?;
            overheads.push(LocalOverhead::new(&figures));
        }
        let (cluster, leader, figures) = measure_system(plan, system, dir, samples).await?;
        last = Some((cluster, leader.clone()));
        measured.push(SystemMeasurement {
            system: system.text.clone(),
            leader,
            samples: figures,
        });
    }
    if args.planned {
        print_report(
            "measured",
            &prediction::table(plan, &measured, &overheads, samples),
            "the measured latencies",
            to_json(plan, &measured),
        );
        return Ok(());
    }
    if let (true, [shared], [system]) = (args.homes, &measured[..], &plan.systems[..]) {
        // Measure the home keyspaces while `default` has local reads, which must not slow them down.
        local_reads::set_local_reads(&shared.leader, true).await?;
        let homes = homes::measure_regions(plan, system, samples).await?;
        let mut fields = to_json(plan, &measured);
        fields["homes"] = homes.iter().map(homes::HomeLatency::to_json).collect();
        print_report(
            "measured",
            &homes::report(plan, &shared.samples, &homes, samples),
            "the measured latencies",
            fields,
        );
        let figures = local_reads::measure_regions(plan, system, &shared.leader, samples).await?;
        local_reads::set_local_reads(&shared.leader, false).await?;
        print_report(
            "local_reads",
            &local_reads::report(plan, shared, &figures),
            "the measured latencies with local reads",
            local_reads::to_json(plan, &figures),
        );
    } else {
        print_report(
            "measured",
            &report(plan, &measured, samples),
            "the measured latencies",
            to_json(plan, &measured),
        );
    }
    let Some((mut cluster, leader)) = last.filter(|_| !args.once) else {
        return Ok(());
    };
    let text = format!(
        "{}\nSettings, logs and data: {}",
        usage_hints(plan, &leader),
        dir.display()
    );
    let nodes = Vec::from_iter(plan.nodes.iter().map(report::node_to_json));
    print_report(
        "ready",
        &text,
        "The cluster stays up until Ctrl-C.",
        json!({ "directory": dir.to_string_lossy(), "nodes": nodes }),
    );
    while !base::output::is_stdout_closed() {
        tokio::time::sleep(LIVENESS_CHECK_INTERVAL).await;
        // Users may kill a node of the demo to see that the others continue.
        for sentence in cluster.reap_exited() {
            print_step("exited", &sentence);
        }
        if cluster.is_empty() {
            bail!("all nodes have exited");
        }
    }
    Ok(())
}

/// Starts the nodes with one quorum system, waits for a leader, and measures latency.
async fn measure_system(
    plan: &DemoPlan,
    system: &PlannedSystem,
    dir: &Path,
    samples: usize,
) -> Result<(DemoCluster, PlannedNode, Vec<measure::RegionLatency>)> {
    let progress = progress(plan.regions.len() * requests_per_region(samples));
    progress.set_message(format!("{}: starting {} nodes", system.text, plan.nodes.len()));
    let mut cluster = DemoCluster::start(plan, system, dir)?;
    progress.set_message(format!("{}: waiting for a leader", system.text));
    let leader = cluster.wait_for_leader().await?;
    let leader = plan.nodes.iter().find(|node| node.node == leader).cloned();
    let leader = leader.context("the nodes follow a leader that is not among them")?;
    progress.set_message(format!(
        "{}: node {} in {} leads, measuring",
        system.text, leader.node, leader.region
    ));
    let bar = progress.clone();
    let figures = measure(plan, system, &leader, samples, move || bar.inc(1)).await;
    progress.finish_and_clear();
    // If a node has exited, its log explains a failed request better than the request's error does.
    cluster.check_running()?;
    Ok((cluster, leader, figures?))
}

fn progress(requests: usize) -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {msg} {wide_bar} {pos}/{len}");
    let bar = ProgressBar::new(requests as u64);
    bar.set_style(style.expect("the template is a constant"));
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}

/// The directory that holds all files of the demo.
enum DemoDirectory {
    Given(PathBuf),
    Temporary { dir: TempDir, keep: bool },
}

impl DemoDirectory {
    fn open(args: &Args) -> Result<Self> {
        let Some(path) = &args.dir else {
            let dir = tempfile::Builder::new().prefix("synod-demo-").tempdir();
            let dir = dir.context("cannot create a temporary directory")?;
            return Ok(Self::Temporary { dir, keep: args.keep });
        };
        let context = || format!("cannot use the directory {}", path.display());
        match fs::create_dir(path) {
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
                if Store::try_directory_status(path)? != DirectoryStatus::Nothing {
                    bail!(
                        "the directory {} is not empty; empty it or choose another --dir",
                        path.display()
                    );
                }
            }
            other => other.with_context(context)?,
        }
        // The path must be absolute, because nodes resolve relative paths against their settings file.
        Ok(Self::Given(path.canonicalize().with_context(context)?))
    }

    fn path(&self) -> &Path {
        match self {
            DemoDirectory::Given(path) => path,
            DemoDirectory::Temporary { dir, .. } => dir.path(),
        }
    }

    /// Removes a temporary directory, or prints its path if `--keep` was given.
    fn close(self) {
        match self {
            DemoDirectory::Temporary { dir, keep: false } => {
                // Ignore errors: the system cleans up temporary directories eventually.
                let _ = dir.close();
            }
            DemoDirectory::Temporary { dir, keep: true } => eprintln!("Kept {}", dir.keep().display()),
            DemoDirectory::Given(_) => {}
        }
    }
}
