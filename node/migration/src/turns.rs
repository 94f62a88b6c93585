//! Coordinates concurrent `synod migrate` processes. Only the most recently started one replicates. The others stand
//! by, and resume when it stops.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use client::admin::import::{CopyError, ImportStepSender};
use parking_lot::Mutex;
use status::KeyspaceStatus;
use storage::machine::{CopyProgress, MirrorOrigin, MirrorRejection};

use super::replicator::{CHECK_INTERVAL, Replicator};
use super::report::ProgressPublisher;
use super::switch::CutoverSummary;
use super::{Migration, MigrationMode};

/// How long the active process may leave the mirror unchanged before a standby process takes over.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(12);

impl Migration<'_> {
    /// Replicates until the keyspace is open to clients. Returns the summary of the cutover if this process performed
    /// it.
    pub(super) fn run_until_open(&self, follower: &mut Replicator<'_>) -> Result<Option<CutoverSummary>, CopyError> {
        let (aim, clients) = (self.options.mode, Mutex::new(self.clients()));
        let origin = self.origin();
        let (running, ended) = sync_channel::<()>(0);
        let pursued = std::thread::scope(|scope| {
            let (_running, clients) = (running, &clients);
            scope.spawn(move || {
                while ended.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    let now = self.clients();
                    clients.lock().clone_from(&now);
                }
            });
            let mut report = ProgressPublisher {
                display: self.reporter.start_progress(),
                clients,
            };
            follower.claim(&origin)?;
            match aim {
                MigrationMode::Switch => follower.switch(&mut report).map(Some),
                MigrationMode::Trial => follower.open_trial(&mut report).map(|()| None),
                MigrationMode::Follow | MigrationMode::Abort => {
                    self.follow(follower, &origin, &mut report).map(|()| None)
                }
            }
        });
        match pursued {
            Err(CopyError::Rejected(MirrorRejection::Open)) => Ok(None),
            pursued => pursued,
        }
    }

    /// Replicates indefinitely, and stands by while another process replicates. Returns `Ok` only if the reporter
    /// is closed.
    fn follow(
        &self,
        follower: &mut Replicator<'_>,
        origin: &MirrorOrigin,
        report: &mut ProgressPublisher<'_>,
    ) -> Result<(), CopyError> {
        let mut looked = Instant::now();
        while !self.reporter.is_closed() {
            let mut ticked = follower.tick();
            if let Err(CopyError::Rejected(MirrorRejection::OtherTurn)) = ticked {
                report.display.clear();
                self.reporter.line(
                    "copy",
                    "another command has taken over; this one resumes if that one stops",
                );
                ticked = self.stand_by(&follower.sender).and_then(|()| follower.claim(origin));
            }
            if follower.last_error.is_some() && looked.elapsed() > CHECK_INTERVAL {
                looked = Instant::now();
                ticked = ticked.and_then(|()| self.check_not_deleted());
            }
            match ticked {
                Ok(()) | Err(CopyError::Transient(_)) => report.show(follower),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Waits until the mirror has not changed for [`STANDBY_TIMEOUT`].
    fn stand_by(&self, sender: &ImportStepSender<'_>) -> Result<(), CopyError> {
        let (mut last, mut changed) = (None, Instant::now());
        while changed.elapsed() < STANDBY_TIMEOUT {
            let Ok(terms) = sender.read_info() else {
                self.check_not_deleted()?;
                std::thread::sleep(CHECK_INTERVAL);
                continue;
            };
            match terms.copied {
                Some(copied) if copied.open => return Err(CopyError::Rejected(MirrorRejection::Open)),
                Some(CopyProgress {
                    mirror: Some(mirror), ..
                }) if mirror.abandoned => {
                    return Err(CopyError::Rejected(MirrorRejection::Abandoned));
                }
                copied if copied != last => (last, changed) = (copied, Instant::now()),
                _ => {}
            }
            std::thread::sleep(CHECK_INTERVAL / 6);
        }
        Ok(())
    }

    /// Fails if a node reports that the keyspace is deleted.
    fn check_not_deleted(&self) -> Result<(), CopyError> {
        let mut lists = self
            .live
            .nodes
            .iter()
            .filter_map(|(node, _)| self.admin.list_keyspaces_at(node).ok());
        // Ignore nodes that know no leader. A node that has just started lists only `default`, which would look as if
        // the keyspace had been deleted.
        let Some(all) = lists.find(|all| all.first().is_some_and(KeyspaceStatus::has_working_leader)) else {
            return Ok(());
        };
        if all.iter().any(|one| one.name == self.name && one.deleted.is_none()) {
            return Ok(());
        }
        Err(CopyError::Fatal(format!(
            "{} was deleted, so the migration has ended",
            self.name
        )))
    }
}
