//! The survival goal of a log: part of the log's own replicated state, so that its leader needs no other log to act on
//! it.
//!
//! The state machine only stores the goal. The leader derives the quorum system from it, and proposes that system as an
//! ordinary configuration change. The leader also records here what it has found and done, so that every node can
//! report that.

use std::sync::Arc;

use quorum::goal::Survive;
use quorum::{Configuration, Epoch, NodeId};
use serde::{Deserialize, Serialize};

use super::apply::StateMachine;
use super::format::StateFormat;
use super::keys;
use super::parts::StatePart;
use super::progress::SharedState;
use super::reader::Reader;
use crate::encoding;
use crate::tables::{TableBatch, Tables, TablesError};

/// The format version, which is the first byte of the row.
const ROW_FORMAT: u8 = 1;

/// A log's survival goal. Its home region is the keyspace's, which is stored with the keyspace's other settings.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GoalRecord {
    /// The kind of failure domain whose loss the log must survive.
    pub survive: Survive,
    /// Whether the leader adapts the weights to the nodes that are lost.
    pub adapt: bool,
    /// The leader's latest report.
    pub report: GoalReport,
    /// The fingerprint of a proposed configuration that ends the goal if it takes effect.
    ends_with: Option<u64>,
}

impl GoalRecord {
    /// Returns a goal for which no leader has done anything yet.
    #[must_use]
    pub fn new(survive: Survive, adapt: bool) -> GoalRecord {
        GoalRecord {
            survive,
            adapt,
            report: GoalReport::default(),
            ends_with: None,
        }
    }
}

/// What the leader has found and done for the goal.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct GoalReport {
    /// The goal and the home region for which the quorum system in force was derived.
    pub derived_for: Option<(Survive, String)>,
    /// The nodes that count as lost.
    pub lost: Vec<NodeId>,
    /// The reason why the leader cannot derive a quorum system, if it cannot.
    pub problem: Option<String>,
    /// The last change that a leader made for the goal.
    pub last_change: Option<SystemChange>,
}

/// A change of the quorum system that a leader made for the goal.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SystemChange {
    /// The epoch of the new configuration.
    pub epoch: Epoch,
    /// The [reason](quorum::goal::ChangeReason), as text.
    pub reason: String,
    /// The quorum system before the change, as text.
    pub from: String,
    /// The quorum system after the change, as text.
    pub to: String,
    /// The time of the change, in seconds since 1970.
    pub unix_seconds: u64,
}

/// A command that changes the goal. Since format 6. It changes no key, and applies even if the store rejects writes.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum GoalCommand {
    /// Sets the goal.
    Set {
        /// The kind of failure domain whose loss the log must survive.
        survive: Survive,
        /// Whether the leader adapts the weights to the nodes that are lost.
        adapt: bool,
    },
    /// Ends the goal. The quorum system stays as it is.
    End,
    /// Ends the goal if and when the next configuration change is the one with this fingerprint. So the goal outlasts a
    /// change that is rejected, and the leader never undoes one that is made.
    EndWith {
        /// The [fingerprint](Configuration::fingerprint) of the configuration, which covers its epoch.
        fingerprint: u64,
    },
    /// Stores the leader's report. Has no effect without a goal.
    Report(GoalReport),
}

/// The goal, and whether it has changes that are not in the tables yet.
#[derive(Default)]
pub(super) struct GoalState {
    pub(super) record: Option<Arc<GoalRecord>>,
    /// Whether a goal was ever set. The state then has a row that older builds do not understand.
    was_ever_used: bool,
    dirty: bool,
}

impl StatePart for GoalState {
    fn load(tables: &impl Tables) -> Result<GoalState, TablesError> {
        let Some(row) = tables.get(keys::GOAL)? else {
            return Ok(GoalState::default());
        };
        let record = decode(&row).ok_or_else(|| TablesError::Damaged {
            what: "the row of the survival goal is invalid".to_owned(),
        })?;
        Ok(GoalState {
            record: record.map(Arc::new),
            was_ever_used: true,
            dirty: false,
        })
    }

    fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if std::mem::take(&mut self.dirty) {
            batch.put(keys::GOAL, &encode(self.record.as_deref()));
        }
    }

    fn min_format(&self) -> StateFormat {
        StateFormat::Goals.required_if(self.was_ever_used)
    }

    fn publish(&self, shared: &SharedState<impl Tables>) {
        shared.publish_goal(self.record.as_ref());
    }
}

fn encode(record: Option<&GoalRecord>) -> Vec<u8> {
    encoding::append(vec![ROW_FORMAT], &record)
}

/// Decodes the row. The inner value is `None` after the goal has ended.
pub(super) fn decode(row: &[u8]) -> Option<Option<GoalRecord>> {
    postcard::from_bytes(row.strip_prefix(&[ROW_FORMAT])?).ok()
}

/// Returns whether a row is the goal, which another cluster's members may be unable to meet.
pub(super) fn is_goal_row(table_key: &[u8]) -> bool {
    table_key == keys::GOAL
}

impl<T: Tables> StateMachine<T> {
    /// Applies a change of the goal.
    pub(super) fn change_goal(&mut self, command: GoalCommand) {
        let present = self.goal_state.record.as_deref().cloned();
        let after = match command {
            GoalCommand::Set { survive, adapt } => {
                let mut report = present.map(|present| present.report).unwrap_or_default();
                if !adapt && !report.lost.is_empty() {
                    // The weights may be adapted to these nodes, so the leader must derive them again.
                    report.lost.clear();
                    report.derived_for = None;
                }
                Some(GoalRecord {
                    survive,
                    adapt,
                    report,
                    ends_with: None,
                })
            }
            GoalCommand::End => None,
            GoalCommand::EndWith { fingerprint } => present.map(|present| GoalRecord {
                ends_with: Some(fingerprint),
                ..present
            }),
            GoalCommand::Report(report) => present.map(|present| GoalRecord { report, ..present }),
        };
        self.store_goal(after);
    }

    /// Ends the goal if `configuration`, whose change has just taken effect, was announced to end it.
    pub(super) fn end_goal_if_replaced(&mut self, configuration: &Configuration) {
        let ends_with = self.goal_state.record.as_ref().and_then(|record| record.ends_with);
        if ends_with == Some(configuration.fingerprint()) {
            self.store_goal(None);
        }
    }

    fn store_goal(&mut self, after: Option<GoalRecord>) {
        if after.as_ref() != self.goal_state.record.as_deref() {
            self.digest.bytes(&encode(after.as_ref()));
            self.goal_state = GoalState {
                record: after.map(Arc::new),
                was_ever_used: true,
                dirty: true,
            };
        }
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the survival goal as of the applied slot or a later one.
    #[must_use]
    pub fn goal(&self) -> Option<Arc<GoalRecord>> {
        self.shared().goal()
    }
}

#[cfg(test)]
mod tests {
    use paxos::{CommandId, ConfigChange, Entry, Value};
    use quorum::Proposal;

    use super::super::keyspaces::testing::{configuration, member};
    use super::super::testing::{apply, apply_payload, reopened};
    use super::super::{Command, CommandDecodeError, KeyspaceChange, LogCommand};
    use super::*;
    use crate::tables::MemoryTables;

    const SET: GoalCommand = GoalCommand::Set {
        survive: Survive::Zone,
        adapt: true,
    };

    fn machine() -> StateMachine<MemoryTables> {
        StateMachine::open(MemoryTables::new(), 0).expect("empty tables")
    }

    fn run(machine: &mut StateMachine<MemoryTables>, command: &GoalCommand) {
        let answer = apply_payload(machine, command.encode());
        assert!(answer.result.is_ok(), "{answer:?}");
    }

    fn state_format(machine: &StateMachine<MemoryTables>) -> u8 {
        machine.tables().get(keys::META).expect("memory").expect("a row")[0]
    }

    #[test]
    fn the_encoding_is_fixed_and_no_other_command() {
        let payload = SET.encode();
        assert_eq!(payload[..], [6, 0x7f, 0, 0, 1]);
        assert_eq!(LogCommand::decode(&payload), Ok(LogCommand::Goal(SET)));
        assert_eq!(
            LogCommand::decode(&vec![6, 0x7f, 0, 0, 1, 0].into()),
            Err(CommandDecodeError::Malformed)
        );
        assert!(!Command::is_limited_write(&payload));
    }

    #[test]
    fn the_state_gets_the_new_format_with_the_first_goal_and_keeps_the_goal_across_restarts() {
        let mut machine = machine();
        run(&mut machine, &GoalCommand::End);
        run(&mut machine, &GoalCommand::Report(GoalReport::default()));
        assert_eq!((state_format(&machine), machine.reader().goal()), (4, None));

        apply(&mut machine, &Command::Keyspace(KeyspaceChange::Seal { sealed: true }));
        run(&mut machine, &SET);
        let report = GoalReport {
            lost: vec![NodeId(3)],
            ..GoalReport::default()
        };
        run(&mut machine, &GoalCommand::Report(report.clone()));
        let mut machine = reopened(&machine);
        let goal = machine.reader().goal().expect("it was set");
        assert_eq!((goal.survive, goal.adapt, &goal.report), (Survive::Zone, true, &report));

        run(&mut machine, &GoalCommand::End);
        let machine = reopened(&machine);
        assert_eq!((state_format(&machine), machine.reader().goal()), (8, None));
    }

    #[test]
    fn a_goal_ends_only_with_the_announced_configuration() {
        let after = |present: &Configuration, system: &str| {
            let proposal = Proposal {
                system: system.parse().expect("a quorum system"),
                ..present.proposal().clone()
            };
            present.followed_by(proposal).expect("safe")
        };
        let genesis = configuration("majority", (1..=3).map(member).collect());
        let announced = after(&genesis, "counts 3/2");
        let chosen = [
            (announced.clone(), false),
            (after(&genesis, "counts 2/3"), true),
            // This change has no effect, because its epoch is not the next one (R2).
            (after(&announced, "counts 3/2"), true),
        ];
        for (configuration, keeps_goal) in chosen {
            let mut machine = machine();
            run(&mut machine, &SET);
            let fingerprint = if configuration.epoch() == announced.epoch() {
                announced.fingerprint()
            } else {
                configuration.fingerprint()
            };
            run(&mut machine, &GoalCommand::EndWith { fingerprint });
            let mut machine = reopened(&machine);
            machine.set_genesis(genesis.clone());
            let id = CommandId {
                origin: NodeId(2),
                boot: 1,
                sequence: 1,
            };
            let entry = Entry {
                slot: machine.progress().applied.next(),
                value: Value::Reconfigure(Box::new(ConfigChange { id, configuration })),
            };
            machine.apply_entries(&[entry], |_| false, |_, _| ()).expect("memory");
            assert_eq!(machine.reader().goal().is_some(), keeps_goal);
        }
    }
}
