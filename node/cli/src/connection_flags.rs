//! The flags and variables with which commands connect to a cluster.
//!
//! [`Endpoints`](client::survey::cluster_status::Endpoints) defines the addresses, the timeout and the TLS flags, and
//! [`AdminCredentials`] the token. Every admin command takes them all, so that a script needs one set of flags.

#[cfg(test)]
mod tests;

use std::time::Duration;

use clap::builder::OsStringValueParser;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command};
use client::admin_http::AdminCredentials;
use client::survey::cluster_status::ENDPOINTS_VARIABLE;

/// The variable with the client addresses of a cluster's nodes.
pub(crate) const CLIENT_ENDPOINTS_VARIABLE: &str = "SYNOD_CLIENT_ENDPOINTS";
/// The default address of the client port.
pub(crate) const DEFAULT_CLIENT_ENDPOINT: &str = "127.0.0.1:2379";

/// Adds `--token-file` to the admin commands that only read. They ignore its value, because reads need no token.
pub(crate) fn accept_token_file(command: Command) -> Command {
    let command = command.mut_subcommands(accept_token_file);
    let is_admin = (command.get_arguments()).any(|arg| arg.get_env().is_some_and(|name| name == ENDPOINTS_VARIABLE));
    if !is_admin {
        return command;
    }
    let credentials = AdminCredentials::augment_args(Command::new("credentials"));
    credentials.get_arguments().fold(command, |command, flag| {
        if command.get_arguments().any(|arg| arg.get_id() == flag.get_id()) {
            return command;
        }
        command.arg(
            flag.clone()
                .value_parser(OsStringValueParser::new())
                .display_order(None),
        )
    })
}

/// Returns the value of `--timeout` if the command line has that flag, before or after any subcommand.
pub(crate) fn explicit_timeout(matches: &ArgMatches) -> Option<Duration> {
    let explicit = |id: &str| {
        let timeout: Duration = *matches.try_get_one(id).ok()??;
        (matches.value_source(id) == Some(ValueSource::CommandLine)).then_some(timeout)
    };
    let inner = match matches.subcommand() {
        // Their flag does not apply to connecting.
        Some(("bench" | "drain", _)) => return None,
        subcommand => subcommand.and_then(|(_, inner)| explicit_timeout(inner)),
    };
    // `migrate` may have longer timeouts for the old etcd.
    let for_etcd = explicit("command_timeout").max(explicit("dial_timeout"));
    inner.or_else(|| Some(explicit("timeout")?.max(for_etcd.unwrap_or_default())))
}

/// Returns the comma-separated endpoints in a variable, unless it is unset or empty. This is for commands that can use
/// both kinds of ports, so that clap cannot read the variable for them.
pub(crate) fn endpoints_in(variable: &str) -> Option<Vec<String>> {
    // An invalid value must fail as an address, instead of selecting the default one.
    let list = std::env::var_os(variable).filter(|list| !list.is_empty())?;
    Some(list.to_string_lossy().split(',').map(str::to_owned).collect())
}
