//! Prepares the cutover. Before the old etcd is fenced, this module reads the data that a watch does not deliver
//! (users, roles and leases), and measures the old etcd's latency.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use backup::{AuthData, quote_key};
use base::failure::with_causes;
use bytes::Bytes;
use client::admin::import::{CopyError, retry_until};
use proto::etcdserverpb::RangeRequest;
use storage::machine::{Command, CopyChange, CopyStep, CopyTotals, MirrorStep};

use super::Reporter;
use super::error::{EtcdError, retry};
use super::etcd::{AuthFingerprint, EtcdClient};

/// How long a cutover waits for the old etcd and the keyspace to be ready.
pub(super) const PREPARE_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum time for which the old etcd stays fenced, as a multiple of the request timeout.
pub(super) const FENCE_TIMEOUT_FACTOR: u32 = 5;

/// The minimum timeout for a request while the old etcd is fenced. It is short so that the command moves on quickly
/// from a member that has lost its leader and blocks requests.
const MIN_CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The approximate number of sequential requests that the command makes while the old etcd is fenced.
const FENCED_CALLS: u32 = 8;

pub(super) struct CutoverPreparation {
    pub(super) stamp: AuthVersion,
    pub(super) accounts: AuthImportSteps,
    /// The granted TTL of each lease, in seconds.
    pub(super) lease_ttls: BTreeMap<i64, i64>,
    /// The members that respond.
    pub(super) members: Vec<usize>,
    /// The latency of one request.
    latency: Duration,
    /// The timeout for each request while the fence is up.
    pub(super) call_timeout: Duration,
}

/// Identifies the state of the users and roles that were read.
pub(super) struct AuthVersion {
    fingerprint: AuthFingerprint,
    /// The auth revision from the metrics, if the fingerprint covers only names.
    metric: Option<String>,
}

impl AuthVersion {
    /// Returns whether the users and roles are unchanged.
    pub(super) fn is_current(&self, etcd: &EtcdClient) -> Result<bool, EtcdError> {
        // The fingerprint comes first: its requests go through the log, so the member has applied all earlier changes.
        Ok(etcd.auth_fingerprint()? == self.fingerprint
            && (self.metric.is_none() || etcd.auth_revision_metric() == self.metric))
    }
}

/// The steps that import the users and roles, and the totals that the mirror must have after those steps.
#[derive(Default)]
pub(super) struct AuthImportSteps {
    pub(super) steps: Vec<MirrorStep>,
    pub(super) inventory: CopyTotals,
}

impl CutoverPreparation {
    /// Reads the data from the old etcd. `leased` maps each lease that has keys attached to one of those keys.
    /// `largest` is the cluster's `limits.max_request_bytes`.
    pub(super) fn read(
        etcd: &EtcdClient,
        reporter: &dyn Reporter,
        leased: &BTreeMap<i64, Bytes>,
        largest: usize,
    ) -> Result<CutoverPreparation, CopyError> {
        let deadline = || Instant::now() + PREPARE_TIMEOUT;
        let leases = retry(deadline(), || etcd.leases())?;
        if let Some((lease, key)) = retry(deadline(), || find_orphan(etcd, leased, &leases))? {
            return Err(CopyError::Fatal(format!(
                "the old etcd's key {} is attached to the lease {lease:x}, which does not exist. Put that key again without a lease, or delete it",
                quote_key(&key)
            )));
        }
        let mut lease_ttls: BTreeMap<_, _> = retry(deadline(), || etcd.lease_ttls(&leases))?.into_iter().collect();
        // Forget expired leases, because their IDs may be granted again.
        lease_ttls.retain(|_, ttl| *ttl > 0);
        let (stamp, accounts) = retry_until(deadline(), || read_accounts(etcd, reporter))?;
        let members = retry_until(deadline(), || {
            let members = Some(etcd.reachable_members()).filter(|members| !members.is_empty());
            members.ok_or_else(|| CopyError::Transient("no member of the old etcd answers".to_owned()))
        })?;
        // Take the faster of two measurements, because one may include a failover.
        let latency = retry(deadline(), || Ok(measure_latency(etcd)?.min(measure_latency(etcd)?)))?;
        Ok(CutoverPreparation {
            stamp,
            accounts: AuthImportSteps::new(accounts, largest)?,
            lease_ttls,
            members,
            latency,
            call_timeout: (4 * latency)
                .max(etcd.timeout() / FENCE_TIMEOUT_FACTOR)
                .max(MIN_CALL_TIMEOUT),
        })
    }

    /// Returns a warning if the cutover is expected to pause writes for more than a second.
    pub(super) fn latency_warning(&self) -> Option<String> {
        let pause = FENCED_CALLS * self.latency;
        (pause > MIN_CALL_TIMEOUT).then(|| {
            format!(
                "a call to the old etcd takes {:.2} s, so the switch pauses writes for about {:.0} s",
                self.latency.as_secs_f64(),
                pause.as_secs_f64()
            )
        })
    }
}

impl AuthImportSteps {
    /// Packs the users and roles into steps of at most `largest` bytes.
    pub(super) fn new(accounts: AuthData, largest: usize) -> Result<AuthImportSteps, CopyError> {
        let inventory = CopyTotals {
            accounts: (accounts.users.len() + accounts.roles.len()) as u64,
            auth_enabled: accounts.enabled,
            auth_revision: accounts.revision,
            ..CopyTotals::default()
        };
        let users = (accounts.users.into_iter()).map(|user| (format!("user {}", user.0), vec![user], Vec::new()));
        let roles = (accounts.roles.into_iter()).map(|role| (format!("role {}", role.0), Vec::new(), vec![role]));
        let (mut steps, mut room) = (Vec::new(), 0);
        for (name, user, role) in users.chain(roles) {
            let step = CopyStep::Users {
                users: user.clone(),
                roles: role.clone(),
            };
            let size = Command::Copy(CopyChange { source: 0, step }).encode().len();
            if size > largest {
                return Err(CopyError::Fatal(format!(
                    "the {name} is too large: it takes {size} bytes, and limits.max_request_bytes of this cluster is {largest}. Raise that \
                     limit on every node, and repeat the command"
                )));
            }
            match steps.last_mut() {
                Some(MirrorStep::Users { users, roles }) if size <= room => {
                    users.extend(user);
                    roles.extend(role);
                }
                _ => {
                    room = largest;
                    steps.push(MirrorStep::Users {
                        users: user,
                        roles: role,
                    });
                }
            }
            room -= size;
        }
        Ok(AuthImportSteps { steps, inventory })
    }
}

/// Estimates the latency of one request to the old etcd. The result is the larger of two measurements: a request that
/// goes through etcd's log, and the mean of the two reads that count keys and list leases.
fn measure_latency(etcd: &EtcdClient) -> Result<Duration, EtcdError> {
    let started_at = Instant::now();
    etcd.alarms()?;
    let through_log = started_at.elapsed();
    etcd.summary()?;
    Ok(through_log.max((started_at.elapsed() - through_log) / 2))
}

/// Finds a key that is attached to a lease that does not exist. Some etcd bugs leave such keys behind, and the mirror
/// refuses to open if it contains one (B10).
fn find_orphan(
    etcd: &EtcdClient,
    leased: &BTreeMap<i64, Bytes>,
    leases: &[i64],
) -> Result<Option<(i64, Bytes)>, EtcdError> {
    let leases: BTreeSet<&i64> = leases.iter().collect();
    for (lease, key) in leased.iter().filter(|(lease, _)| !leases.contains(lease)) {
        let is_attached = || {
            let response = etcd.read(&RangeRequest {
                key: key.clone(),
                ..RangeRequest::default()
            })?;
            Ok::<_, EtcdError>(response.is_some_and(|response| response.kvs.iter().any(|kv| kv.lease == *lease)))
        };
        // Check again, because usually the lease has just expired and its keys are gone too.
        if is_attached()? && !etcd.summary()?.leases.contains(lease) && is_attached()? {
            return Ok(Some((*lease, key.clone())));
        }
    }
    Ok(None)
}

/// Returns the users and roles, with a version that was taken before they were read.
fn read_accounts(etcd: &EtcdClient, reporter: &dyn Reporter) -> Result<(AuthVersion, AuthData), CopyError> {
    let stamp = etcd.auth_fingerprint()?;
    if stamp.users.is_empty() && stamp.roles.is_empty() {
        return Ok((
            AuthVersion {
                fingerprint: stamp,
                metric: None,
            },
            AuthData::default(),
        ));
    }
    let metric = stamp.status.is_none().then(|| etcd.auth_revision_metric());
    if metric == Some(None) {
        reporter.note(
            "warning: the old etcd does not report its auth revision: change no password or permission during the switch"
        );
    }
    let file = tempfile::NamedTempFile::new();
    let file = file.map_err(|error| CopyError::Fatal(format!("cannot create a file in TMPDIR: {error}")))?;
    etcd.save(file.as_file())?;
    let accounts = AuthData::read(file.path())
        .map_err(|error| CopyError::Transient(format!("the old etcd's backup: {}", with_causes(&error))))?;
    let is_same = stamp
        .status
        .is_none_or(|status| status == (accounts.enabled, accounts.revision));
    if !is_same || (accounts.users.len(), accounts.roles.len()) != (stamp.users.len(), stamp.roles.len()) {
        return Err(CopyError::Transient(
            "the old etcd's users or roles keep changing".to_owned(),
        ));
    }
    let (fingerprint, metric) = (stamp, metric.flatten());
    Ok((AuthVersion { fingerprint, metric }, accounts))
}
