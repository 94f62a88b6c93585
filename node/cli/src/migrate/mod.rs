//! `synod migrate`: migrates a running etcd into a keyspace.
//!
//! ```text
//! old etcd ─ watch ─▶ feed ───▶ replicator ─▶ POST /v1/copy ─▶ the keyspace's log: a mirror
//!          ─ ranges ▶ scan ─────┘   └─▶ switch: fence, last revision, leases, Open
//! ```
//!
//! While the migration runs, the keyspace is a *mirror* of the old etcd. The command itself is stateless: the mirror
//! stores the progress, and its rules (B6 to B11) make late and concurrent steps harmless. The command may therefore be
//! killed at any point, and run again against any node.

mod arguments;
mod bound;
mod checks;
mod completion;
mod discovery;
mod error;
mod etcd;
mod feed;
mod fence;
mod forced;
mod members;
mod preparation;
mod replicator;
mod report;
mod scan;
mod switch;
mod turns;

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Result, anyhow, bail};
use client::connection::login::Credentials;
use client::survey::admin::{in_keyspace, split_keyspace};
use client::survey::cluster_status::ClusterStatus;
use client::survey::placement::{allows, regions_of};
use status::{KeyspaceStatus, NodeStatus};
use storage::machine::{CopyProgress, MirrorOrigin, MirrorRejection};

pub(crate) use arguments::Arguments;

use crate::copy::{CopyError, ImportStepSender, STEP_RETRY_TIMEOUT, fetch_terms, retry_until};
use crate::keyspace::{AdminTarget, KeyspaceSpec, PlacementChoice, list_keyspaces};
use crate::output::exit_code;
use crate::quorum::risk::RiskKind;
use discovery::{DiscoveryError, SourceEtcdState};
use etcd::EtcdClient;
use forced::FORCE_HINT;
use replicator::{CHECK_INTERVAL, Replicator};
use report::print_line;
use scan::KeyScanner;

/// The mode that the command-line flags select.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
enum MigrationMode {
    Follow,
    Trial,
    Switch,
    Abort,
}

/// One run of the command, with the state of the Synod cluster at its start.
struct Migration<'a> {
    arguments: &'a Arguments,
    name: &'a str,
    admin: &'a AdminTarget,
    /// The status of the nodes in the keyspace `default`.
    live: ClusterStatus,
    keyspaces: Vec<KeyspaceStatus>,
    /// The cluster's `limits.max_request_bytes`.
    max_request_bytes: usize,
    /// The accepted risks of the keyspace's quorum system.
    quorum_risks: Vec<RiskKind>,
    placement: PlacementChoice,
    /// The credentials for the old etcd.
    user: Option<Credentials>,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let admin = arguments.admin_target();
    exit_code(
        "migrate",
        Migration::new(arguments, &admin).and_then(|found| found.run()),
    )
}

impl<'a> Migration<'a> {
    fn new(arguments: &'a Arguments, admin: &'a AdminTarget) -> Result<Migration<'a>> {
        admin.nodes.trust.install_ignoring_environment();
        let mut nodes = admin.nodes.clone();
        (nodes.endpoints.iter_mut()).for_each(|endpoint| *endpoint = split_keyspace(endpoint).0.to_owned());
        let max_request_bytes = fetch_terms(&nodes.endpoints, nodes.timeout)?.max_request_bytes;
        let mut live = ClusterStatus::fetch_all(&nodes)?;
        // A partitioned node has stale state, so ask the most current node first.
        live.nodes
            .sort_by_key(|(_, node)| std::cmp::Reverse((node.has_healthy_leader(), node.applied)));
        Ok(Migration {
            keyspaces: list_keyspaces(&live.nodes[0].0, nodes.timeout)?,
            quorum_risks: arguments.quorum_risks(),
            placement: arguments.placement.choice(),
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
            max_request_bytes,
        })
    }

    fn run(&self) -> Result<()> {
        let (arguments, aim) = (self.arguments, self.arguments.mode());
        if arguments.rollback {
            return self.roll_back();
        }
        // `--abort` creates nothing, so it needs no placement.
        if aim != MigrationMode::Abort || self.keyspace().is_some() {
            self.placement.check_restore_target(self.name, &self.admin.nodes())?;
        }
        let mut etcd = self.connect(&arguments.urls)?;
        let copy_state = self.copy_state()?;
        let greeting = discovery::identify_cluster(&mut etcd);
        if let Ok(status) = &greeting {
            discovery::check_not_self(status, &self.live, &self.keyspaces, arguments.timeout())?;
        }
        if let Some(copy_state) = &copy_state {
            if self.is_rolled_back() {
                bail!(
                    "{0} was rolled back to etcd. To migrate that etcd again, first run `synod keyspace delete {0}` and `synod keyspace purge {0}`",
                    self.name
                );
            }
            if greeting.is_ok() && etcd.cluster != copy_state.source {
                return Err(self.explain(CopyError::Rejected(MirrorRejection::OtherSource)));
            }
            if copy_state.open {
                // The old etcd should be stopped by now, so ignore errors.
                let _ = greeting.is_ok() && discovery::find_members(&mut etcd).is_ok();
                etcd.cluster = copy_state.source;
                let is_trial = copy_state.mirror.as_ref().is_some_and(|mirror| mirror.origin.trial);
                return self.report_opened(&etcd, is_trial, copy_state.revision, None);
            }
        }
        let mirrored = copy_state
            .as_ref()
            .and_then(|copy_state| Some((copy_state, copy_state.mirror.as_ref()?)));
        let status = match (greeting, mirrored) {
            (Ok(status), _) => status,
            (Err(DiscoveryError::Unreachable(error)), Some((copy_state, mirror))) if error.is_down() => {
                if aim != MigrationMode::Switch {
                    bail!("{}.\n{FORCE_HINT}", error.with_advice());
                }
                return self
                    .open_without_etcd(copy_state, mirror, &error)
                    .map_err(|error| self.explain(error));
            }
            (Err(error), _) => return Err(error.into()),
        };
        let look = SourceEtcdState::read(&mut etcd, status).map_err(|error| match mirrored {
            Some(_) if !error.is_permanent() => anyhow!("{}.\n{FORCE_HINT}", error.with_advice()),
            _ => anyhow!(error.with_advice()),
        })?;
        print_line("old etcd", &look.to_string());
        self.migrate(&etcd, &look, copy_state.as_ref())
    }

    /// Continues the migration in the normal case, in which the old etcd is reachable and the keyspace is not open to
    /// clients yet.
    fn migrate(&self, etcd: &EtcdClient, look: &SourceEtcdState, copy_state: Option<&CopyProgress>) -> Result<()> {
        let (arguments, aim) = (self.arguments, self.arguments.mode());
        let explain = |error| self.explain(error);
        let mut follower = Replicator::new(
            etcd,
            ImportStepSender::new(self.name, self.admin)?,
            self.max_request_bytes,
            self.scanner(),
        );
        follower.source_revision = look.revision;
        if aim == MigrationMode::Abort {
            return self.abort(follower, copy_state);
        }
        if arguments.dry_run {
            return self
                .dry_run(etcd, copy_state, self.check(etcd, look, copy_state))
                .map_err(explain);
        }
        // Lift a fence that an earlier run left behind before running the checks. Otherwise the old etcd would reject
        // writes while the checks run, and for longer if one of them fails.
        let usable = copy_state.filter(|copy_state| self.mismatch(copy_state, look.revision).is_none());
        let mirror = usable.and_then(|copy_state| copy_state.mirror.as_ref());
        if mirror.is_some_and(|mirror| look.alarms.has(|alarm| mirror.has_fence(alarm))) {
            match follower.claim(&self.origin()) {
                // The cutover that raised the fence has just finished, so start again to report that.
                Err(CopyError::Rejected(MirrorRejection::Open)) => return self.run(),
                claimed => claimed.map_err(explain)?,
            }
            retry_until(Instant::now() + STEP_RETRY_TIMEOUT, || follower.lift_fences()).map_err(explain)?;
        }
        self.check(etcd, look, copy_state).report().map_err(explain)?;
        if copy_state.is_none() {
            self.keyspace_spec().create(self.admin)?;
        }
        let opened = self
            .run_until_open(&mut follower)
            .map_err(|error| self.explain(error))?;
        if aim == MigrationMode::Follow && base::output::is_stdout_closed() {
            return Ok(());
        }
        // Another `synod migrate` process may have opened the keyspace, so read the revision from the nodes.
        let terms = fetch_terms(&follower.sender.endpoints, arguments.timeout());
        let revision = terms
            .ok()
            .and_then(|terms| terms.copied)
            .map_or(0, |copy_state| copy_state.revision);
        self.report_opened(
            etcd,
            aim == MigrationMode::Trial,
            revision.max(follower.revision),
            opened,
        )
    }

    /// Creates a client for the old etcd at `urls`, with the TLS and login flags of the command line.
    fn connect(&self, urls: &[String]) -> Result<EtcdClient, CopyError> {
        let arguments = self.arguments;
        let (trust, user) = (arguments.trust.clone().or_environment(), self.user.clone());
        let etcd = EtcdClient::new(trust, user, arguments.etcd_timeout());
        let mut etcd = etcd.map_err(|error| CopyError::Fatal(format!("cannot start the runtime: {error}")))?;
        let added = urls.iter().try_for_each(|url| etcd.add(url));
        added.map(|()| etcd).map_err(CopyError::fatal)
    }

    fn scanner(&self) -> KeyScanner {
        KeyScanner::new(self.arguments.rate)
    }

    fn origin(&self) -> MirrorOrigin {
        MirrorOrigin {
            address: self.arguments.urls[0].clone(),
            mark: (RandomState::new().hash_one(self.name) as u32).max(1),
            trial: self.arguments.mode() == MigrationMode::Trial,
        }
    }

    fn keyspace_spec(&self) -> KeyspaceSpec<'_> {
        KeyspaceSpec {
            name: self.name,
            home: self.arguments.home.as_deref(),
            system: self.arguments.system.as_deref(),
            placement: self.placement.clone(),
            accept: &self.quorum_risks,
            dry_run: self.arguments.dry_run,
            for_restore: true,
            validate_on_nodes: false,
            everywhere: None,
        }
    }

    fn keyspace(&self) -> Option<&KeyspaceStatus> {
        self.keyspaces.iter().find(|keyspace| keyspace.name == self.name)
    }

    /// Returns whether the nodes in `region` have, or will get, a replica of the keyspace.
    fn is_placed_in(&self, region: &str) -> bool {
        allows(self.keyspace().map_or(self.placement.regions(), regions_of), region)
    }

    /// Returns the endpoint and status of each responding node that has, or will get, a replica of the keyspace.
    fn replicas(&self) -> impl Iterator<Item = &(String, NodeStatus)> {
        let nodes = self.live.nodes.iter();
        nodes.filter(|(_, node)| self.is_placed_in(&node.region))
    }

    fn is_rolled_back(&self) -> bool {
        self.keyspace().is_some_and(|keyspace| keyspace.handed_back)
    }

    /// Returns the state of the keyspace's mirror if it has one. Fails if the keyspace can never be a migration target.
    fn copy_state(&self) -> Result<Option<CopyProgress>> {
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
        let ask = || fetch_terms(&endpoints, self.arguments.timeout()).map_err(CopyError::transient);
        let terms = retry_until(Instant::now() + CHECK_INTERVAL, ask)?;
        match terms.copied {
            Some(copy_state) if copy_state.mirror.is_some() => Ok(Some(copy_state)),
            None if keyspace.revision <= 1 => Ok(None),
            _ => Err(self.explain(CopyError::Rejected(MirrorRejection::NotEmpty))),
        }
    }

    /// Returns the reason why this command cannot continue with the existing mirror, if there is one.
    fn mismatch(&self, copy_state: &CopyProgress, revision: i64) -> Option<String> {
        let (name, mirror) = (self.name, copy_state.mirror.as_ref()?);
        match (mirror.origin.trial, self.arguments.mode() == MigrationMode::Trial) {
            _ if mirror.abandoned => Some(
                self.explain(CopyError::Rejected(MirrorRejection::Abandoned))
                    .to_string(),
            ),
            _ if revision < copy_state.revision => {
                Some(self.explain(CopyError::Rejected(MirrorRejection::Diverged)).to_string())
            }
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
        let all = endpoints.filter_map(|endpoint| fetch_terms(&[endpoint], self.arguments.timeout()).ok());
        all.flat_map(|terms| terms.callers).collect()
    }
}
