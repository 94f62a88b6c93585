//! The login queue, which is fair among addresses and, within an address, among user names.
//!
//! The clients in the queue are not authenticated yet, so any of them may be flooding it. Addresses are therefore
//! served round-robin, and so are the user names within each address. When the queue is full, a new login evicts an
//! entry of the address that has the most entries. Failing that, it evicts an entry of the name that has the most
//! entries at the new login's own address. No entry is evicted if that would leave the evicted client with fewer
//! entries than the new login's client. A flood of logins thus blocks only clients with the same address and name.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};

/// The capacity of the queue. Clients that reconnect together all log in at once, and some of them never retry a login.
pub(super) const QUEUE_CAPACITY: usize = 1024;

/// Identifies the client of a login, as far as possible before authentication.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct LoginClient {
    /// `None` for requests that come from the node itself.
    address: Option<IpAddr>,
    /// A hash of the user name, because names can be long.
    name: u64,
}

impl LoginClient {
    pub(super) fn new(address: Option<IpAddr>, name: u64) -> LoginClient {
        // IPv6 addresses are grouped by their /64 network, because one client can use all addresses in it.
        let network = |address: IpAddr| match address.to_canonical() {
            IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from(u128::from(address) & !u128::from(u64::MAX))),
            address => address,
        };
        LoginClient {
            address: address.map(network),
            name,
        }
    }
}

/// The queue of waiting logins. Each entry stores a value of type `T`, which is used to wake the login.
pub(super) struct LoginQueue<T> {
    /// In the order of arrival.
    waiting: Vec<QueueEntry<T>>,
    addresses: UsageTable<Option<IpAddr>>,
    names: UsageTable<LoginClient>,
    /// A logical clock that advances whenever a login is added or served.
    clock: u64,
}

struct QueueEntry<T> {
    number: u64,
    client: LoginClient,
    /// Whether the login is ready to be served.
    ready: bool,
    waker: T,
}

impl<T> Default for LoginQueue<T> {
    fn default() -> LoginQueue<T> {
        LoginQueue {
            waiting: Vec::new(),
            addresses: UsageTable::default(),
            names: UsageTable::default(),
            clock: 0,
        }
    }
}

impl<T> LoginQueue<T> {
    /// Adds a login, evicting another one if the queue is full. Returns the login's number, or `None` if no entry can
    /// be evicted.
    pub(super) fn push(&mut self, client: LoginClient, call: T) -> Option<u64> {
        if self.waiting.len() >= QUEUE_CAPACITY {
            let victim = self.victim(client)?;
            self.remove(victim);
        }
        self.clock += 1;
        self.addresses.increment(client.address, self.clock);
        self.names.increment(client, self.clock);
        self.waiting.push(QueueEntry {
            number: self.clock,
            client,
            ready: false,
            waker: call,
        });
        Some(self.clock)
    }

    /// Returns the number of waiting logins.
    pub(super) fn count(&self) -> usize {
        self.waiting.len()
    }

    /// Selects the entry to evict for `newcomer`: the newest entry of the address or name with the most entries,
    /// provided that it has at least two more entries than `newcomer`.
    fn victim(&self, newcomer: LoginClient) -> Option<u64> {
        let (mut address, entries) = self.addresses.find_busiest(|_| true)?;
        if entries <= self.addresses.count(&newcomer.address) + 1 {
            address = newcomer.address;
        }

        let (client, entries) = self.names.find_busiest(|client| client.address == address)?;
        if address == newcomer.address && entries <= self.names.count(&newcomer) + 1 {
            return None;
        }

        let newest = self.waiting.iter().rfind(|waiting| waiting.client == client)?;
        Some(newest.number)
    }

    /// Marks a login as ready to be served.
    pub(super) fn mark_ready(&mut self, number: u64) {
        if let Some(waiting) = self.waiting.iter_mut().find(|waiting| waiting.number == number) {
            waiting.ready = true;
        }
    }

    /// Removes and returns the next login in round-robin order.
    pub(super) fn pop(&mut self) -> Option<T> {
        let mark_ready = self.waiting.iter().filter(|waiting| waiting.ready);
        let pop = mark_ready.min_by_key(|waiting| {
            let client = &waiting.client;
            let turns = (
                self.addresses.last_served(&client.address),
                self.names.last_served(client),
            );
            (turns, waiting.number)
        })?;
        let (number, client) = (pop.number, pop.client);
        self.clock += 1;
        self.addresses.mark_served(&client.address, self.clock);
        self.names.mark_served(&client, self.clock);
        self.remove(number)
    }

    /// Removes a login, if it is still in the queue.
    pub(super) fn remove(&mut self, number: u64) -> Option<T> {
        let at = self.waiting.iter().position(|waiting| waiting.number == number)?;
        let QueueEntry { client, waker, .. } = self.waiting.remove(at);
        self.addresses.decrement(&client.address);
        self.names.decrement(&client);
        Some(waker)
    }
}

/// Tracks, for each address or user name, its number of queued entries and the logical time at which it was last
/// served. Until it is first served, that time is its time of arrival.
struct UsageTable<K>(HashMap<K, (usize, u64)>);

impl<K> Default for UsageTable<K> {
    fn default() -> UsageTable<K> {
        UsageTable(HashMap::new())
    }
}

impl<K: Copy + Eq + Hash> UsageTable<K> {
    /// Returns the selected key with the most entries, and their number. Among equals, it is the one to be served last.
    fn find_busiest(&self, is_selected: impl Fn(&K) -> bool) -> Option<(K, usize)> {
        let selected = self.0.iter().filter(|(key, _)| is_selected(key));
        let (key, (entries, _)) = selected.max_by_key(|(_, share)| **share)?;
        Some((*key, *entries))
    }

    fn count(&self, key: &K) -> usize {
        self.0.get(key).map_or(0, |share| share.0)
    }

    fn last_served(&self, key: &K) -> u64 {
        self.0.get(key).map_or(0, |share| share.1)
    }

    fn increment(&mut self, key: K, now: u64) {
        self.0.entry(key).or_insert((0, now)).0 += 1;
    }

    fn mark_served(&mut self, key: &K, now: u64) {
        if let Some(share) = self.0.get_mut(key) {
            share.1 = now;
        }
    }

    fn decrement(&mut self, key: &K) {
        if let Some(share) = self.0.get_mut(key) {
            share.0 -= 1;
            if share.0 == 0 {
                self.0.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(address: &str, name: u64) -> LoginClient {
        LoginClient::new(Some(address.parse().expect("an address")), name)
    }

    /// Simulates a client that keeps logging in with `names` different user names.
    fn flood(queue: &mut LoginQueue<String>, address: &str, names: u64) {
        for name in (0..names).cycle().take(2 * QUEUE_CAPACITY) {
            queue.push(client(address, name), address.to_owned());
        }
    }

    /// Returns the first `most` logins in the order in which they are served.
    fn served_order(queue: &mut LoginQueue<String>, most: usize) -> Vec<String> {
        for number in 0..=queue.clock {
            queue.mark_ready(number);
        }
        std::iter::from_fn(|| queue.pop()).take(most).collect()
    }

    #[test]
    fn a_flood_with_many_names_does_not_block_another_address() {
        for names in [1, 6, 1000] {
            let mut queue = LoginQueue::default();
            flood(&mut queue, "10.0.0.1", names);
            assert_eq!(
                queue.waiting.len(),
                QUEUE_CAPACITY,
                "a single client may fill the queue"
            );
            for _ in 0..3 {
                let ann = queue.push(client("10.0.0.2", 7), "ann".to_owned());
                assert!(ann.is_some(), "{names} names");
            }
            assert_eq!(queue.waiting.len(), QUEUE_CAPACITY);
            assert_eq!(served_order(&mut queue, 4), ["10.0.0.1", "ann", "10.0.0.1", "ann"]);
            served_order(&mut queue, QUEUE_CAPACITY);
            assert!(
                queue.addresses.0.is_empty() && queue.names.0.is_empty(),
                "no client is remembered"
            );
        }
    }

    #[test]
    fn a_flood_does_not_block_other_names_at_the_same_address() {
        let mut queue = LoginQueue::default();
        flood(&mut queue, "10.0.0.1", 6);
        let ann = queue.push(client("10.0.0.1", 7), "ann".to_owned());
        assert!(ann.is_some());
        let order = served_order(&mut queue, 7);
        assert!(order.contains(&"ann".to_owned()), "{order:?}");
    }

    #[test]
    fn clients_with_equal_shares_are_not_evicted() {
        let mut queue = LoginQueue::default();
        for place in 0..QUEUE_CAPACITY {
            let address = format!("10.1.{}.{}", place / 256, place % 256);
            assert!(queue.push(client(&address, 0), address.clone()).is_some());
        }
        assert_eq!(queue.push(client("10.0.0.2", 0), String::new()), None);
        assert_eq!(queue.waiting.len(), QUEUE_CAPACITY);
    }

    #[test]
    fn an_ipv6_network_counts_as_one_address() {
        assert_eq!(client("2001:db8::1", 0), client("2001:db8::ffff:2", 0));
        assert_ne!(client("2001:db8::1", 0), client("2001:db8:0:1::1", 0));
        assert_eq!(client("::ffff:10.0.0.1", 0), client("10.0.0.1", 0));
        assert_ne!(client("10.0.0.2", 0), client("10.0.0.1", 0));
    }
}
