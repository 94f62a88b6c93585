//! Selects the environment variables that may be node settings.

use std::ffi::OsString;

use clap::{Command, CommandFactory};
use settings::is_setting;

use super::CommandLine;

/// Returns the process's environment, without the variables that only set command-line arguments, such as
/// `SYNOD_ENDPOINTS`. A node and its `synod drain` share one environment, and the node must not reject such variables
/// as unknown settings. The same holds for the variable with which tests shorten polling intervals.
pub(super) fn environment() -> Vec<(OsString, OsString)> {
    let mut own = vec![base::polling::SPEEDUP_VARIABLE.into()];
    collect_variables(&CommandLine::command(), &mut own);
    let is_commands = |name: &OsString| own.contains(name) && !name.to_str().is_some_and(is_setting);
    std::env::vars_os().filter(|(name, _)| !is_commands(name)).collect()
}

/// Collects the variables that set an argument of `command` or of its subcommands.
fn collect_variables(command: &Command, into: &mut Vec<OsString>) {
    let variables = command.get_arguments().filter_map(|argument| argument.get_env());
    into.extend(variables.map(ToOwned::to_owned));
    for sub in command.get_subcommands() {
        collect_variables(sub, into);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_of_all_subcommands_are_collected() {
        let mut own = Vec::new();
        collect_variables(&CommandLine::command(), &mut own);
        for name in [
            "SYNOD_ENDPOINT",
            "SYNOD_ENDPOINTS",
            "SYNOD_CLIENT_ENDPOINTS",
            "SYNOD_SETTINGS",
        ] {
            assert!(own.contains(&name.into()), "{name}");
        }
        // Both the node and the commands read this variable.
        assert!(is_setting("SYNOD_ADMIN_TOKEN_FILE") && !is_setting("SYNOD_ENDPOINT"));
    }
}
