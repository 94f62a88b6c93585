//! Extends the lifetime of the tokens that clients use on this node.
//!
//! Many clients log in only once, so a token must expire only when it is idle. The expiry in a token is signed and
//! holds on every node. Like an etcd member, each node also keeps a later expiry in memory, which every use restarts.

use foldhash::HashMap;
use parking_lot::Mutex;

use super::token::TokenId;

/// The maximum number of renewed tokens.
const MAX_TOKENS: usize = 16_384;

/// The Unix time at which each renewed token expires.
#[derive(Default)]
pub(crate) struct TokenRenewals(Mutex<HashMap<TokenId, u64>>);

impl TokenRenewals {
    /// Returns whether a token had not expired at `time`.
    pub(super) fn is_live(&self, token: &TokenId, time: u64) -> bool {
        token.expires > time || self.0.lock().get(token).is_some_and(|expires| *expires > time)
    }

    /// Postpones the expiry of a token to `expires`, unless it has expired at `now`.
    pub(super) fn renew(&self, token: &TokenId, now: u64, expires: u64) {
        if expires <= token.expires {
            return;
        }

        let mut renewed = self.0.lock();
        match renewed.get_mut(token) {
            Some(current) if *current > now => *current = expires.max(*current),
            None if token.expires > now => {
                if renewed.len() >= MAX_TOKENS {
                    evict(&mut renewed, now);
                }
                renewed.insert(*token, expires);
            }
            Some(_) | None => {}
        }
    }
}

/// Removes a quarter of the entries: the expired ones, and then those that extend their tokens the least. So many
/// short-lived clients do not evict the token of a long-running one.
fn evict(renewed: &mut HashMap<TokenId, u64>, now: u64) {
    let mut entries: Vec<(TokenId, u64)> = renewed.drain().collect();
    entries.sort_unstable_by_key(|(token, expires)| (*expires > now, expires - token.expires));
    renewed.extend(entries.into_iter().skip(MAX_TOKENS / 4));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(number: usize, expires: u64) -> TokenId {
        let mut tag = [0; 32];
        tag[..size_of::<usize>()].copy_from_slice(&number.to_le_bytes());
        TokenId { expires, tag }
    }

    #[test]
    fn a_token_expires_only_when_it_is_idle() {
        let renewals = TokenRenewals::default();
        let used = token(1, 10);
        let unused = token(2, 10);

        for now in [9, 18, 27] {
            renewals.renew(&used, now, now + 10);
        }

        assert!(renewals.is_live(&used, 36));
        assert!(!renewals.is_live(&used, 37));
        assert!(renewals.is_live(&unused, 9));
        assert!(!renewals.is_live(&unused, 10));
    }

    #[test]
    fn an_expired_token_is_not_renewed() {
        let renewals = TokenRenewals::default();
        let used = token(1, 10);
        renewals.renew(&used, 5, 15);

        for expired in [used, token(2, 10)] {
            renewals.renew(&expired, 15, 25);
            assert!(!renewals.is_live(&expired, 15));
        }
    }

    #[test]
    fn short_lived_clients_neither_exceed_the_limit_nor_evict_a_long_running_one() {
        let renewals = TokenRenewals::default();
        let service = token(0, 100);
        renewals.renew(&service, 90, 190);

        for number in 1..3 * MAX_TOKENS {
            renewals.renew(&token(number, 250), 151, 251);
            assert!(renewals.0.lock().len() <= MAX_TOKENS);
        }

        assert!(renewals.is_live(&service, 189));
    }
}
