//! Recovery from a lost quorum, and the return of the lost nodes. All requests are safe to repeat.

use control::assessment::WarningReport;
use control::recovery::{KeyspaceVerdict, RecoveryRisk};
use control::verdict::FencedMember;
use serde::{Deserialize, Serialize};

/// A `POST` of a [`RecoverRequest`] returns a [`RecoverResponse`].
pub const PATH: &str = "/v1/recovery";

/// A `POST` of a [`RejoinRequest`] takes the next steps, and returns a [`RejoinResponse`].
pub const REJOIN_PATH: &str = "/v1/recovery/rejoin";

/// A `POST` of a [`DeleteFencedRequest`] returns a [`DeleteFencedResponse`].
pub const DELETE_FENCED_PATH: &str = "/v1/recovery/delete-fenced";

/// Asks the survivors to go on without some nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecoverRequest {
    /// The regions, names or numbers of the lost nodes.
    pub lost: Vec<String>,
    /// The accepted risks.
    #[serde(default)]
    pub accept: Vec<RecoveryRisk>,
    /// Whether to only report what would happen.
    #[serde(default)]
    pub dry_run: bool,
}

/// What a recovery has done, or would do.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecoverResponse {
    /// The ID of the recovery, unless none has taken place.
    pub id: Option<String>,
    /// Whether this request has changed the cluster, or would change it.
    pub changed: bool,
    /// Whether no survivor has responded at its recorded address, so that other members cannot fence the lost nodes.
    #[serde(default)]
    pub unconfirmed: bool,
    /// The names of the lost nodes.
    pub lost: Vec<String>,
    /// Those of them that no recovery has fenced or would fence, so that they need no rejoin.
    pub not_fenced: Vec<String>,
    /// The names of the survivors whose disks are full afterwards, or nearly so.
    pub full_disks: Vec<String>,
    /// The risks that must be accepted.
    pub risks: Vec<RecoveryRisk>,
    /// The risks that remain in the keyspaces in which only survivors vote afterwards.
    pub warnings: Vec<WarningReport>,
    /// All keyspaces, starting with `default`.
    pub keyspaces: Vec<RecoveredKeyspace>,
}

/// What a recovery means for one keyspace.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecoveredKeyspace {
    /// Its name.
    pub name: String,
    /// What it loses, in this recovery and in earlier ones whose nodes have not rejoined.
    #[serde(flatten)]
    pub verdict: KeyspaceVerdict,
    /// Whether the verdict is that of an earlier recovery, because this one has a better one.
    pub from_earlier_recovery: bool,
    /// Whether it has no surviving replica, but resumes when its nodes return.
    pub resumes: bool,
    /// Whether it is deleted, and can be undeleted.
    pub deleted: bool,
    /// The names of its surviving voters.
    pub voters: Vec<String>,
    /// How many of them may fail; `None` if that is unknown.
    pub tolerated_failures: Option<u32>,
    /// Why it does not commit after the recovery, although it should.
    pub problem: Option<String>,
}

/// Asks the cluster to take lost nodes back.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RejoinRequest {
    /// The regions, names or numbers of the nodes.
    pub nodes: Vec<String>,
    /// Whether the present quorum systems stay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_quorums: bool,
}

/// The progress of a rejoin.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RejoinResponse {
    /// What the rejoin waits for. The request must be repeated until this is empty.
    pub waiting: Vec<String>,
    /// The names of the other lost nodes, which have not returned.
    pub still_lost: Vec<String>,
    /// The deleted keyspaces that the nodes have not got back. After an undelete, another request restores them.
    pub deleted: Vec<String>,
    /// At the end: a sentence for each role and quorum system that differs from the one before the recovery.
    pub kept: Vec<String>,
    /// A warning for each keyspace that must be restored. At the end, also for each one with a new quorum system in
    /// which one region can commit alone.
    pub risks: Vec<String>,
}

/// Asks nodes to delete the data that they have set aside when they were fenced.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteFencedRequest {
    /// The regions, names or numbers of the nodes.
    pub nodes: Vec<String>,
    /// The accepted risks.
    #[serde(default)]
    pub accept: Vec<RecoveryRisk>,
    /// Whether to only list the data.
    #[serde(default)]
    pub dry_run: bool,
}

/// The data that was deleted, or would be.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeleteFencedResponse {
    /// Those of the nodes that had any.
    pub members: Vec<FencedMember>,
}

/// The fenced data of this member may be the only copy of acknowledged writes.
#[derive(Debug, thiserror::Error)]
#[error(
    "the fenced data of {0} may have acknowledged writes that the cluster lacks. Export them with `synod recover \
     --inspect`, and then add --accept-risk lost-writes"
)]
pub struct FencedWritesError(String);

impl DeleteFencedRequest {
    /// Checks that deleting the data of these members loses no acknowledged write, or that the loss is accepted.
    ///
    /// # Errors
    /// Names the first member whose data must be kept.
    pub fn check_risks(&self, members: &[FencedMember]) -> Result<(), FencedWritesError> {
        let is_accepted = self.accept.contains(&RecoveryRisk::LostWrites);
        match members.iter().find(|member| member.data.may_have_lost_writes) {
            Some(member) if !is_accepted => Err(FencedWritesError(member.name.clone())),
            _ => Ok(()),
        }
    }
}
