//! Password hashing. Hashes are slow by design, so only a few are computed at a time, on blocking threads, and the
//! [queue](super::queue) of waiting clients is bounded.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::queue::{LoginClient, LoginQueue};
use crate::reads::scheduling::run_blocking;

/// The bcrypt cost that etcd uses.
const BCRYPT_COST: u32 = 10;

/// bcrypt uses only this many bytes of a password.
const MAX_PASSWORD_BYTES: usize = 72;

/// The size of a name and a password above which a login is large.
const LARGE_LOGIN_BYTES: usize = 1024;

/// A large login is queued only behind fewer logins than this, which limits the memory of the queue.
const MAX_LARGE_LOGINS: usize = 64;

/// A hash that matches no password. Logins of unknown users are verified against this hash, so that they take as long
/// as logins of existing users.
const DUMMY_HASH: &str = "$2b$10$abcdefghijklmnopqrstuuW7Z3sS8Qy4m5q0YcJ0m0J0m0J0m0J0m";

/// Hashes and verifies passwords with limited concurrency.
#[derive(Clone)]
pub(crate) struct PasswordHasher {
    logins: Arc<Mutex<HasherState>>,
    hasher: RandomState,
}

struct HasherState {
    queue: LoginQueue<oneshot::Sender<HashPermit>>,
    /// The number of free permits, each of which allows one hash to be computed.
    free: usize,
}

impl Default for PasswordHasher {
    fn default() -> PasswordHasher {
        // Leave half of the CPUs to authenticated clients.
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        PasswordHasher::with_concurrency((cores / 2).max(1))
    }
}

impl PasswordHasher {
    fn with_concurrency(free: usize) -> PasswordHasher {
        let queue = LoginQueue::default();
        PasswordHasher {
            logins: Arc::new(Mutex::new(HasherState { queue, free })),
            hasher: RandomState::new(),
        }
    }

    /// Returns the hash to store for a new password. Instead of a password, the client may send a base64-encoded bcrypt
    /// hash in `hashed`. Without either, the result is empty, and no password is valid.
    pub(super) async fn hash_or_decode(&self, password: String, hashed: &str) -> Result<String, Status> {
        if hashed.is_empty() {
            return self.hash(password).await;
        }
        let hash = BASE64_STANDARD
            .decode(hashed)
            .ok()
            .and_then(|hash| String::from_utf8(hash).ok());
        let hash = hash.filter(|hash| hash.parse::<bcrypt::HashParts>().is_ok());
        hash.ok_or_else(|| Status::invalid_argument("synod: hashedPassword is not a bcrypt hash in base64"))
    }

    async fn hash(&self, password: String) -> Result<String, Status> {
        if password.is_empty() {
            return Ok(String::new());
        }
        if password.len() > MAX_PASSWORD_BYTES {
            // bcrypt would ignore the remaining bytes. etcd also reports this with the code UNKNOWN.
            return Err(Status::unknown("bcrypt: password length exceeds 72 bytes"));
        }
        let place = self.enqueue(None, "", &password)?;
        let hashed = place
            .run_with_permit(move || bcrypt::hash(password, BCRYPT_COST))
            .await?;
        hashed.map_err(|error| Status::invalid_argument(format!("synod: the password cannot be hashed: {error}")))
    }

    /// Adds a login for the user `name` to the queue.
    pub(super) fn enqueue(&self, address: Option<IpAddr>, name: &str, password: &str) -> Result<QueuedLogin, Status> {
        let client = LoginClient::new(address, self.hasher.hash_one(name));
        let (grant_permits, permit) = oneshot::channel();

        let mut logins = self.logins.lock();
        if name.len() + password.len() > LARGE_LOGIN_BYTES && logins.queue.count() >= MAX_LARGE_LOGINS {
            return Err(queue_full_error());
        }
        let number = logins.queue.push(client, grant_permits).ok_or_else(queue_full_error)?;

        Ok(QueuedLogin {
            passwords: self.clone(),
            number,
            permit,
            deadline: None,
        })
    }

    /// Gives the free permits to the next logins in the queue.
    fn grant_permits(&self) {
        loop {
            let mut logins = self.logins.lock();
            let next = if logins.free > 0 { logins.queue.pop() } else { None };
            let Some(next) = next else { return };
            logins.free -= 1;
            drop(logins);
            // If the login was cancelled, the permit is dropped and passes to the next login.
            let _ = next.send(HashPermit(self.clone()));
        }
    }
}

/// bcrypt appends a zero byte to a password and repeats the result, so zero bytes have the hash of the empty password.
fn is_empty_for_bcrypt(password: &str) -> bool {
    password.bytes().take(MAX_PASSWORD_BYTES).all(|byte| byte == 0)
}

fn queue_full_error() -> Status {
    Status::resource_exhausted("etcdserver: too many requests")
}

/// A login's entry in the queue.
pub(super) struct QueuedLogin {
    passwords: PasswordHasher,
    number: u64,
    /// Receives the permit to compute a hash. The channel is closed if another login evicts this login from the queue.
    permit: oneshot::Receiver<HashPermit>,
    deadline: Option<Instant>,
}

/// The permit to compute one hash. When it is dropped, it passes to the next login in the queue.
struct HashPermit(PasswordHasher);

impl QueuedLogin {
    /// Sets the latest time at which the hash may start. Otherwise a long queue would spend every hash on a client that
    /// is about to give up.
    pub(super) fn with_deadline(mut self, deadline: Option<Instant>) -> QueuedLogin {
        self.deadline = deadline;
        self
    }

    /// Runs `work`, and fails early if this login is evicted from the queue.
    pub(super) async fn run_unless_evicted<T>(
        &mut self,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        tokio::select! {
            biased;
            done = work => done,
            _ = &mut self.permit => Err(queue_full_error()),
        }
    }

    /// Returns whether the password matches the hash. Returns false if there is no hash. An empty password never
    /// matches, because earlier releases and etcd may have stored its hash.
    pub(super) async fn verify(self, password: String, hash: Option<String>) -> Result<bool, Status> {
        self.run_with_permit(move || {
            let may_match = hash.is_some() && !is_empty_for_bcrypt(&password);
            let hash = hash.as_deref().unwrap_or(DUMMY_HASH);
            bcrypt::verify(password, hash).unwrap_or(false) && may_match
        })
        .await
    }

    async fn run_with_permit<T: Send + 'static>(
        mut self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        self.passwords.logins.lock().queue.mark_ready(self.number);
        self.passwords.grant_permits();

        let granted = match self.deadline {
            Some(deadline) => timeout_at(deadline, &mut self.permit).await,
            None => Ok((&mut self.permit).await),
        };
        let Ok(Ok(permit)) = granted else {
            return Err(queue_full_error());
        };

        run_blocking(move || {
            // Hold the permit until the hash is complete, even if the client has disconnected.
            let _permit = permit;
            work()
        })
        .await
    }
}

impl Drop for QueuedLogin {
    fn drop(&mut self) {
        let _ = self.passwords.logins.lock().queue.remove(self.number);
    }
}

impl Drop for HashPermit {
    fn drop(&mut self) {
        self.0.logins.lock().free += 1;
        self.0.grant_permits();
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, poll_fn};
    use std::task::Poll;
    use std::time::Duration;

    use tokio::time::timeout;

    use super::super::queue::QUEUE_CAPACITY;
    use super::*;

    const LOCALHOST_ADDRESS: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST));

    #[tokio::test(start_paused = true)]
    async fn a_login_leaves_the_queue_at_its_deadline() {
        let passwords = PasswordHasher::with_concurrency(0);
        let enqueue = |deadline| {
            let login = passwords.enqueue(None, "ann", "").expect("the queue is not full");
            login.with_deadline(deadline)
        };
        let late = enqueue(Some(Instant::now() + Duration::from_secs(1)));
        let without_deadline = enqueue(None);

        let late = timeout(Duration::from_secs(2), late.run_with_permit(|| ())).await;
        let error = late.expect("it does not wait longer").expect_err("there is no permit");
        assert_eq!(error.message(), queue_full_error().message());

        drop(HashPermit(passwords.clone()));
        let served = without_deadline.run_with_permit(|| ()).await;
        served.expect("the next login gets the permit");
    }

    #[tokio::test]
    async fn a_flood_with_many_names_neither_blocks_nor_delays_other_addresses() {
        let passwords = PasswordHasher::with_concurrency(0);
        let mut order = Vec::new();
        for name in 0..QUEUE_CAPACITY {
            let eve = passwords
                .enqueue(None, &format!("eve{name}"), "")
                .expect("the queue is not full");
            order.push(Box::pin(eve.run_with_permit(|| "eve")));
        }
        let refused = passwords.enqueue(None, "eve", "").err().expect("one too many");
        assert_eq!(refused.message(), "etcdserver: too many requests");
        for eve in &mut order {
            assert!(poll_fn(|cx| Poll::Ready(eve.as_mut().poll(cx).is_pending())).await);
        }
        let ann = passwords
            .enqueue(LOCALHOST_ADDRESS, "ann", "")
            .expect("ann evicts one of eve's logins");
        let displaced = order.pop().expect("the last of them").await;
        assert_eq!(
            displaced.expect_err("the login was evicted").message(),
            refused.message()
        );
        let mut ann = Box::pin(ann.run_with_permit(|| "ann"));
        assert!(poll_fn(|cx| Poll::Ready(ann.as_mut().poll(cx).is_pending())).await);
        drop(HashPermit(passwords.clone()));
        assert_eq!(order.remove(0).await.expect("the first of all"), "eve");
        assert_eq!(ann.await.expect("the second"), "ann");
        drop(order);
        assert_eq!(passwords.logins.lock().free, 1, "a cancelled login leaks no permit");
    }

    #[test]
    fn large_logins_can_fill_only_a_part_of_the_queue() {
        let passwords = PasswordHasher::default();
        let large = "x".repeat(LARGE_LOGIN_BYTES);

        let queued: Vec<_> = (0..QUEUE_CAPACITY)
            .map_while(|_| passwords.enqueue(None, "eve", &large).ok())
            .collect();

        assert_eq!(queued.len(), MAX_LARGE_LOGINS);
        assert!(passwords.enqueue(None, "eve", "small").is_ok());
    }

    #[tokio::test]
    async fn an_evicted_login_fails_immediately() {
        let passwords = PasswordHasher::default();
        let mut places: Vec<_> = (0..QUEUE_CAPACITY)
            .map_while(|_| passwords.enqueue(None, "eve", "").ok())
            .collect();
        let _ann = passwords
            .enqueue(LOCALHOST_ADDRESS, "ann", "")
            .expect("there is a place for her");
        let mut last = places.pop().expect("they were many");
        let lost = last.run_unless_evicted(pending::<Result<(), Status>>()).await;
        assert_eq!(
            lost.expect_err("the login was evicted").code(),
            tonic::Code::ResourceExhausted
        );
        let mut first = places.remove(0);
        assert_eq!(first.run_unless_evicted(async { Ok(7) }).await.ok(), Some(7));
    }

    #[tokio::test]
    async fn a_hash_matches_its_password_only() {
        let passwords = PasswordHasher::default();
        let hash = passwords.hash("geheim".to_owned()).await.expect("a hash");
        let matches = async |password: &str, hash: Option<&String>| {
            let place = passwords.enqueue(None, "ann", "").expect("the queue is not full");
            let result = place.verify(password.to_owned(), hash.cloned()).await;
            result.expect("a result")
        };
        assert!(matches("geheim", Some(&hash)).await);
        assert!(!matches("Geheim", Some(&hash)).await);
        assert!(!matches("", None).await);
        assert!(bcrypt::verify("", DUMMY_HASH).is_ok(), "it takes as long as any other");
    }

    #[tokio::test]
    async fn an_empty_password_is_not_stored_and_does_not_match_its_stored_hash() {
        let passwords = PasswordHasher::default();
        assert_eq!(passwords.hash_or_decode(String::new(), "").await.expect("accepted"), "");
        let stored = bcrypt::hash("", 4).expect("a hash");
        for password in [String::new(), "\0".to_owned(), "\0".repeat(MAX_PASSWORD_BYTES) + "x"] {
            assert!(bcrypt::verify(&password, &stored).expect("a hash"), "{password:?}");
            let place = passwords.enqueue(None, "ann", "").expect("the queue is not full");
            assert!(!place.verify(password, Some(stored.clone())).await.expect("a result"));
        }
    }

    #[tokio::test]
    async fn a_password_that_bcrypt_would_truncate_is_rejected() {
        let passwords = PasswordHasher::default();
        let longest = "é".repeat(MAX_PASSWORD_BYTES / 2);
        let hash = passwords.hash(longest.clone()).await.expect("it fits");
        assert!(bcrypt::verify(&longest, &hash).expect("a hash"));
        let refused = passwords.hash(longest + "x").await.expect_err("a byte too many");
        assert_eq!(refused.code(), tonic::Code::Unknown);
        assert_eq!(refused.message(), "bcrypt: password length exceeds 72 bytes");
    }
}
