//! What no watch tells, as far as it is read before the fence: users, leases, and how fast the old etcd answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use archive::{Accounts, shown};
use bytes::Bytes;
use proto::etcdserverpb::RangeRequest;
use storage::machine::{Command, CopyChange, CopyStep, Inventory, MirrorStep};

use super::error::{EtcdError, retry};
use super::etcd::{Etcd, Stamp};
use crate::copy::{Trouble, until};

/// For how long a switch waits for both sides before it begins.
pub(super) const WAIT: Duration = Duration::from_secs(30);

/// The time limit of the fence, in timeouts of its calls.
pub(super) const FENCE_TIMEOUTS: u32 = 5;

/// The least timeout of a call under the fence. It is short, because a member that has lost its leader holds calls while the others
/// could answer.
const MIN_CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of calls in a row under the fence, roughly.
const FENCED_CALLS: u32 = 8;

pub(super) struct Prepared {
    pub(super) stamp: Stamp,
    pub(super) accounts: AccountSteps,
    /// The granted seconds of leases.
    pub(super) times: BTreeMap<i64, i64>,
    /// The members that answer.
    pub(super) members: Vec<usize>,
    /// The time that one call takes.
    latency: Duration,
    /// The timeout of each call under the fence.
    pub(super) call_timeout: Duration,
}

/// The users and roles as steps, and their part of the inventory.
#[derive(Default)]
pub(super) struct AccountSteps {
    pub(super) steps: Vec<MirrorStep>,
    pub(super) inventory: Inventory,
}

impl Prepared {
    /// `leased` has a key of each lease that keys name. `largest` is the cluster's `limits.max_request_bytes`.
    pub(super) fn read(etcd: &Etcd, leased: &BTreeMap<i64, Bytes>, largest: usize) -> Result<Prepared, Trouble> {
        let deadline = || Instant::now() + WAIT;
        let leases = retry(deadline(), || etcd.leases())?;
        if let Some((lease, key)) = retry(deadline(), || find_orphan(etcd, leased, &leases))? {
            return Err(Trouble::Final(format!(
                "the old etcd's key {} is attached to the lease {lease:x}, which does not exist. Put that key again without a lease, or delete it",
                shown(&key)
            )));
        }
        let mut times: BTreeMap<_, _> = retry(deadline(), || etcd.times(&leases))?.into_iter().collect();
        // The id of a lease that has ended may be granted again.
        times.retain(|_, ttl| *ttl > 0);
        let (stamp, accounts) = until(deadline(), || read_accounts(etcd))?;
        let members = until(deadline(), || {
            let members = Some(etcd.present()).filter(|members| !members.is_empty());
            members.ok_or_else(|| Trouble::Passing("no member of the old etcd answers".to_owned()))
        })?;
        // One measurement may include a failover.
        let latency = retry(deadline(), || Ok(measure_latency(etcd)?.min(measure_latency(etcd)?)))?;
        Ok(Prepared {
            stamp,
            accounts: AccountSteps::of(accounts, largest)?,
            times,
            members,
            latency,
            call_timeout: (4 * latency).max(etcd.timeout() / FENCE_TIMEOUTS).max(MIN_CALL_TIMEOUT),
        })
    }

    /// A warning, if writes will pause for long.
    pub(super) fn slowness(&self) -> Option<String> {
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

impl AccountSteps {
    /// Fills each step up to `largest` bytes.
    pub(super) fn of(accounts: Accounts, largest: usize) -> Result<AccountSteps, Trouble> {
        let inventory = Inventory {
            accounts: (accounts.users.len() + accounts.roles.len()) as u64,
            auth_enabled: accounts.enabled,
            auth_revision: accounts.revision,
            ..Inventory::default()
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
                return Err(Trouble::Final(format!(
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
        Ok(AccountSteps { steps, inventory })
    }
}

/// The slower one of a call through etcd's log, and half of the two calls that count its keys and leases.
fn measure_latency(etcd: &Etcd) -> Result<Duration, EtcdError> {
    let begun = Instant::now();
    etcd.alarms()?;
    let through_log = begun.elapsed();
    etcd.last()?;
    Ok(through_log.max((begun.elapsed() - through_log) / 2))
}

/// A key whose lease does not exist, as some bugs of etcd leave them. The mirror would not open with it (B10).
fn find_orphan(etcd: &Etcd, leased: &BTreeMap<i64, Bytes>, leases: &[i64]) -> Result<Option<(i64, Bytes)>, EtcdError> {
    let leases: BTreeSet<&i64> = leases.iter().collect();
    for (lease, key) in leased.iter().filter(|(lease, _)| !leases.contains(lease)) {
        let is_attached = || {
            let answer = etcd.read(&RangeRequest {
                key: key.clone(),
                ..RangeRequest::default()
            })?;
            Ok::<_, EtcdError>(answer.is_some_and(|answer| answer.kvs.iter().any(|kv| kv.lease == *lease)))
        };
        // Usually the lease has just ended, and its keys with it.
        if is_attached()? && !etcd.last()?.leases.contains(lease) && is_attached()? {
            return Ok(Some((*lease, key.clone())));
        }
    }
    Ok(None)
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
