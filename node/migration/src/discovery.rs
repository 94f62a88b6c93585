//! Discovers the old etcd's members and state, and finds what would block a migration.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use client::admin::import::CopyError;
use client::admin_http::{get, in_keyspace};
use client::survey::cluster_status::ClusterStatus;
use client::survey::placement::{allows, regions_of};
use indicatif::{DecimalBytes, HumanCount};
use proto::etcdserverpb::{AlarmType, Member, StatusResponse};
use status::{KeyspaceStatus, NodeStatus};
use storage::machine::Mirror;
use thiserror::Error;

use super::error::{EtcdError, retry};
use super::etcd::{AuthFingerprint, EtcdClient};
use super::fence::ActiveAlarms;
use super::switch::foreign_alarm_error;

/// How long the first requests are retried, because the old etcd may be electing a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(4);

/// The required free space on each disk, as a multiple of the data size. The journal and the store both hold the data
/// for a while, and the store rewrites its files.
const DISK_SPACE_FACTOR: u64 = 3;

/// The state of the old etcd when the command started.
pub(super) struct SourceEtcdState {
    status: StatusResponse,
    /// The number of voting members.
    pub(super) voters: usize,
    /// The index and status of each member that responded.
    pub(super) statuses: Vec<(usize, StatusResponse)>,
    pub(super) revision: i64,
    pub(super) alarms: ActiveAlarms,
    stamp: AuthFingerprint,
}

/// An error while first contacting the given addresses.
#[derive(Debug, Error)]
pub(super) enum DiscoveryError {
    #[error("{0} and {1} belong to different etcd clusters: migrate each into its own keyspace")]
    TwoClusters(String, String),
    #[error("{}", .0.with_advice())]
    Unreachable(EtcdError),
}

/// Queries the given addresses, checks that they belong to one etcd cluster, and stores its cluster ID in `etcd`.
/// Returns the status of the first member that responded.
pub(super) fn identify_cluster(etcd: &mut EtcdClient) -> Result<StatusResponse, DiscoveryError> {
    let (mut first, mut errors) = (None::<(usize, StatusResponse)>, Vec::new());
    for (member, response) in etcd.member_statuses().into_iter().enumerate() {
        let url = |member| etcd.url(member).to_owned();
        match (response, &first) {
            (Ok(status), None) => first = Some((member, status)),
            (Ok(status), Some((other, known))) if cluster_of(&status) != cluster_of(known) => {
                return Err(DiscoveryError::TwoClusters(url(*other), url(member)));
            }
            (Ok(_), Some(_)) => {}
            (Err(error), _) => errors.push((url(member), error)),
        }
    }
    let (member, status) = first.ok_or(DiscoveryError::Unreachable(EtcdError(errors)))?;
    etcd.cluster = cluster_of(&status);
    etcd.prefer(member);
    Ok(status)
}

/// Adds the other voting members at their advertised addresses, and prefers a member that is not the leader. Returns
/// the number of voting members, and the status of each one that responds.
pub(super) fn find_members(etcd: &mut EtcdClient) -> Result<(usize, Vec<(usize, StatusResponse)>), EtcdError> {
    let mut voters: Vec<Member> = etcd.member_list()?;
    voters.retain(|member| !member.is_learner);
    let id = |status: &StatusResponse| status.header.map_or(0, |header| header.member_id);
    let mut statuses = etcd.member_statuses();
    let known: Vec<u64> = statuses.iter().flatten().map(id).collect();
    let unknown: Vec<&Member> = voters.iter().filter(|member| !known.contains(&member.id)).collect();
    for member in &unknown {
        // A Unix socket on another machine is unreachable from here.
        let mut urls = member.client_ur_ls.iter().filter(|url| !url.starts_with("unix"));
        let _ = urls.find(|url| etcd.add(url).is_ok());
    }
    if !unknown.is_empty() {
        statuses = etcd.member_statuses();
    }
    // Drop the addresses of other clusters and of learners. An advertised address such as localhost may lead to a
    // different server from this machine, and a learner supports only a few kinds of requests.
    let is_useless = |status: &StatusResponse| cluster_of(status) != etcd.cluster || status.is_learner;
    let statuses = statuses.into_iter().map(Result::ok).enumerate();
    let (kept, statuses): (Vec<_>, Vec<_>) = statuses
        .filter(|(_, status)| !status.as_ref().is_some_and(is_useless))
        .unzip();
    if !kept.is_empty() {
        etcd.retain(&kept);
    }
    let statuses = statuses.into_iter().enumerate();
    let statuses: Vec<_> = statuses
        .filter_map(|(member, status)| Some((member, status?)))
        .collect();
    let follower = statuses.iter().find(|(_, status)| id(status) != status.leader);
    etcd.prefer(follower.or(statuses.first()).map_or(0, |(member, _)| *member));
    Ok((voters.len(), statuses))
}

fn cluster_of(status: &StatusResponse) -> u64 {
    status.header.map_or(0, |header| header.cluster_id)
}

/// Fails if the address given for the old etcd actually belongs to a keyspace of this Synod cluster.
pub(super) fn check_not_self(
    status: &StatusResponse,
    live: &ClusterStatus,
    all: &[KeyspaceStatus],
    timeout: Duration,
) -> Result<(), CopyError> {
    let (_, own) = &live.nodes[0];
    if status
        .header
        .is_none_or(|header| own.members.iter().all(|member| member.node.0 != header.member_id))
    {
        return Ok(());
    }
    for keyspace in all {
        let (name, mut nodes) = (&keyspace.name, live.nodes.iter());
        let Some((endpoint, _)) = nodes.find(|(_, node)| allows(regions_of(keyspace), &node.region)) else {
            continue;
        };
        let page = get(
            &in_keyspace(endpoint, name).map_err(CopyError::fatal)?,
            "/v1/status",
            timeout,
        )
        .unwrap_or_default();
        if serde_json::from_str::<NodeStatus>(&page).is_ok_and(|own| own.cluster_id == cluster_of(status)) {
            return Err(CopyError::Fatal(format!(
                "that address is the keyspace {name} of this Synod: give the address of the old etcd"
            )));
        }
    }
    Ok(())
}

impl SourceEtcdState {
    pub(super) fn read(etcd: &mut EtcdClient, status: StatusResponse) -> Result<SourceEtcdState, EtcdError> {
        let (voters, statuses) = find_members(etcd)?;
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        Ok(SourceEtcdState {
            status,
            voters,
            statuses,
            stamp: retry(deadline, || etcd.auth_fingerprint())?,
            alarms: retry(deadline, || etcd.alarms())?,
            revision: retry(deadline, || etcd.revision())?,
        })
    }

    /// Returns the index of one address for each member that responded. A member may be known under several addresses.
    pub(super) fn responding_members(&self) -> Vec<usize> {
        let id = |status: &StatusResponse| status.header.map_or(0, |header| header.member_id);
        let by_id: BTreeMap<u64, usize> = self
            .statuses
            .iter()
            .map(|(member, status)| (id(status), *member))
            .collect();
        by_id.into_values().collect()
    }

    /// Returns the major and minor version of the oldest member that responded.
    pub(super) fn oldest_version(&self) -> Option<(u32, u32)> {
        let versions = self.statuses.iter().filter_map(|(_, status)| {
            let mut numbers = status.version.split('.').map(|number| number.parse().ok());
            Some((numbers.next()??, numbers.next()??))
        });
        versions.min()
    }

    /// Returns whether authentication is enabled. etcd 3.4 does not report this, so authentication is assumed to be
    /// enabled there if any user exists.
    pub(super) fn has_authentication(&self) -> bool {
        !self.stamp.users.is_empty() && self.stamp.status.is_none_or(|(enabled, _)| enabled)
    }

    /// Returns the problems that block a migration into a keyspace. `mirror` is the keyspace's migration state, if a
    /// migration has already started, and `replicas` are the nodes that store the keyspace.
    pub(super) fn obstacles<'n>(
        &self,
        mirror: Option<&Mirror>,
        replicas: impl Iterator<Item = &'n NodeStatus>,
    ) -> Vec<String> {
        let is_foreign = |alarm: &u64| mirror.is_none_or(|mirror| !mirror.has_fence(*alarm));
        let foreign = self.alarms.of(AlarmType::Corrupt).find(is_foreign);
        let mut obstacles: Vec<String> = foreign.map(foreign_alarm_error).into_iter().collect();
        let data = self.bytes();
        // If the migration has already started, the imported data occupies part of the required space.
        let wanted = if mirror.is_some() {
            data
        } else {
            DISK_SPACE_FACTOR * data
        };
        for node in replicas {
            let (name, disk, quota) = (&node.name, node.disk, node.store_quota_bytes);
            let free = disk.free_bytes.saturating_sub(disk.reserve_bytes);
            if disk.total_bytes > 0 && free < wanted {
                let (free, wanted) = (DecimalBytes(free), DecimalBytes(wanted));
                obstacles.push(format!(
                    "{name} has {free} above its reserve, and the copy needs {wanted}: enlarge its disk"
                ));
            }
            if (1..data).contains(&quota) {
                let (quota, data) = (DecimalBytes(quota), DecimalBytes(data));
                obstacles.push(format!(
                    "storage.quota_bytes of {name} is {quota}, and the old etcd has {data}: raise it"
                ));
            }
        }
        obstacles
    }

    fn bytes(&self) -> u64 {
        let in_use = Some(self.status.db_size_in_use).filter(|bytes| *bytes > 0);
        in_use.unwrap_or(self.status.db_size).cast_unsigned()
    }
}

impl fmt::Display for SourceEtcdState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} member{}", self.voters, if self.voters == 1 { "" } else { "s" })?;
        if let silent @ 1.. = self.voters.saturating_sub(self.responding_members().len()) {
            write!(f, " ({silent} of them not reached)")?;
        }
        let has = |kind| self.alarms.of(kind).next().is_some();
        let alarm = match (has(AlarmType::Corrupt), has(AlarmType::Nospace)) {
            (false, false) => "no alarm",
            (false, true) => "alarm NOSPACE",
            (true, _) => "alarm CORRUPT",
        };
        let users = match self.stamp.users.len() {
            _ if !self.has_authentication() => "authentication disabled".to_owned(),
            1 => "1 user".to_owned(),
            users => format!("{users} users"),
        };
        let (version, bytes) = (&self.status.version, DecimalBytes(self.bytes()));
        let revision = HumanCount(self.revision.cast_unsigned());
        write!(f, ", {version}, {bytes}, revision {revision}, {alarm}, {users}")
    }
}
