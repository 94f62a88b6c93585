//! Tests that the commands and flags of the last release still work, and that the examples in the help are valid.

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};

use crate::CommandLine;
use crate::reference::all_commands;

/// Returns the lines of a fixture, without comments.
fn entries(fixture: &str) -> impl Iterator<Item = &str> {
    fixture
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Splits a command line at spaces outside single quotes, up to the first comment, redirection or shell operator.
fn split_words(line: &str) -> Vec<&str> {
    let parts = line.split('\'').enumerate();
    let words = parts.flat_map(|(index, part)| match index % 2 {
        0 => part.split_whitespace().collect(),
        _ => vec![part],
    });
    words
        .take_while(|word| !word.starts_with(['#', '>', '|', '&']))
        .collect()
}

fn parse(line: &str) -> Result<CommandLine, clap::Error> {
    CommandLine::try_parse_from(split_words(line))
}

#[test]
fn every_subcommand_and_flag_of_the_last_release_still_exists() {
    let mut root = CommandLine::command();
    root.build();
    let (mut path, mut command) = ("synod", &root);
    for entry in entries(include_str!("../fixtures/flags-0.8.0.txt")) {
        let mut words = entry.split_whitespace();
        let Some(long) = words.next().and_then(|word| word.strip_prefix("--")) else {
            let found = words.try_fold(&root, |parent, name| parent.find_subcommand(name));
            (path, command) = (entry, found.unwrap_or_else(|| panic!("{entry} is gone")));
            continue;
        };
        let arg = command.get_arguments().find(|arg| arg.get_long() == Some(long));
        let arg = arg.unwrap_or_else(|| panic!("{path} --{long} is gone"));
        let properties: Vec<&str> = words.collect();
        assert_eq!(
            arg.get_action().takes_values(),
            properties.contains(&"VALUE"),
            "{path} --{long}"
        );
        for (key, value) in properties.iter().filter_map(|property| property.split_once('=')) {
            let is_kept = match key {
                "short" => arg.get_short() == value.chars().next(),
                "env" => arg.get_env().is_some_and(|name| name == value),
                "values" => {
                    let known = arg.get_possible_values();
                    value
                        .split(',')
                        .all(|name| known.iter().any(|known| known.matches(name, false)))
                }
                _ => panic!("unknown property {key}"),
            };
            assert!(is_kept, "{path} --{long} has lost {key}={value}");
        }
    }
}

#[test]
fn every_example_in_the_help_parses() {
    for (_, command) in all_commands() {
        let notes = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        for example in notes.lines().filter(|line| line.trim_start().starts_with("synod ")) {
            if let Err(error) = parse(example) {
                panic!("{example}\n{error}");
            }
        }
    }
}

#[test]
fn drain_rejects_a_list_of_endpoints() {
    let error = parse("synod drain --endpoints a:1,b:1").expect_err("two nodes");
    assert_eq!(error.kind(), ErrorKind::ValueValidation);
}
