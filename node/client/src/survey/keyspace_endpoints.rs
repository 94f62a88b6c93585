//! The endpoints for commands that act on one keyspace: `default`, or the one that is named.

use std::ops::Deref;

use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Command, Error, FromArgMatches};
use settings::keyspace::{DEFAULT, KeyspaceNameError, check_name};

use super::cluster_status::Endpoints;
use crate::admin_http::{in_keyspace, keyspace_of};

/// Endpoints that all name the selected keyspace.
#[derive(Clone, Debug)]
pub struct KeyspaceEndpoints {
    nodes: Endpoints,
    keyspace: Option<String>,
}

/// The endpoints and the keyspace as given on the command line.
#[derive(Debug, Args)]
struct KeyspaceArgs {
    #[command(flatten)]
    nodes: Endpoints,
    /// The keyspace to act on [default: the one in the endpoint, otherwise `default`]
    #[arg(long, value_name = "NAME", env = "SYNOD_KEYSPACE", value_parser = parse_keyspace_name, help_heading = None::<&str>)]
    keyspace: Option<String>,
}

fn parse_keyspace_name(text: &str) -> Result<String, KeyspaceNameError> {
    if text != DEFAULT {
        check_name(text)?;
    }
    Ok(text.to_owned())
}

impl KeyspaceEndpoints {
    /// Returns the keyspace that the flag or the first endpoint names, if any.
    #[must_use]
    pub fn named_keyspace(&self) -> Option<&str> {
        (self.keyspace.as_deref()).or_else(|| keyspace_of(self.nodes.endpoints.first()?))
    }
}

impl Deref for KeyspaceEndpoints {
    type Target = Endpoints;

    fn deref(&self) -> &Endpoints {
        &self.nodes
    }
}

impl Args for KeyspaceEndpoints {
    fn augment_args(command: Command) -> Command {
        KeyspaceArgs::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        KeyspaceArgs::augment_args_for_update(command)
    }
}

impl FromArgMatches for KeyspaceEndpoints {
    fn from_arg_matches(matches: &ArgMatches) -> Result<KeyspaceEndpoints, Error> {
        let KeyspaceArgs { mut nodes, keyspace } = KeyspaceArgs::from_arg_matches(matches)?;
        if let Some(name) = &keyspace {
            for endpoint in &mut nodes.endpoints {
                *endpoint = in_keyspace(endpoint, name)
                    .map_err(|reason| Error::raw(ErrorKind::ArgumentConflict, format!("{reason}\n")))?;
            }
        }
        Ok(KeyspaceEndpoints { nodes, keyspace })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = KeyspaceEndpoints::from_arg_matches(matches)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser, Debug)]
    struct TestCommand {
        #[command(flatten)]
        nodes: KeyspaceEndpoints,
    }

    fn endpoints(words: &[&str]) -> Result<Vec<String>, Error> {
        let program = TestCommand::try_parse_from([&["synod"], words].concat())?;
        Ok(program.nodes.endpoints.clone())
    }

    #[test]
    fn the_keyspace_flag_is_not_listed_under_tls() {
        let command = <TestCommand as clap::CommandFactory>::command();
        let flag = command.get_arguments().find(|flag| flag.get_id() == "keyspace");
        assert_eq!(flag.expect("the flag exists").get_help_heading(), None);
    }
    #[test]
    fn each_endpoint_names_the_keyspace() {
        let both = "a:1,b:2/keyspaces/orders";
        let named = endpoints(&["--endpoints", both, "--keyspace", "orders"]);
        assert_eq!(named.expect("valid"), ["a:1/keyspaces/orders", "b:2/keyspaces/orders"]);
        assert_eq!(
            endpoints(&["--endpoints", both]).expect("valid"),
            ["a:1", "b:2/keyspaces/orders"]
        );
        assert_eq!(
            endpoints(&["--endpoints", "a:1", "--keyspace", "default"]).expect("valid"),
            ["a:1"]
        );
        assert!(
            endpoints(&["--keyspace", "or ders"]).is_err(),
            "no keyspace has such a name"
        );
        let two = endpoints(&["--endpoints", both, "--keyspace", "billing"]).expect_err("two names");
        assert!(
            two.to_string().contains("b:2/keyspaces/orders names another keyspace"),
            "{two}"
        );
    }
}
