//! Preflight checks, which find what would block a migration before anything is fenced. The dry run and the real run
//! share them.

use std::time::{Duration, Instant};

use bytes::Bytes;
use client::survey::get::get;
use indicatif::{DecimalBytes, HumanCount};
use server::http::copy::{ADDRESS_PATH, CHECK_PATH};
use storage::machine::{CopyProgress, MirrorRejection};

use super::arguments::Risk;
use super::etcd::Etcd;
use super::feed::{self, payload};
use super::follower::fits;
use super::look::Look;
use super::members::{Comparison, V2Api};
use super::prepared::Prepared;
use super::report::line;
use super::{Aim, Move};
use crate::copy::{ANSWER, Sender, Trouble, until};
use crate::keyspace::Wanted;

/// How long a dry run retries a request, for example during an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// The results of the checks.
#[derive(Default)]
pub(super) struct Findings {
    obstacles: Vec<String>,
    warnings: Vec<String>,
}

impl Findings {
    /// Prints the warnings, and fails if there are obstacles.
    pub(super) fn conclude(self) -> Result<(), Trouble> {
        for warning in &self.warnings {
            println!("{}", line("warning", warning));
        }
        if self.obstacles.is_empty() {
            return Ok(());
        }
        Err(Trouble::Final(self.obstacles.join("\n")))
    }

    fn add(&mut self, is_obstacle: bool, text: String) {
        if is_obstacle {
            self.obstacles.push(text);
        } else {
            self.warnings.push(text);
        }
    }
}

impl Move<'_> {
    /// Runs the checks that do not need to read keys.
    pub(super) fn check(&self, etcd: &Etcd, look: &Look, copied: Option<&CopyProgress>) -> Findings {
        let (arguments, name) = (self.arguments, self.name);
        let mut findings = Findings {
            obstacles: look.obstacles(copied.and_then(|copied| copied.mirror.as_ref()), &self.live),
            warnings: Vec::new(),
        };
        (findings.obstacles).extend(copied.and_then(|copied| self.mismatch(copied, look.revision)));
        // Copying may start before the nodes are restarted with an address for the keyspace, and while v2 API clients
        // still exist.
        let leads_to_switch = arguments.aim() == Aim::Switch || arguments.dry_run && arguments.aim() == Aim::Follow;
        check_members(etcd, look, &mut findings);
        self.check_address(leads_to_switch, &mut findings);
        if arguments.aim() != Aim::Trial {
            self.check_fence(etcd, look, leads_to_switch, &mut findings);
        }
        if arguments.aim() == Aim::Switch && !arguments.yes && self.clients().is_empty() {
            findings.obstacles.push(format!(
                "no client has called {name} in the last minute. Add the address of {name} to the endpoints of all clients, or add --yes"
            ));
        }
        findings
    }

    /// Returns whether the node at `endpoint` has a client address for the keyspace, or `None` if it does not report
    /// that (version 0.2.0).
    pub(super) fn has_address(&self, endpoint: &str) -> Option<bool> {
        let page = get(endpoint, &format!("{ADDRESS_PATH}/{}", self.name), self.arguments.timeout());
        serde_json::from_str(&page.ok()?).ok()
    }

    pub(super) fn check_address(&self, is_needed: bool, findings: &mut Findings) {
        let (name, nodes) = (self.name, &self.live.nodes);
        let lacking = nodes
            .iter()
            .filter(|(endpoint, _)| self.has_address(endpoint) == Some(false));
        let lacking: Vec<&str> = lacking.map(|(_, node)| node.name.as_str()).collect();
        if !lacking.is_empty() {
            let text = format!(
                "clients cannot reach {name} at {}: listen.keyspaces has no port for it, and listen.domain is not set. Check the name, or \
                 set one of them and restart the nodes one by one",
                lacking.join(", ")
            );
            findings.add(is_needed && lacking.len() == nodes.len(), text);
        }
    }

    /// Checks for writes that the fence would not stop.
    fn check_fence(&self, etcd: &Etcd, look: &Look, leads_to_switch: bool, findings: &mut Findings) {
        match etcd.v2_api(&look.answering()) {
            V2Api::Disabled => {}
            V2Api::Empty => (findings.warnings)
                .push("the old etcd serves the v2 API, which Synod lacks and the fence does not stop. It lists no keys".to_owned()),
            V2Api::InUse => findings.add(
                leads_to_switch && !self.arguments.accepts(Risk::V2Data),
                "the old etcd has keys in its v2 API. They are not copied, and the fence does not stop writes to them. Move their clients \
                 to the v3 API, or switch with --accept-risk v2-data"
                    .to_owned(),
            ),
        }
        if look.oldest_version().is_none_or(|version| version < (3, 6)) {
            findings.warnings.push(
                "etcd before 3.6 accepts writes again when the fence's alarm NOSPACE is disarmed: stop jobs that disarm alarms before the switch"
                    .to_owned(),
            );
            if look.has_authentication() {
                findings.warnings.push(
                    "under the fence, etcd before 3.6 lets clients without a password change users and disable authentication, and so read \
                     all keys: allow only trusted clients to reach it, and stop it right after the switch"
                        .to_owned(),
                );
            }
        }
    }

    /// Runs `--dry-run`: everything that the real run does before the fence, but without writing.
    pub(super) fn rehearse(&self, etcd: &Etcd, copied: Option<&CopyProgress>, mut findings: Findings) -> Result<(), Trouble> {
        let nodes_check = (self.live.nodes.iter()).all(|(endpoint, _)| self.has_address(endpoint).is_some());
        let mut results = vec![self.rehearse_source(etcd, &mut findings), feed::probe(etcd)];
        if copied.is_none() {
            let wanted = Wanted {
                nodes_check,
                ..self.wanted()
            };
            results.push(wanted.create(self.admin).map_err(Trouble::fatal));
        }
        if nodes_check && self.keyspace().is_some() {
            results.push(self.rehearse_steps());
        }
        let troubles = results.into_iter().filter_map(Result::err);
        findings.obstacles.extend(troubles.map(|trouble| match trouble {
            Trouble::Passing(reason) => reason,
            trouble => self.explain(trouble).to_string(),
        }));
        findings.conclude()?;
        let next = "nothing stops the move: run the command without --dry-run to start the migration";
        println!("{}", line("next", next));
        Ok(())
    }

    /// Reads all keys, leases and users.
    fn rehearse_source(&self, etcd: &Etcd, findings: &mut Findings) -> Result<(), Trouble> {
        let (mut rounds, mut next) = (self.rounds(), Some(Bytes::new()));
        let (mut keys, mut largest, mut unfit) = (0, 0, None);
        while let Some(first) = next {
            let Some(page) = until(Instant::now() + RETRY_TIMEOUT, || rounds.read(etcd, &first, 0))? else {
                break;
            };
            keys += page.versions.len() as u64;
            largest = page.versions.iter().map(payload).fold(largest, usize::max);
            unfit = unfit.or_else(|| page.versions.iter().find_map(|key| fits(key, self.largest).err()));
            next = page.end;
        }
        let (keys, largest) = (HumanCount(keys), DecimalBytes(largest as u64));
        println!("{}", line("keys", &format!("{keys}, the largest with {largest}")));
        findings.obstacles.extend(unfit.map(|error| error.to_string()));
        let prepared = Prepared::read(etcd, &rounds.leased, self.largest)?;
        findings.warnings.extend(prepared.slowness());
        Ok(())
    }

    /// Asks the keyspace whether it would accept copy steps.
    fn rehearse_steps(&self) -> Result<(), Trouble> {
        let mut sender = Sender::new(self.name, self.admin).map_err(Trouble::fatal)?;
        let is_usable: bool = until(Instant::now() + RETRY_TIMEOUT, || sender.post(CHECK_PATH, "", ANSWER))?;
        is_usable.then_some(()).ok_or(Trouble::Refused(MirrorRejection::NotEmpty))
    }
}

fn check_members(etcd: &Etcd, look: &Look, findings: &mut Findings) {
    if let Some((major, minor)) = look.oldest_version().filter(|version| *version < (3, 3)) {
        let text = format!(
            "etcd {major}.{minor} lacks the alarm CORRUPT, so it cannot be fenced: upgrade it, or restore a backup"
        );
        findings.obstacles.push(text);
    }
    if let Some((proxy, _)) = (look.statuses.iter()).find(|(member, status)| etcd.is_proxy(*member, status)) {
        findings.obstacles.push(format!(
            "{} is a gRPC proxy, which may show only a part of the keys, while the fence stops the whole etcd for all its clients. Give the \
             addresses of the members; to move one namespace only, use `etcdctl make-mirror`",
            etcd.url(*proxy)
        ));
        return;
    }
    match etcd.compare(&look.answering()) {
        Comparison::Equal(compared) if compared >= look.voters => {}
        Comparison::Equal(compared) => findings.warnings.push(format!(
            "only {compared} of the old etcd's {} voting members could be checked for equal data: give the addresses of all",
            look.voters
        )),
        Comparison::Different(each) => findings.obstacles.push(format!(
            "the members of the old etcd have different data: {each}. Find the one that differs with `etcdctl endpoint hashkv --cluster`, \
             and remove or replace it. A copy that has begun may have its data: cancel it with --abort"
        )),
    }
}
