//! `simulate explain`: shows the sequence of messages with which a mutant violates a property.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use simulator::{CatalogueEntry, book, entries, page};

use super::mutants::has_core_mutants;

#[derive(Args)]
pub(super) struct Arguments {
    /// The name of the mutant.
    #[arg(value_name = "MUTANT", required_unless_present_any = ["book", "page"])]
    mutant: Option<String>,
    /// Print a Mermaid sequence diagram.
    #[arg(long)]
    mermaid: bool,
    /// Explain all mutants, in Markdown.
    #[arg(long, conflicts_with_all = ["mutant", "mermaid"])]
    book: bool,
    /// Print docs/internals/paxos-made-wrong.md, which has the first chapters of --book.
    #[arg(long, conflicts_with_all = ["mutant", "mermaid", "book"])]
    page: bool,
}

pub(super) fn execute(arguments: &Arguments) -> ExitCode {
    if !has_core_mutants() {
        eprintln!("This build has no mutants of the core. Build it with:");
        eprintln!("  cargo run --release -p simulator --features mutants -- explain NAME");
        return ExitCode::from(2);
    }
    let told = match &arguments.mutant {
        None if arguments.page => page().map_err(anyhow::Error::from),
        None => book().map_err(anyhow::Error::from),
        Some(name) => explain(name, arguments.mermaid),
    };
    match told {
        Ok(text) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

fn explain(name: &str, mermaid: bool) -> anyhow::Result<String> {
    let entry = CatalogueEntry::named(name).with_context(|| {
        let names: Vec<_> = entries()
            .map(|entry| format!("  {:<26} {}", entry.name, entry.title))
            .collect();
        format!("unknown mutant {name}; the mutants are:\n{}", names.join("\n"))
    })?;
    let story = match entry.scenario()? {
        None => entry.sketch()?,
        Some(_) => Some(entry.play()?.transcript),
    };
    if mermaid {
        return story
            .map(|story| story.mermaid())
            .with_context(|| format!("{name} has no diagram; `simulate explain {name}` describes it"));
    }
    let rule = entry.mutant().map_or("", simulator::Mutant::rule);
    let story = story.map_or(String::new(), |story| format!("\n{}", story.text()));
    Ok(format!(
        "{} ({name}, breaks {rule})\n\n{}\n{story}\n{}\n",
        entry.title, entry.change, entry.outcome
    ))
}
