//! The arguments of `synod bootstrap`, and the steps that create a cluster from nodes that wait with empty disks.
//!
//! * [`access`]: locks out what the lost cluster had locked out
//! * [`creation`]: asks the nodes to create the cluster, and waits for it
//! * [`record`]: remembers that outside the nodes
//! * [`restore`]: the options of `--from`, and the order of its steps

mod access;
mod creation;
mod record;
mod restore;

use std::time::Duration;

use clap::Args;
use settings::parse_duration;

pub(crate) use self::creation::{Cluster, Goal, create};
pub(crate) use self::restore::ClusterRestore;
use self::restore::RestoreOptions;
use crate::keyspace_client::AdminTarget;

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
pub(crate) struct Arguments {
    /// Creates an empty cluster although an earlier one is recorded
    #[arg(long, conflicts_with = "from")]
    pub(crate) new: bool,
    /// How long to wait for nodes that are still starting, and for the cluster to serve writes
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "5m")]
    wait: Duration,
    /// In a pod, keeps the record in this ConfigMap of its namespace; the chart sets the variable
    #[arg(long, value_name = "NAME", env = "SYNOD_CLI_BOOTSTRAP_RECORD")]
    record_config_map: Option<String>,
    #[command(flatten)]
    pub(crate) admin: AdminTarget,
    #[command(flatten, next_help_heading = "Restore")]
    pub(crate) restore: RestoreOptions,
}
