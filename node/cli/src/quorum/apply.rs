//! `synod quorum apply`: changes a cluster's configuration.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use client::survey::get::Operator;
use client::survey::one_log::OneLog;
use quorum::{Configuration, Obstacle};
use serde_json::json;
use settings::{parse_duration, text};

use super::comparison::Comparison;
use super::danger::{Accepted, Danger};
use super::live::Live;
use super::now::Now;
use super::show::standing;
use super::steps::Way;
use super::target::target;
use crate::Format;

#[derive(Debug, Args)]
#[command(after_help = "\
The file is TOML with `system` and a [[member]] table for each node. Parts that it leaves out stay as they are, so a file of one
line may change the quorum system alone; but a learner without `role` becomes a voter. The cluster counts epochs and incarnations. New
voters join as learners and become voters once they have caught up.

A change is refused if afterwards the loss of one disk, zone or region could lose acknowledged writes, or its failure could stop the
cluster. To accept such a risk, name it as the refusal does: --accept-risk one-zone. The cluster works during the change. Ctrl-C leaves the
change as it is; the same command continues it.

Examples:
  synod quorum apply --system 'counts 4/2' --dry-run
  synod quorum apply --system 'counts 4/2' --accept-risk one-zone
  synod quorum apply cluster.toml -o json

Exit codes: 0 the change is done (with --dry-run: possible); 1 it is refused, or no node answers; 2 the file cannot be read.")]
pub(super) struct Apply {
    /// The file with the new configuration
    #[arg(required_unless_present = "system")]
    file: Option<PathBuf>,
    /// The new quorum system, instead of a file
    #[arg(long, value_name = "SYSTEM", conflicts_with = "file")]
    system: Option<String>,
    /// Shows the effect of the change, and changes nothing
    #[arg(long)]
    dry_run: bool,
    /// How to print the result; JSON is one object for the effect of the change, and one a line for each step
    #[arg(short, long, value_enum, default_value = "table")]
    output: Format,
    #[command(flatten)]
    going: Going,
}

/// Common arguments of changes, also for `synod member`.
#[derive(Debug, Args)]
pub(crate) struct Going {
    #[command(flatten)]
    pub(crate) operator: Operator,
    /// Accepts a risk; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    pub(crate) accept: Vec<Accepted>,
    /// Maximum time to wait for the end of the change; after that the change stays unfinished
    #[arg(long, value_parser = parse_duration, default_value = "1h")]
    pub(crate) patience: Duration,
    #[command(flatten)]
    pub(crate) whom: OneLog,
}

pub(super) fn run(apply: &Apply) -> ExitCode {
    let (name, text) = match read(apply) {
        Ok(read) => read,
        Err(reason) => {
            eprintln!("synod quorum apply: {reason}");
            return ExitCode::from(2);
        }
    };
    let done = Live::ask_all(&apply.going.whom).map_err(String::from).and_then(|live| {
        let after = target(&name, &text, live.newest()).map_err(|faults| {
            let faults: Vec<String> = faults.iter().map(|fault| format!("\n  {fault}")).collect();
            format!("{name} cannot be used:{}", faults.concat())
        })?;
        walk(&live, &after, &apply.going, apply.dry_run, apply.output)
    });
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("synod quorum apply: {reason}");
            if apply.output == Format::Json {
                println!("{}", json!({ "step": "failed", "text": reason }));
            }
            ExitCode::FAILURE
        }
    }
}

/// Shows the effect of `after` on the cluster, and makes the change unless it is a dry run. The error is a sentence.
pub(crate) fn walk(
    live: &Live,
    after: &Configuration,
    going: &Going,
    dry_run: bool,
    output: Format,
) -> Result<(), String> {
    let before = live.newest();
    if before.is_same(after) {
        if output == Format::Table {
            println!(
                "epoch {} is that configuration already: {}",
                before.epoch(),
                standing(live)
            );
        }
    } else {
        let round_trips = live.round_trips();
        let comparison = Comparison {
            before,
            after,
            round_trips: &round_trips,
            down: &Now::of(live).away(),
        };
        match output {
            Format::Table => print!("{}", comparison.table()),
            Format::Json if dry_run => println!("{:#}", comparison.json()),
            Format::Json => println!("{}", comparison.json()),
        }
        object(&comparison, &going.accept, dry_run)?;
    }
    if dry_run {
        return Ok(());
    }
    let way = Way {
        whom: &live.whom(&going.whom),
        named: &going.whom,
        operator: &going.operator,
        accept: &going.accept,
        patience: going.patience,
        output,
    };
    way.go(before, live.older().as_ref().unwrap_or(before), after)
}

/// The objections to the change that are not accepted. New voters are no obstacle: they join as learners first.
pub(crate) fn object(change: &Comparison<'_>, accept: &[Accepted], dry_run: bool) -> Result<(), String> {
    for obstacle in change.after.obstacles(change.before) {
        if !matches!(obstacle, Obstacle::Risk { .. } | Obstacle::Unready { .. }) {
            return Err(format!("refused: {obstacle}"));
        }
    }
    let open = change.dangers().into_iter();
    let open: Vec<Danger> = open.filter(|danger| !danger.is_accepted(accept)).collect();
    if open.is_empty() || dry_run {
        return Ok(());
    }
    // Accepting the first risk may include the others.
    let mut names: Vec<Accepted> = Vec::new();
    for danger in &open {
        if !danger.is_accepted(&names) {
            names.push(danger.name);
        }
    }
    let names: Vec<String> = names
        .iter()
        .map(|name| format!("--accept-risk {}", name.name()))
        .collect();
    Err(format!(
        "refused, because of the risk shown above. To accept it: {}",
        names.join(" ")
    ))
}

/// The operator's input as text, and its name.
fn read(apply: &Apply) -> Result<(String, String), String> {
    match (&apply.file, &apply.system) {
        (_, Some(system)) => Ok((
            "--system".to_owned(),
            format!("system = {}\n", toml::Value::from(system.as_str())),
        )),
        (Some(file), None) => {
            let text = text::read(file).map_err(|reason| format!("{} {reason}", file.display()))?;
            Ok((file.display().to_string(), text))
        }
        (None, None) => Err("name a file, or a quorum system with --system".to_owned()),
    }
}
