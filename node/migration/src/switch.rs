//! Opens the keyspace to clients. A cutover (`--switch`) fences the old etcd first, and follows the order that
//! [`SwitchStep`] defines. A trial leaves the old etcd running unchanged.

use std::time::{Duration, Instant};

use client::admin::RETRY_DELAY;
use client::admin::import::{CopyError, retry_until};
use proto::etcdserverpb::AlarmType;
use storage::machine::{CopyTotals, MirrorRejection, MirrorStep, SwitchOutcome, SwitchStep};

use super::error::retry;
use super::fence::FENCE_ALARMS;
use super::preparation::{AuthImportSteps, CutoverPreparation, FENCE_TIMEOUT_FACTOR, PREPARE_TIMEOUT};
use super::replicator::{CHECK_INTERVAL, Replicator};
use super::report::ProgressPublisher;

/// The maximum encoded size of a lease in a step.
const MAX_LEASE_BYTES: usize = 20;

/// The result of a successful cutover.
#[derive(Default)]
pub(super) struct CutoverSummary {
    /// How long neither store accepted writes.
    pub(super) paused: Duration,
    /// The shortest lease TTL, in seconds.
    pub(super) shortest_lease: Option<i64>,
}

impl Replicator<'_> {
    /// Performs the cutover: fences the old etcd and opens the keyspace. After an error, the old etcd accepts writes
    /// again unless the error message says otherwise.
    pub(super) fn switch(&mut self, report: &mut ProgressPublisher<'_>) -> Result<CutoverSummary, CopyError> {
        let mut prepared = self.prepare(report)?;
        // Ignore SIGHUP, so that closing the terminal does not leave the old etcd fenced.
        let _ = signal_hook::flag::register(signal_hook::consts::SIGHUP, std::sync::Arc::default());
        report.display.clear();
        self.timeout = CHECK_INTERVAL.max(prepared.call_timeout);
        let usual_timeout = self.etcd.timeout();
        self.etcd.set_timeout(prepared.call_timeout);
        let (started_at, turn) = (Instant::now(), self.mirror.turn);
        let (deadline, mut open) = (
            started_at + FENCE_TIMEOUT_FACTOR * prepared.call_timeout,
            MirrorStep::Report,
        );
        let (mut next, mut failure, mut reported) = (SwitchStep::Fence, None, None);
        loop {
            if !matches!(next, SwitchStep::Fence | SwitchStep::Drain) {
                self.etcd.set_timeout(usual_timeout);
            }
            let result = match next {
                SwitchStep::Fence => self.fence(turn, &prepared.members, deadline),
                SwitchStep::Drain => self.drain(&mut prepared, deadline).map(|step| open = step),
                SwitchStep::Open => retry_until(deadline, || self.send(open.clone())),
                SwitchStep::Void => self.invalidate_turn(turn),
                SwitchStep::Lift => self.lift_fence(turn),
                SwitchStep::Opened => {
                    return Ok(CutoverSummary {
                        paused: started_at.elapsed(),
                        shortest_lease: prepared.lease_ttls.values().min().copied(),
                    });
                }
                SwitchStep::Undone => return Err(cancelled_error(failure)),
            };
            let (step, outcome) = (next, outcome(&result));
            next = step.after(outcome);
            match result {
                Err(CopyError::Fatal(reason)) if next == step => return Err(still_fenced_error(&reason)),
                Err(error) if next == step => {
                    if reported.replace(step) != Some(step) {
                        self.reporter.note(&format!(
                            "the old etcd may be blocked, retrying until that is resolved: {error}"
                        ));
                    }
                    std::thread::sleep(RETRY_DELAY);
                }
                Err(error) => _ = failure.get_or_insert(error),
                Ok(()) if step == SwitchStep::Fence => self.reporter.on_fenced(),
                Ok(()) => {}
            }
        }
    }

    /// Opens the keyspace for a trial, at a recent revision of the old etcd.
    pub(super) fn open_trial(&mut self, report: &mut ProgressPublisher<'_>) -> Result<(), CopyError> {
        let mut prepared = self.prepare(report)?;
        // List the leases both before and after catching up. Every lease that has a key at the mirror's revision is
        // then in one of the two lists, unless the lease was very short-lived.
        let mut leases = self.etcd.leases()?;
        self.catch_up(self.etcd.revision()?, Instant::now() + PREPARE_TIMEOUT)?;
        leases.extend(self.etcd.leases()?);
        leases.sort_unstable();
        leases.dedup();
        let inventory = self.send_leases(&mut prepared, &leases, Instant::now() + PREPARE_TIMEOUT)?;
        let (at, versions) = (self.revision, self.mirror.keys);
        let inventory = CopyTotals { versions, ..inventory };
        self.send(MirrorStep::Open { at, inventory })
    }

    /// Prepares a cutover or trial. Replicates until a fresh scan has found no differences, imports the users and
    /// roles, and waits until the mirror has caught up.
    fn prepare(&mut self, report: &mut ProgressPublisher<'_>) -> Result<CutoverPreparation, CopyError> {
        self.rounds.hurry();
        self.replicate_until(report, Replicator::is_compared)?;
        let (etcd, leased, largest) = (self.etcd, self.rounds.leased.clone(), self.max_request_bytes);
        let reporter = self.reporter;
        let prepared = std::thread::scope(|scope| {
            let reading = scope.spawn(|| CutoverPreparation::read(etcd, reporter, &leased, largest));
            self.replicate_until(report, |_| reading.is_finished())?;
            reading.join().expect("the reader thread does not panic")
        })?;
        self.send_accounts(&prepared.accounts)?;
        let in_step = prepared.call_timeout;
        self.watch_timeout = in_step;
        let deadline = Instant::now() + PREPARE_TIMEOUT;
        while Instant::now() < deadline {
            self.replicate_until(report, |follower| follower.mirror.equal.is_some())?;
            let revision = retry(deadline, || etcd.revision())?;
            if self.catch_up(revision, Instant::now() + in_step)? && self.mirror.equal.is_some() {
                return Ok(prepared);
            }
        }
        Err(CopyError::Transient(format!(
            "the copy stays more than {in_step:.0?} behind: switch when the old etcd has fewer writes, or raise --timeout"
        )))
    }

    pub(super) fn send_accounts(&mut self, accounts: &AuthImportSteps) -> Result<(), CopyError> {
        let mut steps = accounts.steps.iter();
        steps.try_for_each(|step| retry_until(Instant::now() + PREPARE_TIMEOUT, || self.send(step.clone())))
    }

    fn replicate_until(
        &mut self,
        report: &mut ProgressPublisher<'_>,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<(), CopyError> {
        while !is_done(self) {
            self.tick()?;
            report.show(self);
            if let Some((reason, _)) = self
                .last_error
                .as_ref()
                .filter(|(_, since)| since.elapsed() > PREPARE_TIMEOUT)
            {
                return Err(CopyError::Transient(reason.clone()));
            }
        }
        Ok(())
    }

    /// Raises the fence. The fence counts as confirmed only once the old etcd has rejected a write (B11).
    fn fence(&self, turn: u64, members: &[usize], deadline: Instant) -> Result<(), CopyError> {
        for alarm in FENCE_ALARMS {
            retry(deadline, || self.etcd.raise(alarm, turn, members))?;
        }
        if retry(deadline, || self.etcd.refuses_writes())? {
            return Ok(());
        }
        let reason = "the old etcd does not enforce the alarm CORRUPT, because another alarm has changed meanwhile";
        Err(CopyError::Transient(reason.to_owned()))
    }

    /// Brings the mirror to the final revision of the fenced etcd, and returns the `Open` step to propose next.
    fn drain(&mut self, prepared: &mut CutoverPreparation, deadline: Instant) -> Result<MirrorStep, CopyError> {
        let etcd = self.etcd;
        let last = retry(deadline, || etcd.summary())?;
        let alarms = retry(deadline, || etcd.alarms())?;
        if let Some(alarm) = alarms
            .of(AlarmType::Corrupt)
            .find(|alarm| !self.mirror.has_fence(*alarm))
        {
            return Err(CopyError::Fatal(foreign_alarm_error(alarm)));
        }
        if !FENCE_ALARMS
            .iter()
            .all(|kind| alarms.of(*kind).any(|alarm| alarm == self.mirror.turn))
        {
            return Err(CopyError::Transient(
                "somebody has disarmed an alarm of the switch".to_owned(),
            ));
        }
        // The fence does not stop changes to users and roles.
        if !retry(deadline, || prepared.stamp.is_current(etcd))? {
            return Err(CopyError::Transient(
                "the old etcd's users or roles have just changed".to_owned(),
            ));
        }
        let is_level = self.catch_up(last.revision, deadline)?;
        let inventory = self.send_leases(prepared, &last.leases, deadline)?;
        if !is_level || Instant::now() > deadline {
            let why = self
                .last_error
                .take()
                .map_or(String::new(), |(reason, _)| format!(" ({reason})"));
            let limit = FENCE_TIMEOUT_FACTOR * prepared.call_timeout;
            return Err(CopyError::Transient(format!(
                "the copy was not complete within {limit:.0?}{why}"
            )));
        }
        let (at, versions) = (last.revision, last.keys);
        let inventory = CopyTotals { versions, ..inventory };
        Ok(MirrorStep::Open { at, inventory })
    }

    /// Sends the leases `ids` to the mirror. Returns the totals that the mirror must have afterwards; the caller fills
    /// in the number of keys.
    fn send_leases(
        &mut self,
        prepared: &mut CutoverPreparation,
        ids: &[i64],
        deadline: Instant,
    ) -> Result<CopyTotals, CopyError> {
        let times = &mut prepared.lease_ttls;
        let new: Vec<i64> = ids.iter().copied().filter(|id| !times.contains_key(id)).collect();
        times.extend(retry(deadline, || self.etcd.lease_ttls(&new))?);
        *times = ids.iter().map(|id| (*id, times[id].max(1))).collect();
        let leases: Vec<_> = times.iter().map(|(id, ttl)| (*id, *ttl)).collect();
        self.send_lease_times(&leases, deadline)?;
        Ok(CopyTotals {
            leases: leases.len() as u64,
            ..prepared.accounts.inventory
        })
    }

    /// Sends leases, each given as its ID and its granted TTL in seconds.
    pub(super) fn send_lease_times(&mut self, leases: &[(i64, i64)], deadline: Instant) -> Result<(), CopyError> {
        let mut steps = leases.chunks(self.step_bytes() / MAX_LEASE_BYTES);
        steps.try_for_each(|leases| retry_until(deadline, || self.send(MirrorStep::Leases(leases.to_vec()))))
    }

    fn invalidate_turn(&mut self, turn: u64) -> Result<(), CopyError> {
        self.mirror.turn = turn;
        self.send(MirrorStep::Claim(self.mirror.origin.clone()))
    }

    /// Lifts the fence, and checks again later, because a slow member may still apply the request that raised it.
    fn lift_fence(&self, turn: u64) -> Result<(), CopyError> {
        let is_own = |alarm| alarm == turn || self.mirror.has_fence(alarm) && alarm < turn;
        self.etcd.disarm(is_own)?;
        std::thread::sleep(self.watch_timeout);
        if self.etcd.alarms()?.has(is_own) {
            return Err(CopyError::Transient(
                "a slow member has raised the alarms again".to_owned(),
            ));
        }
        Ok(())
    }
}

fn outcome(result: &Result<(), CopyError>) -> SwitchOutcome {
    match result {
        Ok(()) => SwitchOutcome::Done,
        Err(CopyError::Rejected(objection)) => SwitchOutcome::Refused(*objection),
        Err(CopyError::Transient(_) | CopyError::Fatal(_)) => SwitchOutcome::Unknown,
    }
}

fn cancelled_error(failure: Option<CopyError>) -> CopyError {
    let reason = match failure.expect("a switch is undone only after a failure") {
        CopyError::Rejected(MirrorRejection::Incomplete) => {
            "the copy has other keys or leases than the old etcd".to_owned()
        }
        error => error.to_string(),
    };
    CopyError::Fatal(format!(
        "the switch is cancelled, and etcd is unblocked: {reason}. Nothing is lost: repeat the command"
    ))
}

fn still_fenced_error(reason: &str) -> CopyError {
    CopyError::Fatal(format!(
        "{reason}. The old etcd is still blocked, and accepts no writes: fix the cause, and repeat the command with --switch or --abort"
    ))
}

pub(super) fn foreign_alarm_error(id: u64) -> String {
    format!(
        "the old etcd has the alarm CORRUPT for the member {id:x}, which is not from a switch to this keyspace. If it was migrated into another keyspace, \
         use that one. Otherwise find out why, and clear the alarm with `etcdctl alarm disarm`"
    )
}
