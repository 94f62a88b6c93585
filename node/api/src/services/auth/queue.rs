//! The login queue, which is fair among addresses and, within an address, among user names.
//!
//! No client in the queue is authenticated yet. Addresses are therefore served round-robin, and so are the names of
//! each address. When the queue is full, a new login evicts an entry of the address with the most entries, or else of
//! the name with the most entries at its own address. It does not evict if it would then have more entries than the
//! other. A flood of logins thus blocks only clients with the same address and name.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};

/// The capacity of the queue.
pub(super) const PLACES: usize = 64;

/// Identifies the client of a login, as far as possible before authentication.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Client {
    /// `None` for requests that come from the node itself.
    address: Option<IpAddr>,
    /// A hash of the user name, because names can be long.
    name: u64,
}

impl Client {
    pub(super) fn new(address: Option<IpAddr>, name: u64) -> Client {
        // IPv6 addresses are grouped by their /64 network, because one client can use all addresses in it.
        let network = |address: IpAddr| match address.to_canonical() {
            IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from(u128::from(address) & !u128::from(u64::MAX))),
            address => address,
        };
        Client {
            address: address.map(network),
            name,
        }
    }
}

/// The waiting logins, each with the value that wakes it.
pub(super) struct Queue<T> {
    /// In the order of arrival.
    waiting: Vec<Login<T>>,
    addresses: Shares<Option<IpAddr>>,
    names: Shares<Client>,
    /// A logical clock that advances whenever a login is added or served.
    clock: u64,
}

struct Login<T> {
    number: u64,
    client: Client,
    /// Whether the login is ready to be served.
    ready: bool,
    call: T,
}

impl<T> Default for Queue<T> {
    fn default() -> Queue<T> {
        Queue {
            waiting: Vec::new(),
            addresses: Shares::default(),
            names: Shares::default(),
            clock: 0,
        }
    }
}

impl<T> Queue<T> {
    /// Adds a login, evicting another one if the queue is full. Returns the login's number, or `None` if no entry can
    /// be evicted.
    pub(super) fn enter(&mut self, client: Client, call: T) -> Option<u64> {
        if self.waiting.len() >= PLACES {
            let victim = self.victim(client)?;
            self.leave(victim);
        }
        self.clock += 1;
        self.addresses.take(client.address, self.clock);
        self.names.take(client, self.clock);
        self.waiting.push(Login {
            number: self.clock,
            client,
            ready: false,
            call,
        });
        Some(self.clock)
    }

    /// Returns the newest entry of a client that has at least two more entries than `newcomer`.
    fn victim(&self, newcomer: Client) -> Option<u64> {
        let places = |waiting: &Login<T>| {
            (
                self.addresses.of(&waiting.client.address),
                self.names.of(&waiting.client),
            )
        };
        let (own, own_name) = (self.addresses.of(&newcomer.address), self.names.of(&newcomer));
        let others = self.waiting.iter().filter(|waiting| places(waiting).0 > own + 1);
        let most = others.max_by_key(|waiting| (places(waiting), waiting.number));
        let neighbours = || {
            let here = self.waiting.iter();
            let here =
                here.filter(|waiting| waiting.client.address == newcomer.address && places(waiting).1 > own_name + 1);
            here.max_by_key(|waiting| (places(waiting), waiting.number))
        };
        most.or_else(neighbours).map(|waiting| waiting.number)
    }

    /// Marks a login as ready to be served.
    pub(super) fn ready(&mut self, number: u64) {
        if let Some(waiting) = self.waiting.iter_mut().find(|waiting| waiting.number == number) {
            waiting.ready = true;
        }
    }

    /// Removes and returns the next login in round-robin order.
    pub(super) fn next(&mut self) -> Option<T> {
        let ready = self.waiting.iter().filter(|waiting| waiting.ready);
        let next = ready.min_by_key(|waiting| {
            let client = &waiting.client;
            let turns = (self.addresses.turn(&client.address), self.names.turn(client));
            (turns, waiting.number)
        })?;
        let (number, client) = (next.number, next.client);
        self.clock += 1;
        self.addresses.serve(&client.address, self.clock);
        self.names.serve(&client, self.clock);
        self.leave(number)
    }

    /// Removes a login, if it is still in the queue.
    pub(super) fn leave(&mut self, number: u64) -> Option<T> {
        let at = self.waiting.iter().position(|waiting| waiting.number == number)?;
        let Login { client, call, .. } = self.waiting.remove(at);
        self.addresses.give(&client.address);
        self.names.give(&client);
        Some(call)
    }
}

/// For each address or name: its number of entries, and the time at which it was last served or first arrived.
struct Shares<K>(HashMap<K, (usize, u64)>);

impl<K> Default for Shares<K> {
    fn default() -> Shares<K> {
        Shares(HashMap::new())
    }
}

impl<K: Eq + Hash> Shares<K> {
    fn of(&self, key: &K) -> usize {
        self.0.get(key).map_or(0, |share| share.0)
    }

    fn turn(&self, key: &K) -> u64 {
        self.0.get(key).map_or(0, |share| share.1)
    }

    fn take(&mut self, key: K, now: u64) {
        self.0.entry(key).or_insert((0, now)).0 += 1;
    }

    fn serve(&mut self, key: &K, now: u64) {
        if let Some(share) = self.0.get_mut(key) {
            share.1 = now;
        }
    }

    fn give(&mut self, key: &K) {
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

    fn client(address: &str, name: u64) -> Client {
        Client::new(Some(address.parse().expect("an address")), name)
    }

    /// Simulates a client that keeps logging in with `names` different user names.
    fn flood(queue: &mut Queue<String>, address: &str, names: u64) {
        for name in (0..names).cycle().take(4 * PLACES) {
            queue.enter(client(address, name), address.to_owned());
        }
    }

    /// Returns the first `most` logins in the order in which they are served.
    fn called(queue: &mut Queue<String>, most: usize) -> Vec<String> {
        for number in 0..=queue.clock {
            queue.ready(number);
        }
        std::iter::from_fn(|| queue.next()).take(most).collect()
    }

    #[test]
    fn a_flood_with_many_names_does_not_block_another_address() {
        for names in [1, 6, 1000] {
            let mut queue = Queue::default();
            flood(&mut queue, "10.0.0.1", names);
            assert_eq!(queue.waiting.len(), PLACES, "a single client may fill the queue");
            for _ in 0..3 {
                let ann = queue.enter(client("10.0.0.2", 7), "ann".to_owned());
                assert!(ann.is_some(), "{names} names");
            }
            assert_eq!(queue.waiting.len(), PLACES);
            assert_eq!(called(&mut queue, 4), ["10.0.0.1", "ann", "10.0.0.1", "ann"]);
            called(&mut queue, PLACES);
            assert!(
                queue.addresses.0.is_empty() && queue.names.0.is_empty(),
                "no client is remembered"
            );
        }
    }

    #[test]
    fn a_flood_does_not_block_other_names_at_the_same_address() {
        let mut queue = Queue::default();
        flood(&mut queue, "10.0.0.1", 6);
        let ann = queue.enter(client("10.0.0.1", 7), "ann".to_owned());
        assert!(ann.is_some());
        let order = called(&mut queue, 7);
        assert!(order.contains(&"ann".to_owned()), "{order:?}");
    }

    #[test]
    fn clients_with_equal_shares_are_not_evicted() {
        let mut queue = Queue::default();
        for place in 0..PLACES {
            let address = format!("10.0.1.{place}");
            assert!(queue.enter(client(&address, 0), address.clone()).is_some());
        }
        assert_eq!(queue.enter(client("10.0.0.2", 0), String::new()), None);
        assert_eq!(queue.waiting.len(), PLACES);
    }

    #[test]
    fn an_ipv6_network_counts_as_one_address() {
        assert_eq!(client("2001:db8::1", 0), client("2001:db8::ffff:2", 0));
        assert_ne!(client("2001:db8::1", 0), client("2001:db8:0:1::1", 0));
        assert_eq!(client("::ffff:10.0.0.1", 0), client("10.0.0.1", 0));
        assert_ne!(client("10.0.0.2", 0), client("10.0.0.1", 0));
    }
}
