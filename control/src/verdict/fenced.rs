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

/// What an observer knows about a node's fenced data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FencedReport {
    /// The node has not reported yet. It was a member of these keyspaces before the last recovery.
    Expected(BTreeSet<String>),
    /// Its last report.
    Received(FencedData),
}

/// The nodes that may have fenced data.
pub type FencedReports = BTreeMap<NodeId, FencedReport>;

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
        let describe = |member: &Member| match reports.get(&member.node)? {
            FencedReport::Expected(_) => None,
            FencedReport::Received(data) => Some(FencedMember {
                name: member.name.clone(),
                data: data.clone(),
            }),
        };
        members.iter().filter_map(describe).collect()
    }
}
