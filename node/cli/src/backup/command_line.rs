//! Builds the commands that `synod backup` prints from its own arguments, so that they lack no endpoint, token or key.

use std::fmt;

use archive::{HistoryId, RestoredKeyspace, Target};
use base::shell::quote;

use super::node_backup::hex;

/// A `synod backup` command.
#[derive(Clone)]
pub(super) struct PrintedCommand {
    subcommand: &'static str,
    arguments: Vec<String>,
}

impl PrintedCommand {
    /// Returns the command of this process, which is `synod backup SUBCOMMAND`.
    pub(super) fn current(subcommand: &'static str) -> PrintedCommand {
        let arguments = std::env::args_os()
            .skip(1)
            .map(|word| word.to_string_lossy().into_owned());
        PrintedCommand::new(subcommand, arguments.collect())
    }

    /// Returns the `synod backup restore --all` that does for a running cluster what this `synod bootstrap` does.
    pub(super) fn of_bootstrap(url: &str) -> PrintedCommand {
        let arguments = std::env::args_os()
            .skip(1)
            .map(|word| word.to_string_lossy().into_owned());
        let mut arguments = Vec::from_iter(arguments);
        if let Some(index) = arguments.iter().position(|word| word == "bootstrap") {
            arguments[index] = "--all".to_owned();
        }
        let subcommand = "restore";
        PrintedCommand { subcommand, arguments }
            .without(&["--from", "--wait"])
            .with("--url", url)
    }

    fn new(subcommand: &'static str, mut arguments: Vec<String>) -> PrintedCommand {
        for name in ["backup", subcommand] {
            if let Some(index) = arguments.iter().position(|word| word == name) {
                arguments.remove(index);
            }
        }
        // No name of a keyspace needs this separator, and options are appended after it.
        PrintedCommand { subcommand, arguments }.without_flags(&["--"])
    }

    /// Removes options that take no value.
    pub(super) fn without_flags(mut self, flags: &[&str]) -> PrintedCommand {
        self.arguments.retain(|word| !flags.contains(&word.as_str()));
        self
    }

    /// Removes options with their values.
    pub(super) fn without(mut self, options: &[&str]) -> PrintedCommand {
        let mut is_value = false;
        self.arguments.retain(|word| {
            let follows_option = std::mem::replace(&mut is_value, options.contains(&word.as_str()));
            !follows_option && !options.contains(&option_name(word))
        });
        self
    }

    /// Returns whether the command has this option.
    pub(super) fn has(&self, option: &str) -> bool {
        self.arguments.iter().any(|word| option_name(word) == option)
    }

    /// Sets an option.
    pub(super) fn with(self, option: &str, value: impl ToString) -> PrintedCommand {
        let mut command = self.without(&[option]);
        command.arguments.extend([option.to_owned(), value.to_string()]);
        command
    }

    /// Appends an option that is a single word.
    pub(super) fn with_flag(mut self, flag: &str) -> PrintedCommand {
        self.arguments.push(flag.to_owned());
        self
    }

    /// Inserts words before all other arguments.
    pub(super) fn starting_with(mut self, words: &[&str]) -> PrintedCommand {
        self.arguments.splice(..0, words.iter().map(ToString::to_string));
        self
    }

    /// Adds the endpoint and region of a bucket, unless the command states them.
    pub(super) fn with_provider(mut self, endpoint: Option<&str>, region: Option<&str>) -> PrintedCommand {
        for (option, value) in [("--bucket-endpoint", endpoint), ("--bucket-region", region)] {
            if let Some(value) = value.filter(|_| !self.has(option)) {
                self = self.with(option, value);
            }
        }
        self
    }

    /// Selects this point of the archive.
    pub(super) fn with_target(self, target: Target) -> PrintedCommand {
        let command = self
            .without(&["--at", "--revision", "--slot"])
            .without_flags(&["--latest"]);
        match target {
            Target::Latest => command,
            Target::Time(time) => command.with("--at", time),
            Target::Revision(revision) => command.with("--revision", revision),
            Target::Slot(slot) => command.with("--slot", slot.0),
        }
    }

    /// Selects the state that `target` has led to, even after time has passed and the archive has grown.
    pub(super) fn pinned(self, id: &HistoryId, target: Target, restored: &RestoredKeyspace) -> PrintedCommand {
        let target = match target {
            // A revision may be in the middle of a slot.
            Target::Revision(_) => target,
            _ => Target::Slot(paxos::Slot(restored.summary.slot)),
        };
        self.with_target(target)
            .with("--cluster", hex(id.cluster_id))
            .with("--id", hex(id.id))
    }
}

fn option_name(word: &str) -> &str {
    word.split_once('=').map_or(word, |(name, _)| name)
}

impl fmt::Display for PrintedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "synod backup {subcommand}", subcommand = self.subcommand)?;
        for word in &self.arguments {
            match word.split_once('=').filter(|_| word.starts_with("--")) {
                Some((option, value)) => write!(f, " {}={}", quote(option), quote(value))?,
                None => write!(f, " {}", quote(word))?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_command_keeps_all_other_arguments_and_quotes_them() {
        let line = "backup|-o|json|restore|backup|--at|1h ago|--id=1|--token-file|Jo's token|--latest";
        let command = PrintedCommand::new("restore", line.split('|').map(str::to_owned).collect());
        assert_eq!(
            command.with_target(Target::Revision(4)).with("--id", 2).to_string(),
            r#"synod backup restore -o json backup --token-file "Jo's token" --revision 4 --id 2"#
        );
    }
}
