//! What the operators of all regions tell each other.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Shape;

/// The operators' key in Synod. Operators of different builds share it, so every field has a default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// By the names of the regions. Each operator writes its own.
    pub regions: BTreeMap<String, Entry>,
    /// Only the operator that has it restarts a running node or changes the members.
    pub lock: Option<Lock>,
}

/// What a region's operator has to say.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    /// What its resource asks for.
    pub shape: Shape,
    /// [`Seen::runs`](crate::Seen::runs) there.
    pub runs: Option<String>,
}

/// The one disruption that operators cause at a time. It has no timeout: a pod that does not come back halts all restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lock {
    /// The region of the operator that has it.
    pub region: String,
    /// The pod that restarts; without one, members or quorums change.
    pub pod: Option<u32>,
}

impl Lock {
    /// The member that restarts.
    pub(crate) fn member(&self) -> Option<String> {
        self.pod.map(|index| format!("{}-{index}", self.region))
    }
}

impl std::fmt::Display for Lock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.member() {
            Some(member) => write!(f, "{member} is restarted first"),
            None => write!(f, "the operator in {} changes the members", self.region),
        }
    }
}
