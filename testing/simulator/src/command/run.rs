//! `simulate run`: runs seeds with faults and all checkers enabled.

use std::ops::Range;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use clap::{Args, ValueEnum};
use simulator::{MUTANTS_ENABLED, Plan, Reduction, RunFailure, run, run_traced, shrink};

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
        (_, None, None) => 0..100,
    };
    let limit = arguments
        .minutes
        .map(|minutes| Duration::from_secs_f64(minutes.max(0.0) * 60.0));
    let begun = Instant::now();
    let mut total = RunReport::new(revision());
    let progress = SeedProgressBar::new(&seeds, limit);
    for seed in seeds {
        if limit.is_some_and(|limit| begun.elapsed() >= limit) || total.failures() >= arguments.failures {
            break;
        }
        let plan = arguments.options.plan(seed);
        let result = run(&plan).and_then(|summary| {
            let again = if arguments.twice { Some(run(&plan)?) } else { None };
            Ok((summary, again))
        });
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
    }
    progress.clear();
    match arguments.output {
        OutputFormat::Text => print!("{total}"),
        OutputFormat::Json => println!("{:#}", total.to_json()),
    }
    total.failures() == 0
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
