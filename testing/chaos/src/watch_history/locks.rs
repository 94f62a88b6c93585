//! Checks that no two clients hold the lock at once. The check uses revisions instead of clocks: a client holds the
//! lock from the revision at which it acquired it until the revision that deletes its key. Revisions can therefore
//! serve as fencing tokens, with which another system can reject a former holder.

use super::watchers::EventLog;
use crate::key_history::Violation;
use crate::wire::lease::HeldLock;

const MUTUAL_EXCLUSION: &str = "no two hold a lock at once";

/// All acquisitions of the single lock.
#[derive(Default)]
pub(super) struct LockHistory(Vec<HeldLock>);

impl LockHistory {
    pub(super) fn on_acquired(&mut self, held: HeldLock) {
        self.0.push(held);
    }

    pub(super) fn check(&self, events: &EventLog) -> Result<(), Violation> {
        let mut tenures = Vec::new();
        for HeldLock { key, revision } in &self.0 {
            let own = || events.iter().filter(|((_, other), _)| other == key);
            let before = own().take_while(|((at, _), _)| at <= revision).last();
            let Some((_, Some(place))) = before else {
                let text = format!("{key} acquired the lock at revision {revision}, but did not exist then");
                return Err(Violation::new(MUTUAL_EXCLUSION, text));
            };
            let gone = own().find(|((at, _), put)| at > revision && put.is_none());
            tenures.push((place.created, *revision, gone.map_or(i64::MAX, |((at, _), _)| *at), key));
        }
        tenures.sort_unstable();
        for pair in tenures.windows(2) {
            let ((earlier, since, until, holder), (token, next, _, other)) = (pair[0], pair[1]);
            // Overlapping acquisitions with the same token are allowed, because a client that already holds the lock
            // can acquire it again.
            if next < until && token != earlier {
                let text = format!(
                    "{holder} holds the lock from revision {since} to {until}, and {other}, with token {token}, from {next} on"
                );
                return Err(Violation::new(MUTUAL_EXCLUSION, text));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::KeyState;
    use super::*;

    #[test]
    fn two_holders_at_once_are_found() {
        let kept = |created| KeyState {
            values: vec![1],
            created,
            modified: created,
            version: 1,
        };
        let events = EventLog::from([
            ((2, "a".to_owned()), Some(kept(2))),
            ((3, "b".to_owned()), Some(kept(3))),
            ((5, "a".to_owned()), None),
            ((7, "b".to_owned()), None),
        ]);
        let check = |held: &[(&str, i64)]| {
            let mut locks = LockHistory::default();
            for (key, revision) in held {
                locks.on_acquired(HeldLock {
                    key: (*key).to_owned(),
                    revision: *revision,
                });
            }
            locks.check(&events)
        };
        assert_eq!(check(&[("a", 2), ("b", 5)]), Ok(()));
        assert_eq!(check(&[("b", 6), ("a", 4)]), Ok(()));
        assert!(check(&[("a", 2), ("b", 4)]).is_err());
        assert!(check(&[("a", 6)]).is_err());
    }
}
