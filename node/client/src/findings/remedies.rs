//! The findings that say what to do about the faults in the verdict.

use control::recovery::restore_advice;
use control::verdict::{AbsentMember, DISKS_FULL, KeyspaceVerdict, NO_REPLICA, Reason, State, Verdict};
use settings::keyspace::DEFAULT;
use status::Abstention;

use super::{Finding, Level, Survey};
use crate::survey::availability::Availability;
use crate::survey::cluster_status::ClusterStatus;
use crate::survey::verdict::absent;

pub(super) const TITLE: &str = "What to do.";

pub(super) fn find(survey: &Survey<'_>) -> Vec<Finding> {
    let (live, now, verdict) = (survey.live, survey.now, survey.now.verdict());
    if survey.verdict.is_err() {
        return Vec::new();
    }
    let keyspaces = verdict.keyspaces.iter().flat_map(|keyspace| {
        let lines = [for_closed(keyspace), for_mismatch(keyspace)].into_iter().flatten();
        let repairable = absent(keyspace).filter(|_| keyspace.cause.as_deref() != Some(NO_REPLICA));
        lines.chain(repairable.filter_map(|member| for_abstention(&keyspace.name, member)))
    });
    let members = verdict.keyspace(DEFAULT).into_iter().flat_map(absent);
    let down = members.filter_map(|member| for_down(live, now, verdict, member));
    let lines = keyspaces.chain(for_full_disks(verdict)).chain(down);
    lines.map(|text| Finding::new(Level::Advice, TITLE, text)).collect()
}

/// Returns the remedy for a keyspace that has its quorum but rejects writes, or that has no replica.
fn for_closed(keyspace: &KeyspaceVerdict) -> Option<String> {
    let name = &keyspace.name;
    let erase = |purpose: &str| match name.as_str() {
        DEFAULT => String::new(),
        _ => format!(". To {purpose}: synod keyspace delete {name}"),
    };
    Some(match keyspace.reason? {
        Reason::NoQuorum if keyspace.cause.as_deref() == Some(NO_REPLICA) => restore_advice(name),
        Reason::NoSpace if keyspace.cause.as_deref() != Some(DISKS_FULL) => format!(
            "If {name} has reached its size limit, raise that: synod keyspace limit {name} --size-limit SIZE. \
             Otherwise delete keys, compact, defragment, and run `etcdctl alarm disarm`"
        ),
        Reason::Corrupt => format!(
            "Check the replicas of {name}: synod keyspace compare {name}. If they are equal, and no migration has \
             raised the alarm, run `etcdctl alarm disarm`"
        ),
        Reason::ClientCaMissing => format!(
            "Put the client CA of {name} into client_tls.keyspace_ca_dir, or drop the requirement: \
             synod keyspace client-ca {name} --shared"
        ),
        Reason::Restoring => format!(
            "If the command that creates, restores or migrates {name} was interrupted, repeat it{}",
            erase("give it up instead")
        ),
        Reason::RolledBack => format!(
            "{name} was rolled back to etcd{}",
            erase("delete it, once etcd runs from its snapshot")
        ),
        Reason::Deleting => format!(
            "If the deletion of {name} was interrupted, cancel it: synod keyspace undelete {name}. Or finish it: \
             synod keyspace delete {name}"
        ),
        _ => return None,
    })
}

fn for_mismatch(keyspace: &KeyspaceVerdict) -> Option<String> {
    let (name, consistency) = (&keyspace.name, keyspace.consistency.as_ref()?);
    if !consistency.disputed.is_empty() {
        return Some(format!(
            "Start the members of {name} that are down. If the dispute remains, find out which replica is right \
             (docs/outages/diverged-replicas.md), and run: synod keyspace compare {name} --trust NODE"
        ));
    }
    (!consistency.diverged.is_empty())
        .then(|| format!("The cluster repairs {name} by itself. To check the result: synod keyspace compare {name}"))
}

fn for_abstention(keyspace: &str, member: &AbsentMember) -> Option<String> {
    let name = &member.name;
    match (member.abstention?, keyspace == DEFAULT) {
        // The other keyspaces follow `default` to a new disk.
        (Abstention::Replaced, true) => Some(format!(
            "Stop {name}, and start it on an empty disk with its new join document: synod member join {name} --out FILE"
        )),
        (Abstention::Unserved, false) => Some(format!(
            "If `synod keyspace list` at {name} says that its replica of {keyspace} is damaged or lost: \
             synod member replace {name} --keyspace {keyspace}"
        )),
        _ => None,
    }
}

fn for_full_disks(verdict: &Verdict) -> Option<String> {
    let mut members = verdict.keyspaces.iter().flat_map(absent);
    members.find(|member| member.abstention == Some(Abstention::DiskFull))?;
    let advice = "Enlarge the full volumes, or free space on them (docs/outages/full-disk.md). To erase a keyspace \
                  that you no longer need: synod keyspace delete NAME && synod keyspace purge NAME";
    Some(advice.to_owned())
}

/// Returns the remedy for a member that does not run. An outage and a recovery have their own advice.
fn for_down(live: &ClusterStatus, now: &Availability, verdict: &Verdict, member: &AbsentMember) -> Option<String> {
    let (view, node, name) = (live.most_current(), member.node, &member.name);
    let runs = member.abstention.is_some()
        || now.rejection(node).is_some()
        || verdict.failed_links.iter().any(|link| link.between.contains(name))
        || (live.nodes.iter()).any(|(_, status)| status.node == node && status.may_stop.is_none());
    if runs || now.in_maintenance.contains(&node) || view.recovery.is_some() {
        return None;
    }
    let reported = view.member(node)?;
    if reported.started == Some(false) {
        let mut initial = view.genesis.iter().flat_map(|genesis| &genesis.members);
        let has_to_join = reported.incarnation > 1 || initial.all(|member| member.node != node);
        return has_to_join.then(|| {
            format!("Start {name} on an empty disk with its join document: synod member join {name} --out FILE")
        });
    }
    (verdict.keyspace(DEFAULT)?.state == State::Working && verdict.recovery_advice.is_none())
        .then(|| format!("Start {name}. If its disk is lost: synod member replace {name} --out FILE"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns the remedy for a keyspace with these fields.
    fn advise(mut fields: Value) -> String {
        (fields["state"], fields["voting"]) = (json!("stopped"), json!([]));
        let keyspace: KeyspaceVerdict = serde_json::from_value(fields).expect("a verdict");
        for_closed(&keyspace)
            .or_else(|| for_mismatch(&keyspace))
            .unwrap_or_default()
    }

    #[test]
    fn a_closed_keyspace_gets_the_command_for_its_reason() {
        for (reason, expected) in [
            ("no_space", "synod keyspace limit a --size-limit SIZE"),
            ("corrupt", "synod keyspace compare a"),
            ("client_ca_missing", "synod keyspace client-ca a --shared"),
            ("restoring", "synod keyspace delete a"),
            ("rolled_back", "synod keyspace delete a"),
            ("deleting", "synod keyspace undelete a"),
        ] {
            let text = advise(json!({ "name": "a", "reason": reason }));
            assert!(text.contains(&format!(": {expected}")), "{text}");
        }
        assert!(!advise(json!({ "name": "default", "reason": "restoring" })).contains("synod"));
        assert!(advise(json!({ "name": "a", "reason": "no_space", "cause": DISKS_FULL })).is_empty());
    }

    #[test]
    fn only_a_dispute_needs_a_trusted_replica() {
        let advise = |consistency| advise(json!({ "name": "a", "consistency": consistency }));
        assert!(advise(json!({ "disputed": [1, 2] })).ends_with(": synod keyspace compare a --trust NODE"));
        assert!(advise(json!({ "diverged": [1] })).ends_with(": synod keyspace compare a"));
        assert!(advise(json!({})).is_empty());
    }
}
