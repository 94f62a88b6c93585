//! The first look at both sides, and what would stop a move.

use std::fmt;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::survey::get::{get, in_keyspace};
use client::survey::live::Live;
use indicatif::{DecimalBytes, HumanCount};
use proto::etcdserverpb::StatusResponse;
use status::{KeyspaceStatus, NodeStatus};
use storage::machine::{CopiedVersion, Mirror};

use super::etcd::{Alarms, Etcd, Stamp};
use super::feed::payload;
use super::rounds::Rounds;
use super::switch::foreign_alarm;
use crate::copy::{Trouble, until};

/// For how long the first calls are repeated: the old etcd may be electing a leader.
const ELECTION: Duration = Duration::from_secs(4);

/// Room on each disk, in multiples of the data: the journal and the store have it for a while, and the store rewrites its files.
const ROOM: u64 = 3;

/// The old etcd when the command began.
pub(super) struct Look {
    status: StatusResponse,
    members: usize,
    /// The number of those that answer.
    answering: usize,
    pub(super) revision: i64,
    alarms: Alarms,
    stamp: Stamp,
}

/// Learns the cluster id at the given addresses; returns the status at one of them.
pub(super) fn greet(etcd: &mut Etcd, timeout: Duration) -> Result<StatusResponse, String> {
    let (mut first, mut reasons) = (None::<(usize, StatusResponse)>, Vec::new());
    for (member, answer) in etcd.roll_call(timeout).into_iter().enumerate() {
        match (answer, &first) {
            (Ok(status), None) => first = Some((member, status)),
            (Ok(status), Some((other, known))) if cluster_of(&status) != cluster_of(known) => {
                let (one, other) = (etcd.url(*other), etcd.url(member));
                return Err(format!(
                    "{one} and {other} are two etcds: each needs a keyspace and a command of its own"
                ));
            }
            (Ok(_), Some(_)) => {}
            (Err(reason), _) => reasons.push(format!("{}: {reason}", etcd.url(member))),
        }
    }
    let (member, status) = first.ok_or_else(|| advised(&reasons.join("; ")))?;
    etcd.cluster = cluster_of(&status);
    etcd.prefer(member);
    Ok(status)
}

/// Adds the other members at the addresses that they advertise, and prefers one that does not lead. Returns the number of all members,
/// and of those that answer.
pub(super) fn find_members(etcd: &mut Etcd, timeout: Duration) -> Result<(usize, usize), Trouble> {
    let listed = etcd.member_list()?;
    let id = |status: &StatusResponse| status.header.map_or(0, |header| header.member_id);
    let given = etcd.roll_call(timeout);
    let known: Vec<u64> = given.iter().flatten().map(id).collect();
    for member in listed
        .iter()
        .filter(|member| !member.is_learner && !known.contains(&member.id))
    {
        // Some are of no use here, such as those of sockets.
        let _ = member.client_ur_ls.iter().find(|url| etcd.add(url).is_ok());
    }
    let mut statuses = Vec::new();
    let mut strangers = Vec::new();
    for (member, status) in etcd.roll_call(timeout).into_iter().enumerate() {
        match status {
            // An advertised address such as localhost means another server here.
            Ok(status) if cluster_of(&status) != etcd.cluster => strangers.push(etcd.url(member).to_owned()),
            status => statuses.push(status.ok()),
        }
    }
    if statuses.is_empty() {
        return Err(Trouble::Passing(format!(
            "another etcd answers at {}",
            strangers.join(", ")
        )));
    }
    etcd.retain(|url| !strangers.iter().any(|stranger| stranger == url));
    let follows =
        |status: &Option<StatusResponse>| status.as_ref().is_some_and(|it| id(it) != it.leader && !it.is_learner);
    etcd.prefer(statuses.iter().position(follows).unwrap_or(0));
    let answers = |member: &&proto::etcdserverpb::Member| statuses.iter().flatten().any(|it| id(it) == member.id);
    Ok((listed.len(), listed.iter().filter(answers).count()))
}

fn cluster_of(status: &StatusResponse) -> u64 {
    status.header.map_or(0, |header| header.cluster_id)
}

/// An error of the old etcd, with the next step.
pub(super) fn advised(reason: &str) -> String {
    let has = |texts: &[&str]| texts.iter().any(|text| reason.contains(text));
    let advice = if has(&["authentication failed"]) {
        "Check --user and its password"
    } else if has(&["permission denied", "user name"]) {
        "The old etcd has users, and the command needs one with the role root: give --user, or a certificate with such a name"
    } else if has(&["broken pipe", "connection closed", "connection reset", "Certificate"]) {
        "The old etcd may want TLS (https://), or a client's certificate (--cert, --key)"
    } else if has(&["not supported", "not implemented", "unknown service"]) {
        "This server lacks alarms, leases or users, as kine does, so it cannot be fenced. Stop its clients, and copy its keys with `etcdctl make-mirror`"
    } else {
        "Give the addresses and flags with which `etcdctl endpoint status` reaches the old etcd"
    };
    format!("{reason}. {advice}")
}

/// Refuses an old etcd that is a keyspace of this cluster.
pub(super) fn check_foreign(
    status: &StatusResponse,
    live: &Live,
    all: &[KeyspaceStatus],
    timeout: Duration,
) -> Result<(), String> {
    let (endpoint, own) = &live.nodes[0];
    if status
        .header
        .is_none_or(|header| own.member(header.member_id).is_none())
    {
        return Ok(());
    }
    for KeyspaceStatus { name, .. } in all {
        let page = get(&in_keyspace(endpoint, name)?, "/v1/status", timeout).unwrap_or_default();
        if serde_json::from_str::<NodeStatus>(&page).is_ok_and(|own| own.cluster_id == cluster_of(status)) {
            return Err(format!(
                "that address is the keyspace {name} of this Synod: give the address of the old etcd"
            ));
        }
    }
    Ok(())
}

impl Look {
    pub(super) fn at(etcd: &mut Etcd, status: StatusResponse, timeout: Duration) -> Result<Look, String> {
        let (deadline, told) = (Instant::now() + ELECTION, |trouble: Trouble| {
            advised(&trouble.to_string())
        });
        let (members, answering) = find_members(etcd, timeout).map_err(told)?;
        // Before the calls that need a quorum: they are repeated, and a wrong user would be, too.
        let stamp = match etcd.stamp() {
            Err(Trouble::Passing(reason)) if reason.contains("no answer") => until(deadline, || etcd.stamp()),
            stamp => stamp,
        };
        Ok(Look {
            status,
            members,
            answering,
            stamp: stamp.map_err(told)?,
            alarms: until(deadline, || etcd.alarms()).map_err(told)?,
            revision: until(deadline, || etcd.revision()).map_err(told)?,
        })
    }

    /// What stops a move into a keyspace that has this mirror already, or none.
    pub(super) fn obstacles(&self, mirror: Option<&Mirror>, live: &Live) -> Vec<String> {
        let is_foreign = |alarm: &&u64| mirror.is_none_or(|mirror| !mirror.has_fence(**alarm));
        let foreign = self.alarms.corrupt.iter().find(is_foreign);
        let mut obstacles: Vec<String> = foreign.map(|alarm| foreign_alarm(*alarm)).into_iter().collect();
        let data = self.bytes();
        // A copy that has begun takes some of the room itself.
        let wanted = if mirror.is_some() { data } else { ROOM * data };
        for (_, node) in &live.nodes {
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

impl fmt::Display for Look {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} member{}", self.members, if self.members == 1 { "" } else { "s" })?;
        if self.answering < self.members {
            write!(f, " ({} of them not reached)", self.members - self.answering)?;
        }
        let alarm = match (self.alarms.corrupt.is_empty(), self.alarms.no_space) {
            (true, false) => "no alarm",
            (true, true) => "alarm NOSPACE",
            (false, _) => "alarm CORRUPT",
        };
        let users = match (self.stamp.users.len(), self.stamp.status) {
            (0, _) | (_, Some((false, _))) => "users off".to_owned(),
            (1, _) => "1 user".to_owned(),
            (users, _) => format!("{users} users"),
        };
        let (version, bytes) = (&self.status.version, DecimalBytes(self.bytes()));
        let revision = HumanCount(self.revision.cast_unsigned());
        write!(f, ", {version}, {bytes}, revision {revision}, {alarm}, {users}")
    }
}

/// Reads all keys; returns their number, and the largest.
pub(super) fn largest(etcd: &Etcd, mut rounds: Rounds) -> Result<(u64, Option<CopiedVersion>), Trouble> {
    let (mut next, mut keys, mut largest) = (Some(Bytes::new()), 0, None);
    while let Some(first) = next {
        let Some(page) = rounds.read(etcd, &first, 0)? else {
            break;
        };
        keys += page.versions.len() as u64;
        largest = page.versions.into_iter().chain(largest).max_by_key(payload);
        next = page.end;
    }
    Ok((keys, largest))
}
