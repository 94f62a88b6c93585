//! Point-in-time restore: turns a base and segments into an ordinary backup file.
//!
//! ```text
//! listing ─▶ Plan ─▶ base ─▶ temporary state ◀─ StateMachine ◀─ segments
//!                                  └─▶ backup file ─▶ `synod snapshot restore`
//! ```

mod catalogue;
mod dating;
mod drill;
mod error;
mod objects;
mod plan;
mod previous;
mod replay;
mod verify;

use std::path::Path;
use std::sync::Arc;

use backup::BackupSummary;
use futures_util::{StreamExt, TryStreamExt, stream};
use paxos::Slot;
use quorum::Configuration;
use storage::machine::{AdoptedPlacement, GoalRecord, Keyspaces};
use tempfile::TempDir;
use tokio::runtime::Runtime;

pub use catalogue::Catalogue;
pub use drill::{Comparison, StateHash};
pub use error::RestoreError;
pub use plan::Target;
pub use verify::Verification;

use crate::{Bucket, BucketError, Damage, Descriptor, History, Timeline, Timestamp, temporary};
use plan::Plan;
use replay::Replay;

/// The number of histories that are listed at once.
const PARALLEL_LISTINGS: usize = 8;

/// Reads an archive. Its methods block.
pub struct ArchiveReader {
    bucket: Bucket,
    runtime: Runtime,
    checks_digests: bool,
}

/// What a restore or verification is doing.
#[derive(Copy, Clone, Debug)]
pub enum Progress<'p> {
    /// Objects are read to verify their checksums.
    Checking {
        /// The number of bytes so far.
        done: u64,
        /// The number of all bytes.
        total: u64,
    },
    /// The base is loaded, and the segments are applied.
    Replaying {
        /// The number of bytes so far.
        done: u64,
        /// The number of all bytes.
        total: u64,
    },
    /// The backup file is written, and has this many bytes so far.
    Writing(u64),
    /// An object is unusable, so the restore starts again with others that contain the same slots.
    Avoiding(&'p RestoreError),
}

/// A keyspace that was restored to a file.
#[derive(Clone, Debug)]
pub struct RestoredKeyspace {
    /// The summary of the file.
    pub summary: BackupSummary,
    /// A time at which a node had this state or, for a state between two marks, the time of the earlier mark.
    pub time: Timestamp,
    /// Set if the archive does not know when the entries between `time` and this later time were applied. They changed
    /// no key, but may have changed leases, users or settings before the target.
    pub undated_until: Option<Timestamp>,
    /// The settings that the keyspace had.
    pub settings: ArchivedSettings,
}

/// The settings of a keyspace at the restored point.
#[derive(Clone, Debug)]
pub struct ArchivedSettings {
    /// The home region; empty if the keyspace had none.
    pub home: String,
    /// The members and the quorum system.
    pub configuration: Configuration,
    /// The survival goal from which the quorum system was derived, if there was one.
    pub goal: Option<Arc<GoalRecord>>,
    /// The regions and the backup choice, if the keyspace had a placement.
    pub placement: Option<Arc<AdoptedPlacement>>,
    /// The write limit and the read mode; for `default`, also the catalogue of all other keyspaces.
    pub keyspaces: Arc<Keyspaces>,
    /// Whether clients had to log in.
    pub auth_enabled: bool,
    /// Whether the keyspace required its own client CA.
    pub own_client_ca: bool,
}

/// A state at its target.
struct ReplayedState {
    replay: Replay,
    descriptor: Descriptor,
    undated_until: Option<Timestamp>,
    /// The directory of the state. It is the last field, so that the state is closed before it is removed.
    _dir: TempDir,
}

impl ArchiveReader {
    /// Starts the threads that download from `bucket`.
    pub fn new(bucket: Bucket) -> Result<ArchiveReader, RestoreError> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(2).enable_all().build();
        let runtime = runtime.map_err(RestoreError::Runtime)?;
        Ok(ArchiveReader {
            bucket,
            runtime,
            checks_digests: true,
        })
    }

    /// Makes replays continue where they differ from the uploader's state, for an archive whose uploader had diverged.
    pub fn skip_digest_check(&mut self) {
        self.checks_digests = false;
    }

    /// Returns the bucket.
    #[must_use]
    pub fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    /// Runs a request to the bucket.
    pub fn block_on<F: Future>(&self, request: F) -> F::Output {
        self.runtime.block_on(request)
    }

    /// Lists the histories of all clusters.
    pub fn histories(&self) -> Result<Vec<History>, BucketError> {
        self.block_on(History::list(&self.bucket))
    }

    /// Lists the objects of each history, without those that are recorded as damaged.
    pub fn timelines(&self, histories: &[History]) -> Result<Vec<Timeline>, BucketError> {
        let listings = stream::iter(histories.iter().map(|history| async move {
            let mut timeline = history.timeline().await?;
            Damage::exclude(history, &mut timeline).await?;
            Ok(timeline)
        }));
        self.block_on(listings.buffered(PARALLEL_LISTINGS).try_collect())
    }

    /// Writes the state at `target` to the backup file `to`, which must not exist. The file appears only once it is
    /// complete and verified. Its directory needs space for a temporary copy of the state, too.
    pub fn restore(
        &self,
        history: &History,
        target: Target,
        to: &Path,
        report: &mut dyn FnMut(Progress<'_>),
    ) -> Result<RestoredKeyspace, RestoreError> {
        let work_dir = to.parent().filter(|dir| *dir != Path::new(""));
        temporary::register_file(to.with_added_extension("part"));
        let mut found = None;
        let summary = backup::save_from(to, |write| {
            let replayed = self.replay_with_previous(history, target, work_dir.unwrap_or(Path::new(".")), report)?;
            if replayed.replay.is_importing() {
                return Err(RestoreError::Importing);
            }
            let mut written = 0;
            replayed.replay.export(&mut |bytes| {
                written += bytes.len() as u64;
                report(Progress::Writing(written));
                write(bytes)
            })?;
            found = Some((replayed.replay.point.time, replayed.undated_until, replayed.settings()));
            Ok(())
        })?;
        let (time, undated_until, settings) = found.expect("the file was written");
        Ok(RestoredKeyspace {
            summary,
            time,
            undated_until,
            settings,
        })
    }

    /// Fails as a restore would if no window contains `target`. Downloads no base or segment.
    pub fn check_target(&self, history: &History, target: Target) -> Result<(), RestoreError> {
        self.plan(history, target).map(drop)
    }

    /// Returns the plan for `target`, and the listing that it was made from.
    fn plan(&self, history: &History, target: Target) -> Result<(Plan, Timeline), RestoreError> {
        let bases = self.block_on(history.bases())?;
        let after = target.base(&bases).or(bases.first().copied());
        let segments = self.block_on(history.segments_after(after.map_or(Slot::ZERO, |base| base.name.slot)))?;
        let recent = Timeline::new(bases, segments);
        if let Some(plan) = Plan::new(&recent, target) {
            return Ok((plan, recent));
        }
        // A refusal needs the complete listing, by which time the archive may have reached the target.
        let complete = self.block_on(history.timeline())?;
        if let Some(plan) = Plan::new(&complete, target) {
            return Ok((plan, complete));
        }
        let refusal = plan::refusal(&complete, target);
        if let (Target::Time(_), RestoreError::AfterEnd { end, .. }) = (target, &refusal) {
            // Callers take the end of an idle keyspace for its state at any later time.
            self.check_clock(history, *end, *end)?;
        }
        Err(refusal)
    }

    /// Replays up to `target`. If an object is unusable, tries others that contain the same slots.
    fn replay(
        &self,
        history: &History,
        mut target: Target,
        work_dir: &Path,
        report: &mut dyn FnMut(Progress<'_>),
    ) -> Result<ReplayedState, RestoreError> {
        let (mut plan, mut recent) = self.plan(history, target)?;
        if target == Target::Latest {
            // Another attempt must not end earlier.
            target = Target::Slot(plan.last_slot());
        }
        let (mut usable, mut first_unreadable) = (None, None);
        loop {
            let error = match self.replay_plan(history, &plan, target, work_dir, report) {
                Ok(replayed) => return Ok(replayed),
                Err(error) => error,
            };
            if matches!(error, RestoreError::Decrypt { .. }) {
                // After a change of the keys, a later base may have the very revision that is wanted.
                recent
                    .bases
                    .retain(|base| base.name > plan.base.name && target == Target::Revision(base.name.revision));
                if let Some(later) = Plan::new(&recent, target) {
                    report(Progress::Avoiding(&error));
                    plan = later;
                    continue;
                }
            }
            let Some(url) = error.avoidable_object() else {
                return Err(error);
            };
            let listed = usable.map_or_else(|| self.block_on(history.timeline()), Ok)?;
            let timeline = without(history, listed, url);
            match Plan::new(&timeline, target) {
                Some(other) if other != plan => plan = other,
                // The first plan needs the fewest objects to be retrieved.
                _ => return Err(first_unreadable.unwrap_or(error)),
            }
            report(Progress::Avoiding(&error));
            if matches!(error, RestoreError::UnreadableObject { .. }) {
                first_unreadable.get_or_insert(error);
            }
            usable = Some(timeline);
        }
    }

    fn replay_plan(
        &self,
        history: &History,
        plan: &Plan,
        target: Target,
        work_dir: &Path,
        report: &mut dyn FnMut(Progress<'_>),
    ) -> Result<ReplayedState, RestoreError> {
        let descriptor = self.read_descriptor(history)?;
        let (last, undated_until) = match target {
            Target::Latest => (plan.last_slot(), None),
            Target::Revision(_) => (Slot(u64::MAX), None),
            Target::Slot(slot) => (slot, None),
            Target::Time(time) => self.find_time(history, plan, time)?,
        };
        let dir = private_directory(work_dir).map_err(RestoreError::local(work_dir))?;
        let (mut done, total) = (0, plan.bytes());
        let mut advance = |bytes| {
            done += bytes;
            report(Progress::Replaying { done, total });
        };
        let mut replay = Replay::load(self, history, &descriptor, plan.base, dir.path(), &mut advance)?;
        if let Target::Revision(revision) = target {
            replay.stop_at_revision(revision);
        }
        replay.apply(self, history, plan, last, &mut advance)?;
        match (target, replay.machine.progress().revision.0) {
            (Target::Revision(_), _) if replay.is_importing() => Err(RestoreError::Importing),
            (Target::Revision(wanted), reached) if replay.machine.progress().compacted > wanted => {
                Err(RestoreError::SkippedRevision { wanted, reached })
            }
            (Target::Revision(wanted), imported) if imported > wanted => {
                Err(RestoreError::BeforeImport { wanted, imported })
            }
            (Target::Revision(wanted), reached) if reached < wanted => {
                Err(plan::refusal(&self.block_on(history.timeline())?, target))
            }
            _ => Ok(ReplayedState {
                replay,
                descriptor,
                undated_until,
                _dir: dir,
            }),
        }
    }
}

impl ReplayedState {
    fn settings(&self) -> ArchivedSettings {
        let (machine, descriptor) = (&self.replay.machine, &self.descriptor);
        let keyspaces = machine.reader().keyspaces();
        let changed = machine.configurations().map(|configurations| configurations.newest());
        let home = if keyspaces.home.is_empty() {
            &descriptor.home
        } else {
            &keyspaces.home
        };
        ArchivedSettings {
            home: home.clone(),
            configuration: changed.unwrap_or(&descriptor.genesis).clone(),
            goal: machine.reader().goal(),
            placement: machine.reader().placement(),
            keyspaces,
            auth_enabled: machine.reader().auth().enabled,
            own_client_ca: machine.reader().policy().client_ca.is_required(),
        }
    }
}

/// Removes the object with this URL from a listing.
fn without(history: &History, mut timeline: Timeline, url: &str) -> Timeline {
    let is_other = |key: String| history.bucket().location_of(&key) != url;
    timeline.bases.retain(|base| is_other(history.base_key(base.name)));
    timeline
        .segments
        .retain(|segment| is_other(history.segment_key(segment.name)));
    timeline
}

/// Creates a temporary directory in `parent` that only its owner can read.
pub fn private_directory(parent: &Path) -> std::io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    temporary::register_directory(|| builder.prefix("synod-restore-").tempdir_in(parent))
}
