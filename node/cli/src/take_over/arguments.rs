//! The command line of `synod take-over`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use client::reach::{Endpoint, Login, Trust};
use client::survey::get::Operator;
use client::survey::live::Endpoints;
use settings::keyspace::{DEFAULT, check_name};
use settings::{parse_bytes, parse_duration};

use super::Aim;
use crate::keyspace::Whom;
use crate::quorum::danger::Accepted;

/// Moves a running etcd into a keyspace: copies it, follows it, and switches within about a second
#[derive(Debug, Args)]
#[command(after_help = "\
The command runs until it is stopped, and the same line goes on. Until the switch the keyspace refuses clients so that they take their
next endpoint. The flags for TLS and users are etcdctl's, and are about the old etcd; its user needs the role root.

Examples:
  synod take-over https://10.9.0.1:2379 --cacert ca.crt --cert client.crt --key client.key --keyspace orders --home eu-west-1
  synod take-over 10.9.0.1:2379 --keyspace orders --dry-run
  synod take-over 10.9.0.1:2379 --keyspace orders-trial --trial
  synod take-over 10.9.0.1:2379 --keyspace orders --switch
  synod take-over 10.9.0.1:2379 --keyspace orders --give-up
  synod take-over 10.9.0.1:2379 --keyspace orders --back

Exit codes: 0 done; 1 something stops the move, or the switch was called off; 2 the command itself was wrong.")]
pub(crate) struct Arguments {
    /// The old etcd's addresses for clients, with commas between. One is enough if the others are reached as they advertise
    #[arg(value_name = "URL", required = true, value_delimiter = ',', value_parser = url)]
    pub(super) urls: Vec<String>,
    /// The keyspace that takes its place; it must be missing or empty
    #[arg(long, value_name = "NAME", value_parser = name)]
    pub(super) keyspace: String,
    /// The region where a new keyspace is led [default: where `default` is led]
    #[arg(long, value_name = "REGION")]
    pub(super) home: Option<String>,
    /// Its quorum system [default: as for `synod keyspace create`]
    #[arg(long, value_name = "SYSTEM")]
    pub(super) system: Option<String>,
    /// Accepts a risk of that system; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    pub(super) accept: Vec<Accepted>,
    /// Reads all keys, says what would stop the move, and changes nothing
    #[arg(long, conflicts_with_all = ["switch", "give_up"])]
    pub(super) dry_run: bool,
    /// Opens the copy for a rehearsal, and leaves the old etcd as it is. Such a keyspace cannot be switched to
    #[arg(long, conflicts_with = "switch")]
    trial: bool,
    /// Stops the old etcd's writes for good, and opens the keyspace
    #[arg(long, conflicts_with = "give_up")]
    switch: bool,
    /// Before the switch: lets the old etcd write, and deletes the copy
    #[arg(long)]
    give_up: bool,
    /// After the switch: stops the keyspace's writes, and sends its clients back to their old addresses, for an etcd made of its backup
    #[arg(long, conflicts_with_all = ["dry_run", "trial", "switch", "give_up"])]
    pub(super) back: bool,
    /// Switches although no client has called the keyspace, or deletes it although some do
    #[arg(long)]
    pub(super) yes: bool,
    /// Bytes a second that are read from the old etcd's keys, such as 20MiB [default: no limit]
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    pub(super) rate: Option<usize>,
    /// Timeout for each node and member
    #[arg(long, value_parser = parse_duration, default_value = "3s")]
    pub(super) timeout: Duration,
    #[command(flatten)]
    pub(super) trust: Trust,
    #[command(flatten)]
    pub(super) login: Login,
    #[command(flatten)]
    synod: Synod,
}

/// As [`Whom`], with other names for the flags that the old etcd has, too.
#[derive(Debug, Args)]
#[command(next_help_heading = "Synod")]
struct Synod {
    /// A node's HTTP address (listen.http), host:port; may be repeated
    #[arg(
        long = "endpoint",
        value_name = "HOST:PORT",
        env = "SYNOD_ENDPOINTS",
        value_delimiter = ',',
        default_value = "127.0.0.1:7480"
    )]
    endpoints: Vec<String>,
    #[command(flatten)]
    operator: Operator,
    /// As --cacert, for these nodes
    #[arg(long, value_name = "FILE")]
    synod_cacert: Option<PathBuf>,
    /// As --cert, for these nodes
    #[arg(long, value_name = "FILE", requires = "synod_key")]
    synod_cert: Option<PathBuf>,
    /// As --key, for these nodes
    #[arg(long, value_name = "FILE", requires = "synod_cert")]
    synod_key: Option<PathBuf>,
}

impl Arguments {
    pub(super) fn aim(&self) -> Aim {
        match (self.give_up, self.switch, self.trial) {
            (true, ..) => Aim::GiveUp,
            (_, true, _) => Aim::Switch,
            (.., true) => Aim::Trial,
            _ => Aim::Follow,
        }
    }

    pub(super) fn whom(&self) -> Whom {
        let synod = &self.synod;
        let trust = Trust {
            cacert: synod.synod_cacert.clone(),
            cert: synod.synod_cert.clone(),
            key: synod.synod_key.clone(),
        };
        let (endpoints, timeout) = (synod.endpoints.clone(), self.timeout);
        Whom {
            operator: synod.operator.clone(),
            nodes: Endpoints {
                endpoints,
                timeout,
                trust,
            },
        }
    }
}

fn url(text: &str) -> Result<String, String> {
    text.parse::<Endpoint>().map(|_| text.trim().to_owned())
}

fn name(text: &str) -> Result<String, String> {
    if text == DEFAULT {
        return Err("`default` has the list of keyspaces, and cannot be closed: choose another name".to_owned());
    }
    check_name(text).map(|()| text.to_owned())
}

fn rate(text: &str) -> Result<usize, String> {
    let rate = Some(parse_bytes(text)?).filter(|rate| *rate >= 1024);
    rate.ok_or_else(|| "the rate is at least 1KiB".to_owned())
}
