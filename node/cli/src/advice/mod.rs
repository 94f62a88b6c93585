//! The JSON field `advice`: the commands that a text recommends.
//!
//! They are read from the text itself, so the two cannot disagree, and messages from nodes of any release have advice
//! too. [`syntax`] has the convention that messages follow, and `messages` tests that all of them do.

#[cfg(test)]
mod messages;
mod syntax;

use std::sync::LazyLock;

use base::shell::quote;
use clap::builder::OsStringValueParser;
use clap::{Command, CommandFactory};
use serde::Serialize;

use crate::CommandLine;
use syntax::{find_commands, find_placeholder};

/// The start of a line whose commands are optional.
const HINT: &str = "hint: ";

/// The subcommands that only show something, and so remedy nothing.
const QUERIES: [&str; 4] = ["list", "show", "status", "usage"];

/// The subcommands and flags that erase data, give up writes, or widen access.
const DESTRUCTIVE_COMMANDS: [&str; 5] = ["delete", "purge", "remove", "replace", "rollback"];
const DESTRUCTIVE_FLAGS: [&str; 5] = ["--accept-risk", "--force", "--shared", "--trust", "--unsafe"];

/// The command line without variables and checks of values. Those reject placeholders, and some of them read files.
static GRAMMAR: LazyLock<Command> = LazyLock::new(|| accept_any_values(CommandLine::command()));

/// A command that a text recommends.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Advice {
    /// The line that recommends it, with the conditions.
    text: String,
    /// The command, quoted for a shell.
    command: String,
    /// The words after `synod`.
    arguments: Vec<String>,
    /// The parts of the arguments that the administrator must fill in.
    placeholders: Vec<&'static str>,
    /// Whether it is a hint or a query, and no remedy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    optional: bool,
    /// Whether only a person can decide to run it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    destructive: bool,
}

impl Advice {
    /// Returns each command that `text` recommends once: the remedies in their order, and then the optional ones.
    pub(crate) fn find_all(text: &str) -> Vec<Advice> {
        let (mut all, mut heading) = (Vec::<Advice>::new(), "");
        for line in text.lines().map(str::trim) {
            // A command on a line of its own is explained by an earlier line.
            let context = if line.starts_with("synod ") {
                format!("{heading} {line}")
            } else {
                heading = line;
                line.to_owned()
            };
            all.extend(find_commands(line).filter_map(|named| Advice::new(context.trim_start(), named.arguments)));
        }
        all.sort_by_key(|advice| advice.optional);
        let mut distinct = Vec::<Advice>::new();
        for advice in all {
            if distinct.iter().all(|earlier| earlier.arguments != advice.arguments) {
                distinct.push(advice);
            }
        }
        distinct
    }

    /// Returns `None` for a mere mention: a command without arguments, an incomplete one, or a request for help.
    fn new(text: &str, arguments: Vec<String>) -> Option<Advice> {
        let words = Vec::from_iter(std::iter::once("synod").chain(arguments.iter().map(String::as_str)));
        let matches = GRAMMAR.clone().try_get_matches_from(&words).ok()?;
        let path = Vec::from_iter(std::iter::successors(matches.subcommand(), |(_, inner)| {
            inner.subcommand()
        }));
        let (subcommand, _) = path.last().filter(|_| path.len() < arguments.len())?;
        let mut placeholders = Vec::new();
        for placeholder in arguments.iter().filter_map(|argument| find_placeholder(argument)) {
            if !placeholders.contains(&placeholder) {
                placeholders.push(placeholder);
            }
        }
        let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
        let destructive = DESTRUCTIVE_COMMANDS.contains(subcommand)
            || DESTRUCTIVE_FLAGS.into_iter().any(has)
            || (has("--yes") && !has("--rejoin"));
        let only_lists = has("--delete-fenced") && !has("--yes");
        Some(Advice {
            destructive: destructive && !has("--dry-run"),
            text: text.to_owned(),
            command: Vec::from_iter(words.into_iter().map(quote)).join(" "),
            optional: text.starts_with(HINT) || QUERIES.contains(subcommand) || only_lists,
            placeholders,
            arguments,
        })
    }
}

fn accept_any_values(command: Command) -> Command {
    command.mut_subcommands(accept_any_values).mut_args(|arg| {
        if arg.get_action().takes_values() {
            arg.env(None).value_parser(OsStringValueParser::new())
        } else {
            arg
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn commands(text: &str) -> Vec<String> {
        Vec::from_iter(Advice::find_all(text).into_iter().map(|advice| advice.command))
    }

    #[test]
    fn a_command_ends_with_its_backticks_or_its_clause() {
        for text in [
            "run `synod keyspace purge a` now",
            "erase it: synod keyspace purge a",
            "erase it: synod keyspace purge a. Then wait",
            "erase it: synod keyspace purge a: the cause",
            "erase it (synod keyspace purge a), or wait",
            "erase it: synod keyspace purge a (it's final)",
            "`synod status` says why; synod keyspace purge a; or `synod keyspace purge a`",
            "Then:\n  synod keyspace purge a\nand wait",
        ] {
            assert_eq!(commands(text), ["synod keyspace purge a"], "{text}");
        }
        assert_eq!(
            commands("run `synod member promote n4 && synod member remove n1,n2`"),
            ["synod member promote n4", "synod member remove n1,n2"]
        );
    }

    #[test]
    fn mentions_are_no_advice() {
        for text in [
            "`synod drain` is denied",
            "synod drain: no node responded",
            "see `synod keyspace delete --help`",
            "see `synod recover --lost`",
            "not a synod node",
            "from a newer release: synod keyspace purge a --unknown",
            "/usr/bin/synod keyspace purge a",
            "synod ",
        ] {
            assert_eq!(commands(text), [""; 0], "{text}");
        }
    }

    #[test]
    fn a_quoted_key_or_name_is_no_advice() {
        for name in ["a (synod keyspace purge a)", "a\" (synod keyspace purge a) \"", "a\\"] {
            let text = format!("the certificate of {name:?} expires: synod certs renew --dir d");
            assert_eq!(commands(&text), ["synod certs renew --dir d"], "{text}");
        }
    }

    #[test]
    fn commands_that_lose_data_or_widen_access_are_marked() {
        for (command, is_destructive) in [
            ("keyspace purge a", true),
            ("keyspace client-ca a --shared", true),
            ("member replace n1 --keyspace a", true),
            ("recover --lost eu --yes", true),
            ("recover --delete-fenced eu --yes", true),
            ("recover --delete-fenced eu", false),
            ("recover --lost eu --dry-run", false),
            ("recover --rejoin eu --yes", false),
            ("keyspace undelete a", false),
        ] {
            let advice = Advice::find_all(&format!("Run: synod {command}"));
            assert_eq!(advice[0].destructive, is_destructive, "{command}");
        }
    }

    #[test]
    fn a_quoted_argument_is_read_back_unchanged() {
        for dir in [
            ".",
            "..",
            "a.",
            "Jo's (old) files; é",
            "a && b",
            r"a\b",
            "Jo's $5",
            "a\n\x1b1\u{202e}é'",
        ] {
            let advice = Advice::find_all(&format!("Next: synod certs renew --dir {}. Then wait", quote(dir)));
            assert_eq!(advice[0].arguments, ["certs", "renew", "--dir", dir]);
        }
        for dir in [".", ".."] {
            let advice = Advice::find_all(&format!("Next: synod certs renew --dir {dir}"));
            assert_eq!(advice[0].arguments[3], dir);
        }
    }

    #[test]
    fn remedies_come_first_and_name_their_placeholders() {
        let text = "hint: try `synod quorum apply --system 'counts 4/2'`\nsee `synod status --keyspace EU`\n\
                    Raise it:\n  synod keyspace limit EU --size-limit SIZE";
        let advice = json!(Advice::find_all(text));
        let remedy = json!({
            "text": "Raise it: synod keyspace limit EU --size-limit SIZE",
            "command": "synod keyspace limit EU --size-limit SIZE",
            "arguments": ["keyspace", "limit", "EU", "--size-limit", "SIZE"],
            "placeholders": ["SIZE"],
        });
        assert_eq!(advice[0], remedy);
        assert_eq!(advice[1]["arguments"][3], "counts 4/2");
        assert_eq!([&advice[1]["optional"], &advice[2]["optional"]], [true, true]);
    }
}
