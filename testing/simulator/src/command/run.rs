//! `simulate run`: runs seeds with faults and all checkers enabled.

use std::num::NonZeroUsize;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use clap::{Args, ValueEnum};
use simulator::{MUTANTS_ENABLED, Plan, Reduction, RunFailure, RunSummary, run, run_traced, shrink};

use super::host::{clock_seed, revision};
use super::plan_options::PlanOptions;
use super::progress::SeedProgressBar;
use super::report::{FailureReport, RunReport};

/// The output format.
#[derive(Copy, Clone, Eq, PartialEq, ValueEnum)]
enum OutputFormat {
    /// Human-readable text.
    Text,
    /// One JSON object, printed at the end.
    Json,
}

#[derive(Args)]
pub(super) struct Arguments {
    /// Run this seed only.
    #[arg(long, value_name = "S", conflicts_with_all = ["seeds", "minutes"])]
    seed: Option<u64>,
    /// Run the seeds from A up to, not including, B.
    #[arg(long, value_name = "A..B", value_parser = parse_range)]
    seeds: Option<Range<u64>>,
    /// Run consecutive seeds for this many minutes, starting at the first of --seeds or at a seed derived from the
    /// clock.
    #[arg(long, value_name = "M")]
    minutes: Option<f64>,
    /// Run this many consecutive seeds, starting at one derived from the clock.
    #[arg(long, value_name = "N", conflicts_with_all = ["seed", "seeds", "minutes"])]
    count: Option<u32>,
    /// Run this many seeds at a time.
    #[arg(long, value_name = "N", default_value = "1")]
    jobs: NonZeroUsize,
    #[command(flatten)]
    options: PlanOptions,
    /// Stop after this many failures.
    #[arg(long, value_name = "N", default_value_t = 1)]
    failures: u64,
    /// Print every event, starting at this event number (with --seed).
    #[arg(long, value_name = "EVENT", requires = "seed")]
    tell: Option<u64>,
    /// Run each seed twice and compare the fingerprints.
    #[arg(long)]
    twice: bool,
    /// Spend at most this many seconds shrinking each failure.
    #[arg(long, value_name = "SECONDS", default_value_t = 20)]
    shrink: u64,
    /// The output format.
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: OutputFormat,
}

fn parse_range(text: &str) -> anyhow::Result<Range<u64>> {
    let (from, to) = text
        .split_once("..")
        .context("expected a range A..B, for example 0..100")?;
    let number = |text: &str| {
        text.trim()
            .parse::<u64>()
            .map_err(|error| anyhow!("{text:?} is not a number: {error}"))
    };
    let range = number(from)?..number(to)?;
    ensure!(
        !range.is_empty(),
        "the range is empty: {} is not below {}",
        range.start,
        range.end
    );
    Ok(range)
}

pub(super) fn execute(arguments: &Arguments) -> ExitCode {
    let ok = match (arguments.seed, arguments.tell) {
        (Some(seed), Some(from)) => print_events(&arguments.options.plan(seed), from),
        _ => run_seeds(arguments),
    };
    if ok { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints a run's events from number `from` on. Returns whether the run passes.
pub(super) fn print_events(plan: &Plan, from: u64) -> bool {
    println!("{plan:?}");
    let (result, story) = run_traced(plan, from);
    story.iter().for_each(|line| println!("{line}"));
    if let Err(violation) = &result {
        println!("{violation}");
    }
    result.is_ok()
}

fn run_seeds(arguments: &Arguments) -> bool {
    let seeds = match (arguments.seed, &arguments.seeds, arguments.minutes) {
        (Some(seed), ..) => seed..seed + 1,
        (_, Some(seeds), None) => seeds.clone(),
        (_, Some(seeds), Some(_)) => seeds.start..u64::MAX,
        (_, None, Some(_)) => clock_seed()..u64::MAX,
        (_, None, None) => arguments.count.map_or(0..100, |count| {
            let first = clock_seed();
            first..first + u64::from(count)
        }),
    };
    let limit = arguments
        .minutes
        .map(|minutes| Duration::from_secs_f64(minutes.max(0.0) * 60.0));
    let begun = Instant::now();
    let mut total = RunReport::new(revision());
    let progress = SeedProgressBar::new(&seeds, limit);
    run_in_parallel(arguments, &seeds, |plan, result| {
        let seed = plan.seed;
        match result {
            Ok((summary, again)) => {
                if again.is_some_and(|again| again != summary) {
                    total.add_unrepeatable(seed, summary.hash);
                }
                if arguments.seed.is_some() {
                    total.set_fingerprint(&summary);
                }
                total.add(&summary);
            }
            Err(failure) => {
                progress.set_message("shrinking a failure");
                let failed = shrink_failure(arguments, &plan, failure);
                if arguments.output == OutputFormat::Text {
                    progress.suspend(|| println!("{failed}\n"));
                }
                total.add_failure(failed);
            }
        }
        progress.update(&total, seed, begun.elapsed());
        limit.is_none_or(|limit| begun.elapsed() < limit) && total.failures() < arguments.failures
    });
    progress.clear();
    match arguments.output {
        OutputFormat::Text => print!("{total}"),
        OutputFormat::Json => println!("{:#}", total.to_json()),
    }
    total.failures() == 0
}

/// The summary of a run, and with `--twice` that of its repetition.
type SeedResult = Result<(RunSummary, Option<RunSummary>), Box<RunFailure>>;

/// Runs the seeds on `--jobs` threads, and passes each result to `report` for as long as that returns true.
fn run_in_parallel(arguments: &Arguments, seeds: &Range<u64>, mut report: impl FnMut(Plan, SeedResult) -> bool) {
    let jobs = arguments.jobs.get();
    thread::scope(|scope| {
        let (sender, results) = mpsc::sync_channel(jobs);
        for (job, sender) in vec![sender; jobs].into_iter().enumerate() {
            scope.spawn(move || {
                for seed in seeds.clone().skip(job).step_by(jobs) {
                    let plan = arguments.options.plan(seed);
                    let repeat = |summary| Ok((summary, arguments.twice.then(|| run(&plan)).transpose()?));
                    let result = run(&plan).and_then(repeat);
                    if sender.send((plan, result)).is_err() {
                        break;
                    }
                }
            });
        }
        for (plan, result) in results {
            if !report(plan, result) {
                break;
            }
        }
    });
}

/// Shrinks a failure until the time limit, and adds the commands that reproduce it.
fn shrink_failure(arguments: &Arguments, plan: &Plan, failure: Box<RunFailure>) -> FailureReport {
    let begun = Instant::now();
    let allowed = Duration::from_secs(arguments.shrink);
    let shrunk = shrink(plan, &failure, || begun.elapsed() < allowed);
    let command = |reduction: &Reduction| {
        let features = if MUTANTS_ENABLED { " --features mutants" } else { "" };
        format!(
            "cargo run --release -p simulator{features} --bin simulate -- --seed {}{}",
            failure.seed,
            arguments.options.to_arguments(reduction)
        )
    };
    FailureReport {
        command: command(&Reduction::default()),
        shrunk: shrunk.map(|shrunk| (command(&shrunk.reduction), shrunk)),
        revision: revision(),
        failure,
    }
}
