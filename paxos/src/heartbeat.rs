//! Heartbeats: a leader sends its state to all members, and its followers answer with their progress (rules D1,
//! D3, E3).

use alloc::vec::Vec;

use quorum::Phase;

use crate::context::Context;
use crate::event::Event;
use crate::leader::Leading;
use crate::lease::Pulse;
use crate::message::{self, MemberId, Message};
use crate::mutant::{Mutant, mutated};
use crate::reign::Reign;
use crate::replica::Replica;
use crate::time::Time;

/// A10: the leader distributes all members' watermarks once in this many heartbeat rounds.
const PASSED_ON_EVERY: u64 = 8;

/// The leader's heartbeat schedule, and its health as derived from the responses.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Beat {
    /// The number of the last round.
    round: u64,
    /// The time of the next regular heartbeat, at which the leader also retransmits lost messages. Extra heartbeats for
    /// reads do not change it.
    next_at: Time,
    /// E3: whether a phase-2 quorum has responded within the election timeout.
    healthy: bool,
}

impl Beat {
    pub(crate) fn new(cx: &Context) -> Beat {
        Beat {
            round: 0,
            next_at: cx.now + cx.beat_interval(),
            healthy: true,
        }
    }

    /// Returns the number of the last round that was sent.
    pub(crate) fn round(&self) -> u64 {
        self.round
    }
}

impl Leading {
    /// E3: returns whether the leader can reach a phase-2 quorum.
    pub(crate) fn is_healthy(&self) -> bool {
        self.beat.healthy
    }

    /// Schedules the next regular heartbeat.
    pub(crate) fn schedule_beat(&mut self, cx: &Context) {
        let mut next = cx.now + cx.beat_interval();
        if cx.options.heartbeats_together {
            next = next.multiple_of(cx.beat_interval());
        }
        self.beat.next_at = next;
    }

    /// Returns whether the responsive members, together with `other`, form a quorum.
    pub(crate) fn hears_quorum(&self, cx: &Context, phase: Phase, other: Option<MemberId>) -> bool {
        let heard = self
            .followers
            .iter()
            .map(|(member, _)| member)
            .filter(|member| self.hears(cx, *member));
        let heard: Vec<MemberId> = heard.chain(other).collect();
        cx.have_quorum(phase, &heard)
    }

    /// Returns whether a member has responded to this leader within the election timeout.
    pub(crate) fn hears(&self, cx: &Context, member: MemberId) -> bool {
        let follower = self.followers.get(member);
        follower.is_some_and(|follower| follower.silent_for(cx.now) < cx.silence())
    }
}

impl Reign<'_> {
    /// E3: notifies the followers that this leader is about to step down, so that they do not wait for it.
    pub(crate) fn resign(&mut self) {
        self.leading.beat.healthy = false;
        self.send_heartbeats();
    }

    /// E3: updates the leader's health. A leader that has not reached a phase-2 quorum for an election timeout stops
    /// accepting proposals.
    pub(crate) fn check_health(&mut self) {
        let healthy =
            self.leading.hears_quorum(self.cx, Phase::Two, Some(self.cx.me())) || mutated(Mutant::AilingUnnoticed);
        if healthy == self.leading.beat.healthy {
            return;
        }
        self.leading.beat.healthy = healthy;
        let ballot = self.leading.ballot();
        self.election.note_health(ballot, healthy);
        if healthy {
            self.cx.event(Event::QuorumRegained);
        } else {
            self.cx.event(Event::QuorumLost);
            self.refuse_everything();
        }
    }

    /// Opens a round of heartbeats, which also confirms reads (D1).
    pub(crate) fn send_heartbeats(&mut self) {
        let (now, chosen) = (self.cx.now, self.cx.log.chosen());
        let lease = self.leading.wanted_lease(self.cx);
        // D2: until the horizon is known, more slots may be chosen than this heartbeat reports.
        let confirmed = self
            .leading
            .confirmed(self.cx)
            .filter(|_| self.leading.knows_horizon() || mutated(Mutant::HorizonClaimed));
        self.leading.beat.round += 1;
        let everywhere = self.leading.followers.everywhere(self.cx);
        let (ballot, round, horizon, healthy) = (
            self.leading.ballot(),
            self.leading.beat.round,
            self.leading.visible(),
            self.leading.beat.healthy,
        );
        let oldest = self.cx.configurations.oldest().epoch();
        let others = if round % PASSED_ON_EVERY == 1 {
            self.extents.all_remembered(self.cx)
        } else {
            Vec::new()
        };
        for peer in self.cx.peers() {
            let pulse = Pulse {
                sent: now,
                lease,
                confirmed,
                heard: self
                    .leading
                    .followers
                    .get(peer)
                    .and_then(|follower| follower.contact.heard()),
            };
            let heartbeat = Message::Heartbeat(message::Heartbeat {
                ballot,
                round,
                chosen,
                horizon,
                everywhere,
                healthy,
                oldest,
                pulse,
                remembered: self.extents.remembered(peer),
                others: others.clone(),
            });
            self.cx.send(peer, heartbeat);
        }
        if let Some(confirmed) = confirmed {
            self.leases
                .note_fresh(self.cx, chosen.max(horizon), now.before(confirmed));
        }
        self.trimming.note_everywhere(self.cx, self.reconfiguration, everywhere);
        self.lend_reads();
    }

    /// Records a follower's response to a heartbeat of this ballot.
    fn note_ack(&mut self, from: MemberId, ack: &message::HeartbeatAck) {
        if let Some(follower) = self.leading.followers.get_mut(from) {
            follower.note_ack(self.cx, ack);
        }
        self.note_reading(from, &ack.echo);
        self.confirm_rounds();
    }
}

impl Replica {
    pub(crate) fn leader_deadline(&self) -> Time {
        self.role.leading().map_or(Time::NEVER, |leading| leading.beat.next_at)
    }

    pub(crate) fn on_heartbeat(&mut self, from: MemberId, heartbeat: message::Heartbeat) {
        let message::Heartbeat {
            ballot,
            round,
            chosen,
            horizon,
            everywhere,
            healthy,
            oldest,
            pulse,
            remembered,
            others,
        } = heartbeat;
        self.extents.on_remembered(&mut self.cx, from, remembered);
        self.extents.on_passed_on(&self.cx, others);
        if ballot < self.acceptor.promised() && !mutated(Mutant::HeartbeatAlwaysAnswered) {
            // D1: an acceptor that has promised a higher ballot must not confirm the round. L6: the rejection deposes
            // the old leader.
            return self.reject(from, ballot);
        }
        self.election.note_health(ballot, healthy);
        self.follow(from, ballot);
        self.election.hear_horizon(ballot, horizon);
        self.note_commit(ballot, chosen);
        self.trimming
            .note_everywhere(&mut self.cx, &self.reconfiguration, everywhere);
        self.note_oldest(oldest);
        self.leases.note_pulse(&self.cx, &pulse, chosen.max(horizon));
        self.leader_clock.note_pulse(&mut self.cx, ballot, &pulse);
        // E3: a leader without a quorum gets no lease, so that it cannot delay the election of another.
        let granted = (healthy || mutated(Mutant::AilingFollowed))
            && self.leader_clock.keeps_time(&self.cx)
            && self.leases.grant(&self.cx, ballot, round, pulse.lease);
        let echo = self.echo(pulse.sent, granted);
        let (chosen, flushed, extent) = (self.cx.log.chosen(), self.cx.spare(), self.extents.own());
        self.cx.send(
            from,
            Message::HeartbeatAck(message::HeartbeatAck {
                ballot,
                round,
                chosen,
                flushed,
                extent,
                echo,
            }),
        );
    }

    pub(crate) fn on_heartbeat_ack(&mut self, from: MemberId, ack: message::HeartbeatAck) {
        self.extents.note_extent(&self.cx, from, ack.extent);
        let Some(mut reign) = self.reign().filter(|reign| reign.leading.ballot() == ack.ballot) else {
            return;
        };
        let cx = &mut *reign.cx;
        // The follower may be ahead, because this leader may know only a retired configuration, in which no node votes
        // any more (R6).
        cx.log.raise_known(ack.chosen);
        if !reign.leading.opening.is_whole() && ack.chosen > cx.log.chosen().plus(cx.configurations.alpha()) {
            // Another leader has advanced the log by more than a window. Step down, so that the members need not wait
            // while this node catches up.
            return self.hand_in();
        }
        reign.note_ack(from, &ack);
    }
}
