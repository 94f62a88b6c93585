//! Disarms the alarm of a member that had reached its quota.

use bytes::Bytes;
use storage::machine::auth::AuthState;
use storage::machine::{Alarm, AlarmChange, Command, GuardedCommand};

/// Returns the command that disarms `NOSPACE` for `member`. With authentication, the state machine accepts a change of
/// alarms only together with the current auth revision.
pub(crate) fn encode_disarm(member: u64, auth: &AuthState) -> Bytes {
    let (raise, alarm) = (false, Alarm::NoSpace);
    let payload = Command::Alarm(AlarmChange { raise, alarm, member }).encode();
    if !auth.enabled {
        return payload;
    }
    let auth = auth.revision;
    Command::Guarded(GuardedCommand { auth, payload }).encode()
}
