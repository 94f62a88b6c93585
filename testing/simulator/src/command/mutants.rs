//! `simulate mutants`: tests every mutant and prints the results as a table.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::{Args, ValueEnum};
use simulator::{
    BUGS_WITHOUT_MUTANTS, CatalogueEntry, ExpectedResult, Mutant, MutantResult, entries, record, recorded,
};

#[derive(Args)]
pub(super) struct Arguments {
    /// Test only this mutant.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// First search for shorter scenarios, and save them in testing/simulator/scenes/.
    #[arg(long)]
    search: bool,
    /// Search for seeds that kill the mutants, starting at seed 0, and write them to testing/simulator/mutants.csv.
    #[arg(long, conflicts_with = "only")]
    record: bool,
    /// The number of events without a violation after which a mutant counts as surviving.
    #[arg(long, value_name = "N", default_value_t = 3_000_000)]
    events: u64,
    /// The output format.
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    output: OutputFormat,
}

#[derive(Copy, Clone, PartialEq, Eq, ValueEnum)]
enum OutputFormat {
    Table,
    Json,
}

pub(super) fn execute(arguments: &Arguments) -> ExitCode {
    if !has_core_mutants() {
        eprintln!("This build has no mutants of the core. Build it with:");
        eprintln!("  cargo run --release -p simulator --features mutants -- mutants");
        return ExitCode::from(2);
    }
    match test_mutants(arguments) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether this build includes the mutants of the core.
pub(super) fn has_core_mutants() -> bool {
    Mutant::all().any(|mutant| matches!(mutant, Mutant::Core(_)))
}

fn test_mutants(arguments: &Arguments) -> anyhow::Result<bool> {
    let begun = Instant::now();
    let chosen: Vec<&'static CatalogueEntry> = match &arguments.only {
        None => entries().collect(),
        Some(name) => vec![CatalogueEntry::named(name).with_context(|| format!("unknown mutant {name}"))?],
    };
    let seeds = if arguments.record {
        Default::default()
    } else {
        recorded()?
    };
    let mut rows = Vec::new();
    for entry in chosen {
        if arguments.search {
            entry.search_scenario()?;
        }
        let row = entry.test(
            seeds.get(entry.name).map(|known| known.seed),
            arguments.events,
            arguments.record,
        )?;
        if arguments.output == OutputFormat::Table {
            if rows.is_empty() {
                print_header();
            }
            print_row(&row);
        }
        rows.push(row);
    }
    if arguments.record {
        record(&rows)?;
    }
    match arguments.output {
        OutputFormat::Table => print_summary(&rows, arguments, begun.elapsed()),
        OutputFormat::Json => print_json(&rows),
    }
    Ok(rows.iter().all(|row| row.mismatch.is_none()))
}

fn print_header() {
    println!(
        "{:<26} {:<7} {:<9} {:<9} {:>5}  {:<42} {:>6} {:>9} {:>7}",
        "mutant", "rule", "expected", "verdict", "moves", "seen by", "seed", "events", "ms"
    );
}

fn print_row(row: &MutantResult) {
    let mutant = row.entry.mutant();
    let dash = || "-".to_owned();
    println!(
        "{:<26} {:<7} {:<9} {:<9} {:>5}  {:<42} {:>6} {:>9} {:>7}",
        row.entry.name,
        mutant.map_or("", Mutant::rule),
        row.expected(),
        row.outcome(),
        row.scenario.as_ref().map_or_else(dash, |(moves, _)| moves.to_string()),
        row.kill.map_or("-", |kill| kill.property.name()),
        row.kill.map_or_else(dash, |kill| kill.seed.to_string()),
        row.kill.map_or(row.survived, |kill| kill.events),
        row.took.as_millis(),
    );
    if let Some(wrong) = &row.mismatch {
        println!("        UNEXPECTED: {wrong}");
    }
}

fn print_summary(rows: &[MutantResult], arguments: &Arguments, took: Duration) {
    if arguments.only.is_none() {
        println!("\nBugs that other tests cover instead of a mutant:");
        for missing in BUGS_WITHOUT_MUTANTS {
            println!("  {}: {}", missing.what, missing.why);
        }
    }
    let survivors = rows
        .iter()
        .filter(|row| matches!(row.entry.expected, ExpectedResult::Survives(_)))
        .count();
    let wrong = rows.iter().filter(|row| row.mismatch.is_some()).count();
    println!(
        "\n{} mutants, {} to be killed and {survivors} to survive: {wrong} not as expected; {:.1} s",
        rows.len(),
        rows.len() - survivors,
        took.as_secs_f64()
    );
}

/// Prints the rows as JSON. All strings are plain ASCII, so Rust's debug quoting produces valid JSON.
fn print_json(rows: &[MutantResult]) {
    let line = |row: &MutantResult| {
        let mutant = row.entry.mutant();
        let kill = row.kill.map_or("null".to_owned(), |kill| {
            format!(
                "{{\"property\": {:?}, \"seed\": {}, \"events\": {}}}",
                kill.property.name(),
                kill.seed,
                kill.events
            )
        });
        let scene = row.scenario.as_ref().map_or("null".to_owned(), |(moves, harm)| {
            format!("{{\"moves\": {moves}, \"harm\": {harm:?}}}")
        });
        format!(
            "  {{\"mutant\": {:?}, \"rule\": {:?}, \"expected\": {:?}, \"verdict\": {:?}, \"kill\": {kill}, \"scene\": {scene}, \"survived\": {}, \"hits\": {}, \"milliseconds\": {}, \"wrong\": {}}}",
            row.entry.name,
            mutant.map_or("", Mutant::rule),
            row.expected(),
            row.outcome(),
            row.survived,
            row.hits,
            row.took.as_millis(),
            row.mismatch
                .as_ref()
                .map_or("null".to_owned(), |wrong| format!("{wrong:?}"))
        )
    };
    println!("[\n{}\n]", rows.iter().map(line).collect::<Vec<_>>().join(",\n"));
}
