//! Tests that every command in the product's string literals is delimited as [`super::syntax`] says, and parses.

use std::path::{Path, PathBuf};

use clap::Parser;
use clap::error::{ContextKind, ErrorKind};

use super::GRAMMAR;
use super::syntax::{NamedCommand, find_commands, find_placeholder};
use crate::CommandLine;

/// The directories of the product's crates.
const ROOTS: [&str; 4] = ["control", "deploy/operator", "node", "storage"];
/// The directories and files in them that have only tests, or build output.
const SKIPPED: [&str; 6] = [
    "target",
    "tests",
    "tests.rs",
    "advice",
    "compatibility.rs",
    "reference.rs",
];
/// The words after which `synod` is no command.
const NOUNS: [&str; 3] = ["binary", "cluster", "node"];
/// The names of the format arguments that stand for subcommands or flags, and not for one value.
const COMPUTED: [&str; 4] = ["command", "subcommand", "option", "options"];
/// What replaces the other format arguments.
const VALUE: &str = "x7";

fn collect_sources(path: &Path, sources: &mut Vec<PathBuf>) {
    if SKIPPED.iter().any(|name| path.ends_with(name)) {
        return;
    }
    if path.is_dir() {
        for entry in path.read_dir().expect("a readable directory") {
            collect_sources(&entry.expect("an entry").path(), sources);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        sources.push(path.to_owned());
    }
}

/// Returns the string literals before a file's tests, without byte strings and help texts.
fn find_literals(source: &str) -> Vec<String> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let (mut literals, mut rest) = (Vec::new(), code);
    while let Some(start) = rest.find(['"', '\'', '/']) {
        let (before, from) = rest.split_at(start);
        let skip_past = |end: &str| from[1..].split_once(end).map_or("", |(_, after)| after);
        rest = if from.starts_with("//") {
            skip_past("\n")
        } else if let Some(character) = ["'\"'", r#"'\"'"#].iter().find(|quote| from.starts_with(**quote)) {
            &from[character.len()..]
        } else if !from.starts_with('"') {
            &from[1..]
        } else if before.trim_end_matches('#').ends_with('r') {
            skip_past(&format!("\"{}", &before[before.trim_end_matches('#').len()..]))
        } else {
            let (literal, after) = read_literal(&from[1..]);
            if !before.ends_with('b') && !before.trim_end().ends_with("after_help =") {
                literals.push(literal);
            }
            after
        };
    }
    literals
}

/// Returns the value of the literal whose content begins `text`, and the text after it.
fn read_literal(text: &str) -> (String, &str) {
    let (mut literal, mut letters) = (String::new(), text.chars());
    while let Some(letter) = letters.next().filter(|letter| *letter != '"') {
        match (letter == '\\').then(|| letters.next()).flatten() {
            None => literal.push(letter),
            Some('n') => literal.push('\n'),
            Some('\n') => letters = letters.as_str().trim_start().chars(),
            Some(escaped) => literal.push(escaped),
        }
    }
    (literal, letters.as_str())
}

/// Fills in the format arguments. One that is appended to a word stands for further flags, and is left out.
fn fill(template: &str) -> String {
    let (mut text, mut rest) = (String::new(), template);
    while let Some((before, (name, after))) = (rest.split_once('{')).and_then(|(a, b)| Some((a, b.split_once('}')?))) {
        text += before;
        if COMPUTED.contains(&name) {
            text += "--help";
        } else if !text.ends_with(char::is_alphanumeric) {
            text += VALUE;
        }
        rest = after;
    }
    text + rest
}

/// Returns what is wrong with a command in a message.
fn find_fault(command: &NamedCommand) -> Option<String> {
    let arguments = &command.arguments;
    if arguments.first().is_none_or(|first| NOUNS.contains(&first.as_str())) {
        return None;
    }
    let is_open = |word: &str| word.contains(VALUE) || find_placeholder(word).is_some();
    let mut capitalized = arguments.iter().filter(|word| word.starts_with(char::is_uppercase));
    if let Some(word) = capitalized.find(|word| !is_open(word)) {
        return Some(format!("{word} is not a known placeholder"));
    }
    let words = || std::iter::once("synod").chain(arguments.iter().map(String::as_str));
    let mut error = CommandLine::try_parse_from(words()).err()?;
    let value = error.get(ContextKind::InvalidValue).map(ToString::to_string);
    if value.is_some_and(|value| is_open(&value)) {
        error = GRAMMAR.clone().try_get_matches_from(words()).err()?;
    }
    let lacks_value = (error.get(ContextKind::InvalidValue)).is_some_and(|value| value.to_string().is_empty());
    let is_allowed = match error.kind() {
        ErrorKind::DisplayHelp => true,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => command.is_in_backticks,
        _ => lacks_value && command.is_in_backticks,
    };
    (!is_allowed).then(|| Vec::from_iter(error.to_string().lines().take(2)).join(" "))
}

/// Returns the commands in a source file. The prefix of an error, as in `synod drain: …`, counts as a mention.
fn find_in_source(source: &str) -> Vec<NamedCommand> {
    let mut commands = Vec::new();
    for text in find_literals(source).iter().map(|literal| fill(literal)) {
        let text = match text.split_once(": ") {
            Some((prefix, _)) if prefix == format!("synod {VALUE}") => continue,
            Some((prefix, rest)) if prefix.starts_with("synod ") && !prefix.contains('\n') => {
                format!("`{prefix}`: {rest}")
            }
            _ => text,
        };
        commands.extend(text.lines().flat_map(find_commands));
    }
    commands
}

#[test]
fn every_command_in_a_message_parses() {
    let (workspace, mut sources) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."), Vec::new());
    for root in ROOTS {
        collect_sources(&workspace.join(root), &mut sources);
    }
    let (mut count, mut faults) = (0, Vec::new());
    for path in sources {
        for command in find_in_source(&std::fs::read_to_string(&path).expect("a readable file")) {
            let (path, line) = (path.display(), command.arguments.join(" "));
            faults.extend(find_fault(&command).map(|fault| format!("{path}: synod {line}: {fault}")));
            count += 1;
        }
    }
    assert!(count > 200, "only {count} commands were found");
    assert!(
        faults.is_empty(),
        "complete these commands, or put mere mentions in backticks:\n{}",
        faults.join("\n")
    );
}

#[test]
fn wrong_commands_are_found() {
    for (source, is_wrong) in [
        (r#"f('"', "run: synod recover --lost {down} --yes{risks}")"#, false),
        (r#"f('"', "run: synod recover --gone {down}")"#, true),
        (r#""use `synod keyspace place`""#, false),
        (r#""use `synod keyspace put`""#, true),
        (r#""use: synod keyspace place""#, true),
        (r#""use: synod keyspace purge WHICH""#, true),
        (r#""synod keyspace list shows all""#, true),
        (r#""use: synod keyspace limit a --size-limit SIZE""#, false),
        (r#""use: synod keyspace delete a --accept-risk all""#, true),
    ] {
        let faults = Vec::from_iter(find_in_source(source).iter().map(find_fault));
        assert_eq!(
            Vec::from_iter(faults.iter().map(Option::is_some)),
            [is_wrong],
            "{source}"
        );
    }
}
