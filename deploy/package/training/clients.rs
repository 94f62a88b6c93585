//! A mix of requests like that of Kubernetes and of applications that keep configuration and sessions in etcd.
//!
//! The field numbers are those of etcd's `rpc.proto` and `kv.proto`.

use std::collections::HashMap;
use std::sync::mpsc::Receiver;
use std::thread;
use std::time::{Duration, Instant};

use crate::error::{Error, Result};
use crate::grpc::Connection;
use crate::protobuf::Message;

/// The kinds of object, each with its typical size in bytes.
const RESOURCES: [(&str, u64); 4] = [("leases", 400), ("services", 900), ("pods", 3000), ("nodes", 7000)];
const OBJECTS_PER_NAMESPACE: u64 = 60;
const PAGE_SIZE: u64 = 25;
const LEASE_SECONDS: u64 = 10;
/// An overloaded machine may cause an election or a timeout, which should not fail a build.
const MAX_REJECTED_PERCENT: u64 = 2;

/// Runs `count` clients, which share one connection to each port, and then compacts the history before their start.
pub fn run(duration: Duration, count: usize, ports: &[u16]) -> Result<()> {
    let connections: Vec<_> = ports
        .iter()
        .map(|&port| Connection::open(port))
        .collect::<Result<_>>()?;
    let first = &connections[0];
    let start = revision(&first.call("KV/Put", &put("/training/start", b""))?);
    let mut watches = Vec::new();
    for connection in &connections {
        for (resource, _) in RESOURCES {
            watches.push(watch(connection, &format!("/registry/{resource}"), start + 1)?);
        }
    }
    let deadline = Instant::now() + duration;
    let (mut succeeded, mut rejected) = (0, 0);
    thread::scope(|scope| {
        let clients: Vec<_> = (0..count)
            .zip(connections.iter().cycle())
            .map(|(number, connection)| scope.spawn(move || Client::new(connection, number, start).run(deadline)))
            .collect();
        thread::sleep(duration / 4);
        // This watch must read the history first.
        watches.push(watch(first, "/registry", start + 1)?);
        for client in clients {
            let (good, bad) = client.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            succeeded += good;
            rejected += bad;
        }
        Ok::<_, Error>(())
    })?;
    if succeeded == 0 || rejected * 100 > succeeded * MAX_REJECTED_PERCENT {
        return Err(Error::TooManyRejections { rejected, succeeded });
    }
    for events in watches {
        events
            .recv_timeout(Duration::from_secs(10))
            .map_err(|_| Error::NoEvents)?;
    }
    first.call("KV/Compact", &Message::default().number(1, start))?;
    println!("{succeeded} operations, {rejected} rejected");
    Ok(())
}

/// Watches a directory with previous values. The result receives a message once a response has events.
fn watch(connection: &Connection, directory: &str, from: u64) -> Result<Receiver<()>> {
    let create = range_of(directory).number(3, from).number(4, 1).number(6, 1);
    let responses = connection.stream("Watch/Watch", &Message::default().bytes(1, create))?;
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    thread::spawn(move || {
        let with_events = responses
            .iter()
            .flatten()
            .filter(|response| !response.get_last(11).0.is_empty());
        with_events.for_each(|_| _ = sender.try_send(()));
    });
    Ok(receiver)
}

/// A client that has one request in flight, and writes the objects of its own namespace.
struct Client<'a> {
    connection: &'a Connection,
    number: usize,
    random: u64,
    /// The modification revision of each object, as far as this client knows it.
    revisions: HashMap<String, u64>,
    /// The lease for short-lived keys, and when to replace it.
    lease: Option<(u64, Instant)>,
}

impl Client<'_> {
    fn new(connection: &Connection, number: usize, seed: u64) -> Client<'_> {
        Client {
            connection,
            number,
            random: seed << 16 | number as u64,
            revisions: HashMap::new(),
            lease: None,
        }
    }

    /// Returns the numbers of successful and of rejected operations.
    fn run(mut self, deadline: Instant) -> Result<(u64, u64)> {
        let (mut succeeded, mut rejected) = (0, 0);
        // Even the shortest run writes every kind of object, so that every watch has events.
        for (resource, size) in RESOURCES {
            let value = self.value(size);
            self.call(
                "KV/Put",
                put(&format!("/registry/{resource}/default/client-{}", self.number), &value),
            )?;
        }
        while Instant::now() < deadline {
            match self.operation() {
                Ok(()) => succeeded += 1,
                Err(Error::Rejected(_)) => rejected += 1,
                Err(error) => return Err(error),
            }
        }
        Ok((succeeded, rejected))
    }

    fn operation(&mut self) -> Result<()> {
        let (resource, size) = RESOURCES[self.below(RESOURCES.len() as u64) as usize];
        let namespace = format!("/registry/{resource}/team-{}", self.number);
        let object = format!("{namespace}/object-{}", self.below(OBJECTS_PER_NAMESPACE));
        let setting = format!("/config/service-{}/setting-{}", self.below(50), self.below(100));
        match self.below(100) {
            0..42 => {
                let update = Message::default().bytes(2, put(&object, &self.value(size)));
                let written = self.compare_and_swap(&object, update)?;
                self.revisions.insert(object, written);
                Ok(())
            }
            42..47 => {
                self.compare_and_swap(&object, Message::default().bytes(3, key(&object)))?;
                self.revisions.remove(&object);
                Ok(())
            }
            47..53 => self.create_event(),
            53..61 => {
                let request = put(&setting, &self.value(80)).number(4, u64::from(self.below(4) == 0));
                self.call("KV/Put", request)
            }
            61..63 => self.call("KV/DeleteRange", key(&setting).number(3, 1)),
            63..90 => self.call("KV/Range", key(&object)),
            90..95 => self.call("KV/Range", key(&setting).number(7, 1)),
            95..98 => self.list(&namespace),
            98 => {
                // Either only the keys, or only their count.
                let option = 8 + self.below(2);
                self.call("KV/Range", range_of(&namespace).number(option, 1))
            }
            _ => self.session(),
        }
    }

    /// Runs `change` if the object is unchanged, and otherwise reads it. Returns the object's revision after a put.
    fn compare_and_swap(&self, object: &str, change: Message) -> Result<u64> {
        let expected = self.revisions.get(object).copied().unwrap_or(0);
        let unchanged = Message::default().number(2, 2).bytes(3, object).number(6, expected);
        let read = Message::default().bytes(1, key(object));
        let request = Message::default().bytes(1, unchanged).bytes(2, change).bytes(3, read);
        let response = self.connection.call("KV/Txn", &request)?;
        Ok(match response.get_number(2) {
            0 => response.get_last(3).get_last(1).get_last(2).get_number(3),
            _ => revision(&response),
        })
    }

    /// Creates a key that expires with its lease.
    fn create_event(&mut self) -> Result<()> {
        let lease = match self.lease {
            Some((lease, until)) if Instant::now() < until => lease,
            _ => {
                let lease = self.grant()?;
                self.lease = Some((lease, Instant::now() + Duration::from_secs(LEASE_SECONDS / 4)));
                lease
            }
        };
        let name = self.below(u64::MAX);
        let event = format!("/registry/events/team-{}/{name:x}", self.number);
        let create = Message::default().bytes(2, put(&event, &self.value(600)).number(3, lease));
        self.compare_and_swap(&event, create).map(drop)
    }

    /// Reads a directory page by page, at one revision.
    fn list(&self, directory: &str) -> Result<()> {
        let (mut from, mut at) = (format!("{directory}/").into_bytes(), 0);
        loop {
            let request = key(&from).bytes(2, format!("{directory}0")).number(3, PAGE_SIZE);
            let page = self.connection.call("KV/Range", &request.number(4, at))?;
            if page.get_number(3) == 0 {
                return Ok(());
            }
            from = [page.get_last(2).get_last(1).0, vec![0]].concat();
            if at == 0 {
                at = revision(&page);
            }
        }
    }

    /// Takes a lock with a lease of its own, and releases it by revoking the lease.
    fn session(&self) -> Result<()> {
        let lease = self.grant()?;
        let lock = format!("/locks/{}/{lease:x}", self.number);
        self.compare_and_swap(&lock, Message::default().bytes(2, put(&lock, b"").number(3, lease)))?;
        self.call("Lease/LeaseRevoke", Message::default().number(1, lease))
    }

    fn grant(&self) -> Result<u64> {
        let request = Message::default().number(1, LEASE_SECONDS);
        Ok(self.connection.call("Lease/LeaseGrant", &request)?.get_number(2))
    }

    fn call(&self, method: &'static str, request: Message) -> Result<()> {
        self.connection.call(method, &request).map(drop)
    }

    /// Returns a value of about this size. Like a real object, it is partly compressible.
    fn value(&mut self, typical_size: u64) -> Vec<u8> {
        const FIELDS: [&str; 4] = [
            "metadata.annotations",
            "spec.containers.image",
            "status.conditions",
            "uid",
        ];
        let size = (typical_size / 2 + self.below(typical_size)) as usize;
        let mut value = Vec::new();
        while value.len() < size {
            let field = FIELDS[self.below(FIELDS.len() as u64) as usize];
            value.extend(format!("\"{field}\":\"{:x}\",", self.below(1 << 24)).bytes());
        }
        value.truncate(size);
        value
    }

    /// Returns a random number below `limit` (SplitMix64).
    fn below(&mut self, limit: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.random ^ self.random >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ mixed >> 31) % limit
    }
}

/// Returns a request for one key; reads, puts, deletes and watches all start with it.
fn key(key: impl AsRef<[u8]>) -> Message {
    Message::default().bytes(1, key)
}

fn range_of(directory: &str) -> Message {
    key(format!("{directory}/")).bytes(2, format!("{directory}0"))
}

fn put(name: &str, value: &[u8]) -> Message {
    key(name).bytes(2, value)
}

fn revision(response: &Message) -> u64 {
    response.get_last(1).get_number(3)
}
