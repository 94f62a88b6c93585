//! Tests that the commands and flags of the last release still work, and that the help uses only valid, current names.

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
fn every_subcommand_and_flag_of_0_7_0_still_exists() {
    let mut root = CommandLine::command();
    root.build();
    let (mut path, mut command) = ("synod", &root);
    for entry in entries(include_str!("../fixtures/flags-0.7.0.txt")) {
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
                "default" => arg.get_default_values().iter().any(|default| default == value),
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
fn old_names_mean_the_same_as_new_names() {
    for (old, new) in [
        (
            "take-over e:1 --keyspace k --back --endpoint a:1",
            "migrate e:1 --keyspace k --rollback --endpoints a:1",
        ),
        (
            "take-over e:1 --keyspace k --give-up",
            "migrate e:1 --keyspace k --abort",
        ),
        ("absence ask n1 --anyway", "maintenance request n1 --force"),
        ("drain --leave 5m --endpoint a:1", "drain --wait 5m --endpoints a:1"),
        ("status --endpoint a:1 --endpoint b:1", "status --endpoints a:1,b:1"),
        ("member remove n1 --patience 9s", "member remove n1 --wait 9s"),
        (
            "keyspace create k --home r --read-everywhere",
            "keyspace create k --home r --local-reads",
        ),
        (
            "keyspace reads k --everywhere --write-within 1s",
            "keyspace reads k --local-reads --max-write-delay 1s",
        ),
        (
            "quorum plan --electing node --committing region --commit-within 9ms",
            "quorum plan --elections-survive node --commits-survive region --max-commit-latency 9ms",
        ),
        (
            "snapshot save f --keyspace k --endpoint a:1",
            "snapshot save f --keyspace k --endpoints a:1",
        ),
        ("manuals dir", "man-pages dir"),
        ("demo --quorum majority", "demo --system majority"),
        ("keyspace limit k --bytes 1GiB", "keyspace limit k --size-limit 1GiB"),
        ("keyspace reads k --local", "keyspace reads k --local-reads"),
        ("keyspace client-ca k --own", "keyspace client-ca k --own-ca"),
        ("support-bundle --to f", "support-bundle --out f"),
        ("backup restore k --to f", "backup restore k --out f"),
        ("snapshot save --into d --keep 2", "snapshot save --out d --keep 2"),
        (
            "recover --inspect d --settings s --to f",
            "recover --inspect d --settings s --out f",
        ),
        ("snapshot save f --recipients KEY", "snapshot save f --recipient KEY"),
        ("top --for 1s", "top --duration 1s"),
        (
            "maintenance request n1 --for 1m",
            "maintenance request n1 --duration 1m",
        ),
    ] {
        let parsed = |line| format!("{:?}", parse(&format!("synod {line}")).expect(line));
        assert_eq!(parsed(old), parsed(new));
    }
}

#[test]
fn every_example_in_the_help_parses_and_uses_the_new_names() {
    let commands = all_commands();
    for (_, command) in &commands {
        let notes = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        for example in notes.lines().filter(|line| line.trim_start().starts_with("synod ")) {
            if let Err(error) = parse(example) {
                panic!("{example}\n{error}");
            }
            let words = split_words(example);
            let invoked = commands.iter().rfind(|(name, _)| words.starts_with(&split_words(name)));
            let (_, invoked) = invoked.expect("every example starts with synod");
            for long in words.iter().filter_map(|word| word.strip_prefix("--")) {
                let is_current = invoked.get_arguments().any(|arg| arg.get_long() == Some(long));
                assert!(is_current, "{example} uses an old name");
            }
        }
    }
}

#[test]
fn drain_rejects_a_list_of_endpoints() {
    let error = parse("synod drain --endpoints a:1,b:1").expect_err("two nodes");
    assert_eq!(error.kind(), ErrorKind::ValueValidation);
}
