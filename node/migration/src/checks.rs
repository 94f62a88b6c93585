//! Preflight checks, which find what would block a migration before anything is fenced. The dry run and the real run
//! share them.

use std::time::{Duration, Instant};

use bytes::Bytes;
use client::admin::import::{CopyError, retry_until};
use client::admin::{RetryPolicy, calls};
use indicatif::{DecimalBytes, HumanCount};
use serde_json::json;
use storage::machine::{CopyProgress, MirrorRejection};

use super::discovery::SourceEtcdState;
use super::etcd::EtcdClient;
use super::feed::{self, payload};
use super::members::{MemberConsistency, V2ApiState};
use super::preparation::CutoverPreparation;
use super::replicator::check_storable;
use super::{Migration, MigrationMode, Reporter, TargetKeyspace};

/// How long a dry run retries a request, for example during an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// The results of the checks.
#[derive(Default)]
pub(super) struct CheckResults {
    obstacles: Vec<String>,
    warnings: Vec<String>,
}

impl CheckResults {
    /// Prints the warnings, and fails if there are obstacles.
    pub(super) fn report(self, reporter: &dyn Reporter) -> Result<(), CopyError> {
        for warning in &self.warnings {
            reporter.line("warning", warning);
        }
        if self.obstacles.is_empty() {
            return Ok(());
        }
        Err(CopyError::Fatal(self.obstacles.join("\n")))
    }

    fn add(&mut self, is_obstacle: bool, text: String) {
        if is_obstacle {
            self.obstacles.push(text);
        } else {
            self.warnings.push(text);
        }
    }
}

impl Migration<'_> {
    /// Runs the checks that do not need to read keys.
    pub(super) fn check(
        &self,
        etcd: &EtcdClient,
        look: &SourceEtcdState,
        copied: Option<&CopyProgress>,
    ) -> CheckResults {
        let (options, name) = (self.options, self.name);
        let mut findings = CheckResults {
            obstacles: look.obstacles(
                copied.and_then(|copied| copied.mirror.as_ref()),
                self.replicas().map(|(_, node)| node),
            ),
            warnings: Vec::new(),
        };
        (findings.obstacles).extend(copied.and_then(|copied| self.mismatch(copied, look.revision)));
        // Some problems block only the cutover. Replication may start before the nodes have been restarted with an
        // address for the keyspace, and while clients still use the v2 API.
        let leads_to_switch =
            options.mode == MigrationMode::Switch || options.dry_run && options.mode == MigrationMode::Follow;
        check_members(etcd, look, &mut findings);
        self.check_address(leads_to_switch, &mut findings);
        if options.mode != MigrationMode::Trial {
            self.check_fence(etcd, look, leads_to_switch, &mut findings);
        }
        if options.mode == MigrationMode::Switch && !options.ignore_clients && self.clients().is_empty() {
            findings.obstacles.push(format!(
                "no client has called {name} in the last minute. Add the address of {name} to the endpoints of all clients, or add --yes"
            ));
        }
        findings
    }

    /// Returns whether the node at `endpoint` has a client address for the keyspace, or `None` if it does not respond.
    fn has_address(&self, endpoint: &str) -> Option<bool> {
        self.admin.at([endpoint]).send(&calls::has_address(self.name)).ok()
    }

    pub(super) fn check_address(&self, is_needed: bool, findings: &mut CheckResults) {
        let name = self.name;
        let lacking = self
            .replicas()
            .filter(|(endpoint, _)| self.has_address(endpoint) == Some(false));
        let lacking: Vec<&str> = lacking.map(|(_, node)| node.name.as_str()).collect();
        if !lacking.is_empty() {
            let text = format!(
                "clients cannot reach {name} at {}: listen.keyspaces has no port for it, and listen.domain is not set. Check the name, or \
                 set one of them and restart the nodes one by one",
                lacking.join(", ")
            );
            findings.add(is_needed && lacking.len() == self.replicas().count(), text);
        }
    }

    /// Checks for writes that the fence would not stop.
    fn check_fence(
        &self,
        etcd: &EtcdClient,
        look: &SourceEtcdState,
        leads_to_switch: bool,
        findings: &mut CheckResults,
    ) {
        let is_before_3_6 = look.oldest_version().is_none_or(|version| version < (3, 6));
        match etcd.v2_api(&look.responding_members()) {
            V2ApiState::Unknown if is_before_3_6 => findings.warnings.push(
                "cannot check for keys in the v2 API, which are neither copied nor blocked: the old etcd's client port does not respond \
                 to HTTP/1. If it runs with --enable-v2, check /v2/keys at its --listen-client-http-urls"
                    .to_owned(),
            ),
            V2ApiState::Disabled | V2ApiState::Unknown => {}
            V2ApiState::Empty => (findings.warnings)
                .push("the old etcd serves the v2 API, which Synod lacks and the switch does not block. It lists no keys".to_owned()),
            V2ApiState::InUse => findings.add(
                leads_to_switch && !self.options.accepted.v2_data,
                "the old etcd has keys in its v2 API. They are not copied, and the switch does not block writes to them. Move their clients \
                 to the v3 API, or switch with --accept-risk v2-data"
                    .to_owned(),
            ),
        }
        if is_before_3_6 {
            findings.warnings.push(
                "etcd before 3.6 accepts writes again when the switch's alarm NOSPACE is disarmed: stop jobs that disarm alarms before the switch"
                    .to_owned(),
            );
            if look.has_authentication() {
                findings.warnings.push(
                    "once blocked, etcd before 3.6 lets clients without a password change users and disable authentication, and so read \
                     all keys: allow only trusted clients to reach it, and stop it right after the switch"
                        .to_owned(),
                );
            }
        }
    }

    /// Runs `--dry-run`: everything that the real run does before the fence, but without writing.
    pub(super) fn dry_run(
        &self,
        target: &impl TargetKeyspace,
        etcd: &EtcdClient,
        copied: Option<&CopyProgress>,
        mut findings: CheckResults,
    ) -> Result<(), CopyError> {
        let mut results = vec![self.dry_run_source(etcd, &mut findings), feed::probe(etcd)];
        if copied.is_none() {
            let checked = target.check_creation();
            results.push(checked.map_err(|error| CopyError::Fatal(format!("{error:#}"))));
        }
        if self.keyspace().is_some() {
            results.push(self.dry_run_steps());
        }
        let errors = results.into_iter().filter_map(Result::err);
        findings.obstacles.extend(errors.map(|error| match error {
            CopyError::Transient(reason) => reason,
            error => self.explain(error).to_string(),
        }));
        findings.report(self.reporter)?;
        let next = "nothing stops the move: run the command without --dry-run to start the migration";
        self.reporter.line("next", next);
        Ok(())
    }

    /// Reads all keys, leases and users from the old etcd, and records what would block the migration.
    fn dry_run_source(&self, etcd: &EtcdClient, findings: &mut CheckResults) -> Result<(), CopyError> {
        let (mut rounds, mut next) = (self.scanner(), Some(Bytes::new()));
        let (mut keys, mut largest, mut oversized) = (0, 0, None);
        while let Some(first) = next {
            let Some(page) = retry_until(Instant::now() + RETRY_TIMEOUT, || rounds.read(etcd, &first, 0))? else {
                break;
            };
            keys += page.versions.len() as u64;
            largest = page.versions.iter().map(payload).fold(largest, usize::max);
            oversized = oversized.or_else(|| {
                page.versions
                    .iter()
                    .find_map(|key| check_storable(key, self.max_request_bytes).err())
            });
            next = page.end;
        }
        let fields = json!({ "keys": keys, "largest_bytes": largest });
        let (keys, largest) = (HumanCount(keys), DecimalBytes(largest as u64));
        self.reporter
            .line_with("keys", &format!("{keys}, the largest with {largest}"), fields);
        findings.obstacles.extend(oversized.map(|error| error.to_string()));
        let prepared = CutoverPreparation::read(etcd, self.reporter, &rounds.leased, self.max_request_bytes)?;
        findings.warnings.extend(prepared.latency_warning());
        Ok(())
    }

    /// Asks the keyspace whether it would accept an import.
    fn dry_run_steps(&self) -> Result<(), CopyError> {
        let is_usable = self
            .sender()?
            .call(&calls::check_import(RetryPolicy::For(RETRY_TIMEOUT)))?;
        is_usable
            .then_some(())
            .ok_or(CopyError::Rejected(MirrorRejection::NotEmpty))
    }
}

fn check_members(etcd: &EtcdClient, look: &SourceEtcdState, findings: &mut CheckResults) {
    if let Some((major, minor)) = look.oldest_version().filter(|version| *version < (3, 3)) {
        let text = format!(
            "etcd {major}.{minor} lacks the alarm CORRUPT, so it cannot be blocked: upgrade it, or restore a backup"
        );
        findings.obstacles.push(text);
    }
    if let Some((proxy, _)) = (look.statuses.iter()).find(|(member, status)| etcd.is_proxy(*member, status)) {
        findings.obstacles.push(format!(
            "{} is a gRPC proxy, which may show only a part of the keys, while the switch blocks the whole etcd for all its clients. Give the \
             addresses of the members; to move one namespace only, use `etcdctl make-mirror`",
            etcd.url(*proxy)
        ));
        return;
    }
    match etcd.compare(&look.responding_members()) {
        MemberConsistency::Equal(compared) if compared >= look.voters => {}
        MemberConsistency::Equal(compared) => findings.warnings.push(format!(
            "only {compared} of the old etcd's {} voting members could be checked for equal data: give the addresses of all",
            look.voters
        )),
        MemberConsistency::Different(each) => findings.obstacles.push(format!(
            "the members of the old etcd have different data: {each}. Find the one that differs with `etcdctl endpoint hashkv --cluster`, \
             and remove or replace it. A copy that has begun may have its data: cancel it with --abort"
        )),
    }
}
