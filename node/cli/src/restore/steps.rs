//! Proposes a backup file to the log of a keyspace, step by step.

use std::path::Path;
use std::time::Instant;

use admin_api::import::ImportInfo;
use anyhow::{Context, Result, anyhow};
use backup::RestoreSteps;
use client::admin::calls::{self, STEP_TIMEOUT};
use client::admin::import::{CopyError, ImportStepSender, STEP_RETRY_TIMEOUT, retry_until};
use client::survey::cluster_status::ClusterStatus;
use client::survey::placement::{allows, regions_of};
use settings::keyspace::{DEFAULT, check_name};
use status::NodeStatus;
use status::capacity::{CapacityError, KEYSPACE_BYTES, LogCapacity};
use storage::machine::{CopyProgress, CopyStep};

use super::{Access, RestorePolicy};
use crate::keyspace_client::AdminTarget;
use crate::output::progress_bar;

/// The maximum disk space that the journal and compactions use during a restore, in addition to the store.
pub(crate) const MAX_JOURNAL_BYTES: u64 = 512 << 20;

/// Checks the whole file for a restore into the keyspace `name`. Unless a bump of 0 is `stated`, the caller must still
/// set the bump.
pub(crate) fn read_steps(
    admin: &AdminTarget,
    name: &str,
    file: &Path,
    stated: Option<u64>,
    access: &Access,
) -> Result<RestoreSteps> {
    if name != DEFAULT {
        check_name(name)?;
    }
    let largest = admin
        .nodes()
        .client()
        .send(&calls::read_import_info())?
        .max_request_bytes;
    let mut steps = RestoreSteps::check(file, stated.unwrap_or(1), largest)?;
    if let Some(hash) = &access.password_hash {
        steps.require_login(hash);
    }
    Ok(steps)
}

/// Checks that the keyspace `name` has space for the steps. `regions` are those of a new keyspace, or empty for all
/// nodes.
pub(crate) fn check_space(admin: &AdminTarget, name: &str, steps: &RestoreSteps, regions: &[String]) -> Result<()> {
    let sender = ImportStepSender::new(name, &admin.client())?;
    // The keyspace may not exist yet, or an earlier run may have copied part of the file.
    let present = sender.read_info().ok();
    let capacity = match regions_to_check(admin, name, regions) {
        regions if regions.is_empty() => admin.nodes().client().send(&calls::read_import_info())?.capacity,
        regions => {
            let mut status = ClusterStatus::fetch(&admin.nodes().admin)?.most_current().clone();
            status.members.retain(|member| allows(&regions, &member.region));
            LogCapacity::of(&status)
        }
    };
    check_capacity(steps, &capacity, present).map_err(|error| anyhow!("nothing is restored, because {error}"))
}

/// Returns the regions of the keyspace `name` if it exists, and otherwise `planned`.
fn regions_to_check(admin: &AdminTarget, name: &str, planned: &[String]) -> Vec<String> {
    admin.nodes().find(name).as_ref().map_or(planned, regions_of).to_vec()
}

/// Checks that the remaining data fits on every disk, and that all data fits the quota. `present` describes the
/// keyspace if it already exists.
fn check_capacity(
    steps: &RestoreSteps,
    capacity: &LogCapacity,
    present: Option<ImportInfo>,
) -> Result<(), CapacityError> {
    let overhead = if present.is_some() { 0 } else { KEYSPACE_BYTES };
    let copied = present.and_then(|terms| terms.copied);
    let (all, done) = (steps.inventory.versions, copied.map_or(0, |copied| copied.versions));
    let remaining = |bytes: u64| (bytes as f64 * all.saturating_sub(done) as f64 / all.max(1) as f64) as u64;
    let journal = remaining(steps.raw_bytes).min(MAX_JOURNAL_BYTES);
    capacity.check(overhead + journal + remaining(steps.stored_bytes), steps.stored_bytes)
}

/// Returns whether the keyspace was restored with these steps, and has changed only as far as ended leases explain.
/// Restored leases expire even while all clients are stopped, each in at most one revision.
pub(crate) fn is_unwritten_restore(info: &ImportInfo, steps: &RestoreSteps) -> bool {
    let (Some(import), Some(leases)) = (&info.copied, info.leases) else {
        return false;
    };
    import.source == steps.source
        && info.revision.abs_diff(import.revision) <= steps.inventory.leases.saturating_sub(leases)
}

/// U6: says that a restore leaves the access records as they are. This cluster may have the name and the CA of the
/// saved one, and would then accept the certificates that were revoked there.
fn report_access_records(steps: &RestoreSteps) {
    eprintln!(
        "note: named admin tokens and revocations of node certificates are not restored. If this cluster has the name \
         and the CA of the saved one, repeat every `synod member revoke`, including those after the backup"
    );
    let records = steps.omitted.access.revoked_nodes.iter();
    for (node, _) in records.filter(|(_, record)| record.covers_certificates()) {
        eprintln!("warning: the saved cluster had revoked certificates of node {node}: synod member revoke {node}");
    }
}

/// Proposes all steps that the existing keyspace `name` lacks.
pub(crate) fn send_restore(
    admin: &AdminTarget,
    name: &str,
    steps: &RestoreSteps,
    policy: &RestorePolicy,
) -> Result<()> {
    let mut sender = ImportStepSender::new(name, &admin.client())?;
    // `synod bootstrap --from` has dealt with those records (B16).
    if name == DEFAULT
        && !admin
            .nodes()
            .client()
            .send::<NodeStatus>(&calls::read_status())?
            .awaits_cluster_restore()
    {
        report_access_records(steps);
    }
    // The log takes any new revision for a write. Without one, it decides, because this node may lag.
    let has_only_expired = sender.read_info().is_ok_and(|info| {
        is_unwritten_restore(&info, steps) && info.copied.is_some_and(|import| info.revision > import.revision)
    });
    if has_only_expired {
        eprintln!("{name} was restored from this file already, and some of its leases have ended since");
        return Ok(());
    }
    let mut send = |step: CopyStep| -> Result<CopyProgress> {
        let sent = retry_until(Instant::now() + STEP_RETRY_TIMEOUT, || {
            sender.send(steps.source, step.clone(), STEP_TIMEOUT)
        });
        sent.map_err(|error| match error {
            CopyError::Fatal(reason) => anyhow!(reason),
            error => {
                anyhow!("{name} is not restored yet, and running the command again resumes the restore: {error}")
            }
        })
    };
    let mut reached = send(steps.begin())?;
    if reached.open {
        eprintln!("{name} was restored from this file already");
        return Ok(());
    }
    policy
        .apply(admin, name)
        .with_context(|| format!("{name} is not restored yet, and running the command again resumes the restore"))?;
    let bar = progress_bar("{bar:24} {human_pos} of {human_len} versions");
    bar.set_length(steps.inventory.versions);
    let sent = steps.for_each_remaining(&mut |step| -> Result<()> {
        // An earlier or concurrent run may already have sent this step.
        let is_known = match &step {
            CopyStep::Page { after, versions } => after + versions.len() as u64 <= reached.versions,
            _ => reached.open,
        };
        if !is_known {
            reached = send(step)?;
            bar.set_position(reached.versions);
        }
        Ok(())
    });
    bar.finish_and_clear();
    let clients = if policy.own_client_ca {
        "only the clients of its own CA"
    } else {
        "clients"
    };
    sent.inspect(|()| eprintln!("{name} is restored, and serves {clients}"))
}
