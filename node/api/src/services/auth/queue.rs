//! The queue of logins, fair to each address, and there to each name.
//!
//! No client in it has proved its name yet. So addresses are served in turn, and the names of an address in turn. When the queue is full,
//! a new login takes a place from the address with the most places, or from the name with the most places at its own address, unless it
//! would then have more places than the other. So a flood of logins blocks only clients with the same address and name.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};

/// Maximum number of places.
pub(super) const PLACES: usize = 64;

/// The owner of a place, as far as it is known.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Client {
    /// `None` for requests through the node itself.
    address: Option<IpAddr>,
    /// A hash, because names may be long.
    name: u64,
}

impl Client {
    pub(super) fn new(address: Option<IpAddr>, name: u64) -> Client {
        // The network of an IPv6 address, because a client can use all addresses of its network.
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

/// The waiting logins, each with the channel that calls it.
pub(super) struct Queue<T> {
    /// In the order of arrival.
    waiting: Vec<Login<T>>,
    addresses: Shares<Option<IpAddr>>,
    names: Shares<Client>,
    /// Counts arrivals and calls.
    clock: u64,
}

struct Login<T> {
    number: u64,
    client: Client,
    /// Whether it is ready to be called.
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
    /// Takes a free place, or that of another login, which is then refused. Returns its number, or nothing if there is no place for this client.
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

    /// The newest place of a client with many more places than this one.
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

    /// From now on this login can be called.
    pub(super) fn ready(&mut self, number: u64) {
        if let Some(waiting) = self.waiting.iter_mut().find(|waiting| waiting.number == number) {
            waiting.ready = true;
        }
    }

    /// The login whose turn it is: its place is free again.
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

    /// Releases a place, if it is still held.
    pub(super) fn leave(&mut self, number: u64) -> Option<T> {
        let at = self.waiting.iter().position(|waiting| waiting.number == number)?;
        let Login { client, call, .. } = self.waiting.remove(at);
        self.addresses.give(&client.address);
        self.names.give(&client);
        Some(call)
    }
}

/// The number of places of each owner, and the time when it was served last, or arrived.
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

    /// A client that logs in continuously, under this number of names.
    fn flood(queue: &mut Queue<String>, address: &str, names: u64) {
        for name in (0..names).cycle().take(4 * PLACES) {
            queue.enter(client(address, name), address.to_owned());
        }
    }

    /// The order in which logins are called.
    fn called(queue: &mut Queue<String>, most: usize) -> Vec<String> {
        for number in 0..=queue.clock {
            queue.ready(number);
        }
        std::iter::from_fn(|| queue.next()).take(most).collect()
    }

    #[test]
    fn no_number_of_names_keeps_another_address_out() {
        for names in [1, 6, 1000] {
            let mut queue = Queue::default();
            flood(&mut queue, "10.0.0.1", names);
            assert_eq!(queue.waiting.len(), PLACES, "alone one may have all places");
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
    fn behind_one_address_no_name_keeps_others_out() {
        let mut queue = Queue::default();
        flood(&mut queue, "10.0.0.1", 6);
        let ann = queue.enter(client("10.0.0.1", 7), "ann".to_owned());
        assert!(ann.is_some());
        let order = called(&mut queue, 7);
        assert!(order.contains(&"ann".to_owned()), "{order:?}");
    }

    #[test]
    fn those_with_equal_shares_keep_their_places() {
        let mut queue = Queue::default();
        for place in 0..PLACES {
            let address = format!("10.0.1.{place}");
            assert!(queue.enter(client(&address, 0), address.clone()).is_some());
        }
        assert_eq!(queue.enter(client("10.0.0.2", 0), String::new()), None);
        assert_eq!(queue.waiting.len(), PLACES);
    }

    #[test]
    fn a_network_of_version_6_is_one_address() {
        assert_eq!(client("2001:db8::1", 0), client("2001:db8::ffff:2", 0));
        assert_ne!(client("2001:db8::1", 0), client("2001:db8:0:1::1", 0));
        assert_eq!(client("::ffff:10.0.0.1", 0), client("10.0.0.1", 0));
        assert_ne!(client("10.0.0.2", 0), client("10.0.0.1", 0));
    }
}
