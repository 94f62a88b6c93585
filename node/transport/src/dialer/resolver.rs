//! DNS lookups that outlive the dial that has started them, and their last results.
//!
//! The system's resolver blocks a thread and cannot be cancelled, so each name has at most one lookup in progress.
//! That thread belongs to no runtime, because a command uses a new one for each request.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::{DialError, canonical};

/// How long a dial waits for a lookup before it tries the addresses that it already knows.
pub(super) const LOOKUP_HEAD_START: Duration = Duration::from_millis(200);
/// How long a dial waits for a lookup if it knows no address. A resolver spends 5 s on each name server that is down.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// The number of names whose results are kept. A cluster has at most 64 members.
const MAX_NAMES: usize = 256;

/// What the finished lookups of a name have found.
#[derive(Clone, Debug, Default)]
struct Answer {
    /// The result of the last lookup that has succeeded.
    addresses: Vec<SocketAddr>,
    /// Why the last lookup has failed, if it has.
    error: Option<Arc<str>>,
}

/// A blocking function that returns the addresses of `host:port`.
type Query = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// Resolves names for nodes and for commands, and keeps the latest lookup of each.
#[derive(Debug)]
pub struct Resolver {
    query: Query,
    lookups: Mutex<BTreeMap<String, Lookup>>,
}

impl Default for Resolver {
    fn default() -> Resolver {
        Resolver::system()
    }
}

impl Resolver {
    /// Creates a resolver that asks the operating system.
    #[must_use]
    pub const fn system() -> Resolver {
        Resolver::new(|name| name.to_socket_addrs().map(Vec::from_iter))
    }

    /// Creates a resolver that calls `query`, which may block, with each `host:port`.
    #[must_use]
    pub const fn new(query: Query) -> Resolver {
        let lookups = Mutex::new(BTreeMap::new());
        Resolver { query, lookups }
    }

    /// Returns at least one address of `host:port`. While the lookup is slow or fails, these are the last known ones.
    ///
    /// # Errors
    /// Fails if the name has never resolved.
    pub async fn resolve(&self, name: &str) -> Result<Vec<SocketAddr>, DialError> {
        let mut lookup = self.lookup(name);
        let limit = if lookup.addresses().is_empty() {
            LOOKUP_TIMEOUT
        } else {
            LOOKUP_HEAD_START
        };
        let has_finished = timeout(limit, lookup.wait()).await.is_ok();
        lookup.refresh();

        if lookup.addresses().is_empty() {
            let reason = if has_finished {
                "it has no address"
            } else {
                "the lookup timed out"
            };
            return Err(DialError::Unresolved(lookup.error().unwrap_or_else(|| reason.into())));
        }
        Ok(lookup.addresses().to_vec())
    }

    /// Returns the addresses that `host:port` last had, without a lookup.
    pub(super) fn last_addresses(&self, name: &str) -> Vec<SocketAddr> {
        if let Ok(address) = name.parse() {
            return vec![canonical(address)];
        }
        let mut lookups = self.lookups.lock();
        lookups.get_mut(name).map_or_else(Vec::new, |lookup| {
            lookup.refresh();
            lookup.addresses().to_vec()
        })
    }

    /// Starts a lookup of `host:port`, or joins the one in progress.
    pub(super) fn lookup(&self, name: &str) -> Lookup {
        if let Ok(address) = name.parse() {
            return Lookup::finished(vec![canonical(address)]);
        }
        let mut lookups = self.lookups.lock();
        let mut previous = lookups.remove(name);
        previous.iter_mut().for_each(Lookup::refresh);
        let lookup = match previous {
            Some(running) if running.pending.is_some() => running,
            finished => Lookup::start(
                self.query,
                name.to_owned(),
                finished.and_then(|finished| finished.answer),
            ),
        };
        if lookups.len() >= MAX_NAMES {
            let oldest = lookups.iter().min_by_key(|(_, lookup)| lookup.joined_at);
            let oldest = oldest.map(|(name, _)| name.clone());
            lookups.remove(&oldest.unwrap_or_default());
        }
        let joined_at = Instant::now();
        let lookup = Lookup { joined_at, ..lookup };
        lookups.insert(name.to_owned(), lookup.clone());
        lookup
    }
}

/// A dial's view of a lookup. It changes only in [`Lookup::refresh`].
#[derive(Clone, Debug)]
pub(super) struct Lookup {
    joined_at: Instant,
    /// The result, or that of the previous lookup while this one is pending.
    answer: Option<Answer>,
    pending: Option<watch::Receiver<Option<Answer>>>,
}

impl Lookup {
    pub(super) fn finished(addresses: Vec<SocketAddr>) -> Lookup {
        Lookup {
            joined_at: Instant::now(),
            answer: Some(Answer { addresses, error: None }),
            pending: None,
        }
    }

    fn start(query: Query, name: String, previous: Option<Answer>) -> Lookup {
        let (sender, pending) = watch::channel(None);
        let mut answer = previous.clone().unwrap_or_default();
        let thread = std::thread::Builder::new().name("dns-lookup".to_owned());
        let result = sender.clone();
        let started = thread.spawn(move || {
            match query(&name) {
                Ok(found) => (answer.addresses, answer.error) = (found.into_iter().map(canonical).collect(), None),
                Err(error) => answer.error = Some(error.to_string().into()),
            }
            result.send_replace(Some(answer));
        });
        if let Err(error) = started {
            sender.send_replace(Some(Answer {
                error: Some(format!("cannot start the lookup: {error}").into()),
                ..previous.clone().unwrap_or_default()
            }));
        }
        Lookup {
            joined_at: Instant::now(),
            answer: previous,
            pending: Some(pending),
        }
    }

    /// Takes the result if the lookup has finished.
    pub(super) fn refresh(&mut self) {
        // The channel closes after the result is sent.
        let is_finished = |pending: &mut watch::Receiver<_>| pending.has_changed().is_err();
        if let Some(finished) = self.pending.take_if(is_finished) {
            self.answer = finished.borrow().clone().or(self.answer.take());
        }
    }

    /// Waits until the lookup has finished. Safe to cancel.
    pub(super) async fn wait(&mut self) {
        if let Some(pending) = &mut self.pending {
            while pending.changed().await.is_ok() {}
        }
    }

    /// Returns whether the lookup is in progress, and the dial has waited for less than `limit`.
    pub(super) fn is_pending_within(&self, limit: Duration) -> bool {
        self.pending.is_some() && self.joined_at.elapsed() < limit
    }

    /// Returns whether no lookup of this name has finished yet.
    pub(super) fn is_first(&self) -> bool {
        self.answer.is_none()
    }

    /// Returns whether [`Lookup::addresses`] are the result of this lookup.
    pub(super) fn has_succeeded(&self) -> bool {
        self.pending.is_none() && self.error().is_none()
    }

    /// Returns the addresses that the name last had.
    pub(super) fn addresses(&self) -> &[SocketAddr] {
        self.answer.as_ref().map_or(&[], |answer| &answer.addresses)
    }

    /// Returns the error of the last finished lookup.
    pub(super) fn error(&self) -> Option<Arc<str>> {
        self.answer.as_ref()?.error.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_lookup_keeps_the_previous_addresses() {
        let addresses = vec![SocketAddr::from(([192, 0, 2, 1], 7400))];
        // A name without a port fails without a DNS query.
        let previous = Lookup::finished(addresses.clone()).answer;
        let mut lookup = Lookup::start(Resolver::system().query, "db".to_owned(), previous);
        assert!(!lookup.is_first() && !lookup.has_succeeded());
        lookup.wait().await;
        lookup.refresh();
        assert!(lookup.error().is_some() && !lookup.is_pending_within(Duration::MAX));
        assert_eq!(lookup.addresses(), addresses);
    }

    #[tokio::test]
    async fn the_number_of_names_is_bounded() {
        let resolver = Resolver::default();
        for number in 0..MAX_NAMES + 10 {
            resolver.lookup(&format!("db{number}")).wait().await;
        }
        assert_eq!(resolver.lookups.lock().len(), MAX_NAMES);
        assert!(!resolver.lookup(&format!("db{MAX_NAMES}")).is_first());
    }
}
