//! `[initial_goal]`: the survival goal of `default` in a new cluster.

use std::collections::BTreeSet;

use quorum::Configuration;
use quorum::goal::Survive;

use super::keys::SettingsReader;
use super::value_error::ValueError;

const SURVIVE: &str = "initial_goal.survive";
const HOME: &str = "initial_goal.home";

/// Either goal needs voters in this many of its failure domains.
const MIN_DOMAINS: usize = 3;

/// The goal that the leader of `default` sets once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialGoal {
    /// The failure to survive.
    pub survive: Survive,
    /// The home region.
    pub home: String,
}

impl InitialGoal {
    /// Reads the goal. The outer `None` means an error. Only a node that `is_new` checks the goal against the
    /// `members`: they may have changed since the bootstrap, which must not prevent a restart.
    pub(super) fn read(
        keys: &mut SettingsReader,
        members: Option<&Configuration>,
        is_new: bool,
    ) -> Option<Option<InitialGoal>> {
        let survive = keys.or(SURVIVE, None, |text| match text {
            "" => Ok(None),
            _ => (text.parse().map(Some)).map_err(|_| ValueError::Neither("zone", "region")),
        });
        let home = keys.or(HOME, String::new(), |text| Ok(text.to_owned()))?;
        let Some(survive) = survive? else {
            if !home.is_empty() {
                keys.add_error(HOME, &format!("has no effect without {SURVIVE}"));
            }
            return Some(None);
        };

        let voters = members?.members().iter().filter(|member| member.role.votes());
        let regions: Vec<&str> = voters.map(|member| member.region.as_str()).collect();
        // Nodes may record their zones later, so each voter counts as a zone.
        let (found, what) = match survive {
            Survive::Zone => (regions.len(), "three voters"),
            Survive::Region => (BTreeSet::from_iter(&regions).len(), "voters in three regions"),
        };
        if is_new && found < MIN_DOMAINS {
            let problem = format!("cannot be met: surviving a {survive} needs {what}, but there are {found}");
            keys.add_error(SURVIVE, &problem);
        }
        let home = if home.is_empty() { *regions.first()? } else { &home };
        if is_new && !regions.contains(&home) {
            keys.add_error(HOME, &format!("is \"{home}\", but no voter is in that region"));
        }
        let home = home.to_owned();
        Some(Some(InitialGoal { survive, home }))
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::MINIMAL;
    use crate::{Settings, SettingsLayers};

    #[test]
    fn a_goal_that_the_members_cannot_meet_is_rejected() {
        let error = |survive: &str, home: &str| {
            let layers = SettingsLayers::new().with_text("synod.toml", "/etc/synod".into(), MINIMAL.to_owned());
            let layers = layers.with_flag(super::SURVIVE, survive).with_flag(super::HOME, home);
            Settings::resolve(&layers).expect_err("invalid").to_string()
        };
        assert!(error("region", "").contains("surviving a region needs voters in three regions, but there are 1"));
        assert!(error("zone", "mars").contains("is \"mars\", but no voter is in that region"));
        assert!(error("", "eu").contains("has no effect without initial_goal.survive"));
        assert!(error("rack", "").contains("zone"));
    }
}
