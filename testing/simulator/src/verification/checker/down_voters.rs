//! M20: a log that survives the loss of any one node, zone or region with the voters that are down now still does after
//! a change, unless the command has named that risk.
//!
//! Each unit is removed in turn, and the rest is asked whether it is a quorum. The check uses none of the functions
//! with which nodes decide, and none of their predictions.

use std::collections::BTreeSet;

use control::view::LogView;
use quorum::{Configuration, Member, NodeId};

use crate::verification::checker::assessment::has_quorums;
use crate::verification::checker::{CheckResult, ensure};

/// A kind of unit that fails as a whole.
struct Domain {
    name: &'static str,
    /// The risks that say that such a loss, or that of a larger unit, can stop a log.
    risks: &'static [&'static str],
    is_same_unit: fn(&Member, &Member) -> bool,
}

const DOMAINS: [Domain; 3] = [
    Domain {
        name: "node",
        risks: &["no-quorum", "one-disk", "one-node-stops"],
        is_same_unit: |one, other| one.node == other.node,
    },
    Domain {
        name: "zone",
        risks: &["one-zone", "one-zone-stops"],
        is_same_unit: |one, other| (&one.region, &one.zone) == (&other.region, &other.zone),
    },
    Domain {
        name: "region",
        risks: &["one-region", "one-region-stops"],
        is_same_unit: |one, other| one.region == other.region,
    },
];

/// The state of a log when a change was admitted, and what the command said about it.
pub(crate) struct AdmittedChange {
    log: String,
    before: Configuration,
    /// The voters that failed the vote check.
    down: BTreeSet<NodeId>,
    /// The nodes whose disks the change replaces.
    replaced: BTreeSet<NodeId>,
    announced: Vec<&'static str>,
}

impl AdmittedChange {
    /// Returns `None` if all voters are up, which M17 covers, or if no leader has said which are.
    pub(crate) fn new(log: &LogView, replaced: BTreeSet<NodeId>, announced: Vec<&'static str>) -> Option<Self> {
        let (before, voting) = (log.newest()?, log.voting.as_ref()?);
        let down = BTreeSet::from_iter(voters(before).map(|it| it.node).filter(|node| !voting.contains(node)));
        if down.is_empty() {
            return None;
        }

        Some(AdmittedChange {
            log: log.name().to_owned(),
            before: before.clone(),
            down,
            replaced,
            announced,
        })
    }

    /// Checks a configuration that the change leads to.
    pub(crate) fn check(&self, after: &Configuration) -> CheckResult {
        let is_down = |member: &Member| self.down.contains(&member.node);
        if !voters(after).any(is_down) {
            return Ok(());
        }

        let has_new_disk = |member: &Member| {
            let earlier = voters(&self.before).find(|it| it.node == member.node);
            self.replaced.contains(&member.node) && earlier.is_some_and(|it| it.incarnation != member.incarnation)
        };
        for domain in &DOMAINS {
            if domain.risks.iter().any(|risk| self.announced.contains(risk)) {
                break;
            }
            if find_fatal(&self.before, domain, is_down).is_some() {
                break;
            }

            let fatal = find_fatal(after, domain, |member| is_down(member) || has_new_disk(member));
            ensure!(
                fatal.is_none(),
                PresentRiskAnnounced,
                "with the nodes {:?} down, {} survived the loss of any {} under {}. Under {}, that of node {} stops \
                 it, and no output has said so",
                Vec::from_iter(self.down.iter().map(|node| node.0)),
                self.log,
                domain.name,
                describe(&self.before),
                describe(after),
                fatal.map_or(0, |member| member.node.0)
            );
        }
        Ok(())
    }
}

/// Returns a voter whose unit the others cannot do without.
fn find_fatal<'c>(
    configuration: &'c Configuration,
    domain: &Domain,
    is_down: impl Fn(&Member) -> bool,
) -> Option<&'c Member> {
    voters(configuration).find(|lost| {
        !has_quorums(configuration, |member| {
            member.role.votes() && !is_down(member) && !(domain.is_same_unit)(member, lost)
        })
    })
}

fn voters(configuration: &Configuration) -> impl Iterator<Item = &Member> {
    configuration.members().iter().filter(|member| member.role.votes())
}

fn describe(configuration: &Configuration) -> String {
    let voters = voters(configuration).map(|it| format!("{} {} in {}/{}", it.role, it.node, it.region, it.zone));
    let (epoch, system) = (configuration.epoch(), configuration.spec());
    format!("epoch {epoch} ({system} of {})", Vec::from_iter(voters).join(", "))
}
