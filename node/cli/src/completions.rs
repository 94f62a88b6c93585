//! `synod completions`: generates shell completion scripts.

use std::process::ExitCode;

use clap::{Args, CommandFactory};
use clap_complete::{Shell, generate};
use serde_json::json;

use super::CommandLine;
use crate::output::print_result;

/// Prints a shell completion script
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod completions bash >/usr/share/bash-completion/completions/synod
  synod completions zsh >/usr/share/zsh/vendor-completions/_synod
  synod completions fish >~/.config/fish/completions/synod.fish

The Debian package already installs these files.")]
pub(super) struct Arguments {
    /// The shell to generate the script for
    shell: Shell,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let script = script(arguments.shell);
    let script = String::from_utf8_lossy(&script);
    print_result(&script, json!({ "script": script }));
    ExitCode::SUCCESS
}

fn script(shell: Shell) -> Vec<u8> {
    let mut script = Vec::new();
    generate(shell, &mut CommandLine::command(), "synod", &mut script);
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_script_lists_every_command() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = String::from_utf8(script(shell)).expect("a text");
            for command in CommandLine::command().get_subcommands() {
                assert!(script.contains(command.get_name()), "{shell}: {}", command.get_name());
            }
            assert!(script.contains("accept-risk"), "{shell} knows no options");
        }
    }
}
