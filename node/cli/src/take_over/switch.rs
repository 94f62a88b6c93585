//! Opens the keyspace: behind a fence in the order that [`Switch`] gives, or beside the old etcd for a trial.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use archive::Accounts;
use storage::machine::{Inventory, MirrorStep, Objection, Outcome, Switch};

use super::etcd::{Etcd, Stamp};
use super::follower::{CHECK, Follower};
use super::report::Report;
use crate::copy::{PAUSE, Trouble, until};

/// For how long the old etcd stays fenced, at most, before `Open` is proposed.
const FENCED: Duration = Duration::from_secs(5);

/// The switch begins only if the mirror gets the old etcd's newest revision in this time.
const IN_STEP: Duration = Duration::from_secs(1);

/// For how long a switch waits for both sides before it begins.
const WAIT: Duration = Duration::from_secs(30);

/// Bytes of a lease in a step, at most; and the number of users or roles in one.
const LEASE_BYTES: usize = 20;
const ACCOUNTS: usize = 16;

/// What no watch tells, as far as it is read before the fence.
struct Prepared {
    stamp: Stamp,
    accounts: Accounts,
    /// The granted seconds of leases.
    times: BTreeMap<i64, i64>,
    /// The members that answer.
    members: Vec<usize>,
}

/// A keyspace was opened.
#[derive(Default)]
pub(super) struct Opened {
    /// For how long no store took writes.
    pub(super) paused: Duration,
    /// In seconds.
    pub(super) shortest_lease: Option<i64>,
}

impl Follower<'_> {
    /// Opens the keyspace in place of the old etcd. After an error the old etcd takes writes, unless the error says otherwise.
    pub(super) fn switch(&mut self, report: &mut Report<'_>) -> Result<Opened, Trouble> {
        let mut prepared = self.prepare(report)?;
        // A terminal that closes must not leave the fence up.
        let _ = signal_hook::flag::register(signal_hook::consts::SIGHUP, std::sync::Arc::default());
        report.end();
        self.timeout = CHECK;
        let (begun, turn) = (Instant::now(), self.mirror.turn);
        let (deadline, mut open) = (begun + FENCED, MirrorStep::Report);
        let (mut next, mut failure, mut told) = (Switch::Fence, None, None);
        loop {
            let result = match next {
                Switch::Fence => until(deadline, || self.etcd.raise(turn, &prepared.members)),
                Switch::Drain => self.drain(&mut prepared, deadline).map(|step| open = step),
                Switch::Open => until(deadline, || self.send(open.clone())),
                Switch::Void => self.void(turn),
                Switch::Lift => self.lift(turn),
                Switch::Opened => return Ok(prepared.opened(begun)),
                Switch::Undone => return Err(undone(failure)),
            };
            let (step, outcome) = (next, outcome(&result));
            next = step.after(outcome);
            match result {
                Err(Trouble::Final(reason)) if next == step => return Err(stuck(&reason)),
                Err(trouble) if next == step => {
                    if told.replace(step) != Some(step) {
                        eprintln!("the old etcd may be fenced, and the command keeps trying to end that: {trouble}");
                    }
                    std::thread::sleep(PAUSE);
                }
                Err(trouble) => _ = failure.get_or_insert(trouble),
                Ok(()) if step == Switch::Fence => println!("the old etcd is fenced"),
                Ok(()) => {}
            }
        }
    }

    /// Opens the keyspace at a revision that the old etcd has just had.
    pub(super) fn open_trial(&mut self, report: &mut Report<'_>) -> Result<(), Trouble> {
        let mut prepared = self.prepare(report)?;
        // A key's lease is in the list from before its revision or in that from after, unless it has lived for a moment only.
        let mut leases = self.etcd.leases()?;
        self.catch_up(self.etcd.revision()?, Instant::now() + WAIT)?;
        leases.extend(self.etcd.leases()?);
        leases.sort_unstable();
        leases.dedup();
        let inventory = self.send_leases(&mut prepared, &leases, Instant::now() + WAIT)?;
        let (at, versions) = (self.revision, self.mirror.keys);
        let inventory = Inventory { versions, ..inventory };
        self.send(MirrorStep::Open { at, inventory })
    }

    /// Follows until all keys were equal once more, the mirror has the users, and it is in step.
    fn prepare(&mut self, report: &mut Report<'_>) -> Result<Prepared, Trouble> {
        self.rounds.hurry();
        self.follow_until(report, Follower::is_compared)?;
        let etcd = self.etcd;
        let prepared = std::thread::scope(|scope| {
            let reading = scope.spawn(|| Prepared::read(etcd));
            self.follow_until(report, |_| reading.is_finished())?;
            reading.join().expect("it does not panic")
        })?;
        let Accounts { users, roles, .. } = &prepared.accounts;
        let users = users.chunks(ACCOUNTS).map(|users| (users.to_vec(), Vec::new()));
        for (users, roles) in users.chain(roles.chunks(ACCOUNTS).map(|roles| (Vec::new(), roles.to_vec()))) {
            let step = MirrorStep::Users { users, roles };
            until(Instant::now() + WAIT, || self.send(step.clone()))?;
        }
        let deadline = Instant::now() + WAIT;
        while Instant::now() < deadline {
            self.follow_until(report, |follower| follower.mirror.equal.is_some())?;
            let revision = until(deadline, || etcd.revision())?;
            if self.catch_up(revision, Instant::now() + IN_STEP)? && self.mirror.equal.is_some() {
                return Ok(prepared);
            }
        }
        let reason = "the copy stays more than a second behind: switch when the old etcd has fewer writes";
        Err(Trouble::Passing(reason.to_owned()))
    }

    fn follow_until(&mut self, report: &mut Report<'_>, is_done: impl Fn(&Self) -> bool) -> Result<(), Trouble> {
        while !is_done(self) {
            self.tick()?;
            report.show(self);
            if let Some((reason, _)) = self.trouble.as_ref().filter(|(_, since)| since.elapsed() > WAIT) {
                return Err(Trouble::Passing(reason.clone()));
            }
        }
        Ok(())
    }

    /// Behind the fence: brings the mirror to the old etcd's end; returns its `Open`.
    fn drain(&mut self, prepared: &mut Prepared, deadline: Instant) -> Result<MirrorStep, Trouble> {
        let etcd = self.etcd;
        let last = until(deadline, || etcd.last())?;
        let alarms = until(deadline, || etcd.alarms())?.corrupt;
        if let Some(alarm) = alarms.iter().find(|alarm| !self.mirror.has_fence(**alarm)) {
            return Err(Trouble::Final(foreign_alarm(*alarm)));
        }
        // The fence does not stop changes of users.
        if until(deadline, || etcd.stamp())? != prepared.stamp {
            return Err(Trouble::Passing(
                "the old etcd's users or roles have just changed".to_owned(),
            ));
        }
        let is_level = self.catch_up(last.revision, deadline)?;
        let inventory = self.send_leases(prepared, &last.leases, deadline)?;
        if !is_level || Instant::now() > deadline {
            let why = self
                .trouble
                .take()
                .map_or(String::new(), |(reason, _)| format!(" ({reason})"));
            return Err(Trouble::Passing(format!(
                "the copy was not complete within {FENCED:?}{why}"
            )));
        }
        let (at, versions) = (last.revision, last.keys);
        let inventory = Inventory { versions, ..inventory };
        Ok(MirrorStep::Open { at, inventory })
    }

    /// Returns what the mirror must have then, besides its keys.
    fn send_leases(&mut self, prepared: &mut Prepared, ids: &[i64], deadline: Instant) -> Result<Inventory, Trouble> {
        let times = &mut prepared.times;
        let new: Vec<i64> = ids.iter().copied().filter(|id| !times.contains_key(id)).collect();
        times.extend(until(deadline, || self.etcd.times(&new))?);
        *times = ids.iter().map(|id| (*id, times[id].max(1))).collect();
        let leases: Vec<_> = times.iter().map(|(id, ttl)| (*id, *ttl)).collect();
        for leases in leases.chunks(self.step_bytes() / LEASE_BYTES) {
            until(deadline, || self.send(MirrorStep::Leases(leases.to_vec())))?;
        }
        let accounts = &prepared.accounts;
        Ok(Inventory {
            versions: 0,
            leases: leases.len() as u64,
            accounts: (accounts.users.len() + accounts.roles.len()) as u64,
            auth_enabled: accounts.enabled,
            auth_revision: accounts.revision,
        })
    }

    fn void(&mut self, turn: u64) -> Result<(), Trouble> {
        self.mirror.turn = turn;
        self.send(MirrorStep::Claim(self.mirror.origin.clone()))
    }

    /// The fence was sent to all members, and a slow one may still raise it.
    fn lift(&self, turn: u64) -> Result<(), Trouble> {
        self.etcd.disarm(turn)?;
        std::thread::sleep(IN_STEP);
        if self.etcd.alarms()?.corrupt.contains(&turn) {
            return Err(Trouble::Passing("a slow member has raised the fence again".to_owned()));
        }
        Ok(())
    }
}

impl Prepared {
    fn read(etcd: &Etcd) -> Result<Prepared, Trouble> {
        let patient = || Instant::now() + WAIT;
        let leases = until(patient(), || etcd.leases())?;
        let mut times: BTreeMap<_, _> = until(patient(), || etcd.times(&leases))?.into_iter().collect();
        // The id of a lease that has ended may be granted again.
        times.retain(|_, ttl| *ttl > 0);
        let (stamp, accounts) = until(patient(), || read_accounts(etcd))?;
        let members = until(patient(), || {
            let members = Some(etcd.present()).filter(|members| !members.is_empty());
            members.ok_or_else(|| Trouble::Passing("no member of the old etcd answers".to_owned()))
        })?;
        Ok(Prepared {
            stamp,
            accounts,
            times,
            members,
        })
    }

    fn opened(&self, fenced: Instant) -> Opened {
        Opened {
            paused: fenced.elapsed(),
            shortest_lease: self.times.values().min().copied(),
        }
    }
}

/// The users and roles, and a stamp from before.
fn read_accounts(etcd: &Etcd) -> Result<(Stamp, Accounts), Trouble> {
    let stamp = etcd.stamp()?;
    if stamp.users.is_empty() && stamp.roles.is_empty() {
        return Ok((stamp, Accounts::default()));
    }
    let file = tempfile::NamedTempFile::new();
    let file = file.map_err(|error| Trouble::Final(format!("no file can be made in TMPDIR: {error}")))?;
    etcd.save(file.as_file())?;
    let accounts = Accounts::read(file.path()).map_err(|reason| format!("the old etcd's backup: {reason}"));
    let accounts = accounts.map_err(Trouble::Passing)?;
    let is_same = stamp
        .status
        .is_none_or(|status| status == (accounts.enabled, accounts.revision));
    if !is_same || (accounts.users.len(), accounts.roles.len()) != (stamp.users.len(), stamp.roles.len()) {
        return Err(Trouble::Passing(
            "the old etcd's users or roles keep changing".to_owned(),
        ));
    }
    Ok((stamp, accounts))
}

fn outcome(result: &Result<(), Trouble>) -> Outcome {
    match result {
        Ok(()) => Outcome::Done,
        Err(Trouble::Refused(objection)) => Outcome::Refused(*objection),
        Err(Trouble::Passing(_) | Trouble::Final(_)) => Outcome::Unknown,
    }
}

fn undone(failure: Option<Trouble>) -> Trouble {
    let reason = match failure.expect("only a failure leads back") {
        Trouble::Refused(Objection::Incomplete) => "the copy has other keys or leases than the old etcd".to_owned(),
        trouble => trouble.to_string(),
    };
    Trouble::Final(format!(
        "the switch is called off, and its fence is removed: {reason}. Nothing is lost: repeat the command"
    ))
}

fn stuck(reason: &str) -> Trouble {
    Trouble::Final(format!(
        "{reason}. The old etcd is still fenced, and takes no writes: mend that, and repeat the command with --switch or --give-up"
    ))
}

pub(super) fn foreign_alarm(id: u64) -> String {
    format!(
        "the old etcd has the alarm CORRUPT for the member {id:x}, which is no fence of this keyspace. If it was moved into another keyspace, \
         use that one. Otherwise find out why, and end the alarm with `etcdctl alarm disarm`"
    )
}
