//! I2, claims: a value that a node reports or records as chosen is chosen (L5, C1, A9).
//! `Claims` in the model.

use paxos::wire::Message;
use paxos::{JournalEntry, Record, Slot, Value, message};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::{Ledger, same_value};
use crate::world::store::JournalContents;

/// Checks a record that a process writes.
pub(crate) fn on_record(ledger: &Ledger, host: NodeIndex, record: &Record) -> CheckResult {
    match record {
        Record::Chosen(slot) => check_prefix(ledger, host, *slot, "records that all is chosen"),
        Record::Learned { slot, value } => chosen(ledger, host, *slot, value, "learned"),
        Record::Promised(_) | Record::Voted { .. } | Record::Configurations(_) | Record::Heard(_) => Ok(()),
    }
}

/// Checks a node whose durable chosen prefix advances from `from` to `to`. Its log must contain the chosen value for
/// each of these slots.
pub(crate) fn on_durable_prefix(
    ledger: &Ledger,
    host: NodeIndex,
    store: &JournalContents,
    from: Slot,
    to: Slot,
) -> CheckResult {
    for slot in from.0 + 1..=to.0 {
        let slot = Slot(slot);
        if slot <= store.trimmed {
            continue;
        }
        let Some(value) = store.log.at(slot).map(JournalEntry::value) else {
            ensure!(
                false,
                Claims,
                "{host} has recorded that all is chosen up to {to}, but holds nothing in slot {slot}"
            );
            continue;
        };
        chosen(ledger, host, slot, value, "holds below its recorded chosen prefix")?;
    }
    Ok(())
}

/// Checks that everything that a sent message reports as chosen is really chosen.
pub(crate) fn on_send(ledger: &Ledger, host: NodeIndex, message: &Message) -> CheckResult {
    match message {
        Message::Canvass(message::Canvass { chosen, .. })
        | Message::CanvassReply(message::CanvassReply { chosen, .. })
        | Message::Accept(message::Accept { chosen, .. })
        | Message::Decided(message::Decided { chosen, .. })
        | Message::Commit(message::Commit { chosen, .. })
        | Message::HandOver(message::HandOver { chosen, .. })
        | Message::Heartbeat(message::Heartbeat { chosen, .. })
        | Message::HeartbeatAck(message::HeartbeatAck { chosen, .. }) => {
            check_prefix(ledger, host, *chosen, "says that all is chosen")
        }
        Message::Promise(message::Promise { chosen, trimmed, .. }) => check_prefix(
            ledger,
            host,
            (*chosen).max(*trimmed),
            "promises and says that all is chosen",
        ),
        Message::Trimmed(message::Trimmed { trimmed }) => check_prefix(ledger, host, *trimmed, "has trimmed"),
        Message::Chosen(message::Chosen {
            from,
            values,
            chosen: up_to,
        }) => {
            check_prefix(ledger, host, *up_to, "says that all is chosen")?;
            for (slot, value) in (from.0..).zip(values) {
                chosen(ledger, host, Slot(slot), value, "sends a peer")?;
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn check_prefix(ledger: &Ledger, host: NodeIndex, slot: Slot, how: &str) -> CheckResult {
    let known = ledger.chosen_prefix();
    ensure!(
        slot <= known,
        Claims,
        "{host} {how} up to {slot}, but the durable votes show this only up to {known}"
    );
    Ok(())
}

/// Checks that `value` is chosen in `slot`.
pub(crate) fn chosen(ledger: &Ledger, host: NodeIndex, slot: Slot, value: &Value, how: &str) -> CheckResult {
    let fact = ledger.chosen(slot);
    ensure!(
        fact.is_some_and(|fact| same_value(fact, value)),
        Claims,
        "{host} {how} {value:?} in slot {slot}, where the durable votes show that {fact:?} is chosen"
    );
    Ok(())
}
