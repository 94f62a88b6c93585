//! `etcdserverpb.Maintenance`.

use std::pin::Pin;
use std::time::{Duration, Instant};

use archive::Encoder;
use base::worker::yield_to_others;
use bytes::Bytes;
use engine::requests::Stayed;
use futures_util::stream::{Stream, StreamExt, iter};
use paxos::{ClusterId, Stays};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::maintenance_server::Maintenance;
use proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse, HashKvRequest,
    HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest,
    SnapshotResponse, StatusRequest, StatusResponse,
};
use quorum::{Epoch, NodeId};
use status::NodeStatus;
use storage::machine::{Alarm, AlarmChange, Hash, Revision};
use storage::snapshot::Origin;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::backup::wants_own;
use crate::error::{of_stayed, of_unread};
use crate::reads::reading::{aside, until};
use crate::{Api, ETCD_VERSION};

/// Maximum size of a snapshot's message, below the limits of clients.
pub(crate) const BLOB: usize = 512 << 10;

/// Messages of a snapshot that are read ahead of the client.
const QUEUE: usize = 4;

type SnapshotStream = Pin<Box<dyn Stream<Item = Result<SnapshotResponse, Status>> + Send>>;

#[tonic::async_trait]
impl Maintenance for Api {
    /// The member's own view; it needs no quorum.
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let status = Api::status(self);
        let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        let mut errors = status.errors();
        // As etcd prints them, with the space at the end.
        let raised = self.inner.store.alarms();
        for (alarm, member) in &raised.0 {
            let alarm = told(*alarm, *member).alarm().as_str_name();
            let error = format!("memberID:{member} alarm:{alarm} ");
            // The alarm of a full disk may be in the list already.
            if !errors.contains(&error) {
                errors.push(error);
            }
        }
        Ok(Response::new(StatusResponse {
            header: Some(self.header(self.inner.store.revision())),
            version: ETCD_VERSION.to_owned(),
            db_size: signed(status.store_bytes),
            leader: status.leader.unwrap_or(0),
            raft_index: status.chosen,
            raft_term: status.ballot_round,
            raft_applied_index: status.applied,
            errors,
            db_size_in_use: signed(status.store_live_bytes),
            is_learner: status.member(status.node).is_some_and(|member| !member.voter),
            storage_version: String::new(),
            db_size_quota: signed(status.store_quota_bytes),
        }))
    }

    /// Alarms that clients have raised are the same at every member. Each member also lists the alarm of its own disk, which ends
    /// automatically once there is room, so disarming it has no effect.
    async fn alarm(&self, request: Request<AlarmRequest>) -> Result<Response<AlarmResponse>, Status> {
        let (
            deadline,
            AlarmRequest {
                action,
                member_id,
                alarm,
            },
        ) = self.admit(request)?;
        let action = AlarmAction::try_from(action)
            .map_err(|_| Status::invalid_argument("synod: the alarm action must be GET, ACTIVATE or DEACTIVATE"))?;
        let kind = AlarmType::try_from(alarm)
            .map_err(|_| Status::invalid_argument("synod: the alarm must be NONE, NOSPACE or CORRUPT"))?;
        if Api::status(self).leader.is_some() {
            // Alarms are returned even if newer ones may exist.
            let _ = self.barrier(deadline).await;
        }
        let changed = match (action, meant(kind)) {
            (AlarmAction::Get, _) => self.alarms_of(kind),
            // Nothing changes.
            (_, None) => Vec::new(),
            (action, Some(alarm)) => {
                let change = AlarmChange {
                    raise: action == AlarmAction::Activate,
                    alarm,
                    member: member_id,
                };
                // The answer includes a raised alarm even if it was raised before.
                let changed = self.change_alarm(change, deadline).await?;
                let told = (changed || change.raise).then(|| told(alarm, member_id));
                told.into_iter().collect()
            }
        };
        Ok(Response::new(AlarmResponse {
            header: Some(self.header(self.inner.store.revision())),
            alarms: changed,
        }))
    }

    /// Releases the disk space of removed data now instead of gradually. The node serves requests meanwhile.
    async fn defragment(&self, _: Request<DefragmentRequest>) -> Result<Response<DefragmentResponse>, Status> {
        self.has_room_to_rewrite()?;
        let store = self.inner.store.clone();
        let reclaimed = aside(move || store.reclaim()).await?;
        reclaimed.map_err(|unread| of_unread(unread, &Api::status(self)))?;
        // etcd's answer carries no header.
        Ok(Response::new(DefragmentResponse { header: None }))
    }

    /// A hash over this member's present content; equal for members that have applied the same slots.
    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let until = until(request.metadata());
        let (deadline, HashRequest {}) = self.admit(request)?;
        self.hear_of_users(deadline).await?;
        let hash = self.hash_at(0, until).await?;
        Ok(Response::new(HashResponse {
            header: Some(self.header(hash.now)),
            hash: hash.hash,
        }))
    }

    /// A hash over this member's content up to a revision; equal for members with the same compacted revision.
    async fn hash_kv(&self, request: Request<HashKvRequest>) -> Result<Response<HashKvResponse>, Status> {
        let until = until(request.metadata());
        let (deadline, HashKvRequest { revision }) = self.admit(request)?;
        self.hear_of_users(deadline).await?;
        let hash = self.hash_at(revision, until).await?;
        Ok(Response::new(HashKvResponse {
            header: Some(self.header(hash.now)),
            hash: hash.hash,
            compact_revision: hash.compacted,
            hash_revision: hash.revision.0,
        }))
    }

    type SnapshotStream = SnapshotStream;

    /// This member's state at one moment, with a checksum at its end: an etcd backup (`backup`), or, if the request asks for it, a
    /// snapshot of Synod (`archive`).
    async fn snapshot(&self, request: Request<SnapshotRequest>) -> Result<Response<SnapshotStream>, Status> {
        let mut standing = self.standing_of_root(&request);
        let own = wants_own(request.metadata());
        let (deadline, SnapshotRequest {}) = self.admit(request)?;
        self.state_is_whole()?;
        self.hear_of_users(deadline).await?;
        self.confirm_backup(deadline).await?;
        let mut receiver = self.stream_state(own)?;
        // After the first piece, the state of the snapshot is fixed, so rights that are checked now are not older.
        let first = receiver.recv().await.transpose()?;
        self.check_logged_in()?;
        let pieces = iter(first.map(Ok)).chain(ReceiverStream::new(receiver));
        let pieces = pieces.map(move |piece| standing.holds().and(piece));
        Ok(Response::new(pieces.boxed()))
    }

    /// Moves leadership to another member; only the leader can do that. Unlike in etcd, a target of 0 means the best member.
    async fn move_leader(&self, request: Request<MoveLeaderRequest>) -> Result<Response<MoveLeaderResponse>, Status> {
        let (deadline, MoveLeaderRequest { target_id: target }) = self.admit(request)?;
        let to = (target != 0).then_some(NodeId(target));
        self.hear_of_users(deadline).await?;
        match self.inner.requests.hand_over(to, deadline).await {
            Ok(_) => Ok(Response::new(MoveLeaderResponse {
                header: Some(self.header(self.inner.store.revision())),
            })),
            // etcd's answer, by which clients recognise that leadership did not move.
            Err(Stayed::Refused(Stays::AlreadyLeads)) => Ok(Response::new(MoveLeaderResponse::default())),
            Err(stayed) => Err(of_stayed(stayed)),
        }
    }
}

/// The origin in this member's snapshots.
pub(crate) fn origin(status: &NodeStatus) -> Origin {
    Origin {
        cluster: status.cluster.clone(),
        cluster_id: ClusterId(status.cluster_id),
        epoch: Epoch(status.epoch),
    }
}

/// The state machine's type for an alarm.
fn meant(kind: AlarmType) -> Option<Alarm> {
    match kind {
        AlarmType::None => None,
        AlarmType::Nospace => Some(Alarm::NoSpace),
        AlarmType::Corrupt => Some(Alarm::Corrupt),
    }
}

fn told(alarm: Alarm, member_id: u64) -> AlarmMember {
    let alarm = match alarm {
        Alarm::NoSpace => AlarmType::Nospace,
        Alarm::Corrupt => AlarmType::Corrupt,
    };
    AlarmMember {
        member_id,
        alarm: alarm.into(),
    }
}

impl Api {
    /// The raised alarms of a type, or all of them.
    pub(crate) fn alarms_of(&self, kind: AlarmType) -> Vec<AlarmMember> {
        let status = Api::status(self);
        let mut alarms = self.inner.store.alarms().0.clone();
        if !status.disk.enough {
            alarms.insert((Alarm::NoSpace, status.node));
        }
        let wanted = |alarm: &Alarm| meant(kind).is_none_or(|kind| kind == *alarm);
        let wanted = alarms.into_iter().filter(|(alarm, _)| wanted(alarm));
        wanted.map(|(alarm, member)| told(alarm, member)).collect()
    }

    /// Whether that changed anything.
    async fn change_alarm(&self, change: AlarmChange, deadline: Duration) -> Result<bool, Status> {
        let AlarmChange { raise, alarm, member } = change;
        if !raise && !self.inner.store.alarms().0.contains(&(alarm, member)) {
            // Without a change nothing goes through the log, where builds without alarms would stop at the command.
            return Ok(false);
        }
        self.all_know("alarms")?;
        let (_, changed) = self.propose_plain(change, deadline).await?;
        Ok(changed)
    }

    /// Starts a thread that sends the present state: in Synod's `own` format, or as an etcd backup.
    pub(crate) fn stream_state(&self, own: bool) -> Result<mpsc::Receiver<Result<SnapshotResponse, Status>>, Status> {
        let permits = if own {
            &self.inner.snapshots
        } else {
            &self.inner.backups
        };
        let permit = permits.clone().try_acquire_owned();
        let permit = permit.map_err(|_| Status::resource_exhausted("etcdserver: too many requests"))?;
        let (sender, receiver) = mpsc::channel(QUEUE);
        let api = self.clone();
        let work = move || {
            if own {
                api.stream_snapshot(&sender);
            } else {
                yield_to_others();
                api.stream_backup(&sender);
            }
            drop(permit);
        };
        let thread = std::thread::Builder::new().name("backup".to_owned()).spawn(work);
        thread.map_err(|error| Status::unavailable(format!("synod: no thread can be started: {error}")))?;
        Ok(receiver)
    }

    /// Reads, frames and sends; it waits for a slow client, and ends if the client is gone.
    fn stream_snapshot(&self, sender: &mpsc::Sender<Result<SnapshotResponse, Status>>) {
        let status = Api::status(self);
        let (mut encoder, mut sent, mut at) = (Encoder::default(), 0, Revision::FIRST);
        let mut send = |revision, blob: Bytes, last: bool| {
            sent += blob.len() as u64;
            let remaining = status.store_live_bytes.saturating_sub(sent).max(1);
            let response = SnapshotResponse {
                header: Some(self.header(revision)),
                remaining_bytes: if last { 0 } else { remaining },
                blob,
                version: ETCD_VERSION.to_owned(),
            };
            sender.blocking_send(Ok(response)).is_ok()
        };
        let mut wanted = true;
        let read = self.inner.store.snapshot(origin(&status), &mut |revision, piece| {
            at = revision;
            let mut bytes = encoder.piece(&piece);
            while wanted && !bytes.is_empty() {
                wanted = send(revision, bytes.split_to(bytes.len().min(BLOB)), false);
            }
            wanted
        });
        match read {
            Ok(()) if wanted => _ = send(at, encoder.finish(), true),
            Ok(()) => {}
            // The client may be gone.
            Err(unread) => _ = sender.blocking_send(Err(of_unread(unread, &status))),
        }
    }

    async fn hash_at(&self, revision: i64, until: Option<Instant>) -> Result<Hash, Status> {
        self.state_is_whole()?;
        self.read_much(until, move |store, wanted| store.hash(revision, wanted))
            .await
    }
}
