//! `synod migrate`: migrates a running etcd into a keyspace.
//!
//! ```text
//! old etcd ─ watch ─▶ feed ───▶ replicator ─▶ POST /v1/copy ─▶ the keyspace's log: a mirror
//!          ─ ranges ▶ scan ─────┘   └─▶ switch: fence, last revision, leases, Open
//! ```
//!
//! The command is stateless. The mirror stores the progress, and its rules (B6 to B11) make late and concurrent steps
//! harmless. The command may therefore be killed at any point, and run again against any node.

mod arguments;
mod bound;
mod checks;
mod ending;
mod error;
mod etcd;
mod feed;
mod fence;
mod follower;
mod forced;
mod look;
mod members;
mod prepared;
mod report;
mod rounds;
mod switch;
mod turns;

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Result, anyhow, bail};
use client::reach::login::Credentials;
use client::survey::get::{in_keyspace, split_keyspace};
use client::survey::live::ClusterStatus;
use status::KeyspaceStatus;
use storage::machine::{CopyProgress, MirrorRejection, MirrorOrigin};

pub(crate) use arguments::Arguments;

use crate::Format;
use crate::copy::{PATIENCE, Sender, Trouble, terms, until};
use crate::keyspace::{Wanted, Whom, seen_by};
use crate::output::exit_code;
use crate::quorum::danger::Accepted;
use etcd::Etcd;
use follower::{CHECK, Follower};
use forced::FORCE_HINT;
use look::{GreetingError, Look};
use report::line;
use rounds::Rounds;

/// The mode that the command-line flags select.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
enum Aim {
    Follow,
    Trial,
    Switch,
    GiveUp,
}

/// One run of the command, with the state of the Synod cluster at its start.
struct Move<'a> {
    arguments: &'a Arguments,
    name: &'a str,
    admin: &'a Whom,
    /// The status of the nodes in the keyspace `default`.
    live: ClusterStatus,
    keyspaces: Vec<KeyspaceStatus>,
    /// The cluster's `limits.max_request_bytes`.
    largest: usize,
    /// The accepted risks of the keyspace's quorum system.
    quorum_risks: Vec<Accepted>,
    /// The credentials for the old etcd.
    user: Option<Credentials>,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let admin = arguments.whom();
    exit_code("migrate", Move::find(arguments, &admin).and_then(|found| found.run()))
}

impl<'a> Move<'a> {
    fn find(arguments: &'a Arguments, admin: &'a Whom) -> Result<Move<'a>> {
        admin.nodes.trust.install_ignoring_environment();
        let mut nodes = admin.nodes.clone();
        (nodes.endpoints.iter_mut()).for_each(|endpoint| *endpoint = split_keyspace(endpoint).0.to_owned());
        let largest = terms(&nodes.endpoints, nodes.timeout)?.max_request_bytes;
        let mut live = ClusterStatus::fetch_all(&nodes)?;
        // A partitioned node has stale state, so ask the most current node first.
        live.nodes
            .sort_by_key(|(_, node)| std::cmp::Reverse((node.has_healthy_leader(), node.applied)));
        Ok(Move {
            keyspaces: seen_by(&live.nodes[0].0, nodes.timeout)?,
            quorum_risks: arguments.quorum_risks(),
            // `--rollback` does not contact the old etcd, so it must not prompt for a password.
            user: if arguments.rollback {
                None
            } else {
                arguments.login.credentials()?
            },
            name: &arguments.keyspace,
            arguments,
            admin,
            live,
            largest,
        })
    }

    fn run(&self) -> Result<()> {
        let (arguments, aim) = (self.arguments, self.arguments.aim());
        if arguments.rollback {
            return self.hand_back();
        }
        let mut etcd = self.connect(&arguments.urls)?;
        let copied = self.copied()?;
        let greeting = look::greet(&mut etcd);
        if let Ok(status) = &greeting {
            look::check_foreign(status, &self.live, &self.keyspaces, arguments.timeout())?;
        }
        if let Some(copied) = &copied {
            if self.is_handed_back() {
                bail!(
                    "{0} was rolled back to etcd. To migrate that etcd again, first run `synod keyspace delete {0}` and `synod keyspace purge {0}`",
                    self.name
                );
            }
            if greeting.is_ok() && etcd.cluster != copied.source {
                return Err(self.explain(Trouble::Refused(MirrorRejection::OtherSource)));
            }
            if copied.open {
                // The old etcd should be stopped by now, so ignore errors.
                let _ = greeting.is_ok() && look::find_members(&mut etcd).is_ok();
                etcd.cluster = copied.source;
                let is_trial = copied.mirror.as_ref().is_some_and(|mirror| mirror.origin.trial);
                return self.tell(&etcd, is_trial, copied.revision, None);
            }
        }
        let mirrored = copied
            .as_ref()
            .and_then(|copied| Some((copied, copied.mirror.as_ref()?)));
        let status = match (greeting, mirrored) {
            (Ok(status), _) => status,
            (Err(GreetingError::Unanswered(error)), Some((copied, mirror))) if error.is_down() => {
                if aim != Aim::Switch {
                    bail!("{}.\n{FORCE_HINT}", error.with_advice());
                }
                return self
                    .open_without_etcd(copied, mirror, &error)
                    .map_err(|trouble| self.explain(trouble));
            }
            (Err(error), _) => return Err(error.into()),
        };
        let look = Look::at(&mut etcd, status).map_err(|error| match mirrored {
            Some(_) if !error.is_permanent() => anyhow!("{}.\n{FORCE_HINT}", error.with_advice()),
            _ => anyhow!(error.with_advice()),
        })?;
        println!("{}", line("old etcd", &look.to_string()));
        self.migrate(&etcd, &look, copied.as_ref())
    }

    /// Continues the migration, given a working old etcd and a keyspace that is not open yet.
    fn migrate(&self, etcd: &Etcd, look: &Look, copied: Option<&CopyProgress>) -> Result<()> {
        let (arguments, aim) = (self.arguments, self.arguments.aim());
        let explain = |trouble| self.explain(trouble);
        let mut follower = Follower::new(etcd, Sender::new(self.name, self.admin)?, self.largest, self.rounds());
        follower.seen = look.revision;
        if aim == Aim::GiveUp {
            return self.give_up(follower, copied);
        }
        if arguments.dry_run {
            return self
                .rehearse(etcd, copied, self.check(etcd, look, copied))
                .map_err(explain);
        }
        // Writes must not stay fenced while the checks run, or because one of them fails.
        let usable = copied.filter(|copied| self.mismatch(copied, look.revision).is_none());
        let mirror = usable.and_then(|copied| copied.mirror.as_ref());
        if mirror.is_some_and(|mirror| look.alarms.has(|alarm| mirror.has_fence(alarm))) {
            match follower.claim(&self.origin()) {
                // The switch that raised the fence has just finished.
                Err(Trouble::Refused(MirrorRejection::Open)) => return self.run(),
                claimed => claimed.map_err(explain)?,
            }
            until(Instant::now() + PATIENCE, || follower.lift_fences()).map_err(explain)?;
        }
        self.check(etcd, look, copied).conclude().map_err(explain)?;
        if copied.is_none() {
            self.wanted().create(self.admin)?;
        }
        let opened = self.pursue(&mut follower).map_err(|trouble| self.explain(trouble))?;
        if aim == Aim::Follow && base::output::is_stdout_closed() {
            return Ok(());
        }
        // Another command may have opened the keyspace, so read the revision from the nodes.
        let terms = terms(&follower.sender.endpoints, arguments.timeout());
        let revision = terms
            .ok()
            .and_then(|terms| terms.copied)
            .map_or(0, |copied| copied.revision);
        self.tell(etcd, aim == Aim::Trial, revision.max(follower.revision), opened)
    }

    /// Creates a client for the old etcd at `urls`, with the TLS and login flags of the command line.
    fn connect(&self, urls: &[String]) -> Result<Etcd, Trouble> {
        let arguments = self.arguments;
        let (trust, user) = (arguments.trust.clone().or_environment(), self.user.clone());
        let etcd = Etcd::new(trust, user, arguments.etcd_timeout());
        let mut etcd = etcd.map_err(|error| Trouble::Final(format!("cannot start the runtime: {error}")))?;
        let added = urls.iter().try_for_each(|url| etcd.add(url));
        added.map(|()| etcd).map_err(Trouble::fatal)
    }

    fn rounds(&self) -> Rounds {
        Rounds::new(self.arguments.rate)
    }

    fn origin(&self) -> MirrorOrigin {
        MirrorOrigin {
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
            accept: &self.quorum_risks,
            dry_run: self.arguments.dry_run,
            for_restore: true,
            nodes_check: false,
            everywhere: None,
            output: Format::Table,
        }
    }

    fn keyspace(&self) -> Option<&KeyspaceStatus> {
        self.keyspaces.iter().find(|keyspace| keyspace.name == self.name)
    }

    fn is_handed_back(&self) -> bool {
        self.keyspace().is_some_and(|keyspace| keyspace.handed_back)
    }

    /// Returns the state of the keyspace's mirror if it has one. Fails if the keyspace can never be a migration target.
    fn copied(&self) -> Result<Option<CopyProgress>> {
        let (name, Some(keyspace)) = (self.name, self.keyspace()) else {
            return Ok(None);
        };
        if keyspace.deleted.is_some() {
            bail!(
                "{name} is deleted. `synod keyspace undelete {name}` restores it, and `synod keyspace purge {name}` frees its name. If it \
                 was deleted in the middle of a switch, undelete it and use --abort, so that the old etcd accepts writes again"
            );
        }
        let nodes = self.live.nodes.iter().map(|(node, _)| in_keyspace(node, name));
        let endpoints = nodes.collect::<Result<Vec<_>, _>>()?;
        let ask = || terms(&endpoints, self.arguments.timeout()).map_err(Trouble::transient);
        let terms = until(Instant::now() + CHECK, ask)?;
        match terms.copied {
            Some(copied) if copied.mirror.is_some() => Ok(Some(copied)),
            None if keyspace.revision <= 1 => Ok(None),
            _ => Err(self.explain(Trouble::Refused(MirrorRejection::NotEmpty))),
        }
    }

    /// Returns the reason why this command cannot continue with the existing mirror, if there is one.
    fn mismatch(&self, copied: &CopyProgress, revision: i64) -> Option<String> {
        let (name, mirror) = (self.name, copied.mirror.as_ref()?);
        match (mirror.origin.trial, self.arguments.aim() == Aim::Trial) {
            _ if mirror.abandoned => Some(self.explain(Trouble::Refused(MirrorRejection::Abandoned)).to_string()),
            _ if revision < copied.revision => Some(self.explain(Trouble::Refused(MirrorRejection::Diverged)).to_string()),
            (true, false) => Some(format!("{name} is for a trial: add --trial, or name another keyspace")),
            (false, true) => Some(format!(
                "{name} is for the real switch, and clients may have its address: name another keyspace for --trial"
            )),
            _ => None,
        }
    }

    /// Returns the clients that have recently contacted the keyspace at any node.
    fn clients(&self) -> BTreeSet<IpAddr> {
        let nodes = self.live.nodes.iter();
        let endpoints = nodes.filter_map(|(endpoint, _)| in_keyspace(endpoint, self.name).ok());
        let all = endpoints.filter_map(|endpoint| terms(&[endpoint], self.arguments.timeout()).ok());
        all.flat_map(|terms| terms.callers).collect()
    }
}
