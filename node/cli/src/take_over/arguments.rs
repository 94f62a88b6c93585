//! The command line of `synod take-over`.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};
use client::reach::{ConnectError, ForeignEndpoint, Login, Trust};
use client::survey::get::Operator;
use client::survey::live::Endpoints;
use settings::keyspace::{DEFAULT, check_name};
use settings::{parse_bytes, parse_duration};

use super::Aim;
use crate::keyspace::Whom;
use crate::quorum::danger::Accepted;

/// The default timeouts for a node, and for a call to the old etcd, which is etcdctl's.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
const ETCD_TIMEOUT: Duration = Duration::from_secs(5);

/// The risks that an administrator may accept by name.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Risk {
    /// One of the keyspace's quorum system.
    Quorum(Accepted),
    V2Data,
    LostWrites,
    NoAuthentication,
}

impl ValueEnum for Risk {
    fn value_variants<'a>() -> &'a [Risk] {
        static ALL: LazyLock<Vec<Risk>> = LazyLock::new(|| {
            let of_quorums = Accepted::value_variants().iter().copied().map(Risk::Quorum);
            of_quorums
                .chain([Risk::V2Data, Risk::LostWrites, Risk::NoAuthentication])
                .collect()
        });
        &ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let (name, help) = match self {
            Risk::Quorum(risk) => return risk.to_possible_value(),
            Risk::V2Data => ("v2-data", "Keys of etcd's v2 API are neither copied nor fenced"),
            Risk::LostWrites => (
                "lost-writes",
                "The old etcd is lost, and the copy opens without its last writes",
            ),
            Risk::NoAuthentication => (
                "no-authentication",
                "The copy of a lost etcd opens without users, for every client",
            ),
        };
        Some(PossibleValue::new(name).help(help))
    }
}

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
  synod take-over 10.9.0.1:2379 --keyspace orders --switch --accept-risk lost-writes --users-from etcd.db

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
    /// Accepts a risk of that system or of the migration; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    accept: Vec<Risk>,
    /// Reads all keys, says what would stop the move, and changes nothing
    #[arg(long, conflicts_with = "give_up")]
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
    /// If the old etcd is lost: a backup of it (`etcdctl snapshot save`), from which the copy takes users and roles
    #[arg(long, value_name = "FILE", requires = "switch")]
    pub(super) users_from: Option<PathBuf>,
    /// If the old etcd is lost: the time to live of the leases to which keys are attached
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "60s")]
    pub(super) lease_ttl: Duration,
    /// Timeout for each node and for each call to the old etcd, and the least time for which a switch may keep its fence up
    /// [default: 3s for nodes, 5s for the old etcd]
    #[arg(long, value_parser = parse_duration)]
    timeout: Option<Duration>,
    /// As --timeout, for the old etcd only
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    command_timeout: Option<Duration>,
    /// As --command-timeout; the longer one counts
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    dial_timeout: Option<Duration>,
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

    pub(super) fn accepts(&self, risk: Risk) -> bool {
        self.accept.contains(&risk)
    }

    pub(super) fn quorum_risks(&self) -> Vec<Accepted> {
        let risks = self.accept.iter().filter_map(|risk| match risk {
            Risk::Quorum(risk) => Some(*risk),
            _ => None,
        });
        risks.collect()
    }

    /// The timeout for a node.
    pub(super) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(NODE_TIMEOUT)
    }

    pub(super) fn etcd_timeout(&self) -> Duration {
        let of_calls = self.command_timeout.or(self.timeout).unwrap_or(ETCD_TIMEOUT);
        of_calls.max(self.dial_timeout.unwrap_or_default())
    }

    pub(super) fn whom(&self) -> Whom {
        let synod = &self.synod;
        let trust = Trust {
            cacert: synod.synod_cacert.clone(),
            cert: synod.synod_cert.clone(),
            key: synod.synod_key.clone(),
            ..Trust::default()
        };
        let (endpoints, timeout) = (synod.endpoints.clone(), self.timeout());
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

fn url(text: &str) -> Result<String, ConnectError> {
    text.parse::<ForeignEndpoint>().map(|_| text.trim().to_owned())
}

fn name(text: &str) -> Result<String, String> {
    if text == DEFAULT {
        return Err("`default` has the list of keyspaces, and cannot be closed: choose another name".to_owned());
    }
    check_name(text).map_err(String::from).map(|()| text.to_owned())
}

fn rate(text: &str) -> Result<usize, String> {
    let rate = Some(parse_bytes(text)?).filter(|rate| *rate >= 1024);
    rate.ok_or_else(|| "the rate is at least 1KiB".to_owned())
}
