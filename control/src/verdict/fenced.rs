//! The data that nodes have set aside when a recovery fenced them. Neither a move nor a purge erases it.

use std::collections::{BTreeMap, BTreeSet};

use quorum::{Member, NodeId};
use serde::{Deserialize, Serialize};

/// The content of one node's directory `fenced`. Nodes of different releases exchange it as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FencedData {
    /// Its subdirectories, one for each time that the node was fenced.
    pub directories: BTreeSet<String>,
    /// Their total size.
    pub bytes: u64,
    /// The names of the keyspaces in them, other than `default`.
    pub keyspaces: BTreeSet<String>,
    /// Whether they have replicas whose names cannot be read.
    pub has_unknown_keyspaces: bool,
    /// Whether they may have acknowledged writes that the cluster lacks.
    pub may_have_lost_writes: bool,
}

/// The fenced data of each member that may have some; `None` until that member has reported.
pub type FencedReports = BTreeMap<NodeId, Option<FencedData>>;

/// A member that has fenced data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FencedMember {
    /// Its name.
    pub name: String,
    /// The data.
    #[serde(flatten)]
    pub data: FencedData,
}

impl FencedMember {
    pub(super) fn list(reports: &FencedReports, members: &[Member]) -> Vec<FencedMember> {
        let describe = |member: &Member| {
            let (name, data) = (member.name.clone(), reports.get(&member.node)?.clone()?);
            Some(FencedMember { name, data })
        };
        members.iter().filter_map(describe).collect()
    }
}
