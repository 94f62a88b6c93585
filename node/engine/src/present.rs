//! Access to the present state.
//!
//! A node that installs a peer's snapshot closes its state before it opens the new one (C3), while readers and maintenance
//! threads continue. So they get the state here for each read, and release it afterwards.

use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use paxos::Slot;
use storage::machine::auth::Auth;
use storage::machine::{Alarms, Copied, Keyspaces, Leaves, Reader, Revision, Stretch, Wanted};
use storage::tables::{RocksTables, TablesError};

/// The interval at which waiting requests check for the next state.
const NAP: Duration = Duration::from_millis(2);

/// The handle to the state of one log.
#[derive(Default)]
pub struct Present {
    now: RwLock<Now>,
}

#[derive(Default)]
struct Now {
    /// `None` while the state is being replaced.
    reader: Option<Reader<RocksTables>>,
    /// The number of states so far, including this one.
    count: u64,
    /// There will be no other state.
    ended: bool,
    /// The last values of the previous state.
    revision: i64,
    applied: Slot,
    auth: Arc<Auth>,
    alarms: Arc<Alarms>,
    /// The applied slot before the replacement, or the one being applied then.
    had: Slot,
}

/// Why there is no state to read.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Absent {
    /// The next one is not open yet, and the caller does not wait for it.
    Unwanted,
    /// There will be none: the node stops.
    Ended,
}

impl Present {
    /// Sets a newly opened state. Its journal has `chosen` as the chosen prefix.
    pub fn begin(&self, reader: Reader<RocksTables>, chosen: Slot) {
        let mut now = self.write();
        now.had = match now.count {
            0 => chosen,
            // No read here has seen chosen slots that were not applied.
            _ => now.had.max(now.applied),
        };
        now.reader = Some(reader);
        now.count += 1;
    }

    /// Announces that the state will be closed; long reads are interrupted, and continue with the next state.
    pub fn leave(&self) {
        let mut now = self.write();
        let Some(reader) = now.reader.take() else { return };
        let progress = reader.progress();
        (now.revision, now.applied) = (progress.revision.0, progress.applied);
        now.auth = reader.auth();
        now.alarms = reader.alarms();
        drop(now);
        reader.interrupt();
    }

    /// Announces that the state will be closed, and that no other comes.
    pub fn end(&self) {
        self.write().ended = true;
        self.leave();
    }

    /// The state, to be held for one read only. Waits for the next one while `wanted` returns true, so only a thread that may block may wait.
    ///
    /// # Errors
    /// [`Absent`].
    pub fn reader(&self, wanted: Wanted<'_>) -> Result<Reader<RocksTables>, Absent> {
        loop {
            let now = self.read();
            if let Some(reader) = &now.reader {
                return Ok(reader.clone());
            }
            if now.ended {
                return Err(Absent::Ended);
            }
            drop(now);
            if !wanted() {
                return Err(Absent::Unwanted);
            }
            std::thread::sleep(NAP);
        }
    }

    /// Whether one state is being replaced by another, or the node stops.
    #[must_use]
    pub fn is_away(&self) -> bool {
        self.read().reader.is_none()
    }

    /// How many states there were, this one included.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.read().count
    }

    /// The store's revision; it never goes back.
    #[must_use]
    pub fn revision(&self) -> Revision {
        let now = self.read();
        let revision = now.reader.as_ref().map_or(now.revision, |reader| reader.revision().0);
        Revision(revision)
    }

    /// Every slot up to here is applied.
    #[must_use]
    pub fn applied(&self) -> Slot {
        self.read().applied()
    }

    /// Users and roles.
    #[must_use]
    pub fn auth(&self) -> Arc<Auth> {
        let now = self.read();
        match &now.reader {
            Some(reader) => reader.auth(),
            None => Arc::clone(&now.auth),
        }
    }

    /// The alarms that are raised.
    #[must_use]
    pub fn alarms(&self) -> Arc<Alarms> {
        let now = self.read();
        match &now.reader {
            Some(reader) => reader.alarms(),
            None => Arc::clone(&now.alarms),
        }
    }

    /// The progress of the copy; `None` if this state is none, or there is no state.
    #[must_use]
    pub fn copied(&self) -> Option<Arc<Copied>> {
        self.read().reader.as_ref().and_then(Reader::copied)
    }

    /// The list of keyspaces; `None` while there is no state.
    #[must_use]
    pub fn keyspaces(&self) -> Option<Arc<Keyspaces>> {
        self.read().reader.as_ref().map(Reader::keyspaces)
    }

    /// The list of leaves; `None` while there is no state.
    #[must_use]
    pub fn leaves(&self) -> Option<Arc<Leaves>> {
        self.read().reader.as_ref().map(Reader::leaves)
    }

    /// Whether the state includes everything that was read before, and every slot up to `required`.
    #[must_use]
    pub fn is_whole(&self, required: Slot) -> bool {
        let now = self.read();
        now.applied() >= now.had.max(required)
    }

    /// [`Reader::examine`]; nothing while there is no state.
    ///
    /// # Errors
    /// [`TablesError`].
    pub fn examine(&self, from: &[u8], max_bytes: u64) -> Result<Option<Stretch>, TablesError> {
        let Ok(reader) = self.reader(&|| false) else {
            return Ok(None);
        };
        match reader.examine(from, max_bytes) {
            Err(TablesError::Closing) => Ok(None),
            examined => examined.map(Some),
        }
    }

    /// [`Reader::sound`]; all is well while there is no state.
    ///
    /// # Errors
    /// [`TablesError`].
    pub fn sound(&self) -> Result<(), TablesError> {
        self.reader(&|| false).map_or(Ok(()), |reader| reader.sound())
    }

    fn read(&self) -> RwLockReadGuard<'_, Now> {
        // No code under this lock can leave the data inconsistent.
        self.now.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Now> {
        self.now.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Now {
    fn applied(&self) -> Slot {
        self.reader.as_ref().map_or(self.applied, Reader::applied)
    }
}
