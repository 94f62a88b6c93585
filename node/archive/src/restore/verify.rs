//! Checks every object of a history, and replays its newest state.

use std::path::Path;

use super::plan::Plan;
use super::{ArchiveReader, ArchivedSettings, Progress, RestoreError, Target};
use crate::{BucketErrorKind, History, Timeline};

/// The result of [`ArchiveReader::verify`].
#[derive(Debug)]
pub struct Verification {
    /// The objects that were checked.
    pub timeline: Timeline,
    /// The revision of the replayed newest state, if it can be restored.
    pub replayed_revision: Option<i64>,
    /// The settings in that state.
    pub settings: Option<ArchivedSettings>,
    /// Each missing or invalid object, and the reason why the newest state cannot be restored.
    pub problems: Vec<RestoreError>,
}

impl ArchiveReader {
    /// Verifies a history. `work_dir` must have space for one copy of the keyspace.
    ///
    /// # Errors
    /// Only if the bucket or `work_dir` cannot be used.
    pub fn verify(
        &self,
        history: &History,
        work_dir: &Path,
        report: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Verification, RestoreError> {
        let timeline = self.block_on(history.timeline())?;
        let mut problems = self.check_objects(history, &timeline, report)?;
        if !problems.is_empty() {
            // Retention may have deleted objects in the meantime.
            let current = self.block_on(history.timeline())?;
            let is_listed = |url: &str| super::without(history, current.clone(), url) != current;
            problems.retain(|problem| problem.unusable_object().is_some_and(is_listed));
        }
        let is_empty = timeline == Timeline::default();
        let replayed = match Plan::new(&timeline, Target::Latest) {
            Some(plan) => self.replay_plan(history, &plan, Target::Latest, work_dir, report),
            None => Err(super::plan::refusal(&timeline, Target::Latest)),
        };
        let settings = replayed.as_ref().ok().map(super::ReplayedState::settings);
        let replayed_revision = match replayed {
            Ok(replayed) if replayed.replay.is_importing() => None,
            Err(RestoreError::Importing) => None,
            Ok(replayed) => Some(replayed.replay.machine.progress().revision.0),
            Err(error @ (RestoreError::Bucket(_) | RestoreError::Local { .. })) => return Err(error),
            // Retention empties the history of a purged keyspace. Only the caller knows whether this one is needed.
            Err(_) if is_empty => None,
            Err(error) => {
                let is_same = |known: &RestoreError| known.unusable_object() == error.unusable_object();
                if !problems.iter().any(is_same) {
                    problems.push(error);
                }
                None
            }
        };
        Ok(Verification {
            timeline,
            replayed_revision,
            settings,
            problems,
        })
    }

    /// Replays the newest state of a history, and returns its settings.
    pub fn latest_settings(&self, history: &History, work_dir: &Path) -> Result<ArchivedSettings, RestoreError> {
        Ok(self.replay(history, Target::Latest, work_dir, &mut |_| {})?.settings())
    }

    /// Checks that a copy of the descriptor is usable, which every restore needs.
    pub fn check_descriptor(&self, history: &History) -> Result<(), RestoreError> {
        self.read_descriptor(history).map(drop)
    }

    /// Reads each base and segment, and returns an error for each that is missing or invalid.
    fn check_objects(
        &self,
        history: &History,
        timeline: &Timeline,
        report: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Vec<RestoreError>, RestoreError> {
        let bases = timeline.bases.iter();
        let bases = bases.map(|base| (base.bytes, self.read_base(history, *base, &mut |_| true).err()));
        let segments = timeline
            .segments
            .iter()
            .zip(self.read_segments(history, &timeline.segments));
        let segments = segments.map(|(stored, segment)| (stored.bytes, segment.err()));
        let (mut problems, mut done, total) = (Vec::new(), 0, timeline.bytes());
        for (bytes, error) in bases.chain(segments) {
            match error {
                // Unlike cold storage, such a failure usually concerns all objects.
                Some(RestoreError::UnreadableObject { cause, .. }) if cause.kind != BucketErrorKind::ColdStorage => {
                    return Err(cause.into());
                }
                Some(error) if error.unusable_object().is_none() => return Err(error),
                error => problems.extend(error),
            }
            done += bytes;
            report(Progress::Checking { done, total });
        }
        Ok(problems)
    }
}
