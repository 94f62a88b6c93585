//! `simulate explore`: checks every execution of a small cluster, up to a bound.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use quorum::SystemSpec;
use serde_json::json;
use simulator::explorer::{
    Bounds, CoverageGoal, Exploration, MutantSearchResult, SearchOutcome, explore, search_mutant,
};
use simulator::{Mutant, Property};

use super::plan_options;

#[derive(Args)]
pub(super) struct Arguments {
    /// The number of nodes: 2 or 3.
    #[arg(long, value_name = "N", default_value_t = 3)]
    nodes: usize,
    /// The quorum system, for example 'majority' or 'counts 3/1'.
    #[arg(long, value_name = "SYSTEM", default_value = "majority")]
    system: SystemSpec,
    /// The number of nodes that may campaign for leadership.
    #[arg(long, value_name = "N", default_value_t = 2)]
    proposers: usize,
    /// The maximum number of campaigns, over all nodes.
    #[arg(long, value_name = "N", default_value_t = 2)]
    ballots: u8,
    /// The number of slots in the log.
    #[arg(long, value_name = "N", default_value_t = 1)]
    slots: u64,
    /// Ask every new leader to replace the first node. With three nodes, the last one is promoted from learner to
    /// voter.
    #[arg(long)]
    change: bool,
    /// The maximum number of crashes, over all nodes. A crashed node loses its unsynced writes and restarts.
    #[arg(long, value_name = "N", default_value_t = 0)]
    crashes: u8,
    /// The maximum number of duplicated messages. Message loss is unbounded.
    #[arg(long, value_name = "N", default_value_t = 0)]
    duplicates: u8,
    /// The maximum number of times that a leader retransmits unanswered messages.
    #[arg(long, value_name = "N", default_value_t = 0)]
    reminders: u8,
    /// The maximum number of times that a node fetches missed slots.
    #[arg(long, value_name = "N", default_value_t = 0)]
    fetches: u8,
    /// Limit each page of a promise to one vote.
    #[arg(long)]
    pages: bool,
    /// Also deliver heartbeats and rejections.
    #[arg(long)]
    courtesies: bool,
    /// Disable all state-space reductions. This is slow, and exists to test the reductions.
    #[arg(long)]
    plain: bool,
    /// The maximum number of steps from the initial state.
    #[arg(long, value_name = "N")]
    depth: Option<u32>,
    /// The maximum number of distinct states; the default needs about 4 GiB.
    #[arg(long, value_name = "N", default_value_t = 30_000_000)]
    states: u32,
    /// Stop after this many minutes.
    #[arg(long, value_name = "M", default_value_t = 10.0)]
    minutes: f64,
    /// Enable this mutant on every node.
    #[arg(long, value_name = "NAME", value_parser = plan_options::parse_core_mutant)]
    mutant: Option<Mutant>,
    /// Explore each mutant of the core on a series of small cluster instances, with at most 600,000 states each, and
    /// print the results as a table.
    #[arg(long, conflicts_with_all = ["mutant", "output"])]
    mutants: bool,
    /// Check only the property whose name starts with this prefix (for example I1).
    #[arg(long, value_name = "PROPERTY", value_parser = plan_options::parse_property)]
    only: Option<Property>,
    /// The output format.
    #[arg(long, short, value_enum, default_value_t = OutputFormatChoice::Text)]
    output: OutputFormatChoice,
}

#[derive(Copy, Clone, ValueEnum)]
enum OutputFormatChoice {
    Text,
    Json,
}

impl Arguments {
    fn bounds(&self) -> Bounds {
        Bounds {
            nodes: self.nodes,
            system: self.system.clone(),
            proposers: self.proposers,
            ballots: self.ballots,
            slots: self.slots,
            change: self.change,
            crashes: self.crashes,
            duplicates: self.duplicates,
            reminders: self.reminders,
            fetches: self.fetches,
            pages: self.pages,
            courtesies: self.courtesies,
            plain: self.plain,
            depth: self.depth,
            states: self.states,
            mutant: self.mutant,
            only: self.only,
        }
    }
}

/// The maximum number of states to explore per instance when searching for a mutant's violation.
const MAX_STATES_PER_INSTANCE: u32 = 600_000;

pub(super) fn execute(arguments: &Arguments) -> ExitCode {
    if arguments.mutants {
        return search_all_mutants(arguments.only);
    }
    let begun = Instant::now();
    let limit = Duration::from_secs_f64(arguments.minutes.max(0.0) * 60.0);
    let exploration = match explore(&arguments.bounds(), |_, _| begun.elapsed() < limit) {
        Ok(exploration) => exploration,
        Err(fault) => {
            eprintln!("{fault}");
            return ExitCode::from(2);
        }
    };
    match arguments.output {
        OutputFormatChoice::Text => print_text(arguments, &exploration, begun.elapsed()),
        OutputFormatChoice::Json => print_json(arguments, &exploration, begun.elapsed()),
    }
    if matches!(exploration.ending, SearchOutcome::Violated(..)) {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

/// Prints the result for each mutant as a Markdown table.
fn search_all_mutants(only: Option<Property>) -> ExitCode {
    println!("| mutant | breaks | instance | states | steps | found by |");
    println!("|---|---|---|---|---|---|");
    for mutant in Mutant::all().filter(|mutant| matches!(mutant, Mutant::Core(_))) {
        let (name, rule) = (mutant.name(), mutant.rule());
        match search_mutant(mutant, MAX_STATES_PER_INSTANCE, only) {
            Ok(MutantSearchResult::Killed {
                instance,
                states,
                path,
                violation,
            }) => {
                let (steps, by) = (path.len(), violation.property.name());
                println!("| {name} | {rule} | `{instance}` | {states} | {steps} | {by} |");
            }
            Ok(MutantSearchResult::Survived { triggered: 0, .. }) => {
                println!("| {name} | {rule} | – | | | never triggered |")
            }
            Ok(MutantSearchResult::Survived { exhausted, .. }) => {
                let (seen, of) = exhausted;
                println!("| {name} | {rule} | – | | | survives; {seen} of {of} exhausted |");
            }
            Err(fault) => {
                eprintln!("{fault}");
                return ExitCode::from(2);
            }
        }
    }
    ExitCode::SUCCESS
}

/// Describes the outcome of an exploration in one line.
fn describe_outcome(ending: &SearchOutcome) -> String {
    match ending {
        SearchOutcome::Exhausted => {
            "exhausted: every state within the bounds was visited, and none violates a property".to_owned()
        }
        SearchOutcome::Violated(violation, path) => format!("violated after {} steps: {violation}", path.len()),
        SearchOutcome::TooDeep => "not exhausted: the depth limit was reached".to_owned(),
        SearchOutcome::TooManyStates => "not exhausted: the state limit was reached".to_owned(),
        SearchOutcome::Stopped => "not exhausted: the time limit was reached".to_owned(),
    }
}

fn print_text(arguments: &Arguments, exploration: &Exploration, took: Duration) {
    let Arguments {
        nodes,
        system,
        proposers,
        ballots,
        slots,
        crashes,
        duplicates,
        reminders,
        fetches,
        ..
    } = arguments;
    let Exploration {
        states,
        steps,
        depth,
        node_states,
        messages,
        reached,
        ending,
        ..
    } = exploration;
    println!(
        "{nodes} nodes ({system}), {proposers} proposers, {ballots} ballots, {slots} slots, {crashes} crashes, \
         {duplicates} duplicates, {reminders} reminders, {fetches} fetches"
    );
    let seconds = took.as_secs_f64();
    println!(
        "{states} states, {steps} steps, depth {depth}, {node_states} states of single nodes, {messages} messages, \
         {seconds:.1} s, {:.0} states/s",
        *states as f64 / seconds.max(0.001)
    );
    println!("reached:");
    for reach in CoverageGoal::ALL {
        println!("  {:>10}  {}", reached.get(*reach), reach.name());
    }
    if let SearchOutcome::Violated(_, path) = ending {
        path.iter().for_each(|line| println!("{line}"));
    }
    println!("{}", describe_outcome(ending));
}

fn print_json(arguments: &Arguments, exploration: &Exploration, took: Duration) {
    let reached = CoverageGoal::ALL
        .iter()
        .map(|reach| (reach.name(), exploration.reached.get(*reach)));
    let (violation, path) = match &exploration.ending {
        SearchOutcome::Violated(violation, path) => (Some(violation.to_string()), Some(path)),
        _ => (None, None),
    };
    let report = json!({
        "bounds": {
            "nodes": arguments.nodes,
            "system": arguments.system.to_string(),
            "proposers": arguments.proposers,
            "ballots": arguments.ballots,
            "slots": arguments.slots,
            "change": arguments.change,
            "crashes": arguments.crashes,
            "duplicates": arguments.duplicates,
            "reminders": arguments.reminders,
            "fetches": arguments.fetches,
            "pages": arguments.pages,
            "courtesies": arguments.courtesies,
            "depth": arguments.depth,
            "states": arguments.states,
            "mutant": arguments.mutant.map(Mutant::name),
            "only": arguments.only.map(Property::name),
        },
        "states": exploration.states,
        "steps": exploration.steps,
        "depth": exploration.depth,
        "node_states": exploration.node_states,
        "messages": exploration.messages,
        "seconds": took.as_secs_f64(),
        "reached": reached.collect::<std::collections::BTreeMap<_, _>>(),
        "exhausted": matches!(exploration.ending, SearchOutcome::Exhausted),
        "verdict": describe_outcome(&exploration.ending),
        "violation": violation,
        "path": path,
    });
    println!("{report:#}");
}
