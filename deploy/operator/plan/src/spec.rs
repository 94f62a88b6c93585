//! The resource `SynodCluster`.

use serde::{Deserialize, Serialize};

/// What a cluster is to be. It is the same in all regions.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Spec {
    /// Without one, each StatefulSet keeps its own.
    pub image: Option<String>,
    /// The operator only reports.
    pub paused: bool,
    /// The least size of a node's disk.
    pub storage: Option<Bytes>,
    /// The quorums of the keyspace `default`.
    pub quorums: Quorums,
    /// In the order of upgrades.
    pub regions: Vec<Region>,
}

/// A quorum system, and the risks that a change may add.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Quorums {
    /// Without one, the system stays.
    pub system: Option<String>,
    /// As `synod quorum apply --accept-risk` names them.
    pub accept_risks: Vec<String>,
}

/// A Kubernetes cluster, whose pod `synod-N` is the member `NAME-N`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Region {
    /// As in the members' `region`.
    pub name: String,
    /// The number of its pods.
    pub nodes: u32,
}

/// The part of a resource that all regions must agree on before members or quorums change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    regions: Vec<Region>,
    system: Option<String>,
}

impl Spec {
    pub(crate) fn shape(&self) -> Shape {
        Shape {
            regions: self.regions.clone(),
            system: self.quorums.system.clone(),
        }
    }

    /// The number of nodes of a region, if it is listed.
    pub(crate) fn nodes(&self, region: &str) -> Option<u32> {
        let listed = self.regions.iter().find(|listed| listed.name == region);
        listed.map(|listed| listed.nodes)
    }
}

/// A size, read from a quantity of Kubernetes such as `100Gi`.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct Bytes(pub u64);

impl TryFrom<String> for Bytes {
    type Error = String;

    fn try_from(text: String) -> Result<Bytes, String> {
        let wrong = || format!("{text:?} is no size, such as 100Gi");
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
        (bytes >= 0.0).then(|| Bytes(bytes.ceil() as u64)).ok_or_else(wrong)
    }
}

impl std::fmt::Display for Bytes {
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
        let read = |text: &str| Bytes::try_from(text.to_owned()).ok().map(|bytes| bytes.to_string());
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
