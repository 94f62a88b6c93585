//! The hint of `synod status` that gives the command to promote the waiting learners.

use std::fmt;

use client::admin_http::keyspace_of;
use client::survey::cluster_status::ClusterStatus;
use quorum::{Member, Role};
use serde::Serialize;
use status::{Abstention, MemberFitError};

use crate::change::learners::{awaits_promotion, promote_command};

/// The learners of the cluster that could become voters. This is also the JSON field `promotion`.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct PromotionHint {
    /// The command that promotes `learners` in one change. It waits until they have caught up.
    command: String,
    learners: Vec<String>,
    /// The learners that the command leaves out, because they are down or in maintenance, or could not vote.
    unavailable: Vec<String>,
    /// Whether the command also needs `--system`, because the present quorum system has no place for the learners.
    needs_system: bool,
}

impl PromotionHint {
    /// Returns `None` if no learner waits, or if its promotion is not the next thing to do.
    pub(super) fn find(live: &ClusterStatus) -> Option<PromotionHint> {
        // Other keyspaces follow the roles in `default`.
        if keyspace_of(&live.nodes[0].0).is_some() {
            return None;
        }
        let view = live.most_current();
        if !view.can_commit() || view.is_changing() {
            return None;
        }
        let is_available = |member: &&Member| {
            let node = member.node;
            let is_catching_up = matches!(
                view.abstention(node),
                Some(Abstention::CatchingUp | Abstention::NoState)
            );
            let is_connected = view.member(node).is_some_and(|member| member.connected);
            (view.votes(node) || is_connected && is_catching_up) && !view.is_in_maintenance(node)
        };
        let members = live.newest().members();
        let waiting = members.iter().filter(|member| awaits_promotion(view, member));
        let (available, unavailable): (Vec<&Member>, Vec<&Member>) = waiting.partition(is_available);
        if available.is_empty() {
            return None;
        }
        let mut promoted = members.to_vec();
        for member in promoted.iter_mut().filter(|member| available.contains(&&**member)) {
            member.role = Role::Voter;
        }
        let fit = live.system_chooser().with_members(live.newest(), promoted);
        let names = |members: &[&Member]| Vec::from_iter(members.iter().map(|member| member.name.clone()));
        Some(PromotionHint {
            command: promote_command(available.iter().copied()),
            learners: names(&available),
            unavailable: names(&unavailable),
            needs_system: matches!(fit, Err(MemberFitError::Invalid(_))),
        })
    }
}

impl fmt::Display for PromotionHint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let system = if self.needs_system { " --system SYSTEM" } else { "" };
        let command = format!("{}{system}", self.command);
        match &self.learners[..] {
            [name] => write!(f, "{name} is a learner; if it should vote, run `{command}`")?,
            names => write!(
                f,
                "{} are learners; if they should vote, run `{command}`",
                names.join(", ")
            )?,
        }
        if self.needs_system {
            f.write_str(" with a system that fits the new voters")?;
        }
        if !self.unavailable.is_empty() {
            write!(f, "; left out while unavailable: {}", self.unavailable.join(", "))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;
    use status::{ConfigurationStatus, MemberStatus, NodeStatus};

    use super::*;
    use crate::configuration::testing::cluster;

    const GROWN: &str = "us eu ap us? eu? ap?";

    /// Returns the hint for the status of a leader that reaches all members, after `edit`.
    fn hint_at(endpoint: &str, system: &str, places: &str, edit: fn(&mut NodeStatus)) -> Option<String> {
        let configuration = cluster(system, places).proposal().clone();
        let members = configuration.members.iter().map(|member| MemberStatus {
            node: member.node,
            connected: true,
            ..MemberStatus::default()
        });
        let mut status = NodeStatus {
            node: NodeId(1),
            leader: Some(NodeId(1)),
            healthy: true,
            members: members.collect(),
            configurations: vec![ConfigurationStatus {
                from_slot: 1,
                configuration,
            }],
            ..NodeStatus::default()
        };
        edit(&mut status);
        let live = ClusterStatus::from_statuses(vec![(endpoint.to_owned(), status)], Vec::new()).expect("a status");
        PromotionHint::find(&live).map(|hint| hint.to_string())
    }

    fn hint(edit: fn(&mut NodeStatus)) -> Option<String> {
        hint_at("h:1", "majority", GROWN, edit)
    }

    #[test]
    fn one_command_promotes_all_learners_even_if_they_are_catching_up() {
        let expected = "n4, n5, n6 are learners; if they should vote, run `synod member promote n4 n5 n6`";
        assert_eq!(hint(|_| {}).as_deref(), Some(expected));
        let lagging = hint(|status| _ = status.abstaining.insert(NodeId(4), Abstention::CatchingUp));
        assert_eq!(lagging.as_deref(), Some(expected));
        let fixed = hint_at("h:1", "counts 2/2", GROWN, |_| {}).expect("a hint");
        assert!(
            fixed.ends_with("promote n4 n5 n6 --system SYSTEM` with a system that fits the new voters"),
            "{fixed}"
        );
    }

    #[test]
    fn unavailable_and_initial_learners_are_left_out() {
        let degraded = hint(|status| {
            status.members[4].connected = false;
            status.abstaining.insert(NodeId(6), Abstention::DiskFull);
        });
        let expected = "n4 is a learner; if it should vote, run `synod member promote n4`";
        assert_eq!(
            degraded,
            Some(format!("{expected}; left out while unavailable: n5, n6"))
        );
        let initial =
            hint(|status| status.genesis = Some(cluster("majority", "us eu ap us eu? ap?").proposal().clone()));
        assert_eq!(initial.as_deref(), Some(expected));
    }

    #[test]
    fn there_is_no_hint_unless_a_promotion_is_the_next_step() {
        assert_eq!(hint_at("h:1", "majority", "us eu ap", |_| {}), None);
        assert_eq!(hint_at("h:1/keyspaces/orders", "majority", GROWN, |_| {}), None);
        let edits: [fn(&mut NodeStatus); 4] = [
            |status| status.leader = None,
            |status| {
                status.recovery =
                    Some(serde_json::from_str(r#"{"id": "", "finished": true, "lost": []}"#).expect("valid"))
            },
            |status| status.configurations.push(status.configurations[0].clone()),
            |status| {
                status.members[3..]
                    .iter_mut()
                    .for_each(|member| member.connected = false)
            },
        ];
        for edit in edits {
            assert_eq!(hint(edit), None);
        }
    }
}
