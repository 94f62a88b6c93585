//! Tracks how the keyspaces adopt a change of the cluster's members, and finds the keyspaces that are stuck.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::time::{Duration, Instant};

use admin_api::keyspaces::no_quorum_advice;
use anyhow::{Result, anyhow};
use client::admin::AdminClient;
use client::survey::availability::Availability;
use client::survey::cluster_status::ClusterStatus;
use client::survey::placement::allows;
use control::controller::Blocker;
use quorum::{Member, NodeId};
use settings::keyspace::DEFAULT;
use status::{KeyspaceStatus, Role};

/// How long a keyspace may be without a leader, or wait for an unavailable learner, before it counts as stuck. The time
/// is long enough for several elections.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a keyspace may make no progress, for any other reason, before it counts as stuck.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

const NODE_DOWN_ADVICE: &str = "it is down: start it";

/// A keyspace that cannot adopt the new members without the administrator's help.
#[derive(Debug, PartialEq)]
pub(crate) struct StuckKeyspace {
    pub(crate) name: String,
    /// Why the keyspace is stuck, and how to fix that.
    pub(crate) reason: String,
    /// The nodes that have been removed from the cluster but that this keyspace may still need.
    pub(crate) leaving: Vec<String>,
}

/// Tracks the membership changes of all keyspaces, or of one.
#[derive(Default)]
pub(crate) struct MembershipTracker {
    only: Option<String>,
    /// The members that the change removes or replaces. Each keyspace must also retire the configurations with them.
    removed: Vec<Member>,
    /// The epoch and the blocker of each keyspace, and the time at which the epoch or the kind of blocker last changed.
    progress: BTreeMap<String, (u64, MembershipBlocker, Instant)>,
}

/// The reason why a keyspace has not made its next membership change.
#[derive(Clone, Debug, PartialEq)]
enum MembershipBlocker {
    /// The keyspace's quorum system does not allow the change.
    System,
    NoLeader,
    /// No node that responds reports on a replica of the keyspace.
    NoReport,
    /// A learner that must catch up is unavailable. The fields are its name and the reason.
    LearnerUnavailable(String, String),
    /// A learner is catching up, which may take hours.
    CatchingUp,
    /// The keyspace waits for what its leader has published, if anything.
    Waiting(Option<Blocker>),
}

/// The keyspace lists of the nodes that responded, the most up-to-date first.
struct KeyspaceLists(Vec<(NodeId, Vec<KeyspaceStatus>)>);

impl MembershipTracker {
    /// Returns a tracker that ignores all keyspaces except `name`.
    pub(crate) fn of_keyspace(name: &str) -> MembershipTracker {
        MembershipTracker {
            only: Some(name.to_owned()),
            ..MembershipTracker::default()
        }
    }

    /// Returns a tracker that also waits until no keyspace needs these members.
    pub(super) fn removing(removed: &[Member]) -> MembershipTracker {
        MembershipTracker {
            removed: removed.to_vec(),
            ..MembershipTracker::default()
        }
    }

    /// Returns the stuck keyspaces, once every keyspace has either adopted the change or is stuck.
    ///
    /// Until then, the error describes what is still pending.
    pub(crate) fn poll(&mut self, live: &ClusterStatus, client: &AdminClient) -> Result<Vec<StuckKeyspace>> {
        let lists = KeyspaceLists::fetch(live, client, !self.removed.is_empty())?;
        let now = Availability::evaluate(live);
        let absent = |node| {
            let member = live.newest().member(node)?;
            let why = match now.abstention(member.node) {
                Some(reason) => Some(format!("{reason}. {}", reason.remedy())),
                None => now.down.contains(&member.node).then(|| NODE_DOWN_ADVICE.to_owned()),
            };
            Some((member.name.clone(), why))
        };
        self.evaluate(&lists, &absent, Instant::now())
    }

    /// Evaluates one round of keyspace lists. `member` returns a node's name and, if the node is unavailable, the
    /// reason.
    fn evaluate(
        &mut self,
        lists: &KeyspaceLists,
        member: &dyn Fn(NodeId) -> Option<(String, Option<String>)>,
        now: Instant,
    ) -> Result<Vec<StuckKeyspace>> {
        let (mut stuck, mut moving) = (Vec::new(), Vec::new());
        for shown in lists.0.iter().take(1).flat_map(|(_, list)| list) {
            if self.only.as_ref().is_some_and(|name| *name != shown.name) {
                continue;
            }
            let mut leaving = shown.leaving.clone();
            let unretired = self.unretired_members(lists, shown);
            leaving.extend(unretired.into_iter().filter(|name| !shown.leaving.contains(name)));
            let (changes, blocker) = match &shown.following {
                Some(changes) => (changes.clone(), lists.blocker(shown, member)),
                None if leaving.is_empty() => continue,
                None => {
                    let changes = format!("it has yet to retire its configurations with {}", leaving.join(", "));
                    let blocker = lists.best_report(shown).map(|_| lists.blocker(shown, member));
                    (changes, blocker.unwrap_or(MembershipBlocker::NoReport))
                }
            };
            let since = match self.progress.get(&shown.name) {
                Some((epoch, known, since))
                    if (*epoch, discriminant(known)) == (shown.epoch, discriminant(&blocker)) =>
                {
                    *since
                }
                _ => now,
            };
            match blocker.stuck_reason(&shown.name, &changes, now - since) {
                Some(reason) => stuck.push(StuckKeyspace {
                    name: shown.name.clone(),
                    reason,
                    leaving,
                }),
                None => moving.push(match &blocker {
                    MembershipBlocker::Waiting(Some(blocker)) => format!("{}: {changes} ({blocker})", shown.name),
                    _ => format!("{}: {changes}", shown.name),
                }),
            }
            self.progress.insert(shown.name.clone(), (shown.epoch, blocker, since));
        }
        if moving.is_empty() {
            Ok(stuck)
        } else {
            Err(anyhow!(moving.join("; ")))
        }
    }

    /// Returns the names of the removed members that a configuration before the catalogue's may still have. The
    /// catalogue lists a configuration as soon as it is chosen, so only a replica can tell that the previous one is
    /// retired.
    fn unretired_members(&self, lists: &KeyspaceLists, shown: &KeyspaceStatus) -> Vec<String> {
        // `None` if no replica can tell.
        let is_retired = lists
            .best_report(shown)
            .and_then(|report| match report.unretired_epochs[..] {
                [] => None,
                [only] => Some(only == shown.epoch),
                _ => Some(false),
            });
        if is_retired == Some(true) || shown.name == DEFAULT || shown.deleted.is_some() {
            return Vec::new();
        }
        let is_placed_elsewhere = |member: &Member| {
            let placement = shown.placement.as_ref().filter(|_| is_retired.is_none());
            placement.is_some_and(|placement| placement.met && !allows(&placement.regions, &member.region))
        };
        let affected = self.removed.iter().filter(|member| !is_placed_elsewhere(member));
        affected.map(|member| member.name.clone()).collect()
    }
}

impl MembershipBlocker {
    /// Returns the cause and a suggested fix if this blocker has lasted so long that the keyspace counts as stuck.
    fn stuck_reason(&self, name: &str, changes: &str, lasted: Duration) -> Option<String> {
        match self {
            MembershipBlocker::System => Some(changes.to_owned()),
            MembershipBlocker::NoLeader if lasted >= UNAVAILABLE_TIMEOUT => {
                Some(format!("it has no quorum. {}", no_quorum_advice(name)))
            }
            MembershipBlocker::NoReport if lasted >= UNAVAILABLE_TIMEOUT => Some(
                "none of its replicas responds, so it may still need the removed nodes. Pass a node that serves it \
                 with --endpoints, and repeat the command"
                    .to_owned(),
            ),
            MembershipBlocker::LearnerUnavailable(learner, why) if lasted >= UNAVAILABLE_TIMEOUT => {
                Some(format!("{learner} must catch up in it, but {why}"))
            }
            MembershipBlocker::Waiting(Some(blocker)) if lasted >= STALL_TIMEOUT => Some(blocker.describe(name)),
            MembershipBlocker::Waiting(None) if lasted >= STALL_TIMEOUT => Some(format!(
                "it has made no progress for {STALL_TIMEOUT:?} (remaining: {changes}). `synod member list --keyspace {name}` shows the members \
                 that are behind, and the leader's log shows what it is waiting for"
            )),
            _ => None,
        }
    }
}

impl KeyspaceLists {
    /// Stops after the first list if that has no pending change, unless the reports of all leaders are needed.
    fn fetch(live: &ClusterStatus, client: &AdminClient, needs_leaders: bool) -> Result<KeyspaceLists> {
        let mut nodes: Vec<_> = live.nodes.iter().collect();
        // Ask the leader first and removed nodes last, because a removed node gets no more updates about keyspaces.
        // A node that has not learned of the change would list nothing as pending.
        nodes.sort_by_key(|(_, status)| {
            let is_member = live.newest().member(status.node).is_some();
            let epoch = status.newest().map(|newest| newest.configuration.epoch);
            (
                epoch < Some(live.newest().epoch()),
                status.role != Role::Leader,
                !is_member,
            )
        });
        let mut lists = Vec::new();
        for (endpoint, status) in nodes {
            match client.list_keyspaces_at(endpoint) {
                Ok(list) => lists.push((status.node, list)),
                Err(reason) if lists.is_empty() => return Err(reason.into()),
                Err(_) => {}
            }
            let is_final =
                |shown: &KeyspaceStatus| shown.following.is_none() && (!needs_leaders || shown.name == DEFAULT);
            if lists[0].1.iter().all(is_final) {
                break;
            }
        }
        Ok(KeyspaceLists(lists))
    }

    /// Returns the number of each node that lists the keyspace, and its entry.
    fn views(&self, number: u64) -> impl Iterator<Item = (NodeId, &KeyspaceStatus)> {
        self.0.iter().filter_map(move |(node, list)| {
            let view = list.iter().find(|view| view.number == number)?;
            Some((*node, view))
        })
    }

    /// Returns the report of the keyspace's leader, or else that of the most advanced replica, which learns of a
    /// retirement from the leader. A deposed leader that has missed a change does not count.
    fn best_report(&self, shown: &KeyspaceStatus) -> Option<&KeyspaceStatus> {
        let reports = self.views(shown.number).filter(|(_, view)| view.unserved.is_none());
        let best = reports.max_by_key(|(node, view)| {
            let (epochs, is_leader) = (
                &view.unretired_epochs,
                view.leader == Some(*node) && view.has_working_leader(),
            );
            (epochs.last(), is_leader, epochs.first())
        });
        best.map(|(_, view)| view)
    }

    fn blocker(
        &self,
        shown: &KeyspaceStatus,
        member: &dyn Fn(NodeId) -> Option<(String, Option<String>)>,
    ) -> MembershipBlocker {
        let views = || self.views(shown.number);
        if !views().any(|(_, view)| view.has_working_leader()) {
            return MembershipBlocker::NoLeader;
        }
        if shown.blocked {
            return MembershipBlocker::System;
        }
        let published = views().find_map(|(_, view)| view.blocker.as_ref());
        let needed = match published {
            Some(Blocker::MembersNotReady { nodes } | Blocker::NoQuorum { unavailable: nodes }) => nodes.clone(),
            None | Some(Blocker::ChangeInProgress { .. }) => shown.awaited.clone(),
            Some(_) => Vec::new(),
        };
        let absent = shown.awaited.iter().find_map(|learner| {
            let (name, away) = member(*learner)?;
            let unserved = views().find(|(node, view)| node == learner && !view.remote);
            let unserved = unserved.and_then(|(_, view)| view.unserved.as_ref());
            let why = match unserved {
                Some(reason) => format!("it reports: {reason}"),
                None => away?,
            };
            Some(MembershipBlocker::LearnerUnavailable(name, why))
        });
        absent.unwrap_or(if needed.iter().any(|node| shown.awaited.contains(node)) {
            MembershipBlocker::CatchingUp
        } else {
            MembershipBlocker::Waiting(published.cloned())
        })
    }
}

#[cfg(test)]
mod tests {
    use status::PlacementStatus;

    use super::*;
    use crate::configuration::testing::cluster;

    fn led() -> KeyspaceStatus {
        KeyspaceStatus {
            name: "orders".to_owned(),
            number: 1,
            leader: Some(NodeId(1)),
            following: Some("n4 becomes a voter".to_owned()),
            ..KeyspaceStatus::default()
        }
    }

    fn changed(change: impl FnOnce(&mut KeyspaceStatus)) -> KeyspaceStatus {
        let mut shown = led();
        change(&mut shown);
        shown
    }

    /// Returns the reason why the keyspace is stuck after these polls, if it is. Each poll consists of a time in
    /// seconds and the keyspace's status at nodes 1 and 4. Node 5 is down.
    fn verdict(looks: &[(u64, [KeyspaceStatus; 2])]) -> Option<String> {
        let (mut following, started_at) = (MembershipTracker::default(), Instant::now());
        let mut last = None;
        for (second, [first, fourth]) in looks {
            let lists = KeyspaceLists(vec![
                (NodeId(1), vec![first.clone()]),
                (NodeId(4), vec![fourth.clone()]),
            ]);
            let member = |NodeId(node)| Some((format!("n{node}"), (node == 5).then(|| NODE_DOWN_ADVICE.to_owned())));
            let now = started_at + Duration::from_secs(*second);
            last = following.evaluate(&lists, &member, now).ok();
        }
        last.map(|stuck| stuck.into_iter().map(|stuck| stuck.reason).collect())
    }

    /// Polls twice, ten seconds apart, during the removal of n3 in `ap`. Returns the nodes that stuck keyspaces need,
    /// or `None` if the command still waits.
    fn needed_nodes(views: &[KeyspaceStatus]) -> Option<Vec<String>> {
        let mut tracker = MembershipTracker::removing(&cluster("majority", "us eu ap").members()[2..]);
        let lists = KeyspaceLists(
            (1..)
                .map(NodeId)
                .zip(views.iter().map(|view| vec![view.clone()]))
                .collect(),
        );
        let started_at = Instant::now();
        let [_, last] =
            [started_at, started_at + UNAVAILABLE_TIMEOUT].map(|now| tracker.evaluate(&lists, &|_| None, now));
        last.ok()
            .map(|stuck| stuck.into_iter().flat_map(|it| it.leaving).collect())
    }

    #[test]
    fn a_removed_node_is_needed_until_the_leader_has_retired_its_configuration() {
        let view = |leader: Option<u64>, epochs: &[u64]| KeyspaceStatus {
            leader: leader.map(NodeId),
            epoch: 5,
            unretired_epochs: epochs.to_vec(),
            following: None,
            ..led()
        };
        let silent = KeyspaceStatus {
            unserved: Some("none of its replicas responds".to_owned()),
            ..view(None, &[])
        };
        let placed = |region: &str| KeyspaceStatus {
            placement: Some(PlacementStatus {
                regions: vec![region.to_owned()],
                met: true,
                ..PlacementStatus::default()
            }),
            ..silent.clone()
        };
        let moved = KeyspaceStatus {
            placement: placed("eu").placement,
            ..view(Some(1), &[4, 5])
        };
        let (released, needed) = (Some(Vec::new()), Some(vec!["n3".to_owned()]));
        for (views, expected) in [
            (vec![view(Some(2), &[4, 5]), view(Some(2), &[5])], &released),
            (vec![view(Some(2), &[5]), view(Some(2), &[4, 5])], &None),
            (vec![view(Some(1), &[4]), view(Some(3), &[5])], &released),
            (vec![view(Some(1), &[4])], &None),
            (vec![view(Some(1), &[5, 6])], &None),
            (vec![view(None, &[4, 5])], &needed),
            (vec![view(None, &[5])], &released),
            (vec![view(None, &[])], &needed),
            (vec![moved], &None),
            (vec![silent.clone()], &needed),
            (vec![placed("ap")], &needed),
            (vec![placed("eu")], &released),
        ] {
            assert_eq!(&needed_nodes(&views), expected, "{views:?}");
        }
    }

    #[test]
    fn a_keyspace_is_stuck_only_without_progress() {
        let leaderless = changed(|shown| shown.leader = None);
        let alone = changed(|shown| shown.leader_lacks_quorum = true);
        let awaits = |node| changed(|shown| shown.awaited = vec![NodeId(node)]);
        let closed = changed(|shown| shown.unserved = Some("too many files".to_owned()));
        let blocked = changed(|shown| shown.blocked = true);
        let needs = |node| {
            let unavailable = vec![NodeId(node)];
            changed(|shown| shown.blocker = Some(Blocker::NoQuorum { unavailable }))
        };
        for (views, seconds, expected) in [
            ([awaits(4), needs(4)], 3600, None),
            ([awaits(4), needs(2)], 60, Some("no quorum without node 2")),
            ([leaderless.clone(), leaderless.clone()], 9, None),
            ([leaderless.clone(), leaderless.clone()], 10, Some("lost-writes")),
            ([alone, leaderless.clone()], 10, Some("lost-writes")),
            ([leaderless, led()], 10, None),
            ([blocked, led()], 0, Some("n4 becomes a voter")),
            ([awaits(4), led()], 3600, None),
            (
                [awaits(4), closed],
                10,
                Some("n4 must catch up in it, but it reports: too many"),
            ),
            ([awaits(5), led()], 10, Some("n5 must catch up in it, but it is down")),
            ([led(), led()], 59, None),
            ([led(), led()], 60, Some("no progress")),
        ] {
            match (verdict(&[(0, views.clone()), (seconds, views.clone())]), expected) {
                (None, None) => {}
                (Some(reason), Some(part)) if reason.contains(part) => {}
                other => panic!("{views:?} after {seconds} s: {other:?}"),
            }
        }
        let next = changed(|shown| shown.epoch = 2);
        assert_eq!(verdict(&[(0, [led(), led()]), (60, [next, led()])]), None);
    }
}
