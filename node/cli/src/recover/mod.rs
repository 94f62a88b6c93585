//! `synod recover`: its arguments, and the choice among its modes.

mod delete_fenced;
mod inspect;
mod lost;
mod offline;
mod rejoin;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::anyhow;
use base::units::parse_duration;
use clap::builder::ArgPredicate;
use clap::{ArgGroup, Args, ValueEnum};
use client::admin::AdminClient;
use client::admin_http::AdminCredentials;
use client::survey::cluster_status::Endpoints;
use control::recovery::RecoveryRisk;
use settings::keyspace::DEFAULT;

use crate::output::{exit_code, invalid_usage};

/// Disaster recovery: goes on without a region that has taken the quorum with it, and takes it back later
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("mode").required(true).args(["lost", "rejoin", "delete_fenced", "inspect", "from"])))]
#[command(group(ArgGroup::new("online").args(["lost", "rejoin", "delete_fenced"])
    .conflicts_with_all(["settings", "keyspace", "to", "report", "accepted"])))]
#[command(after_help = "\
Examples:
  synod recover --lost dc2 --dry-run    # what would each keyspace lose?
  synod recover --lost dc2 --yes        # possible loss also needs --accept-risk lost-writes
  synod recover --rejoin dc2 --yes      # when its nodes run again

  # on a node that has returned: export the writes that the cluster lacks
  synod recover --inspect /var/lib/synod/node --settings synod.toml --out lost-writes
  synod recover --delete-fenced dc2     # afterwards; lists that data, and deletes it with --yes

Nodes that are only partitioned may still commit. Stop them, or cut off their clients, and never recover both sides. \
--lost and --rejoin can be interrupted and repeated.

If no node can run, --from reads the remaining disks without changing them, and writes a snapshot for a new cluster, \
with a report of certain, guessed and lost writes. Stop every node first, for good:
  synod recover --unsafe --settings node-1.toml --from /var/lib/synod/node --out rescued.snap
  less rescued.snap.report
  synod bootstrap --from rescued.snap

If one keyspace has lost its directories on nodes that still run, delete it, so that they close the remaining ones:
  synod keyspace delete orders --accept-risk lost-writes
  synod recover --unsafe --keyspace orders --settings node-1.toml --from /var/lib/synod/node --out orders.snap &&
    synod keyspace purge orders
  synod snapshot restore orders.snap --keyspace orders --home us-east-1

Exit codes: 0 success; 1 the command was rejected or has failed; 2 invalid usage.")]
pub(super) struct Arguments {
    /// Recovers the running cluster without these regions or nodes, separated by commas
    #[arg(long, value_name = "REGION|NODE", value_delimiter = ',')]
    lost: Vec<String>,
    /// Takes these lost regions or nodes back, and restores the quorum systems
    #[arg(long, value_name = "REGION|NODE", value_delimiter = ',', requires = "yes")]
    rejoin: Vec<String>,
    /// Deletes the data that these regions or nodes have set aside when they were fenced; without --yes, only lists it
    #[arg(long, value_name = "REGION|NODE", value_delimiter = ',')]
    delete_fenced: Vec<String>,
    /// Exports the data that a fenced node has set aside in this data directory; may be repeated
    #[arg(long, value_name = "DIR", requires_all = ["settings", "to"])]
    inspect: Vec<PathBuf>,
    /// Builds a snapshot from the data directory of a stopped node; repeat for each remaining node
    #[arg(long, value_name = "DIR", requires_all = ["settings", "to"])]
    from: Vec<PathBuf>,
    /// With --lost or --delete-fenced: shows the result and changes nothing; fails if the command would
    #[arg(long, conflicts_with_all = ["rejoin", "inspect", "from"])]
    dry_run: bool,
    /// Confirms --lost, --rejoin or --delete-fenced
    #[arg(long)]
    yes: bool,
    /// With --lost or --delete-fenced: accepts a risk; may be repeated
    #[arg(long, value_name = "RISK", value_delimiter = ',', conflicts_with_all = ["rejoin", "inspect", "from"])]
    accept_risk: Vec<RiskKind>,
    /// With --rejoin: how long to wait for the nodes to catch up
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "1h")]
    wait: Duration,
    /// With --rejoin: keeps the present quorum systems, instead of restoring those from before the recovery
    #[arg(long, conflicts_with_all = ["lost", "delete_fenced", "inspect", "from"])]
    keep_quorums: bool,
    /// With --from: accepts that acknowledged writes may be lost
    #[arg(long = "unsafe")]
    accepted: bool,
    /// With --from or --inspect: the settings file of any node, for the cluster's name and initial members
    #[arg(long, value_name = "FILE")]
    settings: Option<PathBuf>,
    /// The keyspace to read. Without this flag, --inspect exports all
    #[arg(long, value_name = "NAME", default_value = DEFAULT)]
    #[arg(default_value_if("inspect", ArgPredicate::IsPresent, None))]
    keyspace: Option<String>,
    /// The snapshot that --from writes, or the directory that --inspect writes; must not exist
    #[arg(long = "out", value_name = "PATH")]
    to: Option<PathBuf>,
    /// With --from: the report to write; must not exist [default: the snapshot's name with .report]
    #[arg(long, value_name = "FILE", conflicts_with = "inspect")]
    report: Option<PathBuf>,
    #[command(flatten)]
    credentials: AdminCredentials,
    #[command(flatten)]
    admin: Endpoints,
}

/// A value of `--accept-risk`.
#[derive(Copy, Clone, Debug, ValueEnum)]
enum RiskKind {
    /// In a recovery: acknowledged writes may be lost
    LostWrites,
    /// In a recovery: a keyspace without a surviving replica must be restored, even if its nodes return
    NoQuorum,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let client = || AdminClient::new(&arguments.admin, &arguments.credentials);
    let keyspace = arguments.keyspace.as_deref();
    let accept = arguments.accept_risk.iter().map(|risk| match risk {
        RiskKind::LostWrites => RecoveryRisk::LostWrites,
        RiskKind::NoQuorum => RecoveryRisk::NoQuorum,
    });
    match arguments.settings.as_ref().zip(arguments.to.as_ref()) {
        Some((settings, to)) if arguments.from.is_empty() => inspect::run(&arguments.inspect, settings, keyspace, to),
        Some((settings, to)) => offline::run(&offline::Arguments {
            accepted: arguments.accepted,
            settings: settings.clone(),
            from: arguments.from.clone(),
            keyspace: keyspace.unwrap_or(DEFAULT).to_owned(),
            to: to.clone(),
            report: arguments.report.clone(),
        }),
        None if !arguments.delete_fenced.is_empty() => {
            let request = admin_api::recovery::DeleteFencedRequest {
                nodes: arguments.delete_fenced.clone(),
                accept: accept.collect(),
                dry_run: arguments.dry_run || !arguments.yes,
            };
            exit_code("recover", delete_fenced::run(client(), &request, arguments.dry_run))
        }
        None if arguments.lost.is_empty() => {
            let request = admin_api::recovery::RejoinRequest {
                nodes: arguments.rejoin.clone(),
                keep_quorums: arguments.keep_quorums,
            };
            exit_code(
                "recover",
                rejoin::run(client(), &arguments.admin, &request, arguments.wait),
            )
        }
        None if !arguments.yes && !arguments.dry_run => invalid_usage(
            "recover",
            anyhow!(
                "--lost excludes the data of those nodes for good. See what that means with --dry-run, then confirm with --yes"
            ),
        ),
        None => {
            let request = admin_api::recovery::RecoverRequest {
                lost: arguments.lost.clone(),
                accept: accept.collect(),
                dry_run: arguments.dry_run,
            };
            lost::run(client(), &arguments.admin, &request)
        }
    }
}
