//! I18, membership: an incarnation that is in no configuration never promises or votes, and no other node asks it to
//! (A6, A8).

use paxos::effect::Write;
use paxos::wire::Message;
use paxos::{MemberId, Record};

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::Ledger;

/// Checks a write that a process issues.
pub(crate) fn on_write(ledger: &Ledger, who: MemberId, write: &Write) -> CheckResult {
    let votes = |record: &Record| matches!(record, Record::Promised(_) | Record::Voted { .. });
    ensure!(
        !write.records.iter().any(votes) || ledger.was_ever_member(who),
        Membership,
        "{who:?} is not a member, but records {:?}",
        write.records
    );
    Ok(())
}

/// Checks a message that a node sends.
pub(crate) fn on_send(ledger: &Ledger, from: MemberId, to: MemberId, message: &Message) -> CheckResult {
    let votes = matches!(
        message,
        Message::Prepare(_)
            | Message::Promise(_)
            | Message::Accept(_)
            | Message::Accepted(_)
            | Message::HeartbeatAck(_)
            | Message::HandOver(_)
    );
    ensure!(
        !votes || (ledger.was_ever_member(from) && ledger.was_ever_member(to)),
        Membership,
        "{from:?} sends {to:?}, and one of them is not a member: {message:?}"
    );
    Ok(())
}
