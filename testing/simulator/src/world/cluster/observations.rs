//! Observes a run: tracks the leader so that faults can target it, and counts coverage points.

use paxos::wire::Message;
use paxos::{Ballot, Event as ReplicaEvent, message};

use crate::node_index::NodeIndex;
use crate::verification::coverage::CoveragePoint;

use super::Cluster;

impl Cluster {
    /// Counts the coverage point that a sent message hits, if any.
    pub(super) fn count_message(&mut self, message: &Message) {
        let seen = match message {
            Message::Promise(message::Promise { to: Some(_), .. }) => CoveragePoint::PagedPromise,
            Message::Promise(message::Promise { from, chosen, .. }) if chosen >= from => CoveragePoint::AheadPromise,
            Message::Reject(_) => CoveragePoint::Refused,
            Message::Decided(_) => CoveragePoint::Decided,
            Message::Chosen(message::Chosen { values, .. }) if !values.is_empty() => CoveragePoint::CaughtUp,
            _ => return,
        };
        self.tally.coverage.hit(seen);
    }

    /// Handles an event that a replica reports: tracks the replica's role, and counts the coverage point that the event
    /// hits.
    pub(super) fn on_replica_event(&mut self, host: NodeIndex, note: &ReplicaEvent) {
        if self.spec.is_some() {
            let chosen = self.process(host).map(|process| process.replica.status().chosen);
            self.for_spec(|spec| spec.on_event(host, note, chosen.unwrap_or_default()));
        }
        let duel = matches!(note, ReplicaEvent::Preparing(_))
            && self
                .nodes
                .iter()
                .any(|node| node.process.as_ref().is_some_and(|process| process.prepares));
        if let ReplicaEvent::ConfigurationRetired { epoch, left } = note {
            self.oracle.on_retired(*epoch);
            self.shut_down_removed(left);
        }
        if let ReplicaEvent::Preparing(_) = note {
            self.filters.on_campaign();
        }
        if let ReplicaEvent::ChangeChosen { .. } = note {
            self.start_added();
        }
        let Some(process) = self.process(host) else { return };
        let seen = match note {
            ReplicaEvent::LeftOut { .. } => {
                (process.prepares, process.leads) = (false, None);
                Some(CoveragePoint::LeftOut)
            }
            ReplicaEvent::ConfigurationRetired { .. } => Some(CoveragePoint::Retired),
            ReplicaEvent::ConfigurationOpened { .. } => Some(CoveragePoint::OpenedLater),
            ReplicaEvent::MayStop { .. } => Some(CoveragePoint::MayStop),
            ReplicaEvent::Preparing(_) => {
                process.prepares = true;
                duel.then_some(CoveragePoint::Duel)
            }
            ReplicaEvent::Leading(ballot) => {
                (process.prepares, process.leads) = (false, Some(*ballot));
                Some(CoveragePoint::Elected)
            }
            ReplicaEvent::Stalled { .. } => {
                (process.prepares, process.leads) = (false, None);
                Some(CoveragePoint::Stalled)
            }
            ReplicaEvent::SteppedDown { .. } => {
                (process.prepares, process.leads) = (false, None::<Ballot>);
                Some(CoveragePoint::SteppedDown)
            }
            ReplicaEvent::Following(_) | ReplicaEvent::Overtaken { .. } => {
                (process.prepares, process.leads) = (false, None);
                None
            }
            ReplicaEvent::QuorumLost => Some(CoveragePoint::QuorumLost),
            ReplicaEvent::QuorumRegained => Some(CoveragePoint::QuorumRegained),
            ReplicaEvent::OutOfReach { .. } => Some(CoveragePoint::OutOfReach),
            ReplicaEvent::Misaddressed(_) => Some(CoveragePoint::Misaddressed),
            note => return self.count_lease_event(note),
        };
        if let Some(seen) = seen {
            self.tally.coverage.hit(seen);
        }
    }
}
