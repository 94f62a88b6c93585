//! The conditions of the resources.

use quorum::Phase;
use quorum::resilience::Domain;

use crate::synod::{lacks, those};
use crate::{Log, Note, Reason, Synod};

const HOUR: i64 = 3600;
/// As for the alert `SynodBackupStale`.
const BACKUP_AGE: i64 = 26 * HOUR;
/// As for the alert about certificates: cert-manager renews a month ahead, so less than this means that nobody does.
const CERTIFICATE_RESERVE: i64 = 21 * 24 * HOUR;

/// A condition in a resource's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Its type.
    pub kind: &'static str,
    /// Its status.
    pub holds: bool,
    /// For programs.
    pub reason: String,
    /// For people.
    pub message: String,
}

impl Condition {
    /// A condition.
    pub fn new(kind: &'static str, holds: bool, reason: &str, message: impl Into<String>) -> Condition {
        let (reason, message) = (reason.to_owned(), message.into());
        Condition {
            kind,
            holds,
            reason,
            message,
        }
    }
}

/// `Reconciling` and `Stalled`, as Flux and other users of kstatus read them.
#[must_use]
pub fn progress(notes: &[Note]) -> [Condition; 2] {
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

/// `Ready`: whether writes work. It does not ask for all pods, or every upgrade would look like a failure.
#[must_use]
pub fn ready(log: &Log) -> Condition {
    let is_present = |member: &quorum::Member| log.present.contains(&member.node);
    let lacking = log
        .configurations()
        .find_map(|configuration| lacks(configuration, is_present));
    let (reason, message) = match lacking {
        _ if log.commits => ("WritesWork", "writes work".to_owned()),
        Some(_) if log.disk_full => ("DisksFull", "too many disks are full".to_owned()),
        Some(lacking) => ("NoQuorum", format!("this region reaches no {lacking}")),
        None => ("NoLeader", "no leader has a quorum yet".to_owned()),
    };
    Condition::new("Ready", log.commits, reason, message)
}

/// `CanElect` and `SurvivesRegion`, of the worst keyspace.
#[must_use]
pub fn reserves(synod: &Synod) -> [Condition; 2] {
    let stuck = synod
        .logs()
        .find(|log| slack(log, &[Phase::One], Domain::Node).is_none());
    let exposed = synod
        .logs()
        .find(|log| slack(log, &Phase::BOTH, Domain::Region) < Some(1));
    let judge = |kind, worst: Option<&Log>, reason, fault| match worst {
        Some(log) => Condition::new(kind, false, reason, format!("{} {fault}", log.name)),
        None => Condition::new(kind, true, "AllKeyspaces", ""),
    };
    [
        judge("CanElect", stuck, "NoQuorum", "could not elect a new leader"),
        judge(
            "SurvivesRegion",
            exposed,
            "NoReserve",
            "may stop with the loss of a region",
        ),
    ]
}

/// How many more nodes, whichever they are, every keyspace can lose; nothing if one lacks a quorum.
#[must_use]
pub fn spare(synod: &Synod) -> Option<u32> {
    synod.logs().map(|log| slack(log, &Phase::BOTH, Domain::Node)).min()?
}

fn slack(log: &Log, phases: &[Phase], domain: Domain) -> Option<u32> {
    let each = log.configurations().flat_map(|configuration| {
        let present = those(configuration, |member| log.present.contains(&member.node));
        // A system that is too intricate to count has its quorum, and nothing more is promised.
        let of = move |phase: &Phase| configuration.slack(*phase, domain, present).unwrap_or(Some(0));
        phases.iter().map(of)
    });
    each.min()?
}

/// `BackedUp`, from the seconds since the last success of the CronJob.
#[must_use]
pub fn backed_up(age: Option<i64>) -> Condition {
    match age {
        Some(age) if age <= BACKUP_AGE => Condition::new("BackedUp", true, "Recent", ""),
        Some(age) => Condition::new(
            "BackedUp",
            false,
            "Stale",
            format!("the last backup is {} hours old", age / HOUR),
        ),
        None => Condition::new("BackedUp", false, "Never", "no backup has succeeded yet"),
    }
}

/// `CertificatesValid`, from the seconds that the first certificate to expire has left.
#[must_use]
pub fn certificates_valid(left: i64, until: &str) -> Condition {
    let holds = left >= CERTIFICATE_RESERVE;
    let reason = if holds { "Valid" } else { "Expiring" };
    Condition::new("CertificatesValid", holds, reason, format!("until {until}"))
}
