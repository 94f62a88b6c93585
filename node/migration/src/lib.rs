//! # `migration`: migrates a running etcd into a keyspace, for `synod migrate`
//!
//! ```text
//! old etcd ─ watch ─▶ feed ───▶ replicator ─▶ POST /v1/migration ─▶ the keyspace's log: a mirror
//!          ─ ranges ▶ scan ─────┘   └─▶ switch: fence, last revision, leases, Open
//! ```
//!
//! While the migration runs, the keyspace is a *mirror* of the old etcd. The command itself is stateless: the mirror
//! stores the progress, and its rules (B6 to B11) make late and concurrent steps harmless. The command may therefore be
//! killed at any point, and run again against any node.
//!
//! Start at [`Migration::run`]. The crate prints nothing: its messages go to the caller's [`Reporter`].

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
mod options;
mod preparation;
mod replicator;
mod report;
mod scan;
mod switch;
mod target;
mod turns;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Instant;

use base::random::random_u64;
use client::admin::import::{CopyError, ImportStepSender, STEP_RETRY_TIMEOUT, retry_until};
use client::admin::{AdminClient, calls};
use client::admin_http::{in_keyspace, split_keyspace};
use client::survey::cluster_status::ClusterStatus;
use client::survey::placement::{allows, regions_of};
use status::{KeyspaceStatus, NodeStatus};
use storage::machine::{CopyProgress, MirrorOrigin, MirrorRejection};

pub use options::{AcceptedRisks, MigrationMode, MigrationOptions};
pub use report::{Progress, ProgressDisplay, Reporter, format_clients};
pub use target::TargetKeyspace;

use discovery::{DiscoveryError, SourceEtcdState};
use etcd::EtcdClient;
use forced::FORCE_HINT;
use replicator::{CHECK_INTERVAL, Replicator};
use scan::KeyScanner;

/// One run of the command, with the state of the Synod cluster at its start.
pub struct Migration<'a> {
    options: &'a MigrationOptions,
    reporter: &'a dyn Reporter,
    name: &'a str,
    admin: AdminClient,
    /// The status of the nodes in the keyspace `default`.
    live: ClusterStatus,
    keyspaces: Vec<KeyspaceStatus>,
    /// The cluster's `limits.max_request_bytes`.
    max_request_bytes: usize,
}

impl<'a> Migration<'a> {
    /// Reads the state of the Synod cluster.
    pub fn new(options: &'a MigrationOptions, reporter: &'a dyn Reporter) -> Result<Migration<'a>, CopyError> {
        // etcdctl's environment variables are meant for the old etcd.
        options.nodes.trust.install_ignoring_environment();
        let admin = AdminClient::new(&options.nodes, &options.credentials);
        let mut nodes = options.nodes.clone();
        (nodes.endpoints.iter_mut()).for_each(|endpoint| *endpoint = split_keyspace(endpoint).0.to_owned());
        let info = admin.at(&nodes.endpoints).send(&calls::read_import_info());
        let max_request_bytes = info.map_err(CopyError::transient)?.max_request_bytes;
        let mut live = ClusterStatus::fetch_all(&nodes).map_err(CopyError::transient)?;
        // A partitioned node has stale state, so ask the most current node first.
        live.nodes
            .sort_by_key(|(_, node)| std::cmp::Reverse((node.has_healthy_leader(), node.applied)));
        Ok(Migration {
            keyspaces: admin
                .list_keyspaces_at(&live.nodes[0].0)
                .map_err(CopyError::transient)?,
            reporter,
            name: &options.keyspace,
            options,
            admin,
            live,
            max_request_bytes,
        })
    }

    /// Starts or resumes the migration, and returns when it has reached the goal of its [`MigrationMode`].
    pub fn run<T: TargetKeyspace>(&self, target: &T) -> Result<(), T::Error> {
        let (options, aim) = (self.options, self.options.mode);
        // `--abort` creates nothing, so it needs no placement.
        if aim != MigrationMode::Abort || self.keyspace().is_some() {
            target.check_placement()?;
        }
        let mut etcd = self.connect(&options.urls)?;
        let copy_state = self.copy_state()?;
        let greeting = discovery::identify_cluster(&mut etcd);
        if let Ok(status) = &greeting {
            discovery::check_not_self(status, &self.live, &self.keyspaces, options.nodes.timeout)?;
        }
        if let Some(copy_state) = &copy_state {
            if self.is_rolled_back() {
                let name = self.name;
                let reason = format!(
                    "{name} was rolled back to etcd. To migrate that etcd again, first run `synod keyspace delete {name}` \
                     and `synod keyspace purge {name}`"
                );
                return Err(CopyError::Fatal(reason).into());
            }
            if greeting.is_ok() && etcd.cluster != copy_state.source {
                return Err(self.explain(CopyError::Rejected(MirrorRejection::OtherSource)).into());
            }
            if copy_state.open {
                // The old etcd should be stopped by now, so ignore errors.
                let _ = greeting.is_ok() && discovery::find_members(&mut etcd).is_ok();
                etcd.cluster = copy_state.source;
                let is_trial = copy_state.mirror.as_ref().is_some_and(|mirror| mirror.origin.trial);
                return Ok(self.report_opened(&etcd, is_trial, copy_state.revision, None)?);
            }
        }
        let mirrored = copy_state
            .as_ref()
            .and_then(|copy_state| Some((copy_state, copy_state.mirror.as_ref()?)));
        let status = match (greeting, mirrored) {
            (Ok(status), _) => status,
            (Err(DiscoveryError::Unreachable(error)), Some((copy_state, mirror))) if error.is_down() => {
                if aim != MigrationMode::Switch {
                    return Err(CopyError::Fatal(format!("{}.\n{FORCE_HINT}", error.with_advice())).into());
                }
                return self
                    .open_without_etcd(target, copy_state, mirror, &error)
                    .map_err(|error| self.explain(error).into());
            }
            (Err(error), _) => return Err(CopyError::fatal(error).into()),
        };
        let look = SourceEtcdState::read(&mut etcd, status).map_err(|error| match mirrored {
            Some(_) if !error.is_permanent() => CopyError::Fatal(format!("{}.\n{FORCE_HINT}", error.with_advice())),
            _ => CopyError::Fatal(error.with_advice()),
        })?;
        self.reporter.line("old etcd", &look.to_string());
        self.migrate(target, &etcd, &look, copy_state.as_ref())
    }

    /// Continues the migration in the normal case, in which the old etcd is reachable and the keyspace is not open to
    /// clients yet.
    fn migrate<T: TargetKeyspace>(
        &self,
        target: &T,
        etcd: &EtcdClient,
        look: &SourceEtcdState,
        copy_state: Option<&CopyProgress>,
    ) -> Result<(), T::Error> {
        let (options, aim) = (self.options, self.options.mode);
        let explain = |error| self.explain(error);
        let mut follower = self.replicator(etcd)?;
        follower.source_revision = look.revision;
        if aim == MigrationMode::Abort {
            return self.abort(target, follower, copy_state);
        }
        if options.dry_run {
            target.check_login(look.has_authentication())?;
            let findings = self.check(etcd, look, copy_state);
            return Ok(self.dry_run(target, etcd, copy_state, findings).map_err(explain)?);
        }
        // Lift a fence that an earlier run left behind before running the checks. Otherwise the old etcd would reject
        // writes while the checks run, and for longer if one of them fails.
        let usable = copy_state.filter(|copy_state| self.mismatch(copy_state, look.revision).is_none());
        let mirror = usable.and_then(|copy_state| copy_state.mirror.as_ref());
        if mirror.is_some_and(|mirror| look.alarms.has(|alarm| mirror.has_fence(alarm))) {
            match follower.claim(&self.origin()) {
                // The cutover that raised the fence has just finished, so start again to report that.
                Err(CopyError::Rejected(MirrorRejection::Open)) => return self.run(target),
                claimed => claimed.map_err(explain)?,
            }
            retry_until(Instant::now() + STEP_RETRY_TIMEOUT, || follower.lift_fences()).map_err(explain)?;
        }
        self.check(etcd, look, copy_state)
            .report(self.reporter)
            .map_err(explain)?;
        target.check_login(look.has_authentication())?;
        if copy_state.is_none() {
            target.create()?;
        }
        let opened = self
            .run_until_open(&mut follower)
            .map_err(|error| self.explain(error))?;
        if aim == MigrationMode::Follow && self.reporter.is_closed() {
            return Ok(());
        }
        // Another `synod migrate` process may have opened the keyspace, so read the revision from the nodes.
        let terms = follower.sender.read_info();
        let revision = terms
            .ok()
            .and_then(|terms| terms.copied)
            .map_or(0, |copy_state| copy_state.revision);
        let is_trial = aim == MigrationMode::Trial;
        Ok(self.report_opened(etcd, is_trial, revision.max(follower.revision), opened)?)
    }

    /// Creates a client for the old etcd at `urls`.
    fn connect(&self, urls: &[String]) -> Result<EtcdClient, CopyError> {
        let options = self.options;
        let (trust, user) = (options.etcd_tls.clone(), options.etcd_user.clone());
        let etcd = EtcdClient::new(trust, user, options.etcd_timeout);
        let mut etcd = etcd.map_err(|error| CopyError::Fatal(format!("cannot start the runtime: {error}")))?;
        let added = urls.iter().try_for_each(|url| etcd.add(url));
        added.map(|()| etcd).map_err(CopyError::fatal)
    }

    fn sender(&self) -> Result<ImportStepSender<'a>, CopyError> {
        ImportStepSender::new(self.name, &self.admin).map_err(CopyError::fatal)
    }

    fn replicator<'e>(&'e self, etcd: &'e EtcdClient) -> Result<Replicator<'e>, CopyError> {
        Ok(Replicator::new(
            etcd,
            self.sender()?,
            self.reporter,
            self.max_request_bytes,
            self.scanner(),
        ))
    }

    fn scanner(&self) -> KeyScanner {
        KeyScanner::new(self.options.rate)
    }

    fn origin(&self) -> MirrorOrigin {
        MirrorOrigin {
            address: self.options.urls[0].clone(),
            mark: (random_u64() as u32).max(1),
            trial: self.options.mode == MigrationMode::Trial,
        }
    }

    fn keyspace(&self) -> Option<&KeyspaceStatus> {
        self.keyspaces.iter().find(|keyspace| keyspace.name == self.name)
    }

    /// Returns whether the nodes in `region` have, or will get, a replica of the keyspace.
    fn is_placed_in(&self, region: &str) -> bool {
        allows(
            self.keyspace().map_or(self.options.regions.as_slice(), regions_of),
            region,
        )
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
    fn copy_state(&self) -> Result<Option<CopyProgress>, CopyError> {
        let (name, Some(keyspace)) = (self.name, self.keyspace()) else {
            return Ok(None);
        };
        if keyspace.deleted.is_some() {
            return Err(CopyError::Fatal(format!(
                "{name} is deleted. `synod keyspace undelete {name}` restores it, and `synod keyspace purge {name}` frees its name. If it \
                 was deleted in the middle of a switch, undelete it and use --abort, so that the old etcd accepts writes again"
            )));
        }
        let nodes = self.live.nodes.iter().map(|(node, _)| in_keyspace(node, name));
        let endpoints = nodes.collect::<Result<Vec<_>, _>>().map_err(CopyError::fatal)?;
        let mut client = self.admin.at(endpoints);
        let ask = || client.send(&calls::read_import_info()).map_err(CopyError::transient);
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
        match (mirror.origin.trial, self.options.mode == MigrationMode::Trial) {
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
        let all = endpoints.filter_map(|endpoint| self.admin.at([endpoint]).send(&calls::read_import_info()).ok());
        all.flat_map(|terms| terms.callers).collect()
    }
}
