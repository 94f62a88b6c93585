//! Generates docs/reference/commands.md from the command definitions, and tests that the page is up to date.

use std::path::Path;

use clap::{Arg, Command, CommandFactory};

use crate::CommandLine;
use crate::command_groups::{GROUPS, ordered_names};

/// The options that are described once, under "Common options": a group's title, a command that takes it, and its flags.
const COMMON_OPTIONS: [(&str, &str, &str); 18] = [
    ("Connection", "status", "endpoints timeout"),
    (
        "TLS",
        "status",
        "cacert cert key insecure-skip-tls-verify insecure-transport",
    ),
    ("Token", "token list", "token-file"),
    ("Login", "move-leader", "user password"),
    ("Keyspace", "status", "keyspace"),
    ("Overrides", "start", "node data-dir set join"),
    ("Placement", "keyspace place", "regions all-nodes backup-url backup"),
    ("Goal", "keyspace goal", "survive adapt"),
    ("Batching", "keyspace reads", "max-write-delay writes-per-second"),
    ("Archive", "backup list", "url settings cluster id"),
    ("Exclusion", "backup list", "skip"),
    ("Bucket", "backup list", "bucket-endpoint bucket-region"),
    ("Decryption", "backup list", "identity"),
    ("Restore point", "backup restore", "at revision slot latest"),
    (
        "Revision bump",
        "backup restore",
        "keep-revisions bump-revision mark-compacted",
    ),
    (
        "Load",
        "bench put",
        "endpoints target-leader clients connections total duration warm-up key-space key-size value-size rate \
         timeout threads seed prefill series",
    ),
    ("Change", "quorum apply", "dry-run wait"),
    // The table of risks follows this group.
    ("Risks", "quorum apply", "accept-risk"),
];

const INTRODUCTION: &str = "\
# Command reference

<!-- Generated from the help texts in node/cli. To update: UPDATE_DOCS=1 ./dev cargo test --release --workspace --lib the_command_reference -->

`synod COMMAND --help` prints the same information. Results go to standard output, and errors to standard
error. Unless stated otherwise, the exit code is 0 for success and 2 for invalid usage. A flag
overrides its environment variable. Arguments are listed in order: `<NAME>` is required, and `[NAME]` optional.

A duration is one or more numbers with units: `1.5s`, `1h30m`, `2w`, `'10 minutes'`. The units are `ns`, `us`, `ms`, `s`,
`m`, `h`, `d` and `w`.

Every command takes `-o json`. Standard output then has only JSON, and the exit code is the same:

| case | standard output |
|---|---|
| a result, such as a list | one document |
| a change in steps, or a command that keeps running | one object per line; a step has `step` and `text` |
| a failure, including invalid usage | a last step `failed`, with the error in `text`, and the `risks` to accept |
| a negative or partial result, as from `status --check` or `backup verify` | only that result |

Each warning of the text is in the JSON too: as a step `warning`, or in the list `warnings` of the result, of each of
its elements, of a change's preview, or of the step `failed`. Only an empty list and the manifest of
`certs client --secret` leave them on standard error. A change never ends with the step `waiting`.

With `--dry-run`, a command fails with the error and the exit code that it would have without, also for a risk that
is not accepted.

Printed commands are quoted for a shell. Elsewhere, and in the log, control characters in names appear as
`\\n` or `\\u001b`.
";

/// A group of common options. They are compared by their text, because a flag's meaning may differ between commands.
struct OptionGroup {
    title: &'static str,
    options: Vec<String>,
}

/// Returns `synod` and all of its subcommands, each with its full name.
pub(crate) fn all_commands() -> Vec<(String, Command)> {
    fn collect(name: String, command: &Command, all: &mut Vec<(String, Command)>) {
        all.push((name.clone(), command.clone()));
        for sub in command.get_subcommands().filter(|sub| sub.get_name() != "help") {
            collect(format!("{name} {}", sub.get_name()), sub, all);
        }
    }
    let (mut root, mut all) = (CommandLine::command(), Vec::new());
    root.build();
    collect("synod".to_owned(), &root, &mut all);
    all
}

fn documented_arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_inherited = |arg: &Arg| arg.get_id() == "output" && command.get_name() != "synod";
    let arguments = command.get_arguments().filter(move |arg| !is_inherited(arg));
    arguments.filter(|arg| !arg.is_hide_set() && arg.get_id() != "help")
}

fn flag(arg: &Arg) -> String {
    match arg.get_short() {
        Some(short) => format!("`-{short}`, `{arg}`"),
        None => format!("`{arg}`"),
    }
}

fn format_option(arg: &Arg) -> String {
    let mut help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    // Defaults and variables that clap does not apply itself are written in brackets in the help text.
    let mut extract = |label: &str| {
        let start = help.find(label)?;
        let end = start + help[start..].find(']')?;
        let value = help[start + label.len()..end].to_owned();
        help.replace_range(start..=end, "");
        Some(value)
    };
    let (default, variable) = (extract("[default: "), extract("[env: "));
    let takes_value = arg.get_action().takes_values();
    let applied_default = arg
        .get_default_values()
        .first()
        .filter(|value| takes_value && !value.is_empty());
    let default = default.or(applied_default.map(|value| format!("`{}`", value.display())));
    let variable = variable.or(arg.get_env().map(|name| name.display().to_string()));

    let mut description = format!("{}.", help.trim().trim_end_matches('.'));
    let values = arg.get_possible_values();
    if takes_value && !values.is_empty() {
        let names: Vec<String> = values.iter().map(|value| format!("`{}`", value.get_name())).collect();
        description += &format!(" Values: {}.", names.join(", "));
    }
    description.extend(default.map(|value| format!(" Default: {value}.")));
    description.extend(variable.map(|name| format!(" Environment: `{name}`.")));
    format!("- {}: {description}\n", flag(arg))
}

fn find_option_groups(commands: &[(String, Command)]) -> Vec<OptionGroup> {
    let groups = COMMON_OPTIONS.into_iter().map(|(title, source, flags)| {
        let command = commands
            .iter()
            .find(|(name, _)| name.strip_prefix("synod ") == Some(source));
        let (_, command) = command.unwrap_or_else(|| panic!("there is no command {source}"));
        let options = flags.split_whitespace().map(|long| {
            let arg = documented_arguments(command).find(|arg| arg.get_long() == Some(long));
            format_option(arg.unwrap_or_else(|| panic!("{source} has no option --{long}")))
        });
        OptionGroup {
            title,
            options: options.collect(),
        }
    });
    groups.collect()
}

/// Lists a command's own options, and links to each group of which it takes every option.
fn format_options(command: &Command, groups: &[OptionGroup]) -> String {
    let mut own: Vec<String> = documented_arguments(command).map(format_option).collect();
    let mut links = Vec::new();
    for OptionGroup { title, options } in groups {
        if options.iter().all(|option| own.contains(option)) {
            own.retain(|option| !options.contains(option));
            links.push(format!("[{title}](#{})", title.to_lowercase().replace(' ', "-")));
        }
    }
    let mut text = String::new();
    if !own.is_empty() {
        text += &format!("\n{}", own.concat());
    }
    if !links.is_empty() {
        text += &format!("\nCommon options: {}.\n", links.join(", "));
    }
    text
}

/// Converts the text after the options to Markdown, where indented lines become code blocks. Omits the usual exit
/// codes.
fn format_notes(text: &str) -> String {
    let text = text
        .replace("codes: 0 success; ", "codes: ")
        .replace("; 2 invalid usage.", ".");
    let lines: Vec<&str> = text.lines().collect();
    let mut markdown = String::new();
    for block in lines.chunk_by(|a, b| a.starts_with("  ") == b.starts_with("  ")) {
        if block[0].starts_with("  ") {
            let code: Vec<&str> = block.iter().map(|line| &line[2..]).collect();
            markdown += &format!("\n```sh\n{}\n```\n", code.join("\n"));
        } else {
            markdown += &format!("\n{}\n", block.join("\n").trim().replace('<', "\\<"));
        }
    }
    markdown
}

fn format_command(name: &str, command: &Command, groups: &[OptionGroup]) -> String {
    let level = if name.matches(' ').count() > 1 { "###" } else { "##" };
    let about = command.get_long_about().or(command.get_about());
    let mut text = format!("\n{level} {name}\n");
    for paragraph in about.map(ToString::to_string).unwrap_or_default().split("\n\n") {
        text += &format!("\n{}.\n", paragraph.trim_end_matches('.'));
    }
    let usage = command.clone().render_usage().to_string();
    for line in usage.trim_start_matches("Usage:").lines().map(str::trim) {
        // Without required options, a usage line would only repeat the heading and the list of arguments.
        if line.contains("--") {
            text += &format!("\nUsage: `{line}`\n");
        }
    }
    text += &format_options(command, groups);
    text.extend(command.get_after_help().map(|notes| format_notes(&notes.to_string())));
    text
}

fn render() -> String {
    let mut commands = all_commands();
    commands.sort_by_key(|(name, _)| ordered_names().position(|first| name.split(' ').nth(1) == Some(first)));
    let arguments = || commands.iter().flat_map(|(_, command)| documented_arguments(command));
    let groups = find_option_groups(&commands);

    let mut page = format!("{INTRODUCTION}\nThe commands, by task:\n\n");
    for (heading, names) in GROUPS {
        let links = names.iter().map(|name| format!("[`{name}`](#synod-{name})"));
        page += &format!("- {heading}: {}\n", Vec::from_iter(links).join(", "));
    }
    page += "\n## Common options\n\nEach command lists which of these groups it takes.\n";
    for OptionGroup { title, options } in &groups {
        page += &format!("\n### {title}\n\n{}", options.concat());
    }

    page += "\nA command rejects a change that adds a risk, unless `--accept-risk` names that risk.\n";
    page += "\n| risk | meaning |\n|---|---|\n";
    let mut risks = Vec::new();
    let risk_flags = arguments().filter(|arg| arg.get_long() == Some("accept-risk"));
    for risk in risk_flags.flat_map(Arg::get_possible_values) {
        let row = format!(
            "| `{}` | {} |\n",
            risk.get_name(),
            risk.get_help().expect("every risk has help")
        );
        if !risks.contains(&row) {
            risks.push(row);
        }
    }
    page.extend(risks);

    for (name, command) in &commands {
        page += &format_command(name, command, &groups);
    }
    page
}

#[test]
fn the_command_reference_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/commands.md");
    let page = render();
    if std::env::var_os("UPDATE_DOCS").is_some_and(|value| value == "1") {
        std::fs::write(&path, &page).expect("the page is writable");
    }
    assert!(
        std::fs::read_to_string(&path).is_ok_and(|committed| committed == page),
        "docs/reference/commands.md is out of date: run this test with UPDATE_DOCS=1"
    );
}
