//! Opens a keyspace to clients although the old etcd was permanently lost during the migration.
//!
//! This works within the mirror's normal rules. The command first skips to a revision higher than any that clients may
//! have seen. It then runs two scans that compare the mirror with its own keys instead of etcd's. The first scan makes
//! the history start at the new revision, and the second finds no differences, which the mirror requires before it
//! opens (B10).

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use backup::AuthData;
use client::admin::import::{CopyError, ImportStepSender, STEP_RETRY_TIMEOUT, retry_until};
use client::admin::{RetryPolicy, calls};
use indicatif::HumanCount;
use serde_json::json;
use status::MigrationStatus;
use storage::machine::{CopyProgress, CopyTotals, Mirror, MirrorPage, MirrorRejection, MirrorStep};

use super::checks::CheckResults;
use super::error::EtcdError;
use super::preparation::AuthImportSteps;
use super::replicator::{CHECK_INTERVAL, Replicator};
use super::{Migration, TargetKeyspace};

/// The amount by which the revision is raised. The same amount is recommended for restoring an old backup.
const REVISION_BUMP: i64 = 1_000_000_000;

/// Another `synod migrate` process that can still reach the old etcd reports to the mirror within this time.
const REPLICATOR_REPORT_TIMEOUT: Duration = CHECK_INTERVAL.saturating_mul(2);

/// The advice that is appended to errors about an unavailable old etcd.
pub(super) const FORCE_HINT: &str = "If the old etcd is permanently lost, stop what is left of it; then --switch --accept-risk lost-writes opens the copy as it is";

impl Migration<'_> {
    /// Runs `--switch` when the old etcd is unreachable at all given addresses. `error` describes those failures.
    pub(super) fn open_without_etcd(
        &self,
        target: &impl TargetKeyspace,
        copied: &CopyProgress,
        mirror: &Mirror,
        error: &EtcdError,
    ) -> Result<(), CopyError> {
        let (options, name) = (self.options, self.name);
        if let Some(reason) = self.mismatch(copied, copied.revision) {
            return Err(CopyError::Fatal(reason));
        }
        if mirror.unfilled.is_some() {
            return Err(CopyError::Fatal(format!(
                "{}. {name} never got all keys, so it cannot open without the old etcd: restore a backup with `synod snapshot restore`",
                error.with_advice()
            )));
        }
        self.check_risks(copied, mirror, error)?;
        let accounts = match &options.users_from {
            Some(file) => {
                AuthData::read(file).map_err(|reason| CopyError::Fatal(format!("{}: {reason}", file.display())))?
            }
            None => AuthData::default(),
        };
        let accounts = AuthImportSteps::new(accounts, self.max_request_bytes)?;
        let login = target.check_login(accounts.inventory.auth_enabled);
        login.map_err(|error| CopyError::Fatal(format!("{error:#}")))?;
        let mut findings = CheckResults::default();
        self.check_address(true, &mut findings);
        findings.report(self.reporter)?;

        let mut etcd = self.connect(std::slice::from_ref(&mirror.origin.address))?;
        etcd.cluster = copied.source;
        let mut follower = self.replicator(&etcd)?;
        if !etcd.reachable_members().is_empty() || self.has_other_replicator(&follower.sender, mirror) {
            return Err(CopyError::Fatal(format!(
                "the old etcd is not lost: it answers at {}, or to a command that follows it. Give that address, and switch without --accept-risk lost-writes",
                mirror.origin.address
            )));
        }
        follower.source_revision = mirror.sighting.revision;
        if options.dry_run {
            self.reporter
                .line("next", &format!("run the command without --dry-run to open {name}"));
            return Ok(());
        }
        follower.claim(&self.origin())?;
        let leases = follower.compare_with_itself()?;
        let ttl = i64::try_from(options.lease_ttl.as_secs()).unwrap_or(i64::MAX).max(1);
        let leases: Vec<_> = leases.into_iter().map(|lease| (lease, ttl)).collect();
        follower.send_accounts(&accounts)?;
        follower.send_lease_times(&leases, Instant::now() + STEP_RETRY_TIMEOUT)?;
        let (at, auth_enabled) = (follower.revision, accounts.inventory.auth_enabled);
        let inventory = CopyTotals {
            versions: follower.mirror.keys,
            leases: leases.len() as u64,
            ..accounts.inventory
        };
        match retry_until(Instant::now() + STEP_RETRY_TIMEOUT, || {
            follower.send(MirrorStep::Open { at, inventory })
        }) {
            // `MirrorRejection::Open` means that an earlier attempt succeeded and its response was lost.
            Ok(()) | Err(CopyError::Rejected(MirrorRejection::Open)) => {}
            Err(error) => return Err(error),
        }
        let copy = format!(
            "{name} is open at revision {}, with authentication {}",
            HumanCount(at.cast_unsigned()),
            if auth_enabled { "enabled" } else { "disabled" }
        );
        let next = "never start the old etcd again, because it is not blocked. Remove its addresses from the clients";
        self.reporter
            .line_with("copy", &copy, json!({ "open": true, "revision": at }));
        self.reporter.line("next", next);
        Ok(())
    }

    /// Fails unless the administrator has explicitly accepted each risk.
    fn check_risks(&self, copied: &CopyProgress, mirror: &Mirror, error: &EtcdError) -> Result<(), CopyError> {
        let options = self.options;
        let mut state = format!(
            "{} has revision {}, and last had contact with the old etcd {} ago",
            self.name,
            HumanCount(copied.revision.cast_unsigned()),
            MigrationStatus::age(mirror.sighting.time)
        );
        if mirror.equal.is_none() || mirror.part > 0 {
            state += ". It was being repaired or updated, so earlier changes may be missing, too";
        }
        self.reporter.line("copy", &state);
        let mut risks = Vec::new();
        if !options.accepted.lost_writes {
            risks.push("--accept-risk lost-writes, because later writes are lost");
        }
        if !options.accepted.no_authentication && options.users_from.is_none() {
            risks.push("--users-from with any backup of that etcd, or --accept-risk no-authentication, because the copy has no users");
        }
        if risks.is_empty() {
            return Ok(());
        }
        Err(CopyError::Fatal(format!(
            "{}.\nIf the old etcd is permanently lost, the copy can open as it is. Add:\n  {}",
            error.with_advice(),
            risks.join("\n  ")
        )))
    }

    /// Returns whether another `synod migrate` process can still reach the old etcd, perhaps over another network path.
    fn has_other_replicator(&self, sender: &ImportStepSender<'_>, before: &Mirror) -> bool {
        let started_at = Instant::now();
        // Require a report that is more than a second newer, because the other process may send its last changes
        // shortly after the old etcd has failed.
        while started_at.elapsed() < REPLICATOR_REPORT_TIMEOUT {
            std::thread::sleep(CHECK_INTERVAL / 6);
            let copied = sender.read_info().ok().and_then(|terms| terms.copied);
            if (copied.and_then(|copied| copied.mirror)).is_some_and(|now| now.sighting.time > before.sighting.time + 1)
            {
                return true;
            }
        }
        false
    }
}

impl Replicator<'_> {
    /// Reads a page of the mirror's own keys, starting where its current scan continues.
    fn read_mirror_page(&mut self) -> Result<MirrorPage, CopyError> {
        let retry = RetryPolicy::For(STEP_RETRY_TIMEOUT);
        self.sender
            .call(&calls::read_mirror_page(&self.mirror.round.next, retry))
    }

    /// Proposes a step. If the step has already taken effect, refreshes the mirror's state instead.
    fn send_once(&mut self, step: &MirrorStep) -> Result<(), CopyError> {
        retry_until(Instant::now() + STEP_RETRY_TIMEOUT, || match self.send(step.clone()) {
            Err(CopyError::Rejected(MirrorRejection::Misplaced)) => self.send(MirrorStep::Report),
            sent => sent,
        })
    }

    /// Raises the revision, and scans until a scan finds no differences. Returns the leases that have keys attached.
    fn compare_with_itself(&mut self) -> Result<BTreeSet<i64>, CopyError> {
        let (after, revision) = (self.revision, self.revision.saturating_add(REVISION_BUMP));
        self.send_once(&MirrorStep::Skip { after, revision })?;
        let mut leases = BTreeSet::new();
        while self.mirror.equal.is_none() {
            let page = self.read_mirror_page()?;
            leases.extend(page.leases);
            self.send_once(&MirrorStep::Compare(page.extent, page.fingerprint))?;
        }
        Ok(leases)
    }
}
