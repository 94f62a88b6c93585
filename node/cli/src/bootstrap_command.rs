//! `synod bootstrap`: chooses between an empty cluster and each kind of backup, and prints the result.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use client::admin_http::keyspace_of;
use serde_json::json;

use crate::create_cluster::{Arguments, Cluster, ClusterRestore, Goal, create};
use crate::output::{exit_code, invalid_usage, print_result};
use crate::work_directory::clean_up_on_signal;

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
        Some(source) => restore(arguments, source)?,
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

fn restore(arguments: &Arguments, source: &Path) -> Result<Cluster> {
    let (restore, options) = (ClusterRestore::new(arguments)?, &arguments.restore);
    clean_up_on_signal()?;

    if crate::backup::is_archive(source, &options.bucket)? {
        crate::backup::restore_cluster(&restore, &source.to_string_lossy())?;
    } else if options.at.is_some() || options.cluster.is_some() || options.work_dir.is_some() {
        let source = source.display();
        bail!("--at, --cluster and --work-dir need the URL of a continuous backup, and there is none at {source}");
    } else {
        crate::snapshot::restore_cluster(&restore, source)?;
    }
    restore.into_cluster()
}
