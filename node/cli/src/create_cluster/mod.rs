//! `synod bootstrap`: creates a new cluster from nodes that wait with empty disks, empty or from a backup.
//!
//! * [`access`]: locks out what the lost cluster had locked out
//! * [`creation`]: asks the nodes to create the cluster, and waits for it
//! * [`record`]: remembers that outside the nodes
//! * [`restore`]: the options of `--from`, and the order of its steps

mod access;
mod creation;
mod record;
mod restore;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use client::admin_http::keyspace_of;
use serde_json::json;
use settings::parse_duration;

use self::creation::{Cluster, Goal, create};
pub(crate) use self::restore::{ClusterRestore, RestoreOptions};
use crate::keyspace_client::AdminTarget;
use crate::output::{exit_code, invalid_usage, print_result};

/// Creates a new cluster from nodes that wait with empty disks, or replaces a lost one from its backup
///
/// Start all initial members, and run this command against any of them. It returns when the cluster serves writes. It
/// creates the cluster only if every initial member and every endpoint responds, and none has data. It is safe to
/// repeat: it then finishes an interrupted run, and never changes an existing cluster.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod bootstrap
  synod bootstrap --endpoints 10.1.0.1:7480 --token-file shop/admin.token
  synod bootstrap --from monday.snap
  synod bootstrap --from /backups
  synod bootstrap --from s3://backups/synod --bucket-region eu-west-1

An empty node that is cut off cannot know that its cluster exists. So the command leaves a record in the directory of \
`synod init` that has the token file, or in Kubernetes. With that record, only --new or --from creates a cluster.

With --from, no client sees a keyspace before it is complete. Each continues above all revisions that clients have seen.

Exit codes: 0 the cluster serves writes; 1 the request was refused, the restore has failed, or the wait has ended; 2 \
invalid usage.")]
pub(super) struct Arguments {
    /// Creates an empty cluster although an earlier one is recorded
    #[arg(long, conflicts_with = "from")]
    new: bool,
    /// How long to wait for nodes that are still starting, and for the cluster to serve writes
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "5m")]
    wait: Duration,
    /// In a pod, keeps the record in this ConfigMap of its namespace; the chart sets the variable
    #[arg(long, value_name = "NAME", env = "SYNOD_CLI_BOOTSTRAP_RECORD")]
    record_config_map: Option<String>,
    #[command(flatten)]
    admin: AdminTarget,
    #[command(flatten, next_help_heading = "Restore")]
    restore: RestoreOptions,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let endpoints = &arguments.admin.nodes.endpoints;
    if let Some(endpoint) = endpoints.iter().find(|endpoint| keyspace_of(endpoint).is_some()) {
        let error = anyhow::anyhow!("the endpoint {endpoint} names a keyspace: give the address of a node");
        return invalid_usage("bootstrap", error);
    }
    exit_code("bootstrap", bootstrap(arguments))
}

fn bootstrap(arguments: &Arguments) -> Result<()> {
    let Cluster { status, is_created } = match &arguments.restore.from {
        Some(source) => restore::run(arguments, source)?,
        None => {
            let cluster = create(arguments, if arguments.new { Goal::New } else { Goal::First })?;
            ensure!(
                !cluster.status.awaits_cluster_restore(),
                "the cluster was created for a restore that is not complete: repeat `synod bootstrap --from`"
            );
            cluster
        }
    };

    let members = Vec::from_iter(status.newest_members().iter().map(|member| member.name.as_str()));
    let text = if is_created {
        format!("created the cluster with {}, and it serves writes", members.join(", "))
    } else {
        "the cluster exists already, and serves writes: nothing has changed".to_owned()
    };
    print_result(text, json!({ "created": is_created, "members": members }));
    Ok(())
}
