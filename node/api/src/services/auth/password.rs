//! Passwords. Their hashes are slow by design, so they are computed on other threads, few at a time, and the number of [waiting
//! clients](super::queue) is limited.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base64::prelude::{BASE64_STANDARD, Engine};
use tokio::sync::oneshot;
use tonic::Status;

use super::queue::{Client, Queue};
use crate::reads::reading::aside;

/// etcd's cost.
const COST: u32 = 10;

/// Bytes of a password that its hash depends on.
const LONGEST: usize = 72;

/// A hash that matches no password, for users that do not exist, so that their logins take as long as others.
const NO_PASSWORD: &str = "$2b$10$abcdefghijklmnopqrstuuW7Z3sS8Qy4m5q0YcJ0m0J0m0J0m0J0m";

/// Computes hashes.
#[derive(Clone)]
pub(crate) struct Passwords {
    logins: Arc<Mutex<Logins>>,
    hasher: RandomState,
}

struct Logins {
    queue: Queue<oneshot::Sender<Turn>>,
    /// How many more hashes may be computed at the same time.
    free: usize,
}

impl Default for Passwords {
    fn default() -> Passwords {
        // Half of the processors remain for clients that are logged in.
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Passwords::at_once((cores / 2).max(1))
    }
}

impl Passwords {
    fn at_once(free: usize) -> Passwords {
        let queue = Queue::default();
        Passwords {
            logins: Arc::new(Mutex::new(Logins { queue, free })),
            hasher: RandomState::new(),
        }
    }

    /// The hash of a new password; a client may also send the hash itself, in base64.
    pub(super) async fn take(&self, password: String, hashed: &str) -> Result<String, Status> {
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
        if password.len() > LONGEST {
            // Further bytes would be ignored. etcd has no error code for this either.
            return Err(Status::unknown("bcrypt: password length exceeds 72 bytes"));
        }
        let place = self.enter(None, "")?;
        let hashed = place.turn(move || bcrypt::hash(password, COST)).await?;
        hashed.map_err(|error| Status::invalid_argument(format!("synod: the password cannot be hashed: {error}")))
    }

    /// A place for a login under a name.
    pub(super) fn enter(&self, address: Option<IpAddr>, name: &str) -> Result<WaitingLogin, Status> {
        let client = Client::new(address, self.hasher.hash_one(name));
        let (call, turn) = oneshot::channel();
        let number = self.lock().queue.enter(client, call).ok_or_else(full)?;
        Ok(WaitingLogin {
            passwords: self.clone(),
            number,
            turn,
        })
    }

    /// Calls the logins whose turn it is.
    fn call(&self) {
        loop {
            let mut logins = self.lock();
            let next = if logins.free > 0 { logins.queue.next() } else { None };
            let Some(next) = next else { return };
            logins.free -= 1;
            drop(logins);
            // If the login is gone, the end of its turn calls the next one.
            let _ = next.send(Turn(self.clone()));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Logins> {
        // No code under this lock can leave the data inconsistent.
        self.logins.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn full() -> Status {
    Status::resource_exhausted("etcdserver: too many requests")
}

/// The place of a login that waits.
pub(super) struct WaitingLogin {
    passwords: Passwords,
    number: u64,
    /// Closed if another login got the place.
    turn: oneshot::Receiver<Turn>,
}

/// The permit to compute a hash. Dropping it lets the next login compute.
struct Turn(Passwords);

impl WaitingLogin {
    /// The result of `work`, unless the place is lost before.
    pub(super) async fn hold<T>(&mut self, work: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        tokio::select! {
            biased;
            done = work => done,
            _ = &mut self.turn => Err(full()),
        }
    }

    /// Whether the password matches the hash; never, if there is no hash.
    pub(super) async fn matches(self, password: String, hash: Option<String>) -> Result<bool, Status> {
        self.turn(move || {
            let known = hash.is_some();
            let hash = hash.as_deref().unwrap_or(NO_PASSWORD);
            bcrypt::verify(password, hash).unwrap_or(false) && known
        })
        .await
    }

    async fn turn<T: Send + 'static>(mut self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
        self.passwords.lock().queue.ready(self.number);
        self.passwords.call();
        let turn = (&mut self.turn).await.map_err(|_displaced| full())?;
        aside(move || {
            // It ends with the work, even if the client has gone.
            let _turn = turn;
            work()
        })
        .await
    }
}

impl Drop for WaitingLogin {
    fn drop(&mut self) {
        let _ = self.passwords.lock().queue.leave(self.number);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.lock().free += 1;
        self.0.call();
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, poll_fn};
    use std::task::Poll;

    use super::super::queue::PLACES;
    use super::*;

    const HERE: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST));

    #[tokio::test]
    async fn a_crowd_under_many_names_neither_keeps_others_out_nor_lets_them_wait() {
        let passwords = Passwords::at_once(0);
        let mut order = Vec::new();
        for name in 0..PLACES {
            let eve = passwords.enter(None, &format!("eve{name}")).expect("there is room");
            order.push(Box::pin(eve.turn(|| "eve")));
        }
        let refused = passwords.enter(None, "eve").err().expect("one too many");
        assert_eq!(refused.message(), "etcdserver: too many requests");
        for eve in &mut order {
            assert!(poll_fn(|cx| Poll::Ready(eve.as_mut().poll(cx).is_pending())).await);
        }
        let ann = passwords.enter(HERE, "ann").expect("she has the place of one of them");
        let displaced = order.pop().expect("the last of them").await;
        assert_eq!(displaced.expect_err("his place is gone").message(), refused.message());
        let mut ann = Box::pin(ann.turn(|| "ann"));
        assert!(poll_fn(|cx| Poll::Ready(ann.as_mut().poll(cx).is_pending())).await);
        drop(Turn(passwords.clone()));
        assert_eq!(order.remove(0).await.expect("the first of all"), "eve");
        assert_eq!(ann.await.expect("the second"), "ann");
        drop(order);
        assert_eq!(passwords.lock().free, 1, "a client that is gone takes no turn along");
    }

    #[tokio::test]
    async fn a_login_that_loses_its_place_ends_at_once() {
        let passwords = Passwords::default();
        let mut places: Vec<_> = (0..PLACES).map_while(|_| passwords.enter(None, "eve").ok()).collect();
        let _ann = passwords.enter(HERE, "ann").expect("there is a place for her");
        let mut last = places.pop().expect("they were many");
        let lost = last.hold(pending::<Result<(), Status>>()).await;
        assert_eq!(lost.expect_err("it is hers").code(), tonic::Code::ResourceExhausted);
        let mut first = places.remove(0);
        assert_eq!(first.hold(async { Ok(7) }).await.ok(), Some(7));
    }

    #[tokio::test]
    async fn a_hash_matches_its_password_only() {
        let passwords = Passwords::default();
        let hash = passwords.hash("geheim".to_owned()).await.expect("a hash");
        let matches = async |password: &str, hash: Option<&String>| {
            let place = passwords.enter(None, "ann").expect("there is room");
            let verdict = place.matches(password.to_owned(), hash.cloned()).await;
            verdict.expect("a verdict")
        };
        assert!(matches("geheim", Some(&hash)).await);
        assert!(!matches("Geheim", Some(&hash)).await);
        assert!(!matches("", None).await);
        assert!(bcrypt::verify("", NO_PASSWORD).is_ok(), "it takes as long as any other");
    }

    #[tokio::test]
    async fn a_password_of_which_a_part_would_not_count_is_refused() {
        let passwords = Passwords::default();
        let longest = "é".repeat(LONGEST / 2);
        let hash = passwords.hash(longest.clone()).await.expect("it fits");
        assert!(bcrypt::verify(&longest, &hash).expect("a hash"));
        let refused = passwords.hash(longest + "x").await.expect_err("a byte too many");
        assert_eq!(refused.code(), tonic::Code::Unknown);
        assert_eq!(refused.message(), "bcrypt: password length exceeds 72 bytes");
    }
}
