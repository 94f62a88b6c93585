//! The parts of the state besides its keys. Each is kept in memory, and has rows of its own in the tables.

use super::apply::StateMachine;
use super::format::StateFormat;
use super::progress::{ApplyProgress, SharedState};
use crate::tables::{TableBatch, Tables, TablesError};

/// A part of the replicated state.
pub(super) trait StatePart: Sized {
    /// Loads the part from the tables.
    fn load(tables: &impl Tables) -> Result<Self, TablesError>;

    /// Adds the changes that are not in the tables yet to a batch.
    fn drain_into(&mut self, batch: &mut impl TableBatch);

    /// Returns the oldest format whose builds handle this part's content correctly.
    fn min_format(&self) -> StateFormat;

    /// Shows the part to readers, before they see the revisions that were applied under it.
    fn publish(&self, _shared: &SharedState<impl Tables>) {}

    /// Like [`StatePart::publish`], for what readers must see only after those revisions.
    fn publish_after_progress(&self, _shared: &SharedState<impl Tables>) {}
}

/// Implements the operations on all parts, which are these fields of the state machine.
macro_rules! parts {
    ($($part:ident),+ $(,)?) => {
        impl<T: Tables> StateMachine<T> {
            pub(super) fn drain_parts_into(&mut self, batch: &mut impl TableBatch) {
                $(self.$part.drain_into(batch);)+
            }

            /// Returns the oldest format that supports everything in this state.
            pub(super) fn min_format(&self) -> StateFormat {
                self.format_floor$(.max(self.$part.min_format()))+
            }

            /// Shows the parts and the progress to readers, after a batch of about `bytes` was written.
            pub(super) fn publish(&self, progress: ApplyProgress, bytes: usize) {
                $(self.$part.publish(&self.shared);)+
                self.shared.publish(progress, bytes);
                $(self.$part.publish_after_progress(&self.shared);)+
            }
        }
    };
}
parts! {
    configs,
    sessions,
    leases,
    users,
    alarm_state,
    keyspace_state,
    copying,
    permit_state,
    goal_state,
    rollback,
    tombstones,
    access,
    policy,
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use quorum::NodeId;

    use super::*;
    use crate::machine::testing::{apply_payload, reopened};
    use crate::machine::{
        AccessCommand, Alarm, AlarmChange, Command, KeyspaceChange, LeaseGrant, LeaseRevoke, PolicyCommand, Txn, keys,
    };
    use crate::tables::MemoryTables;

    #[test]
    fn the_stored_format_follows_the_parts_but_never_returns_to_4() {
        let nothing = || Command::Txn(Txn::default()).encode();
        let grant = Command::LeaseGrant(LeaseGrant { id: 1, ttl: 5 }).encode();
        let revoke = Command::LeaseRevoke(LeaseRevoke { id: 1 }).encode();
        let (alarm, member) = (Alarm::NoSpace, 1);
        let alarm = |raise| Command::Alarm(AlarmChange { raise, alarm, member }).encode();
        let home = |region: &str| Command::Keyspace(KeyspaceChange::Home { region: region.into() }).encode();
        let allow = AccessCommand::AllowNode { node: NodeId(1) }.encode();
        let limit = |bytes| PolicyCommand::LimitSize(NonZeroU64::new(bytes)).encode();
        for steps in [
            [(nothing(), 4), (alarm(false), 4), (limit(0), 4)],
            [(grant, 5), (revoke, 5), (nothing(), 5)],
            [(alarm(true), 5), (alarm(false), 5), (nothing(), 5)],
            [(home("eu"), 6), (home(""), 5), (nothing(), 5)],
            [(limit(1), 10), (limit(0), 5), (nothing(), 5)],
            [(allow, 9), (limit(1), 10), (limit(0), 9)],
        ] {
            for restarts in [false, true] {
                let mut machine = StateMachine::open(MemoryTables::new(), 0).unwrap();
                for (payload, format) in steps.clone() {
                    apply_payload(&mut machine, payload).result.unwrap();
                    let row = machine.tables().get(keys::META).unwrap().unwrap();
                    assert_eq!(row[0], format, "{steps:?}, restarts: {restarts}");
                    if restarts {
                        machine = reopened(&machine);
                    }
                }
            }
        }
    }
}
