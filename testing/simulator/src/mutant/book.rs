//! Generates "Paxos made wrong" from the catalogue, with a diagram of each scenario. The *book* has all chapters. The
//! *page*, `docs/internals/paxos-made-wrong.md`, has those that teach Paxos.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::PathBuf;

use super::catalogue::{BUGS_WITHOUT_MUTANTS, CATALOGUE, CatalogueEntry, Chapter, ExpectedResult};
use super::matrix::recorded;
use super::{CatalogueError, Mutant};
use crate::scenario::play;
use crate::verification::checker::{Property, Violation};

/// The number of chapters on the page.
const PAGE_CHAPTERS: usize = 6;

const INTRODUCTION: &str = "\
# Paxos made wrong

Every rule of [the protocol](protocol.md) prevents a failure. This page breaks the rules, one at a time, in the \
real code, and shows the messages that lead to the failure.

";

const NORMAL_CASE: &str = "\
## The normal case

Some nodes keep a log together. Each place in it is a *slot*, which gets one value and must keep it, although messages are lost, delayed or duplicated, and nodes crash. Why not simply take a value once a quorum has voted for it? Because two nodes may propose different values at the \
same time, and a node that has voted cannot know whether its vote was part of a quorum. So every proposal has a *ballot*, a number that orders \
proposals, and two phases:

1. **Phase 1, promise.** A node that wants to lead picks a ballot higher than any it has seen and sends `Prepare`. An *acceptor* that answers `Promise` \
votes in no lower ballot from then on, and reports its votes so far.
2. **Phase 2, vote.** With the promises of a quorum the candidate leads, for all slots at once. It sends `Accept` with a value. If the promises report \
votes in a slot, it must propose the value of the highest ballot among them.

A value with the votes of a quorum in one ballot is *chosen*: no other value can be chosen in that slot any more, because the next leader's phase 1 \
finds it.

A leader works on at most `α` slots at once, its *window*. Phase 1 may miss an earlier leader's proposal that was not \
chosen, so a new leader first fills the `α` slots after the last one that it found with *no-ops*, values that do \
nothing (L13). Most examples have a window of one slot. Here B leads and gets x chosen. Then A takes over:

";

const READING_GUIDE: &str = "\
C is in both quorums, and tells A of x. So A proposes x again in slot 2, where it would otherwise put a no-op. \
This needs every rule below.

## How to read this page

Each *mutant* is one condition in the core, in the state machine, or in the simulator around them, that a test can switch off. Real replicas produced the diagram under it \
with that condition off. With it on, the same messages violate nothing, which is tested too. Diagrams under the word *sketch* are drawn by hand, \
for mutants that have no such scenario. `simulate explain NAME` prints each diagram step by step.

- A, B, C are nodes. Ballot 2.B is round 2 of node B (elsewhere `2.2`, with the node's number), and 1.C < 2.A < 2.B. Clients write x, y, z in that order.
- A node answers a `Prepare` with a promise, and an `Accept` with a vote, at once and with a record on its disk. A note marks every exception.
- A node is its own acceptor, without an arrow. So among three nodes one `Promise`, or one vote of another node, makes a majority.
- A message that is not drawn arrives too late or never. A note across all nodes states a chosen value; no node can see that fact.

Terms used in the rules: Q1 and Q2 are quorums of phase 1 and of phase 2. `c`, the chosen prefix, is the slot up to which a node knows all chosen values; a \
value learned *above a gap* lies beyond the first slot that it does not know. `α`, the window, is the number of slots above `c` on which a leader may work at once. The horizon is \
`α` above the last slot in which phase 1 found a vote. \
Chosen slots are applied to the state machine in order; when that is \
durable everywhere the slots are trimmed, that is, removed from the journals. An incarnation is the number of a node's disk, an epoch the number of a configuration.

";

const OTHER_CHAPTERS_INTRODUCTION: &str = "\
## The other chapters

The simulator explains the rules beyond Paxos itself in the same way:

```sh
cargo run --release -p simulator --features mutants -- explain --book         # all chapters, with indexes
cargo run --release -p simulator --features mutants -- explain grant-ignored  # one mutant
```

";

const MUTANT_TABLE_INTRODUCTION: &str = "\
## All mutants

In its scenario above, a mutant must violate the named property. In the simulated cluster, under random faults, a checker \
must detect the mutant, usually long before a client could notice: the last column names the checker and the recorded seed. The checkers are files in \
`testing/simulator/src/verification/checker/`. Mutants that must survive are run for millions of events, and their mutated code must have run. \
`simulate mutants` tests all of them.

";

/// The topic of each rule letter, in the order of the protocol's documentation.
const RULE_FAMILIES: [(char, &str); 15] = [
    ('A', "acceptors"),
    ('L', "leaders"),
    ('C', "learning"),
    ('E', "leadership"),
    ('N', "retransmission and relays"),
    ('D', "reads"),
    ('K', "client leases"),
    ('W', "watches"),
    ('U', "authentication"),
    ('R', "membership changes"),
    ('S', "keyspaces"),
    ('B', "restores"),
    ('V', "maintenance"),
    ('G', "survival goals"),
    ('X', "replies to clients"),
];

fn file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..").join(name)
}

/// Returns the text of a rule, which is the second cell of its table row.
fn rule(protocol: &str, name: &str) -> Option<String> {
    let row = format!("| {name} | ");
    let line = protocol.lines().find(|line| line.starts_with(&row))?;
    let text = line[row.len()..].split(" | ").next()?.trim_end_matches([' ', '|', '.']);
    let mut letters = text.chars();
    let first = letters.next()?.to_uppercase();
    Some(format!("{first}{}", letters.as_str()))
}

/// Generates the page.
///
/// # Errors
/// As for [`book`].
pub fn page() -> Result<String, CatalogueError> {
    let (included, others) = CATALOGUE.split_at(PAGE_CHAPTERS);
    let mut text = chapters(included)? + OTHER_CHAPTERS_INTRODUCTION;
    for chapter in others {
        text += &format!("- {}\n", chapter.title);
    }
    Ok(text)
}

/// Generates the book: all chapters, and the indexes of rules and mutants.
///
/// # Errors
/// [`CatalogueError`] if a file cannot be read or parsed, a scenario ends unexpectedly, or this build lacks the
/// mutants.
pub fn book() -> Result<String, CatalogueError> {
    let mut text = chapters(CATALOGUE)?;
    text += &rule_index()?;
    text += MUTANT_TABLE_INTRODUCTION;
    text += &mutant_table()?;
    text += &missing();
    Ok(text)
}

/// Returns these chapters, after the introduction and their table of contents.
fn chapters(chapters: &[Chapter]) -> Result<String, CatalogueError> {
    let mut protocol = String::new();
    for name in ["docs/internals/protocol.md", "docs/guarantees/watches.md"] {
        protocol += &std::fs::read_to_string(file(name)).map_err(CatalogueError::io(name))?;
    }
    let mut text = format!(
        "{INTRODUCTION}{}{NORMAL_CASE}{}{READING_GUIDE}",
        contents(chapters)?,
        normal_case_diagram()?
    );
    let mut told = BTreeSet::new();
    for chapter in chapters {
        text += &format!("## {}\n\n{}\n\n", chapter.title, chapter.introduction);
        let mut before = None;
        for entry in chapter.entries {
            text += &section(entry, &protocol, &mut told, before == Some(entry.expected))?;
            before = Some(entry.expected);
        }
    }
    Ok(text)
}

/// Returns the number of the rule that a mutant breaks, without any sub-clause, and the heading of the mutant's
/// section.
fn heading(entry: &CatalogueEntry) -> Result<(&'static str, String), CatalogueError> {
    let mutant = entry.mutant().ok_or(CatalogueError::NotBuilt(entry.name))?;
    let rule = mutant.rule().split(' ').next().unwrap_or_default();
    Ok((rule, format!("{}: {}", mutant.rule(), entry.title)))
}

/// Returns the Markdown anchor of a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.to_lowercase().replace(' ', "-");
    kept.chars()
        .filter(|letter| letter.is_alphanumeric() || *letter == '-')
        .collect()
}

/// Returns the table of contents: each chapter with links to its mutants, grouped by rule.
fn contents(chapters: &[Chapter]) -> Result<String, CatalogueError> {
    let mut text = "## Contents\n\n| chapter | rule: how it is broken |\n|---|---|\n".to_owned();
    for chapter in chapters {
        let mut stories: Vec<(&str, Vec<String>)> = Vec::new();
        for entry in chapter.entries {
            let (rule, heading) = heading(entry)?;
            let link = format!("[{}](#{})", entry.title, anchor(&heading));
            match stories.iter_mut().find(|(known, _)| *known == rule) {
                Some((_, links)) => links.push(link),
                None => stories.push((rule, vec![link])),
            }
        }
        let stories = stories
            .iter()
            .map(|(rule, links)| format!("{rule}: {}", links.join(" · ")));
        let stories: Vec<String> = stories.collect();
        text += &format!(
            "| [{}](#{}) | {} |\n",
            chapter.title,
            anchor(chapter.title),
            stories.join("<br>")
        );
    }
    Ok(text + "\n")
}

/// Returns the index of rules, each with links to its mutants.
fn rule_index() -> Result<String, CatalogueError> {
    let mut stories: BTreeMap<(Option<char>, u32), Vec<String>> = BTreeMap::new();
    for entry in super::catalogue::entries() {
        let (rule, heading) = heading(entry)?;
        let number: u32 = rule[1..].parse().map_err(|_| CatalogueError::UnknownRule(rule))?;
        stories
            .entry((rule.chars().next(), number))
            .or_default()
            .push(anchor(&heading));
    }
    let mut text = "## All rules\n\n| topic | examples |\n|---|---|\n".to_owned();
    for (letter, about) in RULE_FAMILIES {
        let own = stories.iter().filter(|((family, _), _)| *family == Some(letter));
        let rules = own.map(|((_, number), places)| {
            let links = places
                .iter()
                .enumerate()
                .map(|(at, place)| format!("[{}](#{place})", at + 1));
            format!("{letter}{number} {}", links.collect::<Vec<_>>().join(" "))
        });
        text += &format!("| {about} | {} |\n", rules.collect::<Vec<_>>().join(", "));
    }
    Ok(text + "\n")
}

/// Returns the diagram of the normal case: a mutant's scenario, played without the mutant.
fn normal_case_diagram() -> Result<String, CatalogueError> {
    let name = "votes-unreported";
    let entry = CatalogueEntry::named(name).expect("the catalogue has this mutant");
    let scene = entry.scenario()?.ok_or(CatalogueError::NoScenario(name))?;
    let played = play(&scene, None, None);
    Ok(format!("```mermaid\n{}```\n\n", played.transcript.mermaid()))
}

/// Returns the section of one mutant. `again` means that the mutant has the same expected result as the previous
/// mutant.
fn section(
    entry: &CatalogueEntry,
    protocol: &str,
    told: &mut BTreeSet<String>,
    again: bool,
) -> Result<String, CatalogueError> {
    let (name, heading) = heading(entry)?;
    let mut text = format!("### {heading}\n\n");
    if told.insert(name.to_owned()) {
        let words = rule(protocol, name).ok_or(CatalogueError::UnknownRule(name))?;
        text += &format!("> **{name}.** {words}.\n\n");
    }
    text += &format!("{} (`{}`)", entry.change, entry.name);
    let (diagram, verdict) = if entry.scenario()?.is_some() {
        let played = entry.play()?;
        let verdict = describe_result(entry, played.violation)?;
        (Some(played.transcript), verdict)
    } else {
        let sketch = entry.sketch()?;
        let verdict = expected(entry, again && sketch.is_none());
        text += if sketch.is_some() { " A sketch:" } else { "" };
        (sketch, verdict)
    };
    text += &diagram.map_or(" ".to_owned(), |story| {
        format!("\n\n```mermaid\n{}```\n\n", story.mermaid())
    });
    text += &format!("{verdict}{}\n\n", entry.outcome);
    Ok(text)
}

/// Describes the result of a mutant's scenario, and verifies that it is the expected one.
fn describe_result(entry: &CatalogueEntry, violation: Option<Violation>) -> Result<String, CatalogueError> {
    match (entry.violated_property(), violation) {
        (Some(_), Some(violation)) => {
            let (what, how) = (describe_property(violation.property), capitalize(&violation.detail));
            Ok(format!("**{what}** {how}. "))
        }
        (None, None) => Ok("**Nothing breaks.** ".to_owned()),
        _ => Err(CatalogueError::UnexpectedResult(entry.name)),
    }
}

/// Describes the expected violation of a mutant that has no scenario. If `before` is set, the previous section already
/// states the same violation, and the description is empty.
fn expected(entry: &CatalogueEntry, before: bool) -> String {
    match entry.expected {
        ExpectedResult::Stuck => "**Broken: progress.** A healed cluster makes no progress. ".to_owned(),
        ExpectedResult::Survives(_) => "**Nothing breaks.** ".to_owned(),
        ExpectedResult::Elsewhere(property) => format!(
            "**{}** Tests of `{}` show it. ",
            describe_property(property),
            owning_crate(entry)
        ),
        ExpectedResult::Killed(_) if before => String::new(),
        ExpectedResult::Killed(property) => format!("**{}** ", describe_property(property)),
    }
}

/// Returns the crate whose rule a mutant breaks.
fn owning_crate(entry: &CatalogueEntry) -> &'static str {
    match entry.mutant() {
        Some(Mutant::Core(_)) => "paxos",
        Some(Mutant::Control(_)) => "control",
        _ => "storage",
    }
}

/// Capitalizes the first letter, unless the first word is the name of a proposed value. Those names are single
/// lowercase letters, such as x.
fn capitalize(words: &str) -> String {
    let first = words.split(' ').next().unwrap_or_default();
    if first.len() == 1 && first != "a" {
        return words.to_owned();
    }
    let mut letters = words.chars();
    letters.next().map_or(String::new(), |first| {
        first.to_uppercase().collect::<String>() + letters.as_str()
    })
}

/// Describes the violation of a property in one sentence.
fn describe_property(property: Property) -> &'static str {
    match property {
        Property::Agreement => "Broken: agreement, one value for each slot.",
        Property::Claims => "Broken: a value that a node reports as chosen is chosen.",
        Property::Applied => "Broken: all nodes apply the same values in the same order.",
        Property::Acknowledged => "Broken: an acknowledged command stays done.",
        Property::ExactlyOnce => "Broken: a command has one effect, and none if it was refused.",
        Property::RealTime => "Broken: a read sees every write that ended before it began.",
        Property::Trimming => "Broken: a slot is trimmed only when its effects are durable.",
        Property::NoPanic => "Effect: the replica stops itself.",
        Property::Ballots => "Broken: a ballot is begun by one process only.",
        Property::Window => "Broken: the bound on the slots that a successor has to recover.",
        Property::PromisesGrow => "Broken: a promise is never withdrawn.",
        Property::Evidence => "Broken: a leader proposes only values that its phase-1 quorum allows.",
        Property::IdenticalState => "Broken: two states of one slot are the same.",
        Property::Configurations => {
            "Broken: the log alone decides which members vote in a slot, and old members stay as long as they are needed."
        }
        Property::Watches => "Broken: a watch receives every change, once and in order.",
        Property::ClientLease => "Broken: a client's lease lasts for the promised time.",
        Property::Stale => "Broken: a state is no staler than its node reports.",
        Property::Followed => "Broken: a removed member stays removed.",
        Property::PlacementHolds => "Broken: a keyspace stays in its regions once its move is complete.",
        Property::NoOutsider => "Broken: no member is added outside the placement.",
        Property::StoppedRetired => "Broken: a replica runs while the log needs it.",
        Property::ErasedRetired => "Broken: a replica is kept while the log needs it.",
        Property::Goal => "Broken: the survival goal holds with all members up.",
        Property::GoalChange => "Broken: an automatic change needs only members that vote.",
        Property::Liveness => "Broken: progress.",
        _ => "Broken.",
    }
}

fn mutant_table() -> Result<String, CatalogueError> {
    let seeds = recorded()?;
    let mut text = "| mutant | rule | result | detected by, at seed |\n|---|---|---|---|\n".to_owned();
    for entry in super::catalogue::entries() {
        let Some(mutant) = entry.mutant() else { continue };
        let seen = match (seeds.get(entry.name), entry.expected) {
            (Some(recorded), _) => format!("{}, seed {}", recorded.by, recorded.seed),
            (None, ExpectedResult::Survives(_)) => String::new(),
            (None, ExpectedResult::Elsewhere(_)) => format!("tests of `{}`", owning_crate(entry)),
            (None, _) => "too rare for random faults".to_owned(),
        };
        let verdict = match entry.expected {
            ExpectedResult::Killed(property) | ExpectedResult::Elsewhere(property) => {
                format!("killed: {}", property.name())
            }
            ExpectedResult::Stuck => "no progress".to_owned(),
            ExpectedResult::Survives(_) => "survives".to_owned(),
        };
        let (_, heading) = heading(entry)?;
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "| [{}](#{}) | {} | {verdict} | {seen} |",
            entry.name,
            anchor(&heading),
            mutant.rule()
        );
    }
    Ok(text + "\n")
}

fn missing() -> String {
    let mut text = "Other tests cover these mistakes:\n\n| mistake | detected by |\n|---|---|\n".to_owned();
    for missing in BUGS_WITHOUT_MUTANTS {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "| {} | {} |", missing.what, missing.why);
    }
    text
}

/// Returns the path of the generated page.
#[must_use]
pub fn page_file() -> PathBuf {
    file("docs/internals/paxos-made-wrong.md")
}
