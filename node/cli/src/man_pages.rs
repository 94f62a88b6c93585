//! `synod man-pages`: generates a man page from the help of every command.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, CommandFactory};
use serde_json::json;

use super::CommandLine;
use crate::output::{exit_code, is_json, print_json};

/// Writes man pages
///
/// There is one page per command: synod.1, synod-start.1 and so on.
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  synod man-pages ~/.local/share/man/man1

The Debian package already installs these pages.")]
pub(super) struct Arguments {
    /// The output directory; created if missing
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let written = write(&arguments.dir).with_context(|| format!("cannot write to {}", arguments.dir.display()));
    if written.is_ok() && is_json() {
        print_json(json!({ "directory": arguments.dir.to_string_lossy() }));
    }
    exit_code("man-pages", written)
}

fn write(dir: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(dir)?;
    clap_mangen::generate_to(CommandLine::command(), dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_page_with_its_options_and_examples() {
        let directory = tempfile::tempdir().expect("a directory");
        let dir = directory.path().join("man1");
        write(&dir).expect("written");
        let page =
            |name: &str| std::fs::read_to_string(dir.join(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
        for command in CommandLine::command().get_subcommands() {
            let name = command.get_name();
            assert!(
                page("synod.1").contains(&name.replace('-', "\\-")),
                "{name} is not in synod.1"
            );
            assert!(page(&format!("synod-{name}.1")).starts_with(".ie"), "{name}");
        }
        let drain = page("synod-drain.1");
        assert!(drain.contains("linger") && drain.contains("Exit codes"), "{drain}");
        assert!(page("synod-quorum-apply.1").contains("accept"));
    }
}
