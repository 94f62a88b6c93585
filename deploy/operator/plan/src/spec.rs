//! The `spec` of a `SynodCluster`.

use quorum::goal::{SurvivalGoal, Survive};
use serde::{Deserialize, Serialize};

/// The desired state of a cluster, which is the same in all regions.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    /// The nodes' image. If unset, each StatefulSet keeps its own.
    pub image: Option<String>,
    /// If set, the operator only reports the status.
    pub paused: bool,
    /// The minimum size of a node's volume.
    pub storage: Option<ByteSize>,
    /// The quorums of the keyspace `default`.
    pub quorums: Quorums,
    /// The regions, in the order in which they are upgraded.
    pub regions: Vec<Region>,
    /// The backup URLs that `SynodKeyspace`s in other namespaces may choose.
    pub backup_urls: Vec<String>,
}

/// A quorum system or a survival goal, and the risks that a change may introduce.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Quorums {
    /// The quorum system. If unset, the current one is kept.
    pub system: Option<String>,
    /// The survival goal, which excludes `system`. If unset, the current one is kept.
    pub survive: Option<Survive>,
    /// The home region of the goal. If unset, the current one is kept.
    pub home: Option<String>,
    /// Whether the goal adapts to lost nodes.
    pub adapt: bool,
    /// Values for `--accept-risk`.
    pub accept_risks: Vec<String>,
}

impl Quorums {
    pub(crate) fn goal(&self) -> Option<SurvivalGoal> {
        let (home, adapt) = (self.home.clone(), self.adapt);
        self.survive.map(|survive| SurvivalGoal { survive, home, adapt })
    }
}

/// A Kubernetes cluster, whose pod `synod-N` is the member `NAME-N`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Region {
    /// The members' `region`.
    pub name: String,
    /// The number of pods.
    pub nodes: u32,
}

/// The part of a resource that all regions must agree on before members or quorums change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembershipSpec {
    regions: Vec<Region>,
    system: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    goal: Option<SurvivalGoal>,
}

impl Spec {
    pub(crate) fn shape(&self) -> MembershipSpec {
        MembershipSpec {
            regions: self.regions.clone(),
            system: self.quorums.system.clone(),
            goal: self.quorums.goal(),
        }
    }

    /// Returns the number of nodes of a region, if it is listed.
    pub(crate) fn nodes(&self, region: &str) -> Option<u32> {
        let listed = self.regions.iter().find(|listed| listed.name == region);
        listed.map(|listed| listed.nodes)
    }
}

/// A size in bytes, parsed from a Kubernetes quantity such as `100Gi`.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct ByteSize(pub u64);

/// A text that is not a Kubernetes quantity.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a size such as 100Gi")]
pub struct ParseSizeError(String);

impl TryFrom<String> for ByteSize {
    type Error = ParseSizeError;

    fn try_from(text: String) -> Result<ByteSize, ParseSizeError> {
        let wrong = || ParseSizeError(text.clone());
        let (number, suffix) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
        let power = |unit| {
            ["", "K", "M", "G", "T", "P"]
                .iter()
                .zip(0..)
                .find(|(name, _)| **name == unit)
        };
        let factor = match suffix {
            "m" => Some(0.001),
            "k" => Some(1000.0),
            _ if let Some(unit) = suffix.strip_suffix('i') => power(unit).map(|(_, power)| 1024_f64.powi(power)),
            _ => power(suffix).map(|(_, power)| 1000_f64.powi(power)),
        };
        let bytes = number.parse::<f64>().map_err(|_| wrong())? * factor.ok_or_else(wrong)?;
        (bytes >= 0.0).then(|| ByteSize(bytes.ceil() as u64)).ok_or_else(wrong)
    }
}

impl std::fmt::Display for ByteSize {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut units = [(40, "Ti"), (30, "Gi"), (20, "Mi")].into_iter();
        let (shift, unit) = units
            .find(|(shift, _)| self.0.is_multiple_of(1 << shift))
            .unwrap_or((0, ""));
        write!(f, "{}{unit}", self.0 >> shift)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_kubernetes_writes_them() {
        let read = |text: &str| ByteSize::try_from(text.to_owned()).ok().map(|bytes| bytes.to_string());
        for (text, size) in [
            ("100Gi", "100Gi"),
            ("1.5Ti", "1536Gi"),
            ("2G", "2000000000"),
            ("5k", "5000"),
            ("12e3", "12000"),
            ("1500m", "2"),
            ("1073741824", "1Gi"),
        ] {
            assert_eq!(read(text).as_deref(), Some(size), "{text}");
        }
        for text in ["", "Gi", "-1Gi", "5 Gi", "5GB", "inf"] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
