//! How the administrator accepts the risks of a change.

use clap::ValueEnum;
use control::assessment::Risk;

/// A value of `--accept-risk`.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum RiskKind {
    /// A needed member is behind or down, so commits may stop, for good if it is removed
    Behind,
    /// The loss of one disk can lose acknowledged writes
    OneDisk,
    /// The loss of one zone can lose acknowledged writes
    OneZone,
    /// The loss of one region can lose acknowledged writes
    OneRegion,
    /// The failure of one node can stop writes or elections
    OneNodeStops,
    /// The failure of one zone can stop writes or elections
    OneZoneStops,
    /// The failure of one region can stop writes or elections
    OneRegionStops,
    /// A keyspace loses its quorum, or a deleted one can no longer be undeleted
    NoQuorum,
    /// A keyspace cannot adopt the new members of the cluster
    KeyspaceStuck,
}

impl RiskKind {
    /// Converts the values of `--accept-risk`.
    pub(crate) fn to_risks(accepted: &[RiskKind]) -> Vec<Risk> {
        let risks = accepted.iter().map(|accepted| match accepted {
            RiskKind::Behind => Risk::Behind,
            RiskKind::OneDisk => Risk::OneDisk,
            RiskKind::OneZone => Risk::OneZone,
            RiskKind::OneRegion => Risk::OneRegion,
            RiskKind::OneNodeStops => Risk::OneNodeStops,
            RiskKind::OneZoneStops => Risk::OneZoneStops,
            RiskKind::OneRegionStops => Risk::OneRegionStops,
            RiskKind::NoQuorum => Risk::NoQuorum,
            RiskKind::KeyspaceStuck => Risk::KeyspaceStuck,
        });
        risks.collect()
    }
}

/// A change was rejected because it adds risks that the administrator has not accepted.
#[derive(Debug, thiserror::Error)]
#[error(
    "rejected because of the risks shown above{}. To accept it: --accept-risk {}",
    describe_keyspaces(.keyspaces),
    self.names().join(" --accept-risk ")
)]
pub(crate) struct UnacceptedRisksError {
    pub(crate) risks: Vec<Risk>,
    /// The keyspaces at risk; empty if no node has assessed the change.
    pub(crate) keyspaces: Vec<String>,
    /// The descriptions of the risks, which are printed before this error. They may name other ways out.
    pub(crate) reasons: Vec<String>,
}

impl UnacceptedRisksError {
    /// Returns the values for `--accept-risk` that would let the change pass.
    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.risks.iter().map(|risk| risk.name()).collect()
    }
}

/// Returns the names in parentheses, to be appended to a sentence.
pub(crate) fn describe_keyspaces(keyspaces: &[String]) -> String {
    match keyspaces {
        [] => String::new(),
        [only] => format!(" (keyspace {only})"),
        several => format!(" (keyspaces {})", several.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_risk_has_the_same_name_on_the_command_line_and_in_json() {
        for risk in Risk::ALL {
            let parsed = RiskKind::from_str(risk.name(), false).expect("a value of the flag");
            assert_eq!(RiskKind::to_risks(&[parsed]), [risk]);
            assert_eq!(serde_json::json!(risk), risk.name());
        }
    }
}
