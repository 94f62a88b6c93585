//! Generates docs/reference/commands.md from the command definitions, and tests that the page is up to date.

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Arg, Command, CommandFactory};

use crate::CommandLine;

/// An option that at least this many commands share is described once, under "Common options".
const MIN_SHARING_COMMANDS: usize = 8;

const INTRODUCTION: &str = "\
# Command reference

<!-- Generated from the help texts in node/cli. To update: UPDATE_DOCS=1 ./dev cargo test --workspace --lib the_command_reference -->

`synod COMMAND --help` prints the same information. Results go to standard output, and errors to standard error. A flag
overrides its environment variable. The old names are those of version 0.2.0, and still work.

A duration is one or more numbers with units: `1.5s`, `1h30m`, `2w`, `'10 minutes'`. The units are `ns`, `us`, `ms`, `s`,
`m`, `h`, `d` and `w`.

Every command takes `-o json`. Standard output then has only JSON, and the exit code is the same:

| case | standard output |
|---|---|
| a result, such as a list | one document |
| a change in steps, or a command that keeps running | one object per line; a step has `step` and `text` |
| a failure, including invalid usage | a last step `failed`, with the error in `text`, and the `risks` to accept |
| a negative or partial result, as from `status --check` or `backup verify` | only that result |
";

const TABLE_HEADER: &str = "\n| option | description | default | environment variable |\n|---|---|---|---|\n";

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

fn table_row(arg: &Arg) -> String {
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
    for alias in arg.get_all_aliases().unwrap_or_default() {
        description += &format!(" Alias: `--{alias}`.");
    }
    let variable = variable.map(|name| format!("`{name}`"));
    let cells = [
        flag(arg),
        description,
        default.unwrap_or_default(),
        variable.unwrap_or_default(),
    ];
    format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
}

/// Converts the text after the options to Markdown, where indented lines become code blocks.
fn format_notes(text: &str) -> String {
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

fn format_command(name: &str, command: &Command, is_common: impl Fn(&Arg) -> bool) -> String {
    let level = if name.matches(' ').count() > 1 { "###" } else { "##" };
    let about = command.get_long_about().or(command.get_about());
    let mut text = format!("\n{level} {name}\n");
    for paragraph in about.map(ToString::to_string).unwrap_or_default().split("\n\n") {
        text += &format!("\n{}.\n", paragraph.trim_end_matches('.'));
    }
    for alias in command.get_all_aliases() {
        text += &format!("\nAlias: `{alias}`.\n");
    }
    let usage = command.clone().render_usage().to_string();
    let usage: Vec<&str> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
    text += &format!("\n```text\n{}\n```\n", usage.join("\n"));

    let (common, own): (Vec<&Arg>, Vec<&Arg>) = documented_arguments(command).partition(|arg| is_common(arg));
    if !own.is_empty() {
        text += TABLE_HEADER;
        text.extend(own.into_iter().map(table_row));
    }
    if !common.is_empty() {
        let flags = common.iter().filter_map(|arg| Some(format!("`--{}`", arg.get_long()?)));
        text += &format!(
            "\n[Common options](#common-options): {}.\n",
            Vec::from_iter(flags).join(", ")
        );
    }
    text.extend(command.get_after_help().map(|notes| format_notes(&notes.to_string())));
    text
}

fn render() -> String {
    let commands = all_commands();
    let arguments = || commands.iter().flat_map(|(_, command)| documented_arguments(command));

    // A flag may mean different things in different commands. Only its most frequent meaning is a common option.
    let mut counts: BTreeMap<(&str, String), usize> = BTreeMap::new();
    for arg in arguments() {
        if let Some(long) = arg.get_long() {
            *counts.entry((long, table_row(arg))).or_default() += 1;
        }
    }
    let mut frequent = Vec::from_iter(counts.into_iter().filter(|(_, count)| *count >= MIN_SHARING_COMMANDS));
    frequent.sort_by_key(|(_, count)| *count);
    let common: BTreeMap<&str, String> = frequent.into_iter().map(|(option, _)| option).collect();

    let mut page = format!("{INTRODUCTION}\n| command | purpose |\n|---|---|\n");
    for command in commands[0].1.get_subcommands().filter(|sub| sub.get_name() != "help") {
        let (name, about) = (command.get_name(), command.get_about().expect("every command has help"));
        page += &format!("| [`synod {name}`](#synod-{name}) | {about} |\n");
    }
    page += "\n## Common options\n\nEach command lists which of these options it takes.\n";
    page += TABLE_HEADER;
    page.extend(common.values().cloned());

    page += "\n## Risks\n\nA command rejects a change that adds a risk, unless `--accept-risk` names that risk.\n";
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
        page += &format_command(name, command, |arg| common.values().any(|row| *row == table_row(arg)));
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
