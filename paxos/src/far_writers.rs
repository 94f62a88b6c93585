//! Tracks the distant members whose clients are writing, so that the leader can favour their latency over bandwidth
//! (rules C5, N8).
//!
//! A node responds to its client only when it has applied all earlier slots too. So it is not enough to speed up the
//! slot with its command: the slots just before it must take the direct route as well, and the node must be their
//! witness. The leader cannot know which slots those will be, so it treats a node as a writer for a second after each of
//! its commands. This costs bandwidth, so it stops while the leader proposes a lot of data.

use alloc::vec::Vec;
use core::time::Duration;

use crate::context::Context;
use crate::message::MemberId;
use crate::time::Time;

/// For how long after its last command a member counts as a writer.
const WRITER_DURATION: Duration = Duration::from_secs(1);

/// The traffic counts as heavy above the second rate, and as light again below the first, in bytes per second. The gap
/// keeps routes from flapping.
const HEAVY_TRAFFIC: (u128, u128) = (64 << 10, 128 << 10);

/// The period over which the traffic is measured.
const TRAFFIC_PERIOD: Duration = Duration::from_millis(500);

/// A distant member whose command was proposed recently.
#[derive(Clone, Copy, Hash, Debug)]
struct FarWriter {
    member: MemberId,
    last_command: Time,
    /// Whether its last command followed another within [`WRITER_DURATION`]. Isolated commands, such as the canary's,
    /// do not make a member a witness of other slots, because that delays reads (D2).
    is_frequent: bool,
}

/// The distant writers of a leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct FarWriters {
    writers: Vec<FarWriter>,
    /// When the current period began, and the bytes proposed since.
    period: (Time, u128),
    is_heavy: bool,
}

impl core::hash::Hash for FarWriters {
    /// The model checker proposes too few bytes for the traffic to matter.
    fn hash<H: core::hash::Hasher>(&self, into: &mut H) {
        self.writers.hash(into);
    }
}

impl FarWriters {
    /// Records a proposal of `bytes` with commands from the distant members `origins`.
    pub(crate) fn record(&mut self, cx: &Context, bytes: usize, origins: &[MemberId]) {
        self.measure_traffic(cx.now, bytes);
        self.writers
            .retain(|writer| cx.now.since(writer.last_command) < WRITER_DURATION);
        for &member in origins {
            match self.writers.iter_mut().find(|writer| writer.member == member) {
                Some(writer) => (writer.last_command, writer.is_frequent) = (cx.now, true),
                None => self.writers.push(FarWriter {
                    member,
                    last_command: cx.now,
                    is_frequent: false,
                }),
            }
        }
    }

    fn measure_traffic(&mut self, now: Time, bytes: usize) {
        let exceeds = |bytes: u128, rate: u128, span: Duration| bytes * 1000 > rate * span.as_millis();
        let (began, proposed) = self.period;
        if now.since(began) >= TRAFFIC_PERIOD {
            self.is_heavy &= exceeds(proposed, HEAVY_TRAFFIC.0, now.since(began));
            self.period = (now, 0);
        }
        self.period.1 += bytes as u128;
        self.is_heavy |= exceeds(self.period.1, HEAVY_TRAFFIC.1, TRAFFIC_PERIOD);
    }

    fn favoured(&self) -> impl Iterator<Item = &FarWriter> {
        self.writers.iter().filter(|_| !self.is_heavy)
    }

    /// N8: returns the members whose regions must not get their proposals through another region.
    pub(crate) fn recent(&self) -> impl Iterator<Item = MemberId> {
        self.favoured().map(|writer| writer.member)
    }

    /// C5: returns the members that are witnesses of every slot.
    pub(crate) fn frequent(&self) -> impl Iterator<Item = MemberId> {
        let frequent = self.favoured().filter(|writer| writer.is_frequent);
        frequent.map(|writer| writer.member)
    }
}
