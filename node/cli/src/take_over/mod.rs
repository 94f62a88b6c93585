//! `synod take-over`: moves a running etcd into a keyspace.
//!
//! ```text
//! old etcd ─ watch ─▶ feed ───▶ follower ─▶ POST /v1/copy ─▶ the keyspace's log: a mirror
//!          ─ ranges ▶ rounds ──┘   └─▶ switch: fence, last revision, leases, Open
//! ```
//!
//! The command keeps nothing: the mirror has the progress, and its rules (B6 to B11) make late and rival steps harmless. So the command may
//! be killed anywhere, and run again on any node.

mod arguments;
mod bound;
mod ending;
mod etcd;
mod feed;
mod follower;
mod look;
mod report;
mod rounds;
mod switch;
mod turns;

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Instant;

use client::survey::get::{in_keyspace, parted};
use client::survey::live::Live;
use indicatif::{DecimalBytes, HumanCount};
use status::KeyspaceStatus;
use storage::machine::{Copied, Objection, Origin};

pub(crate) use arguments::Arguments;

use crate::copy::{Sender, Trouble, terms, until};
use crate::keyspace::{Wanted, Whom, seen_by};
use etcd::Etcd;
use follower::{CHECK, Follower};
use look::Look;
use report::line;
use rounds::Rounds;

/// What the command is to achieve.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
enum Aim {
    Follow,
    Trial,
    Switch,
    GiveUp,
}

/// Both sides, as the command finds them.
struct Move<'a> {
    arguments: &'a Arguments,
    name: &'a str,
    whom: &'a Whom,
    /// The nodes, in `default`.
    live: Live,
    keyspaces: Vec<KeyspaceStatus>,
    /// The cluster's `limits.max_request_bytes`.
    largest: usize,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let whom = arguments.whom();
    match Move::find(arguments, &whom).and_then(|found| found.run()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("synod take-over: {reason}");
            ExitCode::FAILURE
        }
    }
}

impl<'a> Move<'a> {
    fn find(arguments: &'a Arguments, whom: &'a Whom) -> Result<Move<'a>, String> {
        whom.nodes.trust.rule_alone();
        let mut nodes = whom.nodes.clone();
        (nodes.endpoints.iter_mut()).for_each(|endpoint| *endpoint = parted(endpoint).0.to_owned());
        let largest = terms(&nodes.endpoints, nodes.timeout)?.max_request_bytes;
        let live = Live::ask_all(&nodes)?;
        Ok(Move {
            keyspaces: seen_by(&live.nodes[0].0, nodes.timeout)?,
            name: &arguments.keyspace,
            arguments,
            whom,
            live,
            largest,
        })
    }

    fn run(&self) -> Result<(), String> {
        let (arguments, aim) = (self.arguments, self.arguments.aim());
        let (trust, user) = (arguments.trust.clone().or_environment(), arguments.login.credentials()?);
        let mut etcd = Etcd::new(&arguments.urls, trust, user)?;
        let copied = self.copied()?;
        if arguments.back {
            return self.hand_back(copied.as_ref());
        }
        let greeting = look::greet(&mut etcd, arguments.timeout);
        if let Ok(status) = &greeting {
            look::check_foreign(status, &self.live, &self.keyspaces, arguments.timeout)?;
        }
        if let Some(copied) = &copied {
            if self.is_handed_back() {
                return Err(format!(
                    "{0} has sent its clients back to etcd. To move that etcd in again, first `synod keyspace delete {0}` and `synod keyspace purge {0}`",
                    self.name
                ));
            }
            if greeting.is_ok() && etcd.cluster != copied.source {
                return Err(self.explain(Trouble::Refused(Objection::OtherSource)));
            }
            if copied.open {
                // The old etcd should be off by now.
                let _ = greeting.is_ok() && look::find_members(&mut etcd, arguments.timeout).is_ok();
                etcd.cluster = copied.source;
                let is_trial = copied.mirror.as_ref().is_some_and(|mirror| mirror.origin.trial);
                return self.tell(&etcd, is_trial, copied.revision, None);
            }
        }
        let look = Look::at(&mut etcd, greeting?, arguments.timeout)?;
        println!("{}", line("old etcd", &look.to_string()));
        let mut follower = Follower::new(&etcd, Sender::new(self.name, self.whom)?, self.largest, self.rounds());
        follower.seen = look.revision;
        if aim == Aim::GiveUp {
            return self.give_up(follower, copied.as_ref());
        }
        let mut obstacles = look.obstacles(copied.as_ref().and_then(|copied| copied.mirror.as_ref()), &self.live);
        obstacles.extend(copied.as_ref().and_then(|copied| self.mismatch(copied, look.revision)));
        if arguments.dry_run {
            return self.rehearse(&etcd, obstacles);
        }
        if aim == Aim::Switch && !arguments.yes && self.clients().is_empty() {
            obstacles.push(format!(
                "no client has called {0} in the last minute. Give all clients the address of {0} beside the old ones, or add --yes",
                self.name
            ));
        }
        if !obstacles.is_empty() {
            return Err(obstacles.join("\n"));
        }
        if copied.is_none() {
            self.wanted().create(self.whom)?;
        }
        let opened = self.pursue(&mut follower).map_err(|trouble| self.explain(trouble))?;
        // Another command may have opened it.
        let terms = terms(&follower.sender.endpoints, arguments.timeout);
        let revision = terms
            .ok()
            .and_then(|terms| terms.copied)
            .map_or(0, |copied| copied.revision);
        self.tell(&etcd, aim == Aim::Trial, revision.max(follower.revision), opened)
    }

    fn rounds(&self) -> Rounds {
        Rounds::new(self.arguments.rate)
    }

    fn origin(&self) -> Origin {
        Origin {
            address: self.arguments.urls[0].clone(),
            mark: (RandomState::new().hash_one(self.name) as u32).max(1),
            trial: self.arguments.aim() == Aim::Trial,
        }
    }

    fn wanted(&self) -> Wanted<'_> {
        Wanted {
            name: self.name,
            home: self.arguments.home.as_deref(),
            system: self.arguments.system.as_deref(),
            accept: &self.arguments.accept,
            dry_run: self.arguments.dry_run,
            for_restore: true,
            everywhere: None,
        }
    }

    fn keyspace(&self) -> Option<&KeyspaceStatus> {
        self.keyspaces.iter().find(|keyspace| keyspace.name == self.name)
    }

    fn is_handed_back(&self) -> bool {
        self.keyspace().is_some_and(|keyspace| keyspace.handed_back)
    }

    /// The keyspace's mirror, if it has one; an error if it can never get one.
    fn copied(&self) -> Result<Option<Copied>, String> {
        let (name, Some(keyspace)) = (self.name, self.keyspace()) else {
            return Ok(None);
        };
        if keyspace.deleted.is_some() {
            return Err(format!(
                "{name} is deleted. `synod keyspace undelete {name}` has it back, and `synod keyspace purge {name}` frees its name. If it \
                 was deleted in the middle of a switch, undelete it and give up, so that the old etcd takes writes again"
            ));
        }
        let endpoints = Sender::new(name, self.whom)?.endpoints;
        let ask = || terms(&endpoints, self.arguments.timeout).map_err(Trouble::Passing);
        let terms = until(Instant::now() + CHECK, ask).map_err(|trouble| trouble.to_string())?;
        match terms.copied {
            Some(copied) if copied.mirror.is_some() => Ok(Some(copied)),
            None if keyspace.revision <= 1 => Ok(None),
            _ => Err(self.explain(Trouble::Refused(Objection::NotEmpty))),
        }
    }

    /// Why this command cannot go on with a mirror that is there.
    fn mismatch(&self, copied: &Copied, revision: i64) -> Option<String> {
        let (name, mirror) = (self.name, copied.mirror.as_ref()?);
        match (mirror.origin.trial, self.arguments.aim() == Aim::Trial) {
            _ if mirror.abandoned => Some(self.explain(Trouble::Refused(Objection::Abandoned))),
            _ if revision < copied.revision => Some(self.explain(Trouble::Refused(Objection::Diverged))),
            (true, false) => Some(format!("{name} is for a trial: add --trial, or name another keyspace")),
            (false, true) => Some(format!(
                "{name} is for the real switch, and clients may have its address: name another keyspace for --trial"
            )),
            _ => None,
        }
    }

    /// The clients that have called the keyspace at any node lately.
    fn clients(&self) -> BTreeSet<IpAddr> {
        let nodes = self.live.nodes.iter();
        let endpoints = nodes.filter_map(|(endpoint, _)| in_keyspace(endpoint, self.name).ok());
        let all = endpoints.filter_map(|endpoint| terms(&[endpoint], self.arguments.timeout).ok());
        all.flat_map(|terms| terms.callers).collect()
    }

    /// `--dry-run`.
    fn rehearse(&self, etcd: &Etcd, mut obstacles: Vec<String>) -> Result<(), String> {
        let (keys, largest) = look::largest(etcd, self.rounds()).map_err(|trouble| trouble.to_string())?;
        let bytes = DecimalBytes(largest.as_ref().map_or(0, feed::payload) as u64);
        println!(
            "{}",
            line("keys", &format!("{}, the largest with {bytes}", HumanCount(keys)))
        );
        obstacles.extend(largest.and_then(|largest| follower::fits(&largest, self.largest).err()));
        obstacles.extend(self.wanted().create(self.whom).err());
        if !obstacles.is_empty() {
            return Err(obstacles.join("\n"));
        }
        println!(
            "{}",
            line(
                "next",
                "nothing stops the move: the same line without --dry-run begins it"
            )
        );
        Ok(())
    }
}
