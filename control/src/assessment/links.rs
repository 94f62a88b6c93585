//! M1: assesses what a change takes from a log only because links between its members are down.

use std::collections::BTreeSet;
use std::slice;

use quorum::resilience::FailureDomain;
use quorum::{Configuration, NodeId, Phase, Voters};

use super::{AddedRisk, Assessment, Finding, Problem, Risk, Subject};
use crate::links::{Capability, FailedLink, Reachability};
use crate::view::is_new;

impl Subject<'_> {
    /// Checks whether any log needs these nodes as forwarders. A node may forward for a log in which it has no vote.
    pub(super) fn assess_forwarders(&self, nodes: &BTreeSet<NodeId>, assessment: &mut Assessment) {
        let logs = self.view.logs().filter(|log| !log.is_deleted());
        for subject in logs.filter_map(|log| Subject::of(self.view, log)) {
            let is_reported =
                |found: &Finding| found.log == subject.name() && matches!(found.problem, Problem::LinkDown(_));
            if !assessment.findings.iter().any(is_reported)
                && let Some(problem) = subject.find_separation_without(nodes)
            {
                assessment.add(subject.name(), problem);
            }
        }
    }

    /// Checks whether the other members need the nodes to reach each other, at once or when those in maintenance stop.
    pub(super) fn find_separation_without(&self, nodes: &BTreeSet<NodeId>) -> Option<Problem> {
        let paths = Reachability::new(&self.view.failed_links, &self.log.configurations);
        if paths.is_complete() {
            return None;
        }

        let voters = self.voters(&self.voting());
        [BTreeSet::new(), self.in_maintenance()]
            .into_iter()
            .find_map(|lost| {
                let before = paths.capability(&voters, &(&lost - nodes));
                find_separation(before, &paths, &voters, &(&lost | nodes), self.log.leader)
            })
            .map(Problem::LinkDown)
    }

    /// M14: checks whether failed links would keep every leader from a quorum that the members have without the
    /// `absent` nodes, at once or when those in maintenance stop.
    pub(super) fn find_unreachable_quorum(&self, absent: &BTreeSet<NodeId>) -> Option<Problem> {
        let paths = Reachability::new(&self.view.failed_links, &self.log.configurations);
        let voters = self.voters(&self.voting());
        [absent, &(absent | &self.in_maintenance())]
            .into_iter()
            .find_map(|lost| find_separation(Capability::ElectAndCommit, &paths, &voters, lost, self.log.leader))
            .map(Problem::LinkDown)
    }

    /// Checks whether failed links would stop the log under `after`, at once or with one more failure.
    pub(super) fn find_link_problem(&self, before: &Configuration, after: &Configuration) -> Option<Problem> {
        // M2: a log that keeps its configuration loses nothing, even if the links already stop its leader.
        if self.view.failed_links.is_empty() || self.log.is_deleted() || after.is_same(before) {
            return None;
        }

        let voting = self.voting();
        let none = BTreeSet::new();
        // Other checks wait for a new member to vote.
        let votes = |node| voting.contains(&node) || self.present.member(node).is_none();
        let links = &self.view.failed_links;
        let separation = find_separation_by(links, [before, after], votes, &self.in_maintenance(), self.log.leader);
        if let Some(between) = separation {
            return Some(Problem::LinkDown(between));
        }

        let (old_paths, old_voters) = connectivity(links, before, votes);
        let (paths, voters) = connectivity(links, after, votes);
        let mut outsiders = self.cluster.members().to_vec();
        outsiders.retain(|member| after.member(member.node).is_none());

        // A failure that is fatal even with all links working is left to `added_risks`.
        let is_newly_fatal = |domain: &FailureDomain| {
            let survives = |paths: &Reachability, voters| paths.tolerance(voters, &none, &outsiders, *domain, 1) > 0;
            survives(&old_paths, &old_voters)
                && survives(&Reachability::default(), &voters)
                && !survives(&paths, &voters)
        };
        let domain = FailureDomain::ALL.into_iter().find(is_newly_fatal)?;
        Some(Problem::Weakened(AddedRisk {
            description: format!(
                "the loss of one {domain} would stop elections or writes while links between nodes are down; now it \
                 would not"
            ),
            risk: Risk::outage(domain),
            is_checked_by_leader: false,
        }))
    }
}

/// Names a failed link that would stop a log after a change, at once or when the nodes in maintenance stop.
pub(crate) fn find_separation_by(
    links: &[FailedLink],
    [before, after]: [&Configuration; 2],
    votes: impl Fn(NodeId) -> bool + Copy,
    in_maintenance: &BTreeSet<NodeId>,
    leader: Option<NodeId>,
) -> Option<[String; 2]> {
    if links.is_empty() {
        return None;
    }

    let (old_paths, old_voters) = connectivity(links, before, votes);
    let (paths, voters) = connectivity(links, after, votes);

    // M3: a node forwards nothing while its disk is replaced.
    let nodes = before.members().iter().map(|member| member.node);
    let replaced: BTreeSet<NodeId> = nodes
        .filter(|node| votes(*node) && is_new(before, after, *node))
        .collect();

    // R1: the old configuration still decides a window of slots, while only the new members may forward.
    let transition = if after.epoch().0 == before.epoch().0 + 1 {
        let both = [before.clone(), after.clone()];
        Some((Reachability::new(links, &both), Voters::new(&both, votes)))
    } else {
        None
    };

    // R3: the leader needs promises in the new configuration, and may count on a new disk for them.
    let with_new_disks = Voters::new(slice::from_ref(after), |node| {
        votes(node) || is_new(before, after, node)
    });
    let none = BTreeSet::new();
    if let Some(leader) = leader
        && !voters.has_quorum(Phase::One)
        && with_new_disks.missing_quorum().is_none()
        && paths.capability_of(leader, &with_new_disks, &none) < Capability::ElectAndCommit
        && let Some(link) = paths.separated(&none).into_iter().find(|link| link.contains(&leader))
    {
        return Some(link.map(|node| name(&voters, node)));
    }

    let stages = [Some((paths, voters)), transition];
    [&none, in_maintenance].into_iter().find_map(|lost| {
        let now = old_paths.capability(&old_voters, lost);
        let mut stages = stages.iter().flatten();
        stages.find_map(|(paths, voters)| find_separation(now, paths, voters, &(lost | &replaced), leader))
    })
}

fn connectivity(
    links: &[FailedLink],
    configuration: &Configuration,
    votes: impl Fn(NodeId) -> bool,
) -> (Reachability, Voters) {
    let configurations = slice::from_ref(configuration);
    (
        Reachability::new(links, configurations),
        Voters::new(configurations, votes),
    )
}

/// M2: names a failed link if the log could do less than `before`, and less than with all links working.
fn find_separation(
    before: Capability,
    paths: &Reachability,
    voters: &Voters,
    lost: &BTreeSet<NodeId>,
    leader: Option<NodeId>,
) -> Option<[String; 2]> {
    let leader = leader.filter(|leader| !lost.contains(leader));
    let after = match (paths.capability(voters, lost), leader) {
        // M10: without an election, a better connected node cannot take over.
        (Capability::Commit, Some(leader)) => paths.capability_of(leader, voters, lost).min(Capability::Commit),
        (best, _) => best,
    };

    if after >= before.min(Reachability::default().capability(voters, lost)) {
        return None;
    }
    Some(paths.separated(lost).first()?.map(|node| name(voters, node)))
}

fn name(voters: &Voters, node: NodeId) -> String {
    let member = voters.iter().filter_map(|(known, _)| known.member(node)).last();
    member.map_or_else(|| format!("node {node}"), |member| member.name.clone())
}
