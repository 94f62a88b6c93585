//! Tracks the distant members whose clients are writing or reading, so that the leader can favour their latency over
//! bandwidth (rules C5, N8).
//!
//! A node responds to its client only when it has applied all earlier slots too. So it is not enough to speed up the
//! client's own request: the slots just before it must take the direct route as well, and the node must be their
//! witness. The leader cannot know which slots those will be, so it treats a node as active for a second after each of
//! its requests. This costs bandwidth, so it stops while the leader proposes a lot of data.

use alloc::vec::Vec;
use core::time::Duration;

use crate::context::Context;
use crate::message::MemberId;
use crate::time::Time;

/// For how long after its last request a member counts as active.
const ACTIVE_DURATION: Duration = Duration::from_secs(1);

/// The traffic counts as heavy above the second rate, and as light again below the first, in bytes per second. The gap
/// keeps routes from flapping.
const HEAVY_TRAFFIC: (u128, u128) = (64 << 10, 128 << 10);

/// The period over which the traffic is measured.
const TRAFFIC_PERIOD: Duration = Duration::from_millis(500);

/// A distant member with a recent request.
#[derive(Clone, Copy, Hash, Debug)]
struct ActiveMember {
    member: MemberId,
    last_request: Time,
    /// Whether its last request followed another within [`ACTIVE_DURATION`]. Isolated commands, such as the canary's,
    /// do not make a member a witness of other slots, because that delays reads (D2).
    is_frequent: bool,
}

/// Records a request from each of `origins`, and drops the members that are no longer active.
fn record_requests(active: &mut Vec<ActiveMember>, now: Time, origins: &[MemberId]) {
    active.retain(|known| now.since(known.last_request) < ACTIVE_DURATION);
    for &member in origins {
        match active.iter_mut().find(|known| known.member == member) {
            Some(known) => {
                known.last_request = now;
                known.is_frequent = true;
            }
            None => active.push(ActiveMember {
                member,
                last_request: now,
                is_frequent: false,
            }),
        }
    }
}

/// The distant writers and readers of a leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct FarClients {
    writers: Vec<ActiveMember>,
    readers: Vec<ActiveMember>,
    /// When the current period began, and the bytes proposed since.
    period: (Time, u128),
    is_heavy: bool,
}

impl core::hash::Hash for FarClients {
    /// The model checker proposes too few bytes for the traffic to matter.
    fn hash<H: core::hash::Hasher>(&self, into: &mut H) {
        (&self.writers, &self.readers).hash(into);
    }
}

impl FarClients {
    /// Records a proposal of `bytes` with commands from the distant members `origins`.
    pub(crate) fn record_proposal(&mut self, cx: &Context, bytes: usize, origins: &[MemberId]) {
        self.measure_traffic(cx.now, bytes);
        record_requests(&mut self.writers, cx.now, origins);
        record_requests(&mut self.readers, cx.now, &[]);
    }

    /// Records a `ReadIndex` request.
    pub(crate) fn record_read(&mut self, cx: &Context, reader: MemberId) {
        if cx.is_distant(reader) {
            record_requests(&mut self.readers, cx.now, &[reader]);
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

    /// N8: returns the members whose regions must not get their proposals through another region.
    pub(crate) fn served_directly(&self) -> impl Iterator<Item = MemberId> {
        let writers = self.writers.iter().filter(|_| !self.is_heavy);
        writers.map(|writer| writer.member).chain(self.frequent_readers())
    }

    /// C5: returns the members that are witnesses of every slot.
    pub(crate) fn frequent_writers(&self) -> impl Iterator<Item = MemberId> {
        self.frequent(&self.writers)
    }

    /// C5: returns the members that are witnesses of every slot that has another witness.
    pub(crate) fn frequent_readers(&self) -> impl Iterator<Item = MemberId> {
        self.frequent(&self.readers)
    }

    fn frequent(&self, active: &[ActiveMember]) -> impl Iterator<Item = MemberId> {
        let frequent = active.iter().filter(|known| known.is_frequent && !self.is_heavy);
        frequent.map(|known| known.member)
    }
}
