//! The reasons why a recovery does not proceed.

use quorum::{ConfigurationErrors, NodeId};

use super::record::RecoveryRisk;

/// The reason why an attempt ends before it has changed anything.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum RecoveryError {
    /// A node that was named as lost is running.
    #[error("{0} is named as lost, but it responds. Stop it, or remove it from --lost")]
    LostNodeResponds(String),
    /// Such a node is running while an earlier attempt is unfinished.
    #[error(
        "{0} is named as lost, but it responds, and may have acknowledged writes since the unfinished attempt. Run `synod \
         status` there. If writes work, keep that side, and replace the disks of the nodes that show the unfinished recovery \
         (`synod member replace`). Otherwise stop the lost nodes, and repeat the command"
    )]
    LostNodeReturned(String),
    /// A fenced node shows that a recovery has excluded the survivors too.
    #[error(
        "{0} was fenced by a recovery in which these nodes did not take part, so they may lack all writes since then. Start \
         the nodes that did, or restore their backup. As a last resort, give that node's directory fenced/ID and these \
         disks to `synod recover --unsafe`. If you have abandoned that side of a split brain, stop that node"
    )]
    SurvivorsExcluded(String),
    /// The coordinator's list of members was outdated.
    #[error(
        "{0} is a member that this node does not know yet. Use another node (--endpoints), or add its number to --lost"
    )]
    UnknownMember(String),
    /// A survivor has missed an earlier recovery, or has taken part in another one.
    #[error(
        "node {0} did not take part in the last recovery, so its data cannot be used. Stop it, and add it to --lost"
    )]
    OtherGeneration(NodeId),
    /// Another attempt has come between two rounds.
    #[error("another recovery is in progress: repeat the command when it has ended")]
    Concurrent,
    /// Nothing can be recovered without the catalogue.
    #[error(
        "no survivor has a complete copy of the keyspace default. If their data directories are empty, check that their volumes \
         are mounted. Otherwise restore the cluster from a backup"
    )]
    NoDefault,
    /// A journal is corrupt.
    #[error(
        "the journals of {0} contradict each other. Check them with `synod disk`, and add the damaged node to --lost"
    )]
    Contradiction(String),
    /// The survivors form no valid configuration.
    #[error("the survivors form no valid configuration: {0}")]
    InvalidMembers(ConfigurationErrors),
    /// A survivor cannot finish the recovery, or cannot vote afterwards.
    #[error(
        "node {node} needs {missing_mebibytes} MiB more disk space for the recovery, so nothing was changed. Enlarge \
         its disk or free space there. Otherwise stop it and add it to --lost, which can worsen the verdicts"
    )]
    NoSpace {
        /// The survivor.
        node: NodeId,
        /// The space that it lacks.
        missing_mebibytes: u64,
    },
    /// The administrator must accept these risks.
    #[error("the recovery may lose data. To accept it: {}", Vec::from_iter(.0.iter().map(|risk| format!("--accept-risk {}", risk.name()))).join(" "))]
    UnacceptedRisks(Vec<RecoveryRisk>),
}

/// A request belongs to an attempt that no longer holds the node's seal.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node has restarted, the attempt has timed out, or another one has begun")]
pub struct SupersededError;
