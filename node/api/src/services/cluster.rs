//! `etcdserverpb.Cluster`.
//!
//! etcd adds a member only by its peer URL. Here a member also has a region, because quorums are made of them, so the URL carries
//! it: `http://10.2.0.3:7400?region=eu-west-1&zone=eu-west-1b&name=eu-3` (peers speak QUIC, but etcdctl knows no such scheme). If all
//! members are in one region, that is the default.
//!
//! Changes that put acknowledged writes at risk are refused here, because etcd's API has no field to accept the risk; `synod member` and
//! `synod quorum apply` have options for it. Changes that depend on members that are not running are refused for every client
//! ([`Requests::reconfigure`](engine::requests::Requests)).
//!
//! Clients recognise etcd's errors by their exact texts. So a refusal that etcd has too keeps its text, and the log has the next step; every other
//! refusal names it.

use std::collections::BTreeSet;
use std::time::Duration;

use client::survey::region::newly_decisive;
use engine::requests::Failure;
use paxos::{Objection, Refusal, Waivers};
use proto::etcdserverpb::cluster_server::Cluster;
use proto::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse,
};
use quorum::{Configuration, Epoch, Incarnation, NodeId, Proposal, Role};
use settings::spelling::trimmed;
use status::{Abstention, MemberStatus, NodeStatus};
use storage::machine::Revision;
use tonic::{Request, Response, Status};
use tracing::warn;

use super::client_url::Way;
use crate::Api;
use crate::error::of_failure;

#[tonic::async_trait]
impl Cluster for Api {
    async fn member_list(&self, request: Request<MemberListRequest>) -> Result<Response<MemberListResponse>, Status> {
        let way = self.way(&request);
        let (deadline, request) = self.admit(request)?;
        if request.linearizable {
            self.barrier(deadline).await?;
        }
        let members = self.members(&self.newest()?, way);
        // etcd's membership answers carry no revision.
        let header = Some(self.header(Revision(0)));
        Ok(Response::new(MemberListResponse { header, members }))
    }

    async fn member_add(&self, request: Request<MemberAddRequest>) -> Result<Response<MemberAddResponse>, Status> {
        let way = self.way(&request);
        let (deadline, request) = self.admit(request)?;
        let peer = Peer::parse(&request.peer_ur_ls)?;
        let (changed, node) = self
            .change(deadline, ChangeKind::Add, |proposal| {
                let taken = |address: &str| proposal.members.iter().any(|member| member.address == address);
                if taken(&peer.address) {
                    return Err(Status::failed_precondition("etcdserver: Peer URLs already exists"));
                }
                let used = |node| proposal.members.iter().any(|member| member.node == node);
                let node = (1..).map(NodeId).find(|node| !used(*node)).unwrap_or(NodeId(u64::MAX));
                let life = Incarnation(proposal.epoch.0);
                let role = if request.is_learner { Role::Learner } else { Role::Voter };
                let member = peer.member(node, life, role, &proposal.members)?;
                proposal.members.push(member);
                Ok(node)
            })
            .await?;
        let members = self.members(&changed, way);
        let member = members.iter().find(|member| member.id == node.0).cloned();
        Ok(Response::new(MemberAddResponse {
            header: Some(self.header(Revision(0))),
            member,
            members,
        }))
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        let way = self.way(&request);
        let (deadline, request) = self.admit(request)?;
        let (changed, ()) = self
            .change(deadline, ChangeKind::Other, |proposal| {
                find(proposal, request.id)?;
                proposal.members.retain(|member| member.node.0 != request.id);
                Ok(())
            })
            .await?;
        Ok(Response::new(MemberRemoveResponse {
            header: Some(self.header(Revision(0))),
            members: self.members(&changed, way),
        }))
    }

    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        let way = self.way(&request);
        let (deadline, request) = self.admit(request)?;
        let peer = Peer::parse(&request.peer_ur_ls)?;
        let (changed, ()) = self
            .change(deadline, ChangeKind::Other, |proposal| {
                let member = find(proposal, request.id)?;
                member.address.clone_from(&peer.address);
                for (value, new) in [
                    (&mut member.region, &peer.region),
                    (&mut member.zone, &peer.zone),
                    (&mut member.name, &peer.name),
                ] {
                    if let Some(new) = new {
                        value.clone_from(new);
                    }
                }
                Ok(())
            })
            .await?;
        Ok(Response::new(MemberUpdateResponse {
            header: Some(self.header(Revision(0))),
            members: self.members(&changed, way),
        }))
    }

    async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        let way = self.way(&request);
        let (deadline, request) = self.admit(request)?;
        let (changed, ()) = self
            .change(deadline, ChangeKind::Promote, |proposal| {
                let member = find(proposal, request.id)?;
                if member.role != Role::Learner {
                    return Err(Status::failed_precondition(
                        "etcdserver: can only promote a learner member",
                    ));
                }
                member.role = Role::Voter;
                Ok(())
            })
            .await?;
        Ok(Response::new(MemberPromoteResponse {
            header: Some(self.header(Revision(0))),
            members: self.members(&changed, way),
        }))
    }
}

impl Api {
    fn members(&self, configuration: &Configuration, way: Way) -> Vec<Member> {
        let status = self.status();
        let shown = |known: &quorum::Member| Member {
            id: known.node.0,
            name: if has_started(known, &status) {
                known.name.clone()
            } else {
                String::new()
            },
            // Peers speak QUIC; the scheme keeps etcd's tools from dialling it.
            peer_ur_ls: vec![format!("quic://{}", known.address)],
            client_ur_ls: self
                .client_url(known, configuration, &status, &way)
                .into_iter()
                .collect(),
            is_learner: known.role == Role::Learner,
        };
        configuration.members().iter().map(shown).collect()
    }

    /// The newest configuration that this node knows.
    fn newest(&self) -> Result<Configuration, Status> {
        let status = self.status();
        let newest = status
            .newest()
            .ok_or_else(|| Status::unavailable("etcdserver: no leader"))?;
        Configuration::new(newest.configuration.clone()).map_err(|faults| Status::internal(faults.to_string()))
    }

    /// Changes the newest configuration; returns the new one.
    async fn change<T>(
        &self,
        deadline: Duration,
        wish: ChangeKind,
        change: impl FnOnce(&mut Proposal) -> Result<T, Status>,
    ) -> Result<(Configuration, T), Status> {
        // So that the configuration is the newest acknowledged one.
        self.barrier(deadline).await?;
        self.is_still_allowed()?;
        let newest = self.newest()?;
        let mut proposal = newest.proposal().clone();
        proposal.epoch = Epoch(proposal.epoch.0 + 1);
        let told = change(&mut proposal)?;
        let configuration = Configuration::new(proposal).map_err(|faults| {
            Status::failed_precondition(format!(
                "synod: the members and the quorum system would not be valid: {faults}. Correct the request, or change both together: synod quorum \
                 apply FILE"
            ))
        })?;
        if let Some(risk) = newly_decisive(&newest, &configuration) {
            return Err(Status::failed_precondition(format!(
                "synod: {risk}; if that is accepted, use `synod member` or `synod quorum apply` with --accept-risk one-region"
            )));
        }
        let asked = self
            .inner
            .requests
            .reconfigure(configuration.clone(), Waivers::NONE, deadline);
        match asked.await {
            Ok(_) => Ok((configuration, told)),
            Err(failure) => Err(refusal(failure, wish, &self.status())),
        }
    }
}

/// The kinds of changes that are refused in different words.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum ChangeKind {
    Add,
    Promote,
    Other,
}

/// etcd's error if it has one for the case, otherwise the reason and the next step.
fn refusal(failure: Failure, wish: ChangeKind, status: &NodeStatus) -> Status {
    let advised = failure.advised(status);
    warn!(reason = %advised, "a client's change of the members has failed");
    let own = format!("synod: {advised}");
    let unready = || match wish {
        ChangeKind::Promote => {
            Status::failed_precondition("etcdserver: can only promote a learner member which is in sync with leader")
        }
        ChangeKind::Add | ChangeKind::Other => Status::unavailable("etcdserver: unhealthy cluster"),
    };
    // Clients repeat the call after etcd's errors, which does not help here.
    let lasts = |node: NodeId| {
        let reason = status.abstention(node.0);
        matches!(
            reason,
            Some(Abstention::DiskFull | Abstention::DiskHangs | Abstention::Replaced)
        )
    };
    let all_vote = status
        .members
        .iter()
        .all(|member| !member.voter || status.votes(member.node));
    match failure {
        Failure::Unready(node) if lasts(node) => Status::failed_precondition(own),
        Failure::Unready(_) => unready(),
        Failure::Refused(Refusal::Change(objection)) => match objection {
            Objection::Behind { .. } if wish == ChangeKind::Add && all_vote => Status::failed_precondition(
                "synod: every write would wait for the new voter, which has not started. Add it with --learner, write its join document \
                 (synod member join NAME), start it, and then promote it",
            ),
            Objection::Behind { .. } => unready(),
            Objection::Pending { .. } | Objection::Unsettled { .. } => Status::unavailable(own),
            _ => Status::failed_precondition(own),
        },
        failure => of_failure(failure, status),
    }
}

/// In etcd a member has no name until it has started, and etcdctl recognises unstarted members by that. Here an unstarted member is
/// a learner from which this node has never received anything.
fn has_started(member: &quorum::Member, status: &NodeStatus) -> bool {
    let founder = |genesis: &Proposal| genesis.members.iter().any(|founder| founder.node == member.node);
    let heard = |seen: &MemberStatus| seen.connected || seen.round_trip_ms.is_some();
    member.role != Role::Learner
        || status.genesis.as_ref().is_some_and(founder)
        || status.member(member.node.0).is_some_and(heard)
}

fn find(proposal: &mut Proposal, id: u64) -> Result<&mut quorum::Member, Status> {
    let mut members = proposal.members.iter_mut();
    members
        .find(|member| member.node.0 == id)
        .ok_or_else(|| Status::not_found("etcdserver: member not found"))
}

/// A node as its peer URL describes it.
#[derive(Debug, PartialEq)]
struct Peer {
    address: String,
    region: Option<String>,
    zone: Option<String>,
    name: Option<String>,
}

impl Peer {
    fn parse(urls: &[String]) -> Result<Peer, Status> {
        let [url] = urls else {
            return Err(Status::invalid_argument(
                "synod: a member has one peer URL: write only one, as in http://HOST:PORT?region=REGION",
            ));
        };
        let wrong = |what: &str| {
            Status::invalid_argument(format!(
                "synod: the peer URL \"{}\" {what}; write for example http://10.2.0.3:7400?region=eu-west-1&zone=eu-west-1b&name=eu-3",
                url.escape_debug()
            ))
        };
        let rest = url.split_once("://").map_or(url.as_str(), |(_, rest)| rest);
        let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
        let mut peer = Peer {
            address: trimmed(address).trim_end_matches('/').to_owned(),
            region: None,
            zone: None,
            name: None,
        };
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = pair
                .split_once('=')
                .ok_or_else(|| wrong("has a word without a value"))?;
            let place = match key {
                "region" => &mut peer.region,
                "zone" => &mut peer.zone,
                "name" => &mut peer.name,
                _ => return Err(wrong("has a parameter other than region, zone and name")),
            };
            *place = Some(trimmed(value).to_owned());
        }
        Ok(peer)
    }

    /// The new member beside the `present` ones.
    fn member(
        &self,
        node: NodeId,
        incarnation: Incarnation,
        role: Role,
        present: &[quorum::Member],
    ) -> Result<quorum::Member, Status> {
        let regions: BTreeSet<&str> = present.iter().map(|member| member.region.as_str()).collect();
        let region = match (&self.region, &Vec::from_iter(regions)[..]) {
            (Some(named), _) => named.clone(),
            (None, [only]) => (*only).to_owned(),
            (None, several) => {
                return Err(Status::invalid_argument(format!(
                    "synod: the members are in several regions ({}), so the peer URL must name one: http://HOST:PORT?region=REGION",
                    several.join(", ")
                )));
            }
        };
        Ok(quorum::Member {
            node,
            incarnation,
            name: self.name.clone().unwrap_or_else(|| format!("node-{node}")),
            zone: self.zone.clone().unwrap_or_else(|| region.clone()),
            region,
            address: self.address.clone(),
            client_url: String::new(),
            role,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Result<Peer, Status> {
        Peer::parse(&[url.to_owned()])
    }

    #[test]
    fn a_newcomer_has_no_name_until_it_is_heard_of() {
        let peer = parse("http://b:7400?region=eu&name=b").expect("good");
        let newcomer = peer
            .member(NodeId(4), Incarnation(3), Role::Learner, &[])
            .expect("a region");
        let mut status = NodeStatus {
            members: vec![MemberStatus {
                node: 4,
                ..MemberStatus::default()
            }],
            ..NodeStatus::default()
        };
        assert!(!has_started(&newcomer, &status));
        status.members[0].round_trip_ms = Some(3.0);
        assert!(has_started(&newcomer, &status));
    }

    #[test]
    fn a_peer_url_says_where_a_node_stands() {
        let peer = parse("http://10.2.0.3:7400?region=eu-west-1&name=eu-3").expect("good");
        let member = peer
            .member(NodeId(6), Incarnation(3), Role::Learner, &[])
            .expect("it has a region");
        assert_eq!(
            (member.address.as_str(), member.region.as_str()),
            ("10.2.0.3:7400", "eu-west-1")
        );
        assert_eq!((member.zone.as_str(), member.name.as_str()), ("eu-west-1", "eu-3"));
        let plain = parse("http://10.2.0.3:7400").expect("as etcdctl sends it");
        let beside = |present: &[quorum::Member]| plain.member(NodeId(7), Incarnation(4), Role::Voter, present);
        let added = beside(&[member.clone(), member.clone()]).expect("one region");
        assert_eq!(added.region, "eu-west-1");
        let elsewhere = quorum::Member {
            region: "us-east-1".to_owned(),
            ..member.clone()
        };
        let refused = beside(&[member, elsewhere]).expect_err("two regions");
        assert!(refused.message().contains("must name one"), "{refused}");
        let blanks = parse("http://10.2.0.3:7400 ?region= eu-west-1 &zone=eu-west-1b\u{a0}&name= eu-3").expect("good");
        let told = [blanks.region, blanks.zone, blanks.name].map(Option::unwrap_or_default);
        assert_eq!(told, ["eu-west-1", "eu-west-1b", "eu-3"]);
        assert_eq!(blanks.address, "10.2.0.3:7400");
        for bad in ["http://h:1?colour=red", "http://h:1?region"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
        assert!(Peer::parse(&[]).is_err());
    }
}
