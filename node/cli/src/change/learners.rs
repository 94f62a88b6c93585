//! Tells the administrator when a change fails only because it leaves learners unpromoted.

use anyhow::{Error, anyhow};
use base::shell::quote;
use client::admin_http::keyspace_of;
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use control::assessment::added_risks;
use quorum::{Configuration, Member, Role};
use status::NodeStatus;

use super::request::default_endpoints;
use crate::risk::UnacceptedRisksError;

/// Returns whether a member is a learner that may be meant to vote. `cluster` is a status of `default`.
pub(crate) fn awaits_promotion(cluster: &NodeStatus, member: &Member) -> bool {
    // A learner of the initial configuration is meant to stay one. The cluster does not record that for later ones.
    let mut initial = cluster.genesis.iter().flat_map(|genesis| &genesis.members);
    let is_permanent =
        initial.any(|initial| initial.node == member.node && initial.name == member.name && !initial.role.votes());
    // The learners of a recovery are its lost nodes, which must rejoin instead.
    !member.role.votes() && !is_permanent && cluster.recovery.is_none()
}

/// Returns the command that promotes these members in one change.
pub(crate) fn promote_command<'m>(members: impl IntoIterator<Item = &'m Member>) -> String {
    format!("synod member promote {}", join_names(members, " "))
}

/// Returns a status of `default`. It is fetched if `live` is that of another keyspace.
pub(crate) fn cluster_view(live: &ClusterStatus, nodes: &Endpoints) -> Option<NodeStatus> {
    if keyspace_of(&live.nodes[0].0).is_none() {
        return Some(live.most_current().clone());
    }
    let default = ClusterStatus::fetch(&default_endpoints(nodes)).ok()?;
    Some(default.most_current().clone())
}

/// The requested change, extended by the promotion of all waiting learners.
pub(crate) struct PromotionAdvice<'a> {
    before: &'a Configuration,
    after: Configuration,
    /// The waiting learners that the requested change does not promote.
    learners: Vec<Member>,
    /// The value of `--system`.
    system: Option<&'a str>,
}

impl<'a> PromotionAdvice<'a> {
    /// Returns `None` if `members` has no waiting learners, demotes a voter, or has no valid configuration even with
    /// those as voters. `build` returns the configuration for a list of members.
    pub(crate) fn find(
        cluster: &NodeStatus,
        before: &'a Configuration,
        members: &[Member],
        system: Option<&'a str>,
        build: impl FnOnce(Vec<Member>) -> Option<Configuration>,
    ) -> Option<PromotionAdvice<'a>> {
        let learners = Vec::from_iter(
            members
                .iter()
                .filter(|member| awaits_promotion(cluster, member))
                .cloned(),
        );
        let is_demoted = |member: &Member| {
            !member.role.votes() && before.member(member.node).is_some_and(|known| known.role.votes())
        };
        if learners.is_empty() || members.iter().any(is_demoted) {
            return None;
        }
        let mut promoted = members.to_vec();
        for member in promoted.iter_mut().filter(|member| learners.contains(member)) {
            member.role = Role::Voter;
        }
        Some(PromotionAdvice {
            before,
            after: build(promoted)?,
            learners,
            system,
        })
    }

    /// Adds the advice to the error of an invalid configuration.
    pub(crate) fn explain_invalid(&self, error: &Error, nodes: &Endpoints) -> Error {
        anyhow!(
            "{error:#}\nLearners ({}) count in no quorum. To promote them: {}",
            join_names(&self.learners, ", "),
            self.command(self.keyspace(nodes))
        )
    }

    /// Adds the advice to a rejection for risks, if the promotions would avoid them.
    pub(crate) fn explain_risks(&self, error: Error, nodes: &Endpoints) -> Error {
        if !error.is::<UnacceptedRisksError>() || !added_risks(self.before, &self.after, &[]).is_empty() {
            return error;
        }
        error.context(format!(
            "to avoid the risks, promote the waiting learners too ({}). Without {}",
            self.command(self.keyspace(nodes)),
            join_names(&self.learners, ", ")
        ))
    }

    /// Returns the keyspace that `nodes` names, and whether the learners vote in `default` already.
    fn keyspace<'n>(&self, nodes: &'n Endpoints) -> Option<(&'n str, bool)> {
        let name = keyspace_of(nodes.endpoints.first()?)?;
        let are_voters = ClusterStatus::fetch(&default_endpoints(nodes)).is_ok_and(|default| {
            let votes = |learner: &Member| default.newest().member(learner.node).is_some_and(|it| it.role.votes());
            self.learners.iter().all(votes)
        });
        Some((name, are_voters))
    }

    fn command(&self, keyspace: Option<(&str, bool)>) -> String {
        let promote = promote_command(self.after.new_voters(self.before));
        let system = self
            .system
            .map(|text| format!(" --system {}", quote(text)))
            .unwrap_or_default();
        let members = self.before.members().iter();
        let removed = join_names(members.filter(|member| self.after.member(member.node).is_none()), " ");
        match keyspace {
            Some((name, true)) => format!("{promote} --keyspace {name}{system}"),
            // A keyspace follows the roles in `default`.
            Some((_, false)) => format!("{promote}, and then repeat this command"),
            None if removed.is_empty() => format!("{promote}{system}"),
            None if keeps_a_leader(self.before, &self.after) => format!("{promote} --remove {removed}{system}"),
            None => format!("{promote} && synod member remove {removed}{system}"),
        }
    }
}

/// Returns whether a member that may lead in `before` remains a member. A keyspace needs one to follow the change.
pub(crate) fn keeps_a_leader(before: &Configuration, after: &Configuration) -> bool {
    let mut leaders = before.members().iter().filter(|member| member.role.leads());
    leaders.any(|member| after.member(member.node).is_some())
}

fn join_names<'m>(members: impl IntoIterator<Item = &'m Member>, separator: &str) -> String {
    Vec::from_iter(members.into_iter().map(|member| member.name.as_str())).join(separator)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::target::with_system;
    use crate::configuration::testing::cluster;

    fn command(system: &str, keyspace: Option<(&str, bool)>, edit: impl Fn(&mut Vec<Member>)) -> Option<String> {
        let before = cluster("majority", "us eu ap us? eu? ap?");
        let mut members = before.members().to_vec();
        edit(&mut members);
        let build = |members| with_system(&before, members, system).ok();
        PromotionAdvice::find(&NodeStatus::default(), &before, &members, Some(system), build)
            .map(|advice| advice.command(keyspace))
    }

    #[test]
    fn the_advised_command_makes_the_requested_change_too() {
        let promote = "synod member promote n4 n5 n6";
        for (found, rest) in [
            (command("grid", None, |_| {}), "--system grid"),
            (command("grid", None, |all| all[3].role = Role::Voter), "--system grid"),
            (command("grid", Some(("a", true)), |_| {}), "--keyspace a --system grid"),
            (
                command("majority", None, |all| drop(all.remove(0))),
                "--remove n1 --system majority",
            ),
            (
                command("majority", None, |all| drop(all.drain(..3))),
                "&& synod member remove n1 n2 n3 --system majority",
            ),
        ] {
            assert_eq!(found, Some(format!("{promote} {rest}")));
        }
    }

    #[test]
    fn permanent_learners_and_lost_nodes_are_not_advised() {
        let before = cluster("majority", "us eu ap us? eu? ap?");
        let advised = |status: &NodeStatus| {
            let build = |members| with_system(&before, members, "majority").ok();
            PromotionAdvice::find(status, &before, before.members(), None, build).map(|advice| advice.command(None))
        };
        let mut status = NodeStatus {
            genesis: Some(cluster("majority", "us eu ap us?").proposal().clone()),
            ..NodeStatus::default()
        };
        assert_eq!(advised(&status).as_deref(), Some("synod member promote n5 n6"));
        status.recovery = Some(serde_json::from_str(r#"{"id": "", "finished": true, "lost": []}"#).expect("valid"));
        assert_eq!(advised(&status), None);
    }

    #[test]
    fn there_is_no_advice_if_the_learners_would_not_help() {
        assert_eq!(command("counts 1/1", None, |_| {}), None);
        assert_eq!(command("majority", None, |all| all.truncate(3)), None);
        assert_eq!(command("majority", None, |all| all[0].role = Role::Learner), None);
    }
}
