//! Raised alarms: part of the replicated state, as in etcd.
//!
//! While an alarm is raised, every node rejects the requests that would make the problem worse. A node's local alarm
//! about its own disk is not part of this state.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::apply::StateMachine;
use super::command::{Command, Op, Txn};
use super::error::KvError;
use super::format::StateFormat;
use super::keys;
use super::parts::StatePart;
use super::progress::SharedState;
use super::reader::Reader;
use super::reply::Reply;
use crate::encoding;
use crate::tables::{TableBatch, Tables, TablesError};

/// The kinds of alarms.
///
/// The order of the variants is part of the encoding.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Alarm {
    /// Space has run out: requests that add data are rejected, and deletions are allowed.
    NoSpace,
    /// Members have different data: all writes are refused, reads are allowed.
    Corrupt,
}

/// The raised alarms, each with its member.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Alarms(pub BTreeSet<(Alarm, u64)>);

/// Raises or disarms an alarm.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AlarmChange {
    /// Whether to raise the alarm (`true`) or disarm it.
    pub raise: bool,
    /// The kind of alarm.
    pub alarm: Alarm,
    /// The affected member, or 0 for no particular member.
    pub member: u64,
}

impl Alarms {
    /// Returns whether an alarm of this kind is raised, for any member.
    #[must_use]
    pub fn has(&self, alarm: Alarm) -> bool {
        self.0.iter().any(|(raised, _)| *raised == alarm)
    }

    /// Returns the error with which the raised alarms reject this command, if they do.
    pub(super) fn rejection(&self, command: &Command) -> Option<KvError> {
        if self.0.is_empty() {
            return None;
        }
        let writes = match command {
            Command::Put(_)
            | Command::LeaseGrant(_)
            | Command::DeleteRange(_)
            | Command::Compact(_)
            | Command::LeaseRevoke(_)
            | Command::Copy(_) => true,
            Command::Txn(txn) => !txn.is_read_only(),
            Command::LeaseExpire(_)
            | Command::LeaseTerm(_)
            | Command::Auth(_)
            | Command::Guarded(_)
            | Command::Keyspace(_)
            | Command::Leave(_)
            | Command::Alarm(_) => false,
        };
        if writes && self.has(Alarm::Corrupt) {
            Some(KvError::Corrupt)
        } else if self.has(Alarm::NoSpace) && command.adds_data() {
            Some(KvError::NoSpace)
        } else {
            None
        }
    }
}

impl Command {
    /// Returns whether a client's command could add a key or a lease. Such commands are rejected during a `NOSPACE`
    /// alarm.
    #[must_use]
    pub fn adds_data(&self) -> bool {
        match self {
            Command::Put(_) | Command::LeaseGrant(_) => true,
            Command::Copy(change) => change.step.adds_data(),
            Command::Txn(txn) => adds(txn),
            _ => false,
        }
    }
}

/// Returns whether either branch could put a key.
fn adds(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match op {
        Op::Put(_) => true,
        Op::Txn(txn) => adds(txn),
        Op::Range(_) | Op::DeleteRange(_) => false,
    })
}

/// The format version, which is the first byte of the row.
const FORMAT: u8 = 1;

/// The alarms, and whether they have changes that are not in the tables yet.
#[derive(Default)]
pub(super) struct AlarmState {
    pub(super) alarms: Arc<Alarms>,
    /// Whether an alarm was raised since the state was opened.
    has_raised: bool,
    dirty: bool,
}

impl StatePart for AlarmState {
    fn load(tables: &impl Tables) -> Result<AlarmState, TablesError> {
        let Some(row) = tables.get(keys::ALARMS)? else {
            return Ok(AlarmState::default());
        };
        let alarms = decode(&row).ok_or_else(|| TablesError::Damaged {
            what: "the row of alarms is invalid".to_owned(),
        })?;
        Ok(AlarmState {
            alarms: Arc::new(alarms),
            ..AlarmState::default()
        })
    }

    fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if !std::mem::take(&mut self.dirty) {
            return;
        }
        if self.alarms.0.is_empty() {
            batch.delete(keys::ALARMS);
        } else {
            let row = encoding::append(vec![FORMAT], &*self.alarms);
            batch.put(keys::ALARMS, &row);
        }
    }

    fn min_format(&self) -> StateFormat {
        StateFormat::Leases.required_if(self.has_raised || !self.alarms.0.is_empty())
    }

    fn publish(&self, shared: &SharedState<impl Tables>) {
        shared.publish_alarms(&self.alarms);
    }
}

pub(super) fn decode(row: &[u8]) -> Option<Alarms> {
    postcard::from_bytes(row.strip_prefix(&[FORMAT])?).ok()
}

/// Returns `false` if this is the row of alarms and it is invalid.
#[cfg(feature = "rocks")]
pub(super) fn is_valid_row(table_key: &[u8], value: &[u8]) -> bool {
    table_key != keys::ALARMS || decode(value).is_some()
}

impl<T: Tables> StateMachine<T> {
    /// Applies a change of the alarms. The reply states whether anything changed.
    pub(super) fn change_alarm(&mut self, change: AlarmChange) -> Reply {
        let AlarmChange { raise, alarm, member } = change;
        let alarms = &mut Arc::make_mut(&mut self.alarm_state.alarms).0;
        let changed = if raise {
            alarms.insert((alarm, member))
        } else {
            alarms.remove(&(alarm, member))
        };
        self.alarm_state.dirty |= changed;
        self.alarm_state.has_raised |= raise;
        self.digest.number(u64::from(changed));
        Reply::Alarm { changed }
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the raised alarms at the applied slot, or a later one.
    #[must_use]
    pub fn alarms(&self) -> Arc<Alarms> {
        self.shared().alarms()
    }
}

#[cfg(test)]
mod tests {
    use super::super::command::{DeleteRange, LeaseGrant, Put};
    use super::super::testing::{apply, reopened};
    use super::*;
    use crate::tables::MemoryTables;

    #[test]
    fn an_alarm_rejects_harmful_commands_until_it_is_disarmed() {
        let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
        let put = Command::Put(Put {
            key: "k".into(),
            ..Put::default()
        });
        let delete = Command::DeleteRange(DeleteRange {
            key: "k".into(),
            ..DeleteRange::default()
        });
        let txn = |op| {
            Command::Txn(Txn {
                failure: vec![Op::Txn(Txn {
                    success: vec![op],
                    ..Txn::default()
                })],
                ..Txn::default()
            })
        };
        let putting = txn(Op::Put(Put {
            key: "k".into(),
            ..Put::default()
        }));
        let deleting = txn(Op::DeleteRange(DeleteRange {
            key: "k".into(),
            ..DeleteRange::default()
        }));
        let grant = Command::LeaseGrant(LeaseGrant { id: 1, ttl: 5 });
        let change = |raise, alarm| {
            Command::Alarm(AlarmChange {
                raise,
                alarm,
                member: 3,
            })
        };
        let changed = |changed| Ok(Reply::Alarm { changed });

        assert!(apply(&mut machine, &put).result.is_ok());
        assert_eq!(apply(&mut machine, &change(true, Alarm::NoSpace)).result, changed(true));
        assert_eq!(
            apply(&mut machine, &change(true, Alarm::NoSpace)).result,
            changed(false)
        );
        let mut machine = reopened(&machine);
        assert!(machine.reader().alarms().has(Alarm::NoSpace), "across a restart");
        for refused in [&put, &putting, &grant] {
            assert_eq!(apply(&mut machine, refused).result, Err(KvError::NoSpace));
        }
        for done in [&deleting, &delete] {
            assert!(apply(&mut machine, done).result.is_ok());
        }

        apply(&mut machine, &change(true, Alarm::Corrupt));
        for refused in [&put, &delete, &deleting] {
            assert_eq!(apply(&mut machine, refused).result, Err(KvError::Corrupt));
        }
        for alarm in [Alarm::Corrupt, Alarm::NoSpace] {
            assert_eq!(apply(&mut machine, &change(false, alarm)).result, changed(true));
        }
        assert!(apply(&mut machine, &put).result.is_ok());
        assert_eq!(reopened(&machine).reader().alarms().0, BTreeSet::new());
    }
}
