//! Plans the configuration that a new placement leads to.

use std::collections::BTreeSet;

use base::shell::quote;
use control::assessment::Risk;
use quorum::planner::plan_durable_for_home;
use quorum::{Configuration, Proposal, SystemSpec};
use status::{MemberFitError, SystemChooser};
use storage::machine::{Keyspace, PlacementRule};

use super::KeyspaceError;

/// Computes the configuration that the keyspace's leader would reach under a rule.
pub(super) struct MovePlanner<'a> {
    pub(super) row: &'a Keyspace,
    pub(super) present: &'a Configuration,
    pub(super) cluster: &'a Configuration,
    pub(super) chooser: SystemChooser,
}

impl MovePlanner<'_> {
    fn placed(&self, rule: &PlacementRule) -> Keyspace {
        let mut row = self.row.clone();
        row.set_placement(rule.clone());
        row
    }

    fn target(&self, rule: &PlacementRule) -> Result<Configuration, MemberFitError> {
        self.chooser.follow(&self.placed(rule), self.present, self.cluster)
    }

    /// Sets the quorum system of `rule`, unless the leader can find one itself. Returns the planned configuration.
    pub(super) fn choose_system(
        &self,
        rule: &mut PlacementRule,
        requested: Option<&str>,
    ) -> Result<Configuration, KeyspaceError> {
        let name = &self.row.name;
        let refused = |reason: String| KeyspaceError::permanent(reason);
        if let Some(goal) = &self.chooser.goal {
            let advice = format!("change or end that goal first: synod keyspace goal {name} --help");
            if requested.is_some() {
                return Err(refused(format!(
                    "the quorum system of {name} is derived from its goal (survive a {}). Omit --system, or {advice}",
                    goal.survive
                )));
            }
            return self.target(rule).map_err(|fault| match fault {
                MemberFitError::Goal { survive, cause } => refused(format!(
                    "in these regions, {name} could not meet its goal to survive a {survive}: {cause}. Add a region, or {advice}"
                )),
                fault => KeyspaceError::permanent(fault),
            });
        }
        // A majority fits any members, so this finds them.
        let majority = PlacementRule {
            system: Some(SystemSpec::Majority.to_string()),
            ..rule.clone()
        };
        let members = self.target(&majority).map_err(KeyspaceError::permanent)?;
        let system = match requested {
            Some(text) => text
                .parse()
                .map_err(|fault| refused(format!("--system is invalid: {fault}")))?,
            None if let Some(kept) = self.with_current_kind(rule, &members) => return Ok(kept),
            None => plan_durable_for_home(&members, &self.chooser.home, &self.chooser.round_trips)
                .unwrap_or(SystemSpec::Majority),
        };
        if voters(&members) == voters(self.present) && system != *self.present.spec() {
            return Err(refused(format!(
                "the voters of {name} do not change. Omit --system, and then: synod quorum apply --keyspace {name} --system {}",
                quote(system.to_string())
            )));
        }
        rule.system = Some(system.to_string());
        let proposal = Proposal {
            system,
            ..members.proposal().clone()
        };
        Configuration::new(proposal).map_err(|faults| {
            refused(format!(
                "the quorum system does not fit the nodes of these regions: {faults}. Choose another --system, or omit it"
            ))
        })
    }

    /// Returns the planned configuration if the current kind of quorum system suits the voters of `members`.
    fn with_current_kind(&self, rule: &PlacementRule, members: &Configuration) -> Option<Configuration> {
        if voters(members) == voters(self.present) {
            return Some(members.clone());
        }
        let kept = self.target(rule).ok()?;
        // Weights favour the home region that they were chosen for.
        let is_for_old_home = rule.home.is_some() && matches!(kept.spec(), SystemSpec::Weighted { .. });
        (voters(&kept) == voters(members) && kept.risk() == members.risk() && !is_for_old_home).then_some(kept)
    }

    /// R7: returns the risks that the keyspace's leader accepts under `rule`.
    pub(super) fn waived_risks(&self, rule: &PlacementRule) -> Vec<Risk> {
        let waivers = self.placed(rule).waivers(self.cluster);
        let risks = [
            waivers.one_disk.then_some(Risk::OneDisk),
            waivers.one_zone.then_some(Risk::OneZone),
        ];
        risks.into_iter().flatten().collect()
    }
}

fn voters(configuration: &Configuration) -> BTreeSet<u64> {
    let voters = configuration.members().iter().filter(|member| member.role.votes());
    voters.map(|member| member.node.0).collect()
}
