//! Coordinates concurrent commands. Only the newest one replicates; the others stand by, and resume when it stops.

use std::sync::Mutex;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use status::KeyspaceStatus;
use storage::machine::{CopyProgress, MirrorRejection, MirrorOrigin};

use super::follower::{CHECK, Follower};
use super::report::{Report, line};
use super::switch::Opened;
use super::{Aim, Move};
use crate::copy::{Trouble, terms};
use crate::keyspace::seen_by;

/// How long the active command may be silent before a standby takes over.
const ABSENCE: Duration = Duration::from_secs(12);

impl Move<'_> {
    /// Replicates until the keyspace is open. Returns the summary of the switch if this command performed it.
    pub(super) fn pursue(&self, follower: &mut Follower<'_>) -> Result<Option<Opened>, Trouble> {
        let (aim, clients) = (self.arguments.aim(), Mutex::new(self.clients()));
        let origin = self.origin();
        let (running, ended) = sync_channel::<()>(0);
        let pursued = std::thread::scope(|scope| {
            let (_running, clients) = (running, &clients);
            scope.spawn(move || {
                while ended.recv_timeout(CHECK) == Err(RecvTimeoutError::Timeout) {
                    let now = self.clients();
                    clients.lock().expect("no thread panics with the lock").clone_from(&now);
                }
            });
            let mut report = Report::new(aim, clients);
            follower.claim(&origin)?;
            match aim {
                Aim::Switch => follower.switch(&mut report).map(Some),
                Aim::Trial => follower.open_trial(&mut report).map(|()| None),
                Aim::Follow | Aim::GiveUp => self.follow(follower, &origin, &mut report).map(|()| None),
            }
        });
        match pursued {
            Err(Trouble::Refused(MirrorRejection::Open)) => Ok(None),
            pursued => pursued,
        }
    }

    /// Replicates, or stands by while another command does. Returns `Ok` only if standard output is closed, as by `head`.
    fn follow(&self, follower: &mut Follower<'_>, origin: &MirrorOrigin, report: &mut Report<'_>) -> Result<(), Trouble> {
        let mut looked = Instant::now();
        while !base::output::is_stdout_closed() {
            let mut ticked = follower.tick();
            if let Err(Trouble::Refused(MirrorRejection::OtherTurn)) = ticked {
                report.end();
                println!(
                    "{}",
                    line(
                        "copy",
                        "another command has taken over; this one resumes if that one stops"
                    )
                );
                ticked = self
                    .stand_by(&follower.sender.endpoints)
                    .and_then(|()| follower.claim(origin));
            }
            if follower.trouble.is_some() && looked.elapsed() > CHECK {
                looked = Instant::now();
                ticked = ticked.and_then(|()| self.check_present());
            }
            match ticked {
                Ok(()) | Err(Trouble::Passing(_)) => report.show(follower),
                Err(trouble) => return Err(trouble),
            }
        }
        Ok(())
    }

    /// Waits until the mirror has not changed for [`ABSENCE`].
    fn stand_by(&self, endpoints: &[String]) -> Result<(), Trouble> {
        let (mut last, mut changed) = (None, Instant::now());
        while changed.elapsed() < ABSENCE {
            let Ok(terms) = terms(endpoints, self.arguments.timeout()) else {
                self.check_present()?;
                std::thread::sleep(CHECK);
                continue;
            };
            match terms.copied {
                Some(copied) if copied.open => return Err(Trouble::Refused(MirrorRejection::Open)),
                Some(CopyProgress {
                    mirror: Some(mirror), ..
                }) if mirror.abandoned => {
                    return Err(Trouble::Refused(MirrorRejection::Abandoned));
                }
                copied if copied != last => (last, changed) = (copied, Instant::now()),
                _ => {}
            }
            std::thread::sleep(CHECK / 6);
        }
        Ok(())
    }

    /// Fails if a node reports that the keyspace is deleted.
    fn check_present(&self) -> Result<(), Trouble> {
        let mut lists = self
            .live
            .nodes
            .iter()
            .filter_map(|(node, _)| seen_by(node, self.arguments.timeout()).ok());
        // A node that has just started knows only `default`, and no leader.
        let Some(all) = lists.find(|all| all.first().is_some_and(KeyspaceStatus::has_working_leader)) else {
            return Ok(());
        };
        if all.iter().any(|one| one.name == self.name && one.deleted.is_none()) {
            return Ok(());
        }
        Err(Trouble::Final(format!(
            "{} was deleted, so the migration has ended",
            self.name
        )))
    }
}
