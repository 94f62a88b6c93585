//! The requests with which a rollback observes and changes the running keyspace.

use std::time::{Duration, Instant};

use admin_api::import::ImportInfo;
use admin_api::rollback::{PrefixRequest, RollbackRequest, RollbackStatus};
use anyhow::{Result, bail};
use backup::RestoreSteps;
use base::space::ByteSize;
use client::admin::import::{CopyError, ImportStepSender, STEP_RETRY_TIMEOUT, retry_until};
use client::admin::{AdminError, RetryPolicy, calls};
use status::{BackupStatus, NodeStatus};
use storage::machine::{
    CopyStep, PrefixChanges, PrefixPage, RollbackCommand, RollbackPage, RollbackProgress, RollbackStep,
};

use crate::keyspace_client::AdminTarget;
use crate::output::progress_bar;

/// A keyspace of the running cluster.
pub(super) struct LiveKeyspace<'a> {
    sender: ImportStepSender<'a>,
}

impl<'a> LiveKeyspace<'a> {
    pub(super) fn name(&self) -> &str {
        self.sender.name
    }

    /// Fails unless the keyspace serves clients.
    pub(super) fn open(name: &'a str, admin: &'a AdminTarget) -> Result<LiveKeyspace<'a>> {
        let listed = admin.nodes().client().send(&calls::list_keyspaces())?;
        match listed.iter().find(|known| known.name == name) {
            None => bail!("there is no keyspace {name} in this cluster. `synod backup restore` restores a purged one"),
            Some(found) if found.deleted.is_some() => bail!("{name} is deleted: undelete it first"),
            Some(found) if found.restoring => bail!("a restore or migration into {name} is unfinished"),
            Some(_) => Ok(LiveKeyspace {
                sender: ImportStepSender::new(name, &admin.client())?,
            }),
        }
    }

    /// Reads the status of the last rollback linearizably.
    pub(super) fn read_rollback(&mut self) -> Result<RollbackStatus> {
        self.post(&RollbackRequest::default())
    }

    /// Returns the size limit of a step, and the free space.
    pub(super) fn read_limits(&self) -> Result<ImportInfo> {
        Ok(self.sender.read_info()?)
    }

    /// Returns the keyspace's status at the first replica that responds.
    pub(super) fn read_status(&self) -> Result<NodeStatus, AdminError> {
        self.sender.client().send(&calls::read_status())
    }

    /// Waits until `revision` can be restored from the keyspace's archive.
    pub(super) fn await_archived(&self, revision: i64, timeout: Duration) -> Result<BackupStatus> {
        let name = self.sender.name;
        Ok(retry_until(Instant::now() + timeout, || {
            let Some(backup) = self.read_status().map_err(CopyError::transient)?.backup else {
                return Err(CopyError::Fatal(format!("{name} is not archived")));
            };
            match &backup.error {
                None if backup.archived_revision >= revision => Ok(backup),
                None => Err(CopyError::Transient(format!(
                    "revision {revision} of {name} is not archived yet (see --archive-timeout)"
                ))),
                Some(error) => Err(CopyError::Transient(format!("archiving of {name} fails: {error}"))),
            }
        })?)
    }

    /// Checks that every replica has room for `stored` more bytes in the store, and `journal` in the journal.
    pub(super) fn check_capacity(&self, stored: u64, journal: u64) -> Result<()> {
        let status = self.read_status()?;
        let total = status.store_bytes + stored;
        // Above the limit, the next write of a client would raise the alarm in the middle of the rollback.
        if let Some(limit) = status.size_limit.filter(|limit| *limit < total) {
            let (total, limit) = (ByteSize(total), ByteSize(limit));
            bail!(
                "the store would have {total}, and its size limit is {limit}: raise it with \
                 synod keyspace limit {} --size-limit SIZE",
                self.name()
            );
        }
        Ok(self.read_limits()?.capacity.check(journal + stored, total)?)
    }

    /// Rolls back the first keys of `page`, in the rollback with this number and source. Without them, it is a dry run.
    pub(super) fn send_keys(&mut self, page: &PrefixPage, id: Option<(u64, u64)>) -> Result<PrefixChanges> {
        let call = calls::roll_back_keys(&PrefixRequest::of(page, id), RetryPolicy::For(STEP_RETRY_TIMEOUT));
        Ok(self.sender.call(&call)?)
    }

    /// Proposes one step of the rollback with this number and source.
    pub(super) fn send(&mut self, (number, source): (u64, u64), step: RollbackStep) -> Result<RollbackProgress> {
        let progress = self
            .post(&RollbackRequest::of(&RollbackCommand { number, source, step }))?
            .progress;
        if progress.number != number {
            bail!("another rollback of {} has begun meanwhile", self.sender.name);
        }
        Ok(progress)
    }

    /// Sends the pages that the rollback lacks, and returns the number of all pages.
    pub(super) fn stage(&mut self, progress: &RollbackProgress, steps: &RestoreSteps) -> Result<u64> {
        let bar = progress_bar("{bar:24} {human_pos} of {human_len} keys");
        bar.set_length(steps.inventory.versions);
        let mut index = 0;
        let staged = steps.for_each_remaining(&mut |step| -> Result<()> {
            let mut page = RollbackPage::default();
            match step {
                CopyStep::Leases(leases) => page.leases = leases,
                CopyStep::Page { versions, .. } => page.versions = versions,
                _ => return Ok(()),
            }
            bar.inc(page.versions.len() as u64);
            if index >= progress.pages {
                self.send((progress.number, progress.source), RollbackStep::Stage { index, page })?;
            }
            index += 1;
            Ok(())
        });
        bar.finish_and_clear();
        staged.map(|()| index)
    }

    fn post(&mut self, request: &RollbackRequest) -> Result<RollbackStatus> {
        let call = calls::propose_rollback_step(request, RetryPolicy::For(STEP_RETRY_TIMEOUT));
        Ok(self.sender.call(&call)?)
    }
}
