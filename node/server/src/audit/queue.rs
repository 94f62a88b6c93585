//! The records that wait to be written. Anyone can cause failures, so a flood of them must neither fill the disk nor
//! displace the record of a change.

use std::collections::BTreeMap;
use std::mem::take;
use std::net::IpAddr;

use base::audit::{Actor, Event, Outcome};

use super::record::AuditRecord;

/// The maximum number of waiting records. Failures may use half of it.
const CAPACITY: usize = 4096;

/// How many failures of one action and source are written in full between two summaries.
const MAX_FAILURES_PER_SOURCE: usize = 10;

/// How many sources are told apart for each action. All others share one summary.
const MAX_SOURCES: usize = 16;

/// A caller's name and IP address.
type Source = (String, Option<IpAddr>);

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("the audit queue is full")]
pub(super) struct QueueFullError {
    /// Whether no other record was dropped since the queue was last emptied.
    pub(super) is_first: bool,
}

#[derive(Default)]
pub(super) struct AuditQueue {
    records: Vec<AuditRecord>,
    /// The failures since the last summary. Actions are constants, so their number is bounded.
    failures: BTreeMap<(&'static str, Outcome), BTreeMap<Source, FailureCount>>,
    /// The number of dropped records of each action.
    dropped: BTreeMap<&'static str, usize>,
}

#[derive(Default)]
struct FailureCount {
    written: usize,
    /// The last suppressed failure, with the number of all suppressed ones.
    summary: Option<AuditRecord>,
}

impl AuditQueue {
    pub(super) fn push(&mut self, record: AuditRecord) -> Result<(), QueueFullError> {
        let is_failure = match record.outcome {
            Outcome::Denied | Outcome::Failed => true,
            // A caller can cancel a request before it is denied.
            Outcome::Unknown => record.event.actor == Actor::anonymous(record.event.actor.address),
            Outcome::Succeeded | Outcome::Started => false,
        };
        if is_failure {
            self.push_failure(record);
        } else if self.records.len() < CAPACITY {
            self.records.push(record);
        } else {
            let is_first = self.dropped.is_empty();
            *self.dropped.entry(record.event.action).or_default() += 1;
            return Err(QueueFullError { is_first });
        }
        Ok(())
    }

    fn push_failure(&mut self, mut record: AuditRecord) {
        let source = |actor: &Actor| (actor.name.clone(), actor.address.map(|address| address.ip()));
        let sources = self.failures.entry((record.event.action, record.outcome)).or_default();
        let is_tracked = sources.len() < MAX_SOURCES || sources.contains_key(&source(&record.event.actor));
        if !is_tracked {
            record.event.actor = Actor::new("others", None);
        }
        let count = sources.entry(source(&record.event.actor)).or_default();
        if is_tracked && count.written < MAX_FAILURES_PER_SOURCE && self.records.len() < CAPACITY / 2 {
            count.written += 1;
            self.records.push(record);
        } else {
            record.count = Some(count.summary.as_ref().and_then(|last| last.count).unwrap_or(0) + 1);
            count.summary = Some(record);
        }
    }

    pub(super) fn has_records(&self) -> bool {
        !self.records.is_empty()
    }

    /// Returns the number of records that are waiting or were dropped.
    pub(super) fn unwritten(&self) -> usize {
        self.records.len() + self.dropped.values().sum::<usize>()
    }

    /// Returns the waiting records, followed by a report of those that were dropped.
    pub(super) fn take_records(&mut self) -> Vec<AuditRecord> {
        let mut records = take(&mut self.records);
        records.extend(take(&mut self.dropped).into_iter().map(|(action, count)| {
            let event = Event::automatic("audit.drop", "the queue was full").target(action);
            AuditRecord {
                count: Some(count),
                ..AuditRecord::now(event, Outcome::Failed)
            }
        }));
        records
    }

    /// Returns the summaries of the suppressed failures, and resets the limits.
    pub(super) fn take_summaries(&mut self) -> Vec<AuditRecord> {
        let counts = take(&mut self.failures).into_values().flat_map(BTreeMap::into_values);
        counts.filter_map(|count| count.summary).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn record(action: &'static str, host: u32, port: u16, outcome: Outcome) -> AuditRecord {
        let actor = Actor::anonymous(Some((Ipv4Addr::from(host), port).into()));
        AuditRecord::now(Event::new(action, &actor), outcome)
    }

    #[test]
    fn a_flood_is_counted_exactly_in_few_lines() {
        for (hosts, lines) in [(1, 11), (2, 22), (500, 177)] {
            let mut queue = AuditQueue::default();
            // The second round shows that a summary resets the limits.
            for _ in 0..2 {
                for port in 0..10_000 {
                    queue
                        .push(record("auth.login", u32::from(port) % hosts, port, Outcome::Denied))
                        .unwrap();
                }
                let mut records = queue.take_records();
                records.extend(queue.take_summaries());
                let events: usize = records.iter().map(|record| record.count.unwrap_or(1)).sum();
                assert_eq!((records.len(), events), (lines, 10_000));
            }
        }
    }

    #[test]
    fn failures_leave_room_for_changes_and_drops_are_reported() {
        let mut queue = AuditQueue::default();
        for _ in 0..CAPACITY {
            queue.push(record("auth.login", 1, 1, Outcome::Denied)).unwrap();
            queue.take_summaries();
        }
        let mut add_user = || queue.push(record("user.add", 1, 1, Outcome::Succeeded));
        (0..CAPACITY / 2).for_each(|_| add_user().unwrap());
        for is_first in [true, false, false] {
            assert_eq!(add_user(), Err(QueueFullError { is_first }));
        }
        let records = queue.take_records();
        let AuditRecord { event, count, .. } = &records[CAPACITY];
        assert_eq!(
            (event.action, event.target.as_deref(), *count),
            ("audit.drop", Some("user.add"), Some(3))
        );
        assert_eq!(queue.unwritten(), 0);
    }
}
