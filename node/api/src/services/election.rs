//! `v3electionpb.Election`: etcd's elections.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use engine::shares::RequestCost;
use futures_util::stream::{Stream, StreamExt, try_unfold};
use proto::v3electionpb::election_server::Election;
use proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ProclaimResponse,
    ResignRequest, ResignResponse,
};
use storage::machine::{Op, Put, Revision, Txn};
use tonic::{Request, Response, Status};

use super::convert::key_value;
use super::lock_queue::{Leaving, came_to_be};
use super::open_stream::needs_leader;
use crate::Api;

type Leaders = Pin<Box<dyn Stream<Item = Result<LeaderResponse, Status>> + Send>>;

#[tonic::async_trait]
impl Election for Api {
    async fn campaign(&self, request: Request<CampaignRequest>) -> Result<Response<CampaignResponse>, Status> {
        let (deadline, CampaignRequest { name, lease, value }) = self.admit(request)?;
        let place = self.enqueue(&name, lease, value.clone(), deadline).await?;
        let leader = LeaderKey {
            name,
            key: place.key.clone(),
            rev: place.revision,
            lease: place.lease,
        };
        // If the client is already a candidate, update its value.
        if place.found.as_ref().is_some_and(|found| found.value != value) {
            self.say(&leader, value, deadline).await?;
        }
        let leaving = Leaving::new(self, &place, deadline);
        let Some(revision) = self.comes_first(&place).await? else {
            return Err(Status::unknown("election: session is expired"));
        };
        leaving.stay();
        Ok(Response::new(CampaignResponse {
            header: Some(self.header(revision)),
            leader: Some(leader),
        }))
    }

    async fn proclaim(&self, request: Request<ProclaimRequest>) -> Result<Response<ProclaimResponse>, Status> {
        let (deadline, ProclaimRequest { leader, value }) = self.admit(request)?;
        let leader = named(leader)?;
        let revision = self.say(&leader, value, deadline).await?;
        Ok(Response::new(ProclaimResponse {
            header: Some(self.header(revision)),
        }))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        let (deadline, LeaderRequest { name }) = self.admit(request)?;
        self.barrier(deadline).await?;
        let (leader, revision) = self.first_in_queue(&name).await?;
        self.may_tell()?;
        let leader = leader.ok_or_else(|| Status::unknown("election: no leader"))?;
        Ok(Response::new(LeaderResponse {
            header: Some(self.header(revision)),
            kv: Some(key_value(leader)),
        }))
    }

    type ObserveStream = Leaders;

    async fn observe(&self, request: Request<LeaderRequest>) -> Result<Response<Leaders>, Status> {
        let mut auth = self.standing_in_queue(&request, &request.get_ref().name);
        let needs_leader = needs_leader(request.metadata());
        let (deadline, LeaderRequest { name }) = self.admit(request)?;
        self.barrier(deadline).await?;
        self.may_tell()?;
        // The key and modification revision of the last leader that was sent.
        let last_sent: Option<(Bytes, i64)> = None;
        let leaders = try_unfold((self.clone(), name, last_sent), |(api, name, last_sent)| async move {
            loop {
                let (leader, revision) = api.first_in_queue(&name).await?;
                let Some(leader) = leader.filter(|leader| last_sent != Some((leader.key.clone(), leader.mod_revision)))
                else {
                    api.queue_changed(&name, revision).await?;
                    continue;
                };
                let last_sent = Some((leader.key.clone(), leader.mod_revision));
                let response = LeaderResponse {
                    header: Some(api.header(revision)),
                    kv: Some(key_value(leader)),
                };
                return Ok(Some((response, (api, name, last_sent))));
            }
        });
        let leaders = leaders.map(move |leader| auth.holds().and(leader));
        Ok(Response::new(self.until_closed(leaders, needs_leader)))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Result<Response<ResignResponse>, Status> {
        let (deadline, ResignRequest { leader }) = self.admit(request)?;
        let LeaderKey { key, rev, .. } = named(leader)?;
        let revision = self.leave(key, rev, deadline).await?;
        Ok(Response::new(ResignResponse {
            header: Some(self.header(revision)),
        }))
    }
}

fn named(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))
}

impl Api {
    /// Updates a candidate's value, if its key still exists.
    async fn say(&self, leader: &LeaderKey, value: Bytes, deadline: Duration) -> Result<Revision, Status> {
        let turn = self.turn(RequestCost::Write(leader.key.len() + value.len()), deadline).await?;
        let put = Put {
            key: leader.key.clone(),
            value,
            lease: leader.lease,
            // If the request names no lease, the key keeps its current lease, so that it is still deleted when its
            // client dies.
            ignore_lease: leader.lease == 0,
            ..Put::default()
        };
        let txn = Txn {
            compare: vec![came_to_be(&leader.key, leader.rev)],
            success: vec![Op::Put(put)],
            failure: vec![],
        };
        let (revision, reply) = self.propose_plain(txn, turn.remaining).await?;
        if reply.succeeded {
            Ok(revision)
        } else {
            Err(Status::unknown("election: not leader"))
        }
    }
}
