//! Filters that drop or delay selected messages on arrival, so that they also affect the messages already in flight.

use paxos::MessagePriority;
use paxos::wire::Message;
use quorum::NodeSet;
use test_common::random::Random;

use crate::node_index::NodeIndex;
use crate::world::clock::TrueTime;

/// The kinds of messages that a filter applies to, with one bit for each kind.
#[derive(Copy, Clone, Debug)]
pub(crate) struct MessageKinds(u8);

impl MessageKinds {
    pub(crate) const ALL: MessageKinds = MessageKinds(u8::MAX);

    /// The messages that raise a node's promise. Without them it still follows a leader, and fetches the chosen slots.
    pub(crate) const RAISING_PROMISES: MessageKinds = MessageKinds(0b1100_0010);

    /// Draws all kinds, one kind, all but one, all but those of elections, or any set.
    pub(crate) fn draw(random: &mut Random) -> MessageKinds {
        let (one, any) = (1 << random.below(8), random.next_u64() as u8);
        MessageKinds(*random.pick(&[u8::MAX, one, one, !one, !0b11, any]))
    }

    fn contains(self, message: &Message) -> bool {
        let kind = match message {
            Message::Canvass(_) | Message::CanvassReply(_) => 0,
            Message::Prepare(_) | Message::Promise(_) => 1,
            Message::Accepted(_) | Message::Decided(_) => 2,
            Message::Accept(_) | Message::Relay(_) => 6,
            Message::HandOver(_) => 7,
            _ => match message.priority() {
                MessagePriority::Control => 3,
                MessagePriority::Replication => 4,
                MessagePriority::Bulk => 5,
            },
        };
        self.0 >> kind & 1 == 1
    }
}

/// What happens to an intercepted message.
#[derive(Copy, Clone, Debug)]
pub(crate) enum FilterAction {
    /// The message arrives when the filter ends.
    Delay,
    /// The message is lost, and both nodes are notified when the filter ends (N1).
    DropAndReport,
    /// The message is lost, and only a timeout reveals that (N3).
    Drop,
}

/// Intercepts some kinds of messages from some nodes to some others.
#[derive(Copy, Clone, Debug)]
pub(crate) struct MessageFilter {
    pub(crate) from: NodeSet,
    pub(crate) to: NodeSet,
    pub(crate) kinds: MessageKinds,
    pub(crate) until: TrueTime,
    /// Whether the filter ends early when a node campaigns, so that the nodes behind it return during the election.
    pub(crate) ends_at_campaign: bool,
    pub(crate) action: FilterAction,
}

/// The filters of a run.
#[derive(Default)]
pub(crate) struct MessageFilters(Vec<MessageFilter>);

impl MessageFilters {
    pub(crate) fn add(&mut self, filter: MessageFilter) {
        self.0.push(filter);
    }

    pub(crate) fn on_campaign(&mut self) {
        self.0.retain(|filter| !filter.ends_at_campaign);
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the filter that intercepts a message which arrives now.
    pub(crate) fn find(
        &self,
        now: TrueTime,
        from: NodeIndex,
        to: NodeIndex,
        message: &Message,
    ) -> Option<MessageFilter> {
        self.0.iter().copied().find(|filter| {
            filter.until > now
                && filter.from.contains(from.0)
                && filter.to.contains(to.0)
                && filter.kinds.contains(message)
        })
    }

    /// Returns the nodes that an active filter singles out as senders.
    pub(crate) fn blocked_senders(&self, now: TrueTime) -> NodeSet {
        let active = self
            .0
            .iter()
            .filter(|filter| filter.until > now && filter.from.len() == 1);
        active.flat_map(|filter| filter.from.iter()).collect()
    }

    /// Heals the links within `live`. Each other node whose messages to or from a live node are intercepted now loses
    /// that direction to the whole live set, permanently.
    pub(crate) fn heal_only(&mut self, now: TrueTime, live: NodeSet) {
        let (mut senders, mut receivers) = (NodeSet::EMPTY, NodeSet::EMPTY);
        for filter in self.0.drain(..).filter(|filter| filter.until > now) {
            if !filter.to.is_disjoint(live) {
                senders |= filter.from.minus(live);
            }
            if !filter.from.is_disjoint(live) {
                receivers |= filter.to.minus(live);
            }
        }
        for (from, to) in [(senders, live), (live, receivers)] {
            self.add(MessageFilter {
                from,
                to,
                kinds: MessageKinds::ALL,
                until: TrueTime(u64::MAX),
                ends_at_campaign: false,
                action: FilterAction::Drop,
            });
        }
    }
}
