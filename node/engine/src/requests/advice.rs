//! Tells the administrator what to do after a configuration change has failed.

use paxos::{ChangeRejection, RejectionReason};
use status::NodeStatus;

use super::RequestError;

impl RequestError {
    /// Returns the error message for a failed configuration change, followed by a suggested fix.
    #[must_use]
    pub fn with_advice(self, status: &NodeStatus) -> String {
        let next = match self {
            RequestError::MemberNotReady(node) => {
                return format!(
                    "{self} (--accept-risk behind makes the change anyway). {}",
                    status.wait_advice(node)
                );
            }
            RequestError::ChangeInProgress => "Try again when it has finished",
            RequestError::PeerUnchecked(_) => "Try again. If this lasts, read that node's log, or stop it",
            RequestError::StateIncomplete | RequestError::ChangeLockLost => "Try again, or use another node",
            RequestError::OutsidePlacement(_) => {
                "To add the node's region: synod keyspace place NAME --regions REGIONS"
            }
            RequestError::Refused(RejectionReason::Change(objection)) => advice_for(objection),
            RequestError::Refused(RejectionReason::NoLeader | RejectionReason::NoQuorum) => {
                "Bring back the nodes that `synod status` names. If their disks are lost, see `synod recover`"
            }
            RequestError::Refused(RejectionReason::NotLeader | RejectionReason::Overloaded) => "Try again",
            RequestError::Refused(RejectionReason::NoSpace) => "Use another node, or free disk space on this one",
            RequestError::Refused(RejectionReason::TooLarge) => "Use fewer members, or a shorter quorum system",
            RequestError::Unknown(_) | RequestError::Stopping => {
                "`synod member list` shows whether the change was made; if not, repeat it"
            }
        };
        format!("{self}. {next}")
    }
}

fn advice_for(objection: ChangeRejection) -> &'static str {
    match objection {
        ChangeRejection::Epoch { .. } => {
            "`synod member list` shows that configuration; repeat the change if it is still wanted"
        }
        ChangeRejection::Pending { .. } | ChangeRejection::Unsettled { .. } => {
            "If it takes long, `synod status` names the nodes that the earlier change waits for"
        }
        ChangeRejection::Alpha { .. } => "Use that value",
        ChangeRejection::EarlierLife { .. } => {
            "Use the incarnation that `synod member list` shows; `synod member replace` gives a new one"
        }
        ChangeRejection::Behind { .. } => {
            "Add a new node as a learner, start it, and then promote it; bring back the nodes that `synod status` names first. \
             To let writes wait for them instead, use `synod member` or `synod quorum apply` with --accept-risk behind"
        }
        ChangeRejection::OneDisk { .. } => {
            "To accept that, use `synod member` or `synod quorum apply` with --accept-risk one-disk"
        }
        ChangeRejection::OneZone { .. } => {
            "To accept that, use `synod member` or `synod quorum apply` with --accept-risk one-zone"
        }
    }
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;
    use status::{Abstention, MemberStatus};

    use super::*;

    #[test]
    fn the_advice_about_a_member_fits_why_it_is_missing() {
        for (connected, started, abstention, next) in [
            (false, Some(false), None, "synod member join n2"),
            (false, Some(true), None, "synod member replace n2"),
            (false, None, None, "synod member replace n2"),
            (true, Some(true), None, "n2 is catching up"),
            (
                true,
                Some(true),
                Some(Abstention::DiskFull),
                "its disk is full. Free space",
            ),
        ] {
            let status = NodeStatus {
                members: vec![MemberStatus {
                    node: NodeId(2),
                    name: "n2".to_owned(),
                    connected,
                    started,
                    ..MemberStatus::default()
                }],
                abstaining: abstention.map(|reason| (NodeId(2), reason)).into_iter().collect(),
                ..NodeStatus::default()
            };
            let advice = RequestError::MemberNotReady(NodeId(2)).with_advice(&status);
            assert!(advice.contains(next), "{advice}");
            assert_eq!(advice.contains("member join"), started == Some(false), "{advice}");
        }
    }
}
