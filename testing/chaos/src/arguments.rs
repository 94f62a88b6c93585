//! The command line, and the loop over rounds.

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, anyhow};
use clap::{Parser, ValueEnum};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::lifetime::{self, LifetimePlan, Procedure};
use crate::plan::RoundPlan;
use crate::report::ChaosReport;
use crate::round::{RoundConfig, run_round};
use crate::sabotage::DeliberateBug;

/// The duration of a round's fault phase, unless less time remains.
const FAULT_PHASE_DURATION: Duration = Duration::from_secs(120);

/// The output format.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
enum OutputFormat {
    /// Human-readable text
    Text,
    /// One JSON object, printed at the end
    Json,
}

/// Injects faults into real clusters on this machine, and checks their clients' histories.
///
/// Each round starts a cluster in three regions behind a relay, with clients of the etcd API. For two minutes it then
/// kills and pauses processes, partitions and degrades the network, slows, fills and wipes disks, and changes quorums, members
/// and leader. After that all faults stop. The cluster must recover, and the clients' histories must be linearizable.
#[derive(Debug, Parser)]
#[command(
    name = "synod-chaos",
    version,
    after_help = "\
Examples:
  synod-chaos                              one minute
  synod-chaos --minutes 10                 fresh clusters for ten minutes
  synod-chaos --seed 17 --rounds 1         the plan of seed 17: the same faults in the same order
  synod-chaos --quorum-changes 100         nine nodes, with a kill -9 during each change
  synod-chaos --verdicts 200               ten keyspaces must survive what the cluster says they survive
  synod-chaos --lifetime 60                one cluster, administered through the commands of the manual
  synod-chaos --minutes 60 -o json

Exit codes: 0 no violation; 1 a violation, with the path of its history; 2 the test could not run; 130 interrupted."
)]
pub(crate) struct Arguments {
    /// The total duration of faults, over all rounds
    #[arg(long, value_name = "MIN", default_value_t = 1.0)]
    minutes: f64,
    /// The seed of the first round; each later round adds 1 [default: from the clock]
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// The maximum number of rounds
    #[arg(long, value_name = "N")]
    rounds: Option<u64>,
    /// Keep the settings, histories, logs and data of all rounds in this directory, which must not exist yet [default:
    /// keep only a failed round, in a temporary directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The binary to test [default: synod in the directory of this binary]
    #[arg(long, value_name = "FILE")]
    synod: Option<PathBuf>,
    /// Run about half of the nodes with this binary of an earlier release; with --lifetime, all until they are upgraded
    #[arg(long, value_name = "FILE", value_parser = |path: &str| std::fs::canonicalize(path))]
    old: Option<PathBuf>,
    /// Enable local reads in all rounds, instead of half of them
    #[arg(long)]
    read_everywhere: bool,
    /// Move the clients' keyspace between regions in all rounds
    #[arg(long)]
    placements: bool,
    /// Make every network fault a partial partition, and use a survival goal and local reads in all rounds
    #[arg(long, conflicts_with_all = ["quorum_changes", "verdicts"])]
    partial_partitions: bool,
    /// Instead of the other faults, make this many quorum changes on nine nodes, and kill a node during each
    #[arg(long, value_name = "N", conflicts_with_all = ["minutes", "placements"])]
    quorum_changes: Option<NonZeroU64>,
    /// Instead of the other faults, cause this many failures that the cluster's verdict or a permit allows, between
    /// random administrative commands
    #[arg(long, value_name = "N", conflicts_with_all = ["minutes", "placements", "quorum_changes"])]
    verdicts: Option<NonZeroU64>,
    /// Instead of the other faults, run this many administrative procedures on one cluster, and follow its advice
    #[arg(long, value_name = "N", conflicts_with_all = [
        "minutes", "read_everywhere", "placements", "partial_partitions", "quorum_changes", "verdicts", "sabotage",
    ])]
    lifetime: Option<NonZeroU64>,
    /// With --lifetime: leave out these procedures, separated by commas
    #[arg(long, value_name = "PROCEDURE", value_delimiter = ',', requires = "lifetime")]
    without: Vec<Procedure>,
    /// With --lifetime: run only these procedures, separated by commas
    #[arg(long, value_name = "PROCEDURE", value_delimiter = ',', requires = "lifetime")]
    only: Vec<Procedure>,
    /// The output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: OutputFormat,
    /// Sabotage the cluster, to verify that the checks detect it
    #[arg(long, value_name = "KIND", hide = true)]
    sabotage: Option<DeliberateBug>,
}

impl Arguments {
    pub(crate) fn execute(self) -> ExitCode {
        let isolated = self.lifetime.map_or(Ok(()), |_| lifetime::enter_namespaces());
        let runtime = isolated.and_then(|()| tokio::runtime::Runtime::new().context("cannot start the runtime"));
        match runtime.and_then(|runtime| runtime.block_on(self.run())) {
            Ok(code) => code,
            Err(error) => {
                eprintln!("synod-chaos: {error:#}");
                ExitCode::from(2)
            }
        }
    }

    async fn run(&self) -> anyhow::Result<ExitCode> {
        let synod = self.binary()?;
        let interrupted = on_interrupt()?;
        if let Some(dir) = &self.dir {
            std::fs::create_dir(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        }
        let first = self.seed.unwrap_or_else(clock_seed);
        let whole = Duration::try_from_secs_f64(self.minutes * 60.0).context("invalid value for --minutes")?;
        let begun = Instant::now();
        let mut report = ChaosReport::default();
        let mut left = whole;
        for run_round in 0..self.rounds.unwrap_or(u64::MAX) {
            if left.is_zero() || !report.has_passed() || *interrupted.borrow() {
                break;
            }
            // If the remaining time would leave only a short last round with almost no faults, extend this round
            // instead.
            let fault_duration = if left < FAULT_PHASE_DURATION * 3 / 2 {
                left
            } else {
                FAULT_PHASE_DURATION
            };
            left -= fault_duration;
            let plan = self.plan(first.wrapping_add(run_round));
            eprintln!("round {}, seed {}: {}", run_round + 1, plan.seed, plan.describe());
            self.run_round(&mut report, plan, fault_duration, &synod, interrupted.clone())
                .await?;
            eprintln!(
                "  {:.0} s so far, {} operations done, {}",
                begun.elapsed().as_secs_f64(),
                report.operations(),
                if report.has_passed() {
                    "no violation"
                } else {
                    "VIOLATED"
                }
            );
        }
        match self.output {
            OutputFormat::Text => print!("{report}"),
            OutputFormat::Json => println!("{:#}", report.to_json()),
        }
        Ok(match (report.has_passed(), *interrupted.borrow()) {
            (false, _) => ExitCode::FAILURE,
            (true, true) => ExitCode::from(130),
            (true, false) => ExitCode::SUCCESS,
        })
    }

    fn plan(&self, seed: u64) -> RoundPlan {
        let mut plan = RoundPlan::from_seed(seed);
        plan.read_everywhere |= self.read_everywhere;
        if self.placements {
            plan.enable_placements();
        }
        if let Some(changes) = self.quorum_changes {
            plan.enable_quorum_changes(changes.get());
        }
        if let Some(failures) = self.verdicts {
            plan.enable_verdicts(failures.get());
        }
        if let Some(procedures) = self.lifetime {
            plan.enable_lifetime(LifetimePlan {
                procedures: procedures.get(),
                without: self.without.clone(),
                only: self.only.clone(),
            });
        }
        if self.partial_partitions {
            plan.enable_partial_partitions();
        }
        if let Some(binary) = &self.old {
            plan.enable_mixed_versions(binary.clone());
        }
        plan
    }

    async fn run_round(
        &self,
        report: &mut ChaosReport,
        plan: RoundPlan,
        fault_duration: Duration,
        synod: &Path,
        interrupted: watch::Receiver<bool>,
    ) -> anyhow::Result<()> {
        let directory = tempfile::Builder::new()
            .prefix(&format!("synod-chaos-{}-", plan.seed))
            .tempdir_in(self.dir.clone().unwrap_or_else(std::env::temp_dir))
            .context("cannot create a directory for the round")?;
        let config = RoundConfig {
            plan,
            directory: directory.path(),
            synod,
            fault_duration,
            sabotage: self.sabotage,
            interrupted,
        };
        let result = match config.plan.lifetime.clone() {
            Some(plan) => lifetime::run(config, plan).await,
            None => run_round(config).await,
        };
        match result {
            Ok(run_round) => {
                let bad = !run_round.violations.is_empty();
                let kept = (bad || self.dir.is_some()).then(|| directory.keep());
                report.add(run_round, kept.filter(|_| bad));
                Ok(())
            }
            Err(error) => Err(anyhow!(
                "{error:#}\nsettings and logs are in {}",
                directory.keep().display()
            )),
        }
    }

    /// Returns the path of the binary to test.
    fn binary(&self) -> anyhow::Result<PathBuf> {
        let beside = || {
            let own = std::env::current_exe().ok()?;
            Some(own.parent()?.join("synod"))
        };
        let path = self
            .synod
            .clone()
            .or_else(beside)
            .context("cannot find the synod binary; pass it with --synod")?;
        path.canonicalize().map_err(|error| {
            anyhow!(
                "{}: {error}; build it with cargo build --release -p synod",
                path.display()
            )
        })
    }
}

/// Returns a channel whose value becomes true on Ctrl-C or SIGTERM.
fn on_interrupt() -> anyhow::Result<watch::Receiver<bool>> {
    let failed = "cannot listen for signals";
    let mut interrupt = signal(SignalKind::interrupt()).context(failed)?;
    let mut terminate = signal(SignalKind::terminate()).context(failed)?;
    let (told, hears) = watch::channel(false);
    tokio::spawn(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        eprintln!("Stopping the nodes.");
        told.send_replace(true);
        // Wait until the last receiver is gone.
        told.closed().await;
    });
    Ok(hears)
}

/// Returns a seed derived from the current time.
fn clock_seed() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.as_secs()
}
