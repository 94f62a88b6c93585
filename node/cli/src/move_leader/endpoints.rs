//! The flag `--endpoints` of `synod move-leader`.

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};

use crate::connection_flags::{CLIENT_ENDPOINTS_VARIABLE, DEFAULT_CLIENT_ENDPOINT};

const ID: &str = "endpoints";

/// The value of the flag. clap's derive macro cannot tell where a value comes from.
#[derive(Debug)]
pub(super) struct ClientEndpoints {
    pub(super) addresses: Vec<String>,
    pub(super) source: ValueSource,
}

impl Args for ClientEndpoints {
    fn augment_args(command: Command) -> Command {
        command.arg(
            Arg::new(ID)
                .long(ID)
                .help("Client or admin addresses of members, comma-separated; one is enough")
                .value_name("HOST:PORT")
                .action(ArgAction::Append)
                .value_delimiter(',')
                .env(CLIENT_ENDPOINTS_VARIABLE)
                .default_value(DEFAULT_CLIENT_ENDPOINT),
        )
    }

    fn augment_args_for_update(command: Command) -> Command {
        ClientEndpoints::augment_args(command)
    }
}

impl FromArgMatches for ClientEndpoints {
    fn from_arg_matches(matches: &ArgMatches) -> Result<ClientEndpoints, Error> {
        Ok(ClientEndpoints {
            addresses: matches.get_many(ID).into_iter().flatten().cloned().collect(),
            source: matches.value_source(ID).unwrap_or(ValueSource::DefaultValue),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = ClientEndpoints::from_arg_matches(matches)?;
        Ok(())
    }
}
