//! Tests that no command has other connection flags than the shared ones, except for the reasons listed here, and
//! that none accepts a flag in order to drop it.

use std::time::Duration;

use clap::builder::{OsStringValueParser, Resettable};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Args, Command, CommandFactory};

use super::explicit_timeout;
use crate::CommandLine;
use crate::keyspace_client::AdminTarget;
use crate::reference::all_commands;

/// The commands that take no flags for the admin port of a running cluster, with their subcommands.
const NO_ADMIN_PORT: [&str; 16] = [
    "backup keygen",
    "bench",
    "certs",
    "completions",
    "demo",
    "dev",
    "disk",
    "init",
    "man-pages",
    // It finds out by itself how to connect, because the change that it checks may alter that.
    "preflight",
    "quorum check",
    "settings",
    "snapshot convert",
    "snapshot status",
    "start",
    "token hash",
];

/// The commands whose `--endpoints` has another variable and default.
const OWN_ENDPOINTS: [&str; 3] = [
    // It must not pick one of several nodes.
    "drain",
    // These also work through the client port, and read both variables themselves.
    "move-leader",
    "snapshot save",
];

/// Returns the admin commands, by their names without `synod`.
fn admin_commands() -> Vec<(String, Command)> {
    let commands = all_commands().into_iter().filter_map(|(name, command)| {
        let name = name.strip_prefix("synod ")?.to_owned();
        let is_listed = |listed: &&str| format!("{name} ").starts_with(&format!("{listed} "));
        let is_admin = !command.is_subcommand_required_set() && !NO_ADMIN_PORT.iter().any(is_listed);
        is_admin.then_some((name, command))
    });
    commands.collect()
}

/// Describes how a flag is given, apart from its default.
fn syntax(arg: &Arg) -> String {
    format!(
        "{:?} {:?} {:?}",
        arg.get_env(),
        arg.get_num_args(),
        arg.get_value_delimiter()
    )
}

#[test]
fn every_admin_command_takes_the_shared_connection_flags() {
    let mut shared = AdminTarget::augment_args(Command::new("shared").disable_help_flag(true));
    shared.build();
    let mut faults = Vec::new();
    for (name, command) in admin_commands() {
        for expected in shared.get_arguments() {
            let long = expected.get_long().expect("a flag");
            let Some(found) = command.get_arguments().find(|arg| arg.get_long() == Some(long)) else {
                faults.push(format!("{name} lacks --{long}"));
                continue;
            };
            let is_same = match long {
                "endpoints" if OWN_ENDPOINTS.contains(&name.as_str()) => true,
                // The default depends on what the command waits for.
                "timeout" => syntax(found) == syntax(expected),
                _ => syntax(found) == syntax(expected) && found.get_default_values() == expected.get_default_values(),
            };
            if !is_same {
                faults.push(format!("{name} has its own --{long}: {}", syntax(found)));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn every_listed_exception_is_a_command() {
    let commands = all_commands();
    for listed in NO_ADMIN_PORT.iter().chain(&OWN_ENDPOINTS) {
        let name = format!("synod {listed}");
        assert!(commands.iter().any(|(known, _)| *known == name), "{name}");
    }
}

#[test]
fn a_timeout_is_explicit_only_if_the_command_line_has_it() {
    let timeout = |line: &str| {
        let matches = CommandLine::command().try_get_matches_from(format!("synod {line}").split(' '));
        explicit_timeout(&matches.expect(line))
    };
    for line in [
        "status",
        "member list",
        "move-leader",
        "snapshot save file",
        "migrate etcd:2379 --keyspace orders",
    ] {
        assert_eq!(timeout(line), None, "{line}");
        let line = format!("{line} --timeout 2s");
        assert_eq!(timeout(&line), Some(Duration::from_secs(2)), "{line}");
    }
    for line in ["dev", "drain --timeout 2s", "bench put --timeout 2s"] {
        assert_eq!(timeout(line), None, "{line}");
    }
    for flag in ["--dial-timeout", "--command-timeout"] {
        let line = format!("migrate etcd:2379 --keyspace orders --timeout 2s {flag} 10s");
        assert_eq!(timeout(&line), Some(Duration::from_secs(10)), "{line}");
    }
}

/// Returns `command` without the arguments that it always needs, and without checks of values.
fn relax(command: Command) -> Command {
    let groups = Vec::from_iter(command.get_groups().map(|group| group.get_id().clone()));
    let command = command.no_binary_name(true).subcommand_required(false).mut_args(|arg| {
        let arg = arg.required(false).required_unless_present(Resettable::Reset);
        match arg.get_action().takes_values() {
            true => arg.env(None::<&str>).value_parser(OsStringValueParser::new()),
            false => arg.env(None::<&str>),
        }
    });
    (groups.iter()).fold(command, |command, id| {
        command.mut_group(id, |group| group.required(false))
    })
}

/// Adds the pairs of flags that `command` accepts, although the first lacks another flag that it requires.
fn find_waived_requirements(name: &str, command: &Command, faults: &mut Vec<String>) {
    for sub in command.get_subcommands() {
        find_waived_requirements(&format!("{name} {}", sub.get_name()), sub, faults);
    }
    let mut command = relax(command.clone());
    let flags = Vec::from_iter(command.get_arguments().filter_map(|arg| {
        let value = if arg.get_action().takes_values() { "=1" } else { "" };
        let is_first_positional = command.get_positionals().next() == Some(arg);
        (arg.get_long().map(|long| format!("--{long}{value}"))).or(is_first_positional.then(|| "1".to_owned()))
    }));
    for flag in &flags {
        let error = command.try_get_matches_from_mut([flag]).err();
        let Some(error) = error.filter(|error| error.kind() == ErrorKind::MissingRequiredArgument) else {
            continue;
        };
        let Some(ContextValue::Strings(missing)) = error.get(ContextKind::InvalidArg) else {
            panic!("{name} {flag}: {error}");
        };
        let lacks_positional = missing.iter().any(|usage| !usage.contains("--"));
        let missing = Vec::from_iter(missing.iter().flat_map(|usage| usage.split([' ', '|', '<', '>'])));
        for other in &flags {
            let is_missing = match other.strip_prefix("--") {
                Some(_) => missing.contains(&other.trim_end_matches("=1")),
                None => lacks_positional,
            };
            if !is_missing && command.try_get_matches_from_mut([flag, other]).is_ok() {
                faults.push(format!("{name} {flag} {other}"));
            }
        }
    }
}

/// clap waives `requires` if the required flag conflicts with one that is given. The command would then ignore a flag.
#[test]
fn no_flag_is_accepted_without_the_flag_that_it_requires() {
    let mut faults = Vec::new();
    find_waived_requirements("synod", &CommandLine::command(), &mut faults);
    assert!(
        faults.is_empty(),
        "these flags need conflicts_with:\n{}",
        faults.join("\n")
    );
}
