//! The arguments of `synod migrate`.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};
use client::admin_http::AdminCredentials;
use client::connection::{ConnectError, LoginOptions, ServerAddress, TlsOptions};
use client::survey::cluster_status::{DEFAULT_ENDPOINT, ENDPOINTS_VARIABLE, Endpoints};
use migration::{AcceptedRisks, MigrationMode, MigrationOptions};
use settings::keyspace::{DEFAULT, check_name};
use settings::{parse_bytes, parse_duration};

use crate::keyspace::PlacementOptions;
use crate::keyspace_client::AdminTarget;
use crate::risk::RiskKind;

/// The default timeouts for a request to a Synod node and to the old etcd. The latter is etcdctl's default.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
const ETCD_TIMEOUT: Duration = Duration::from_secs(5);

/// A value of `--accept-risk` for a migration.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum MigrationRisk {
    /// A risk of the keyspace's quorum system.
    Quorum(RiskKind),
    V2Data,
    LostWrites,
    NoAuthentication,
}

impl ValueEnum for MigrationRisk {
    fn value_variants<'a>() -> &'a [MigrationRisk] {
        static ALL: LazyLock<Vec<MigrationRisk>> = LazyLock::new(|| {
            let of_quorums = RiskKind::value_variants().iter().copied().map(MigrationRisk::Quorum);
            of_quorums
                .chain([
                    MigrationRisk::V2Data,
                    MigrationRisk::LostWrites,
                    MigrationRisk::NoAuthentication,
                ])
                .collect()
        });
        &ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let (name, help) = match self {
            MigrationRisk::Quorum(risk) => return risk.to_possible_value(),
            MigrationRisk::V2Data => ("v2-data", "Keys of etcd's v2 API are neither copied nor blocked"),
            MigrationRisk::LostWrites => (
                "lost-writes",
                "The old etcd is lost, and the copy opens without its last writes",
            ),
            MigrationRisk::NoAuthentication => (
                "no-authentication",
                "The copy opens with authentication disabled, although `default` or a lost etcd may require a login",
            ),
        };
        Some(PossibleValue::new(name).help(help))
    }
}

/// Migrates a running etcd into a keyspace: copies its data, follows its changes, and switches over in about a second
#[derive(Debug, Args)]
#[command(after_help = "\
Without --switch, the command replicates until it is stopped, and running it again resumes the migration. Until the \
switch, the keyspace rejects clients so that they fail over to their next endpoint. The TLS and login flags are \
those of etcdctl and apply to the old etcd, where the user needs the role root.

Examples:
  synod migrate https://10.9.0.1:2379 --cacert ca.crt --cert client.crt --key client.key --keyspace orders
  synod migrate 10.9.0.1:2379 --keyspace orders --home eu-west-1 --dry-run
  synod migrate 10.9.0.1:2379 --keyspace orders-trial --trial
  synod migrate 10.9.0.1:2379 --keyspace orders --switch
  synod migrate 10.9.0.1:2379 --keyspace orders --abort
  synod migrate 10.9.0.1:2379 --keyspace orders --rollback
  synod migrate 10.9.0.1:2379 --keyspace orders --switch --accept-risk lost-writes --users-from etcd.db

Exit codes: 0 success; 1 the migration is blocked, or the switch was cancelled; 2 invalid usage.")]
pub(crate) struct Arguments {
    /// The client addresses of the old etcd, comma-separated. One is enough if the other members are reachable at their
    /// advertised URLs
    #[arg(value_name = "URL", required = true, value_delimiter = ',', value_parser = parse_url)]
    urls: Vec<String>,
    /// The keyspace that replaces the old etcd; must be missing or empty
    #[arg(long, value_name = "NAME", value_parser = name)]
    pub(super) keyspace: String,
    /// The home region of a new keyspace [default: the region of the leader of `default`]
    #[arg(long, value_name = "REGION")]
    pub(super) home: Option<String>,
    #[command(flatten)]
    pub(super) placement: PlacementOptions,
    /// The quorum system of a new keyspace [default: as for `synod keyspace create`]
    #[arg(long, value_name = "SYSTEM")]
    pub(super) system: Option<String>,
    /// Accepts a risk of that quorum system or of the migration; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    accept: Vec<MigrationRisk>,
    /// Reads all keys and reports what would block the migration, without changing anything
    #[arg(long, conflicts_with = "abort")]
    dry_run: bool,
    /// Opens the copy to test clients, and leaves the old etcd unchanged. A trial keyspace cannot be used for the real
    /// switch
    #[arg(long, conflicts_with = "switch")]
    trial: bool,
    /// Permanently stops writes to the old etcd, and opens the keyspace to clients
    #[arg(long, conflicts_with = "abort")]
    switch: bool,
    /// Before the switch: cancels the migration, lets the old etcd accept writes, and deletes the copy
    #[arg(long)]
    abort: bool,
    /// After the switch: stops writes to the keyspace and sends its clients back to their old addresses, where you
    /// restore an etcd from the keyspace's backup
    #[arg(long, conflicts_with_all = ["dry_run", "trial", "switch", "abort"])]
    pub(super) rollback: bool,
    /// Switches even if no client has contacted the keyspace; with --abort, deletes the keyspace even if clients still
    /// contact it
    #[arg(long)]
    yes: bool,
    /// Limits how many bytes per second are read from the old etcd, such as 20MiB [default: no limit]
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    rate: Option<usize>,
    /// If the old etcd is lost: a backup of it (`etcdctl snapshot save`) from which to take the users and roles
    #[arg(long, value_name = "FILE", requires = "switch", conflicts_with_all = ["trial", "abort", "rollback"])]
    users_from: Option<PathBuf>,
    /// If the old etcd is lost: the TTL to give the leases that have keys attached
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "60s")]
    lease_ttl: Duration,
    /// Timeout for each request to a node or to the old etcd. It is also the minimum time that a switch may keep the
    /// old etcd blocked [default: 3s for nodes, 5s for the old etcd]
    #[arg(long, value_parser = parse_duration)]
    timeout: Option<Duration>,
    /// Like --timeout, but only for the old etcd
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    command_timeout: Option<Duration>,
    /// Like --command-timeout; the longer of the two applies
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    dial_timeout: Option<Duration>,
    #[command(flatten)]
    trust: TlsOptions,
    #[command(flatten)]
    login: LoginOptions,
    #[command(flatten)]
    synod: SynodOptions,
}

/// The options for connecting to Synod. They are those of [`AdminTarget`], except that the TLS flags start with
/// `--synod-`, because the flags without a prefix apply to the old etcd.
#[derive(Debug, Args)]
#[command(next_help_heading = "Synod")]
struct SynodOptions {
    /// Admin addresses (listen.http) of Synod nodes, comma-separated
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = ENDPOINTS_VARIABLE,
        value_delimiter = ',',
        default_value = DEFAULT_ENDPOINT
    )]
    endpoints: Vec<String>,
    #[command(flatten)]
    credentials: AdminCredentials,
    /// Like --cacert, but for the Synod nodes
    #[arg(long, value_name = "FILE")]
    synod_cacert: Option<PathBuf>,
    /// Like --cert, but for the Synod nodes
    #[arg(long, value_name = "FILE", requires = "synod_key")]
    synod_cert: Option<PathBuf>,
    /// Like --key, but for the Synod nodes
    #[arg(long, value_name = "FILE", requires = "synod_cert")]
    synod_key: Option<PathBuf>,
}

impl Arguments {
    fn mode(&self) -> MigrationMode {
        match (self.abort, self.switch, self.trial) {
            (true, ..) => MigrationMode::Abort,
            (_, true, _) => MigrationMode::Switch,
            (.., true) => MigrationMode::Trial,
            _ => MigrationMode::Follow,
        }
    }

    /// Returns the options of the migration. It may prompt for the old etcd's password.
    pub(super) fn to_options(&self) -> Result<MigrationOptions> {
        let AdminTarget { credentials, nodes } = self.admin_target();
        Ok(MigrationOptions {
            mode: self.mode(),
            dry_run: self.dry_run,
            ignore_clients: self.yes,
            accepted: AcceptedRisks {
                v2_data: self.accept.contains(&MigrationRisk::V2Data),
                lost_writes: self.accept.contains(&MigrationRisk::LostWrites),
                no_authentication: self.accept.contains(&MigrationRisk::NoAuthentication),
            },
            keyspace: self.keyspace.clone(),
            regions: self.placement.choice().regions().to_vec(),
            nodes,
            credentials,
            urls: self.urls.clone(),
            etcd_tls: self.trust.clone().or_environment(),
            // `--rollback` does not contact the old etcd, so it must not prompt for a password.
            etcd_user: if self.rollback { None } else { self.login.credentials()? },
            etcd_timeout: self.etcd_timeout(),
            rate: self.rate,
            users_from: self.users_from.clone(),
            lease_ttl: self.lease_ttl,
        })
    }

    pub(super) fn quorum_risks(&self) -> Vec<RiskKind> {
        let risks = self.accept.iter().filter_map(|risk| match risk {
            MigrationRisk::Quorum(risk) => Some(*risk),
            _ => None,
        });
        risks.collect()
    }

    fn etcd_timeout(&self) -> Duration {
        let of_calls = self.command_timeout.or(self.timeout).unwrap_or(ETCD_TIMEOUT);
        of_calls.max(self.dial_timeout.unwrap_or_default())
    }

    pub(super) fn admin_target(&self) -> AdminTarget {
        let synod = &self.synod;
        let trust = TlsOptions {
            cacert: synod.synod_cacert.clone(),
            cert: synod.synod_cert.clone(),
            key: synod.synod_key.clone(),
            ..TlsOptions::default()
        };
        let (endpoints, timeout) = (synod.endpoints.clone(), self.timeout.unwrap_or(NODE_TIMEOUT));
        AdminTarget {
            credentials: synod.credentials.clone(),
            nodes: Endpoints {
                endpoints,
                timeout,
                trust,
            },
        }
    }
}

fn parse_url(text: &str) -> Result<String, ConnectError> {
    text.parse::<ServerAddress>().map(|_| text.trim().to_owned())
}

fn name(text: &str) -> Result<String> {
    if text == DEFAULT {
        bail!("`default` stores the list of keyspaces, and cannot be a migration target: choose another name");
    }
    check_name(text)?;
    Ok(text.to_owned())
}

fn rate(text: &str) -> Result<usize> {
    let rate = Some(parse_bytes(text)?).filter(|rate| *rate >= 1024);
    rate.context("the rate must be at least 1KiB")
}
