//! The operator of a Synod cluster in one Kubernetes cluster. docs/operator.md is its manual.
//!
//! A chart makes the objects, and Synod decides who may be away: the operator only decides when things happen. It runs in the namespace
//! of the nodes, and talks only to those pods and to its own API server. Its decisions are in the crate `plan`; this one reads what they
//! need (`workload`, `nodes`, `view`), takes their steps (`cluster`, `keyspaces`, `command`) and reports (`resource`).
//!
//! Every round reads everything anew, a handful of small objects. So there is no cache that could let two nodes go at once, and no
//! election of a leader.

mod cluster;
mod command;
mod keyspaces;
mod nodes;
mod request;
mod resource;
mod view;
mod webhook;
mod workload;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Arg, ArgMatches, Command, value_parser};
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info, warn};

use nodes::Access;
use workload::Workload;

/// What all tasks work with.
struct Operator {
    client: kube::Client,
    workload: Workload,
    access: Access,
}

/// How soon the next round follows.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Pace {
    /// Something is under way.
    Busy,
    /// All is as it should be.
    Idle,
    /// A step has failed.
    Failed,
}

fn arguments() -> Command {
    let file = |name| {
        Arg::new(name)
            .long(name)
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf))
    };
    Command::new("synod-operator")
        .version(env!("CARGO_PKG_VERSION"))
        .about("Operates the Synod nodes in the namespace of its own pod")
        .arg(file("token-file").help("The nodes' token for operators; the file need not exist yet"))
        .arg(
            file("user-file")
                .help("NAME:PASSWORD for the operator's keys, once users are switched on; the file need not exist yet"),
        )
        .arg(
            Arg::new("webhook")
                .long("webhook")
                .value_name("NAME")
                .help("Judges evictions, for the ValidatingWebhookConfiguration of this name"),
        )
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = arguments().get_matches();
    tracing_subscriber::fmt().with_target(false).init();
    match run(&arguments).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            error!("{reason:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &ArgMatches) -> Result<()> {
    let mut config =
        kube::Config::incluster().context("it runs only in a pod: install the chart deploy/operator/chart")?;
    config.connect_timeout = Some(Duration::from_secs(5));
    config.read_timeout = Some(Duration::from_secs(30));
    let client = kube::Client::try_from(config)?;
    let file = |name| arguments.get_one::<PathBuf>(name).cloned();
    let operator = Arc::new(Operator {
        workload: Workload::new(&client),
        access: Access::new(file("token-file"), file("user-file")),
        client,
    });
    info!(
        namespace = operator.client.default_namespace(),
        version = env!("CARGO_PKG_VERSION"),
        "operating"
    );
    let webhook = async {
        match arguments.get_one::<String>("webhook") {
            Some(name) => webhook::serve(&operator, name).await,
            None => std::future::pending().await,
        }
    };
    let mut stop = signal(SignalKind::terminate())?;
    tokio::select! {
        () = repeat("SynodCluster", async || cluster::round(&operator).await) => Ok(()),
        () = repeat("SynodKeyspace", async || keyspaces::round(&operator).await) => Ok(()),
        ended = webhook => ended,
        _ = stop.recv() => Ok(()),
    }
}

/// Runs rounds for ever. A failure that lasts is logged once.
async fn repeat(task: &str, round: impl AsyncFn() -> Result<Pace>) {
    let mut last = None;
    loop {
        let done = round().await;
        let failure = done.as_ref().err().map(|reason| format!("{reason:#}"));
        if let Some(reason) = failure.as_ref().filter(|_| failure != last) {
            warn!(task, "{reason}");
        }
        last = failure;
        let seconds = match done.unwrap_or(Pace::Failed) {
            Pace::Busy => 1,
            Pace::Idle => 4,
            Pace::Failed => 8,
        };
        tokio::time::sleep(Duration::from_secs(seconds)).await;
    }
}
