//! The exhaustive inputs and outputs of release 0.5, as adapters to [`effect`].

#![allow(missing_docs, reason = "each item names its documented replacement")]

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use quorum::{Configuration, NodeId};

use super::Envelope;
use crate::{
    Ballot, DiskSpace, DiskWatermark, Entry, Event, LeaderQuery, MemberId, Outcome, PeerPath, QueryOrigin, Record,
    Replica, RequestId, RiskWaivers, Slot, SnapshotId, Time, Value, WriteId, effect,
};

#[deprecated(note = "use `effect::Input`")]
#[derive(Clone, Debug)]
pub enum Input {
    Receive(Envelope),
    Propose {
        id: RequestId,
        payload: Bytes,
        deadline: Time,
    },
    Reconfigure {
        id: RequestId,
        configuration: Configuration,
        waivers: RiskWaivers,
        deadline: Time,
    },
    Read {
        id: RequestId,
        deadline: Time,
    },
    Ask {
        id: RequestId,
        question: Bytes,
        deadline: Time,
    },
    Told {
        inquirer: QueryOrigin,
        answer: Bytes,
    },
    Persisted(WriteId),
    Applied(Slot),
    Flushed(Slot),
    Loaded {
        peer: MemberId,
        from: Slot,
        values: Vec<Value>,
    },
    SnapshotRead {
        peer: MemberId,
        snapshot: SnapshotId,
        number: u64,
        last: bool,
        payload: Bytes,
    },
    SnapshotGone {
        peer: MemberId,
        snapshot: Option<SnapshotId>,
    },
    SnapshotStaged {
        snapshot: SnapshotId,
        number: u64,
    },
    SnapshotRefused {
        snapshot: SnapshotId,
    },
    Space(DiskSpace),
    Path {
        node: NodeId,
        path: PeerPath,
    },
    Broken {
        node: NodeId,
    },
    HandOver {
        id: RequestId,
        to: Option<NodeId>,
    },
    Reluctance(u32),
    OnLeave(Vec<NodeId>),
    ReadEverywhere(Option<Duration>),
    Tick,
}

impl From<Input> for effect::Input {
    fn from(from: Input) -> Self {
        match from {
            Input::Receive(value) => Self::Receive(value.into()),
            Input::Propose { id, payload, deadline } => Self::Propose { id, payload, deadline },
            Input::Reconfigure {
                id,
                configuration,
                waivers,
                deadline,
            } => Self::Reconfigure {
                id,
                configuration,
                waivers,
                deadline,
            },
            Input::Read { id, deadline } => Self::Read { id, deadline },
            Input::Ask { id, question, deadline } => Self::Query { id, question, deadline },
            Input::Told { inquirer, answer } => Self::QueryResponse { inquirer, answer },
            Input::Persisted(value) => Self::Persisted(value),
            Input::Applied(value) => Self::Applied(value),
            Input::Flushed(value) => Self::Flushed(value),
            Input::Loaded { peer, from, values } => Self::Loaded { peer, from, values },
            Input::SnapshotRead {
                peer,
                snapshot,
                number,
                last,
                payload,
            } => Self::SnapshotRead {
                peer,
                snapshot,
                number,
                last,
                payload,
            },
            Input::SnapshotGone { peer, snapshot } => Self::SnapshotGone { peer, snapshot },
            Input::SnapshotStaged { snapshot, number } => Self::SnapshotStaged { snapshot, number },
            Input::SnapshotRefused { snapshot } => Self::SnapshotRefused { snapshot },
            Input::Space(value) => Self::Space(value),
            Input::Path { node, path } => Self::Path { node, path },
            Input::Broken { node } => Self::MessagesLost { node },
            Input::HandOver { id, to } => Self::TransferLeadership { id, to },
            Input::Reluctance(value) => Self::Reluctance(value),
            Input::OnLeave(value) => Self::Maintenance(value),
            Input::ReadEverywhere(value) => Self::LocalReads(value),
            Input::Tick => Self::Tick,
        }
    }
}

#[deprecated(note = "use `effect::Output`")]
#[derive(Clone, PartialEq, Debug)]
pub enum Output {
    Write(Write),
    Send(Envelope),
    Apply(Entry),
    Answer(RequestId, Outcome),
    Question(LeaderQuery),
    Load {
        peer: MemberId,
        from: Slot,
        to: Slot,
        max_bytes: usize,
    },
    ReadSnapshot {
        peer: MemberId,
        snapshot: Option<SnapshotId>,
        from: u64,
        count: u64,
    },
    StageSnapshot {
        snapshot: SnapshotId,
        number: u64,
        last: bool,
        payload: Bytes,
    },
    InstallSnapshot {
        slot: Slot,
    },
    Condemn {
        by: MemberId,
        remembered: DiskWatermark,
        held: DiskWatermark,
    },
    Trim(Slot),
    Event(Event),
}

impl From<effect::Output> for Output {
    fn from(from: effect::Output) -> Self {
        match from {
            effect::Output::Write(value) => Self::Write(value.into()),
            effect::Output::Send(value) => Self::Send(value.into()),
            effect::Output::Apply(value) => Self::Apply(value),
            effect::Output::Answer(id, outcome) => Self::Answer(id, outcome),
            effect::Output::Question(value) => Self::Question(value),
            effect::Output::Load {
                peer,
                from,
                to,
                max_bytes,
            } => Self::Load {
                peer,
                from,
                to,
                max_bytes,
            },
            effect::Output::ReadSnapshot {
                peer,
                snapshot,
                from,
                count,
            } => Self::ReadSnapshot {
                peer,
                snapshot,
                from,
                count,
            },
            effect::Output::StageSnapshot {
                snapshot,
                number,
                last,
                payload,
            } => Self::StageSnapshot {
                snapshot,
                number,
                last,
                payload,
            },
            effect::Output::InstallSnapshot { slot } => Self::InstallSnapshot { slot },
            effect::Output::Condemn { by, remembered, held } => Self::Condemn { by, remembered, held },
            effect::Output::Trim(value) => Self::Trim(value),
            effect::Output::Event(value) => Self::Event(value),
        }
    }
}

#[deprecated(note = "use `effect::Write`")]
#[derive(Clone, PartialEq, Debug)]
pub struct Write {
    pub id: WriteId,
    pub records: Vec<Record>,
    pub then: Vec<Envelope>,
}

impl Write {
    #[must_use]
    pub fn size(&self) -> usize {
        effect::Write::from(self.clone()).size()
    }
}

impl From<Write> for effect::Write {
    fn from(from: Write) -> Self {
        Self {
            id: from.id,
            records: from.records,
            then: from.then.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<effect::Write> for Write {
    fn from(from: effect::Write) -> Self {
        Self {
            id: from.id,
            records: from.records,
            then: from.then.into_iter().map(Into::into).collect(),
        }
    }
}

impl Replica {
    #[deprecated(note = "use `handle_input`")]
    pub fn step(&mut self, now: Time, input: Input) {
        self.handle_input(now, input.into());
    }

    #[deprecated(note = "use `poll_output`")]
    pub fn next_output(&mut self) -> Option<Output> {
        self.poll_output().map(Output::from)
    }

    #[deprecated(note = "pass `effect::Input::PauseValues` to `handle_input`")]
    pub fn pause_values(&mut self, is_paused: bool) {
        self.handle_input(self.cx.now, effect::Input::PauseValues(is_paused));
    }

    #[deprecated(note = "pass `effect::Input::Cancel` to `handle_input`")]
    pub fn cancel(&mut self, now: Time, requests: &[RequestId]) {
        self.handle_input(now, effect::Input::Cancel(requests.to_vec()));
    }

    #[deprecated(note = "pass `effect::Input::ClockDifference` to `handle_input`")]
    pub fn assume_clock_difference(&mut self, parts: i64) {
        self.handle_input(self.cx.now, effect::Input::ClockDifference(parts));
    }

    #[deprecated(note = "pass `effect::Input::PortClosed` to `handle_input`")]
    pub fn on_port_closed(&mut self, now: Time, node: NodeId) {
        self.handle_input(
            now,
            effect::Input::PortClosed {
                node,
                min_reluctance: 0,
            },
        );
    }

    #[deprecated(note = "pass `effect::Input::PortClosed` to `handle_input`")]
    pub fn on_port_closed_with(&mut self, now: Time, node: NodeId, min_reluctance: u32) {
        self.handle_input(now, effect::Input::PortClosed { node, min_reluctance });
    }

    #[deprecated(note = "pass `effect::Input::PathDown` to `handle_input`")]
    pub fn on_path_down(&mut self, now: Time, node: NodeId) {
        self.handle_input(now, effect::Input::PathDown(node));
    }

    #[deprecated(note = "pass `effect::Input::LoggedTerm` to `handle_input`")]
    pub fn on_logged_term(&mut self, now: Time, term: Ballot) {
        self.handle_input(now, effect::Input::LoggedTerm(term));
    }

    #[deprecated(note = "pass `effect::Input::EarlierLease` to `handle_input`")]
    pub fn assume_earlier_lease(&mut self, duration: Duration) {
        self.handle_input(self.cx.now, effect::Input::EarlierLease(duration));
    }

    #[deprecated(note = "pass `effect::Input::LeaveOldWindowOpen` to `handle_input`")]
    pub fn leave_old_window_open(&mut self) {
        self.handle_input(self.cx.now, effect::Input::LeaveOldWindowOpen);
    }

    #[deprecated(note = "pass `effect::Input::PostponeSnapshot` to `handle_input`")]
    pub fn postpone_snapshot(&mut self, snapshot: SnapshotId) {
        self.handle_input(self.cx.now, effect::Input::PostponeSnapshot(snapshot));
    }

    #[deprecated(note = "pass `effect::Input::LogSizes` to `handle_input`")]
    pub fn restore_log_sizes(&mut self, runs: impl IntoIterator<Item = (Slot, u64)>) {
        self.handle_input(self.cx.now, effect::Input::LogSizes(Vec::from_iter(runs)));
    }

    #[deprecated(note = "pass `effect::Input::LimitPeerRetention` to `handle_input`")]
    pub fn limit_peer_retention(&mut self, max_bytes: Option<u64>) {
        self.handle_input(self.cx.now, effect::Input::LimitPeerRetention(max_bytes));
    }

    #[deprecated(note = "pass `effect::Input::RetainLogAfter` to `handle_input`")]
    pub fn retain_log_after(&mut self, slot: Option<Slot>) {
        self.handle_input(self.cx.now, effect::Input::RetainLogAfter(slot));
    }
}
