//! The findings about continuous backup.

use status::BackupStatus;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::{Condition, Finding, Level, Survey};
use crate::survey::cluster_status::ClusterStatus;
use crate::survey::keyspaces::KeyspaceSummary;
use crate::survey::placement::{CLUSTER_BACKUP, NO_BACKUP, backup_of};

/// The lag from which on a backup counts as behind. It is the threshold of the alert `SynodContinuousBackupLagging`.
const MAX_LAG_SECONDS: f64 = 300.0;

const TITLE: &str = "Continuous backup.";
const UNKNOWN: &str = "no replica has sent its status";

/// Finds nothing if no keyspace has continuous backup. Of the other keyspaces, only those that need attention get a
/// finding of their own.
pub(super) fn find(survey: &Survey<'_>) -> Vec<Finding> {
    let Some(backup) = of_log(survey.live) else {
        // A placed keyspace may have a URL of its own.
        return other_keyspaces(survey);
    };
    let mut findings = vec![finding(&format!("backup to {}", backup.url), backup)];
    findings.extend(other_keyspaces(survey));
    if !backup.recipients.is_empty() {
        let text = format!("backup is encrypted to: {}...", backup.recipients.join("..., "));
        findings.push(Finding::note(TITLE, text));
    }
    findings
}

/// Returns the backup of the log that the statuses belong to, preferably as its leader reports it.
#[must_use]
pub fn of_log(live: &ClusterStatus) -> Option<&BackupStatus> {
    let nodes = live.nodes.iter().map(|(_, status)| status);
    live.leader()
        .into_iter()
        .chain(nodes)
        .find_map(|status| status.backup.as_ref())
}

/// Returns the state of a backup.
#[must_use]
pub fn condition(backup: &BackupStatus) -> Condition {
    match (&backup.error, &backup.clock_error, &backup.retention_error) {
        (Some(error), ..) => Condition::new(Level::Bad, format!("archiving fails: {error}")),
        _ if backup.lag_seconds > MAX_LAG_SECONDS => Condition::new(Level::Bad, "archiving is behind"),
        _ if backup.window_start.is_none() => Condition::new(Level::Warn, "nothing can be restored yet"),
        (_, Some(error), _) => Condition::new(Level::Warn, format!("restorable only by revision: {error}")),
        (.., Some(error)) => Condition::new(Level::Warn, format!("expired objects are not deleted: {error}")),
        _ => Condition::new(Level::Good, "archiving works"),
    }
}

/// Returns the state of a keyspace's backup, unless it is known to have none. `live` has the statuses of `default`.
#[must_use]
pub fn condition_of(keyspace: &KeyspaceSummary, live: &ClusterStatus) -> Option<Condition> {
    let unknown = || is_unknown(keyspace, live).then(|| Condition::new(Level::Warn, format!("unknown: {UNKNOWN}")));
    keyspace.backup.as_ref().map(condition).or_else(unknown)
}

/// Downgrades the good `condition` of a keyspace's backup if a follower could not continue it.
#[must_use]
pub fn with_followers(condition: Condition, keyspace: &str, survey: &Survey<'_>) -> Condition {
    let failures = survey.settings.iter().flat_map(|settings| &settings.bucket_errors);
    let failures = failures.filter(|failure| failure.keyspaces.contains(keyspace));
    let nodes = Vec::from_iter(failures.map(|failure| failure.node.as_str()));
    if nodes.is_empty() || condition.level != Level::Good {
        return condition;
    }
    Condition::new(
        Level::Warn,
        format!("archiving would fail if {} led", nodes.join(" or ")),
    )
}

fn is_unknown(keyspace: &KeyspaceSummary, live: &ClusterStatus) -> bool {
    keyspace.status.is_none()
        && match backup_of(&keyspace.listing) {
            NO_BACKUP => false,
            CLUSTER_BACKUP => of_log(live).is_some(),
            _ => true,
        }
}

/// Returns the findings about the keyspaces other than `default`.
fn other_keyspaces(survey: &Survey<'_>) -> Vec<Finding> {
    let others = || survey.keyspaces.iter().skip(1);
    let archived = others().filter_map(|line| Some((&line.name, line.backup.as_ref()?)));
    let (healthy, unhealthy): (Vec<_>, Vec<_>) = archived.partition(|(_, it)| condition(it).level == Level::Good);
    let mut findings = Vec::new();
    if let Some(lag) = healthy.iter().map(|(_, backup)| backup.lag_seconds).reduce(f64::max) {
        let text = format!(
            "backup of other keyspaces: {} restorable, lag at most {lag:.0} s",
            healthy.len()
        );
        findings.push(Finding::note(TITLE, text));
    }
    findings.extend(
        unhealthy
            .into_iter()
            .map(|(name, backup)| finding(&format!("backup of {name}"), backup)),
    );
    findings.extend(
        others()
            .filter(|keyspace| is_unknown(keyspace, survey.live))
            .map(|keyspace| {
                let text = format!("backup of {}: UNKNOWN, because {UNKNOWN}", keyspace.name);
                Finding::warning("The state of a backup is unknown.", text)
            }),
    );
    findings
}

fn finding(subject: &str, backup: &BackupStatus) -> Finding {
    let text = format!("{subject}: {}", describe(backup));
    match condition(backup).level {
        Level::Good => Finding::note(TITLE, text),
        _ if backup.error.is_some() => Finding::warning("The backup fails.", text),
        _ if backup.lag_seconds > MAX_LAG_SECONDS => Finding::warning("The backup is behind.", text),
        _ => Finding::warning("The backup needs attention.", text),
    }
}

fn describe(backup: &BackupStatus) -> String {
    let time = |seconds: u64| {
        let time = OffsetDateTime::from_unix_timestamp(seconds.cast_signed()).ok();
        time.and_then(|time| time.format(&Rfc3339).ok())
            .unwrap_or_else(|| seconds.to_string())
    };
    let mut text = match (backup.window_start, backup.window_end) {
        (Some(start), Some(end)) => format!(
            "restorable from {} to {} (revision {})",
            time(start),
            time(end),
            backup.archived_revision
        ),
        _ => "no restorable point is known yet".to_owned(),
    };
    text += &format!(", lag {:.0} s", backup.lag_seconds);
    if let Some(error) = &backup.error {
        text += &format!("; ARCHIVING FAILS: {error}");
    }
    if let Some(error) = &backup.clock_error {
        text += &format!("; restorable only by revision: {error}");
    }
    if let Some(error) = &backup.retention_error {
        text += &format!("; expired objects are not deleted: {error}");
    }
    text
}
