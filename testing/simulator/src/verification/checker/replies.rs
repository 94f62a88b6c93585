//! Replies: every reply must equal the reply of a simple reference store that has executed the chosen log up to the
//! operation's slot (X2). This shows that the replies fit one sequential order. Linearizability also requires that
//! order to respect real time, which [`real_time`](super::real_time) checks.

use paxos::Slot;
use storage::machine::reply::CommandResult;

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::reference::ReferenceStore;
use crate::world::workload::{OpId, Query, QueryResult};

/// Checks the reply to a write.
pub(crate) fn on_done(op: OpId, told: &CommandResult, reply: Option<&CommandResult>) -> CheckResult {
    ensure!(
        reply == Some(told),
        Replies,
        "write {} is answered with {told:?}, but the log gives {reply:?}",
        op.0
    );
    Ok(())
}

/// Checks the result of a read of the state after `slot`.
pub(crate) fn on_read(
    reference: &ReferenceStore,
    op: OpId,
    query: &Query,
    slot: Slot,
    found: &QueryResult,
) -> CheckResult {
    let expected = reference.read(slot, query);
    ensure!(
        *found == expected,
        Replies,
        "read {} of {query:?} after slot {slot} found {found:?}, but the log gives {expected:?}",
        op.0
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use paxos::CommandId;
    use quorum::NodeId;
    use storage::machine::{Command, Put, Range, Revision};

    use super::*;

    fn put(key: &'static str) -> Command {
        Command::Put(Put {
            key: key.into(),
            value: "v".into(),
            prev_kv: true,
            ..Put::default()
        })
    }

    #[test]
    fn a_reply_that_differs_from_the_log_is_detected() {
        let mut reference = ReferenceStore::new();
        let id = |sequence| CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence,
        };
        let first = reference.apply(Slot(1), id(1), &put("a").encode()).expect("a command");
        let again = reference.apply(Slot(2), id(1), &put("a").encode());
        assert_eq!(again, None, "X1");
        let second = reference.apply(Slot(2), id(2), &put("a").encode()).expect("a command");
        assert_eq!((first.revision, second.revision), (Revision(2), Revision(3)));
        assert!(on_done(OpId(1), &first, Some(&first)).is_ok());
        assert!(on_done(OpId(1), &first, Some(&second)).is_err());
        let get = Query::Range(Range {
            key: "a".into(),
            ..Range::default()
        });
        let stale = reference.read(Slot(1), &get);
        assert!(on_read(&reference, OpId(3), &get, Slot(1), &stale).is_ok());
        assert!(on_read(&reference, OpId(3), &get, Slot(2), &stale).is_err());
    }
}
