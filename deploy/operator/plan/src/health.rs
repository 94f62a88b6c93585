//! Computes the status conditions of the resources.

use std::collections::BTreeSet;

use quorum::resilience::FailureDomain;
use quorum::{Configuration, Phase};

use crate::cluster::{missing_quorum, select_members};
use crate::keyspace::KeyspaceListing;
use crate::{ClusterState, KeyspaceState, Reason, StatusNote};

const HOUR: i64 = 3600;
/// The same threshold as in the alert `SynodBackupStale`, in seconds.
const MAX_BACKUP_AGE: i64 = 26 * HOUR;
/// The same threshold as in the alert `SynodContinuousBackupLagging`, in seconds.
const MAX_BACKUP_LAG: f64 = 300.0;

pub(crate) const CANNOT_ELECT: &str = "could not elect a new leader";
pub(crate) const NEEDS_REGION: &str = "may become unavailable if a region fails";

/// A condition in a resource's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The condition's `type`.
    pub kind: &'static str,
    /// Whether the condition is known to be true.
    pub holds: bool,
    is_known: bool,
    /// A machine-readable reason.
    pub reason: String,
    /// A human-readable message.
    pub message: String,
}

impl Condition {
    /// Creates a condition.
    pub fn new(kind: &'static str, holds: bool, reason: &str, message: impl Into<String>) -> Condition {
        let (reason, message) = (reason.to_owned(), message.into());
        Condition {
            kind,
            holds,
            is_known: true,
            reason,
            message,
        }
    }

    /// Creates a condition that may be true or false.
    pub fn unknown(kind: &'static str, reason: &str, message: impl Into<String>) -> Condition {
        Condition {
            is_known: false,
            ..Condition::new(kind, false, reason, message)
        }
    }

    /// Returns the condition's `status`.
    #[must_use]
    pub fn status(&self) -> &'static str {
        match (self.is_known, self.holds) {
            (false, _) => "Unknown",
            (true, true) => "True",
            (true, false) => "False",
        }
    }
}

/// Returns the conditions `Reconciling` and `Stalled`, with the meaning that Flux and other users of kstatus expect.
#[must_use]
pub fn progress(notes: &[StatusNote]) -> [Condition; 2] {
    [("Reconciling", false, "Done"), ("Stalled", true, "No")].map(|(kind, needs_decision, otherwise)| {
        let notes = notes
            .iter()
            .filter(|note| (note.reason == Reason::NeedsDecision) == needs_decision);
        let messages: Vec<&str> = notes.clone().map(|note| note.message.as_str()).collect();
        let reason = notes.map(|note| note.reason).min().map(|reason| format!("{reason:?}"));
        Condition::new(
            kind,
            reason.is_some(),
            reason.as_deref().unwrap_or(otherwise),
            messages.join("; "),
        )
    })
}

/// Returns the condition `Ready`: whether writes work. It does not require all pods to be ready, or every upgrade would
/// look like a failure.
#[must_use]
pub fn ready(log: &KeyspaceState) -> Condition {
    let is_present = |member: &quorum::Member| log.present.contains(&member.node);
    let lacking = log
        .configurations()
        .find_map(|configuration| missing_quorum(configuration, is_present));
    let (reason, message) = match lacking {
        _ if log.commits => ("WritesWork", "writes work".to_owned()),
        Some(_) if log.disk_full => ("DisksFull", "too many disks are full".to_owned()),
        Some(lacking) => ("NoQuorum", describe_lost_quorum(log, &lacking)),
        None => ("NoLeader", "no leader has a quorum yet".to_owned()),
    };
    Condition::new("Ready", log.commits, reason, message)
}

fn describe_lost_quorum(log: &KeyspaceState, lacking: &str) -> String {
    let members = log.configurations().flat_map(Configuration::members);
    let absent = members.filter(|member| !log.present.contains(&member.node));
    let names: BTreeSet<&str> = absent.map(|member| member.name.as_str()).collect();
    format!(
        "this region reaches no {lacking}. `synod status` says why. If the missing nodes do not run, and cannot \
         return: synod recover --lost {} --dry-run",
        Vec::from_iter(names).join(",")
    )
}

/// Returns the condition `Ready` of a keyspace that is placed in other regions: whether writes work there.
pub(crate) fn ready_elsewhere(listed: &KeyspaceListing) -> Condition {
    let (holds, reason, state) = match (&listed.unserved, listed.leader) {
        (Some(reason), _) => return Condition::new("Ready", false, "NoAnswer", reason),
        (None, Some(_)) if !listed.leader_lacks_quorum => (true, "PlacedElsewhere", "writes work"),
        (None, _) => (false, "NoLeader", "no leader has a quorum"),
    };
    let nodes = listed.members.join(", ");
    let message = format!("{state} on {nodes}; this region has no replica, and does not serve the keyspace's clients");
    Condition::new("Ready", holds, reason, message)
}

/// Returns the conditions `CanElect` and `SurvivesRegion` for this region's keyspaces, if the nodes give no verdict.
#[must_use]
pub fn resilience(synod: &ClusterState) -> [Condition; 2] {
    let stuck = synod
        .keyspaces()
        .find(|log| slack(log, &[Phase::One], FailureDomain::Node).is_none());
    let exposed = synod
        .keyspaces()
        .find(|log| slack(log, &Phase::BOTH, FailureDomain::Region) < Some(1));
    let condition = |kind, worst: Option<&KeyspaceState>, reason, fault| match worst {
        Some(log) => Condition::new(kind, false, reason, format!("{} {fault}", log.name)),
        None => Condition::new(kind, true, "AllKeyspaces", ""),
    };
    [
        condition("CanElect", stuck, "NoQuorum", CANNOT_ELECT),
        condition("SurvivesRegion", exposed, "NoReserve", NEEDS_REGION),
    ]
}

/// Returns how many more arbitrary nodes this region's keyspaces can lose, or `None` if one has no quorum.
#[must_use]
pub fn spare(synod: &ClusterState) -> Option<u32> {
    synod
        .keyspaces()
        .map(|log| slack(log, &Phase::BOTH, FailureDomain::Node))
        .min()?
}

fn slack(log: &KeyspaceState, phases: &[Phase], domain: FailureDomain) -> Option<u32> {
    let each = log.configurations().flat_map(|configuration| {
        let present = select_members(configuration, |member| log.present.contains(&member.node));
        // If a quorum system is too complex to analyse, assume that it has a quorum but no slack.
        let of = move |phase: &Phase| configuration.slack(*phase, domain, present).unwrap_or(Some(0));
        phases.iter().map(of)
    });
    each.min()?
}

/// Returns the condition `BackedUp`, given the seconds since the CronJob's last success.
#[must_use]
pub fn backed_up(age: Option<i64>) -> Condition {
    match age {
        Some(age) if age <= MAX_BACKUP_AGE => Condition::new("BackedUp", true, "Recent", ""),
        Some(age) => Condition::new(
            "BackedUp",
            false,
            "Stale",
            format!("the last backup is {} hours old", age / HOUR),
        ),
        None => Condition::new("BackedUp", false, "Never", "no backup has succeeded yet"),
    }
}

/// Returns the condition `ContinuousBackup`, which must hold for every keyspace, or `None` if that backup is disabled.
#[must_use]
pub fn continuous_backup(synod: &ClusterState) -> Option<Condition> {
    const KIND: &str = "ContinuousBackup";
    // A placed keyspace may have an archive although the cluster has none.
    synod.keyspaces().find(|log| log.backup.is_some())?;
    let faulty = synod.keyspaces().find_map(|log| {
        let backup = log.backup.as_ref()?;
        let (reason, fault) = match &backup.error {
            Some(error) => ("Failing", format!("fails: {error}")),
            None if backup.lag_seconds > MAX_BACKUP_LAG => ("Lagging", format!("is over {MAX_BACKUP_LAG} s behind")),
            None if backup.window_start.is_none() => ("Starting", "has no restorable point yet".to_owned()),
            None => return None,
        };
        let message = format!("the backup of {} {fault}", log.name);
        Some(Condition::new(KIND, false, reason, message))
    });
    Some(faulty.unwrap_or_else(|| Condition::new(KIND, true, "AllKeyspaces", "")))
}
