//! `etcdserverpb.Cluster`: lists and changes the members.
//!
//! etcd adds a member by its peer URL alone. A Synod member also needs a region, because quorums are defined over
//! regions. The region is passed in the URL: `http://10.2.0.3:7400?region=eu-west-1&zone=eu-west-1b&name=eu-3`. (Peers
//! use QUIC, but etcdctl does not accept that scheme.) If all members are in one region, that region is the default.
//!
//! Every change is assessed (M1), and etcd's API has no field for accepting a risk. As in etcd, a change may reduce the
//! number of failures that the log tolerates. Any other risk is rejected; `synod member` and `synod quorum apply` have
//! options to accept it.
//!
//! As in etcd, a node may be destroyed as soon as `MemberRemove` has succeeded, so that call waits for the keyspaces
//! (M15).
//!
//! Clients recognise etcd's errors by their exact text. An error that also exists in etcd therefore keeps etcd's text,
//! and the suggested fix is only logged. All other errors include the suggested fix.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use base::text::trimmed;
use control::assessment::{Refusal, Removal, Risk, is_complete};
use control::member_names::{check_names, placeholder_name};
use engine::requests::{AssessedChange, RequestError};
use paxos::{ChangeRejection, RejectionReason, RiskWaivers, UnknownOutcome};
use proto::etcdserverpb::cluster_server::Cluster;
use proto::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse,
};
use quorum::{Configuration, Epoch, Incarnation, NodeId, Proposal, Role};
use status::{Abstention, MemberFitError, MemberStatus, NodeStatus};
use storage::machine::Revision;
use tonic::{Code, Request, Response, Status};
use tracing::warn;

use super::client_url::ClientRoute;
use crate::Api;
use crate::error::from_failure;

#[tonic::async_trait]
impl Cluster for Api {
    async fn member_list(&self, request: Request<MemberListRequest>) -> Result<Response<MemberListResponse>, Status> {
        let route = self.client_route(&request);
        let (timeout, request) = self.admit(request)?;
        if request.linearizable {
            self.read_barrier(timeout).await?;
        }
        let members = self.members(&self.latest_configuration()?, route);
        // etcd's membership responses carry no revision.
        let header = Some(self.header(Revision(0)));
        Ok(Response::new(MemberListResponse { header, members }))
    }

    async fn member_add(&self, request: Request<MemberAddRequest>) -> Result<Response<MemberAddResponse>, Status> {
        let route = self.client_route(&request);
        let (timeout, request) = self.admit(request)?;
        let peer = PeerUrl::parse(&request.peer_ur_ls)?;
        let (changed, node) = self
            .change(timeout, ChangeKind::Add, |proposal| {
                let taken = |address: &str| proposal.members.iter().any(|member| member.address == address);
                if taken(&peer.address) {
                    return Err(Status::failed_precondition("etcdserver: Peer URLs already exists"));
                }
                let used = |node| proposal.members.iter().any(|member| member.node == node);
                let is_free = |node: &NodeId| !used(*node) && !self.inner.store.is_node_revoked(*node);
                let node = (1..).map(NodeId).find(is_free).unwrap_or(NodeId(u64::MAX));
                let life = Incarnation(proposal.epoch.0);
                let role = if request.is_learner { Role::Learner } else { Role::Voter };
                let member = peer.to_member(node, life, role, &proposal.members)?;
                proposal.members.push(member);
                Ok(node)
            })
            .await?;
        let members = self.members(&changed, route);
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
        let route = self.client_route(&request);
        let (timeout, request) = self.admit(request)?;
        let deadline = tokio::time::Instant::now() + timeout;
        let outcome = self
            .change(timeout, ChangeKind::Remove, |proposal| {
                let disk = find_member(proposal, request.id)?.incarnation;
                proposal.members.retain(|member| member.node.0 != request.id);
                Ok(disk)
            })
            .await;
        let (epoch, disk) = match &outcome {
            Ok((changed, disk)) => (changed.epoch(), Some(*disk)),
            // A client that repeats the call takes this error for a finished removal.
            Err(error) if error.code() == Code::NotFound => (self.latest_configuration()?.epoch(), None),
            Err(error) => return Err(error.clone()),
        };

        let node = NodeId(request.id);
        tokio::time::timeout_at(deadline, self.wait_until_dispensable(Removal { node, disk, epoch }))
            .await
            .unwrap_or(Err(RequestError::Unknown(UnknownOutcome::TimedOut)))
            .map_err(|failure| from_failure(failure, &self.status()))?;
        Ok(Response::new(MemberRemoveResponse {
            header: Some(self.header(Revision(0))),
            members: self.members(&outcome?.0, route),
        }))
    }

    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        let route = self.client_route(&request);
        let (timeout, request) = self.admit(request)?;
        let peer = PeerUrl::parse(&request.peer_ur_ls)?;
        let (changed, ()) = self
            .change(timeout, ChangeKind::Other, |proposal| {
                let member = find_member(proposal, request.id)?;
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
            members: self.members(&changed, route),
        }))
    }

    async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        let route = self.client_route(&request);
        let (timeout, request) = self.admit(request)?;
        let (changed, ()) = self
            .change(timeout, ChangeKind::Promote, |proposal| {
                let member = find_member(proposal, request.id)?;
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
            members: self.members(&changed, route),
        }))
    }
}

impl Api {
    fn members(&self, configuration: &Configuration, route: ClientRoute) -> Vec<Member> {
        let status = self.status();
        let shown = |known: &quorum::Member| Member {
            id: known.node.0,
            name: if has_started(known, &status) {
                known.name.clone()
            } else {
                String::new()
            },
            // Peers use QUIC. The scheme prevents etcd's tools from dialling this address.
            peer_ur_ls: vec![format!("quic://{}", known.address)],
            client_ur_ls: self
                .client_url(known, configuration, &status, &route)
                .into_iter()
                .collect(),
            is_learner: known.role == Role::Learner,
        };
        configuration.members().iter().map(shown).collect()
    }

    /// M15: waits until this log has retired the removed node, and no keyspace needs it.
    async fn wait_until_dispensable(&self, removal: Removal) -> Result<(), RequestError> {
        let has_node = |known: &Configuration| known.member(removal.node).is_some();
        let is_retired = |status: &NodeStatus| {
            let is_this_node = status.node == removal.node && status.may_stop.is_some();
            is_this_node || is_complete(removal.epoch, &status.active_configurations())
        };

        let requests = &self.inner.requests;
        // A repeated call does not wait for a later change.
        if removal.disk.is_some() || self.status().active_configurations().iter().any(has_node) {
            requests.wait_for_status(is_retired).await;
        }
        requests.wait_for_release(removal).await
    }

    /// Returns the latest configuration that this node knows.
    fn latest_configuration(&self) -> Result<Configuration, Status> {
        let status = self.status();
        let latest_configuration = status
            .newest()
            .ok_or_else(|| Status::unavailable("etcdserver: no leader"))?;
        Configuration::new(latest_configuration.configuration.clone())
            .map_err(|faults| Status::internal(faults.to_string()))
    }

    /// Applies `change` to the latest configuration, and returns the new configuration.
    ///
    /// Under a survival goal, the leader may change the weights at any time. The change is then repeated, as long as the
    /// members are still the same. It is also repeated while keyspaces are following an earlier change (M14).
    async fn change<T>(
        &self,
        timeout: Duration,
        kind: ChangeKind,
        change: impl Fn(&mut Proposal) -> Result<T, Status>,
    ) -> Result<(Configuration, T), Status> {
        let give_up_at = Instant::now() + timeout;
        // The other half remains for the change itself.
        let wait_until = give_up_at - timeout / 2;
        let mut rejected: Option<(Configuration, RequestError)> = None;
        loop {
            let timeout = give_up_at.saturating_duration_since(Instant::now());
            // The barrier ensures that the change is based on the latest acknowledged configuration.
            self.read_barrier(timeout).await?;
            self.check_auth_unchanged()?;
            let present = self.latest_configuration()?;
            if let Some((_, failure)) = rejected.filter(|(before, _)| before.members() != present.members()) {
                return Err(change_error(failure, kind, &self.status()));
            }
            let mut proposal = present.proposal().clone();
            proposal.epoch = Epoch(proposal.epoch.0 + 1);
            let output = change(&mut proposal)?;
            let next = checked_configuration(&present, proposal.members, &self.status())?;
            let requests = &self.inner.requests;
            let outcome = match requests.assess_final_change(&next, timeout).await {
                Ok(assessed) => {
                    if let Err(refusal) = admit(&assessed) {
                        if !refusal.awaits_keyspaces() || Instant::now() >= wait_until {
                            return Err(refusal_error(&refusal, kind, &self.status()));
                        }
                        drop(assessed);
                        rejected = None;
                        tokio::time::sleep(RETRY_INTERVAL).await;
                        continue;
                    }
                    let lock = match assessed.lock.confirm().await {
                        Ok(lock) => lock,
                        Err(lost @ RequestError::ChangeLockLost) if Instant::now() + RETRY_INTERVAL < give_up_at => {
                            rejected = Some((present, lost));
                            continue;
                        }
                        Err(failure) => return Err(change_error(failure, kind, &self.status())),
                    };
                    self.check_auth_unchanged()?;
                    let timeout = give_up_at.saturating_duration_since(Instant::now());
                    lock.reconfigure(requests, next.clone(), RiskWaivers::NONE, timeout)
                        .await
                }
                Err(failure) => Err(failure),
            };
            let Err(failure) = outcome else {
                return Ok((next, output));
            };
            let has_time = Instant::now() + 2 * RETRY_INTERVAL < give_up_at;
            if !(failure.is_concurrent_change() && self.status().goal.is_some() && has_time) {
                return Err(change_error(failure, kind, &self.status()));
            }
            rejected = Some((present, failure));
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// The pause before a change is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the configuration that follows `present` with these members, unless it is invalid.
fn checked_configuration(
    present: &Configuration,
    members: Vec<quorum::Member>,
    status: &NodeStatus,
) -> Result<Configuration, Status> {
    check_names(present.members(), &members, status.genesis.as_ref())
        .map_err(|error| Status::failed_precondition(format!("synod: {error}")))?;
    let next = status.system_chooser().with_members(present, members);
    next.map_err(|error| match error {
        MemberFitError::Invalid(faults) => Status::failed_precondition(format!(
            "synod: the members and the quorum system would not be valid: {faults}. Correct the request, or change both together: synod quorum \
             apply FILE"
        )),
        error => Status::failed_precondition(format!("synod: {error}")),
    })
}

/// The kind of a membership change, which selects the error text if the change is rejected.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum ChangeKind {
    Add,
    Promote,
    Remove,
    Other,
}

/// Returns etcd's error for a change that needs a member that is down or behind.
fn unready_error(kind: ChangeKind) -> Status {
    match kind {
        ChangeKind::Promote => {
            Status::failed_precondition("etcdserver: can only promote a learner member which is in sync with leader")
        }
        ChangeKind::Add | ChangeKind::Remove | ChangeKind::Other => {
            Status::unavailable("etcdserver: unhealthy cluster")
        }
    }
}

/// Decides whether a client that cannot name risks may make the change.
fn admit(assessed: &AssessedChange) -> Result<(), Refusal> {
    let mut outages = assessed.risks_judged_by_client();
    outages.retain(|risk| *risk != Risk::OneRegion);
    assessed.admit(&outages)?;

    // M17: etcd's responses have no field for the risks that remain.
    let report = assessed.report();
    let accepted = (report.findings.iter()).map(|it| (&it.keyspaces, &it.reason, it.accept_risk));
    let remaining = report.warnings.iter().map(|it| (&it.keyspaces, &it.reason, it.risk));
    for (keyspaces, reason, risk) in accepted.chain(remaining) {
        let risk = risk.map(Risk::name);
        warn!(?keyspaces, %reason, risk, "requested membership change lowers the fault tolerance");
    }
    Ok(())
}

fn refusal_error(refusal: &Refusal, kind: ChangeKind, status: &NodeStatus) -> Status {
    if let Some(node) = refusal.unready_member() {
        return change_error(RequestError::MemberNotReady(node), kind, status);
    }
    let advised = if kind == ChangeKind::Remove && refusal.risks().contains(&Risk::NoQuorum) {
        // M15: the finding may exist only because the node counts as destroyed.
        format!("{refusal}. Use `synod member remove`, which keeps the node voting until no keyspace needs it")
    } else {
        refusal.with_advice("`synod member` or `synod quorum apply`")
    };
    warn!(reason = %advised, "membership change failed");
    if refusal.is_temporary() {
        return unready_error(kind);
    }
    Status::failed_precondition(format!("synod: {advised}"))
}

/// Converts the failure of a membership change to the matching etcd error. If etcd has no such error, the message gives
/// the reason and a suggested fix.
fn change_error(failure: RequestError, kind: ChangeKind, status: &NodeStatus) -> Status {
    let advised = failure.with_advice(status);
    warn!(reason = %advised, "membership change failed");
    let own = format!("synod: {advised}");
    // Clients retry when they get one of etcd's errors. Retrying is pointless if the cause is permanent, so such causes
    // get Synod's own error text.
    let is_permanent = |node: NodeId| {
        let reason = status.abstention(node);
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
        RequestError::MemberNotReady(node) if status.member(node).is_none() && all_vote => Status::failed_precondition(
            "synod: every write would wait for the new voter, which has not started. Add it with --learner, write its join document \
             (synod member join NAME), start it, and then promote it",
        ),
        RequestError::MemberNotReady(node) if is_permanent(node) => Status::failed_precondition(own),
        RequestError::MemberNotReady(_) => unready_error(kind),
        RequestError::Refused(RejectionReason::Change(objection)) => match objection {
            ChangeRejection::Behind { .. } => unready_error(kind),
            ChangeRejection::Pending { .. } | ChangeRejection::Unsettled { .. } => Status::unavailable(own),
            _ => Status::failed_precondition(own),
        },
        failure => from_failure(failure, status),
    }
}

/// Returns whether a member has started. In etcd, a member has no name until it starts, and etcdctl relies on that. In
/// Synod, an unstarted member is a learner from which this node has never received anything.
fn has_started(member: &quorum::Member, status: &NodeStatus) -> bool {
    let is_initial = |genesis: &Proposal| {
        genesis
            .members
            .iter()
            .any(|initial| (initial.node, initial.incarnation) == (member.node, member.incarnation))
    };
    // The round trip may be that of a removed member with the same node number.
    let heard = |seen: &MemberStatus| seen.connected || (seen.round_trip_ms.is_some() && seen.started != Some(false));
    member.role != Role::Learner
        || status.genesis.as_ref().is_some_and(is_initial)
        || status.member(member.node).is_some_and(heard)
}

fn find_member(proposal: &mut Proposal, id: u64) -> Result<&mut quorum::Member, Status> {
    let mut members = proposal.members.iter_mut();
    members
        .find(|member| member.node.0 == id)
        .ok_or_else(|| Status::not_found("etcdserver: member not found"))
}

/// The attributes of a node that are parsed from its peer URL.
#[derive(Debug, PartialEq)]
struct PeerUrl {
    address: String,
    region: Option<String>,
    zone: Option<String>,
    name: Option<String>,
}

impl PeerUrl {
    fn parse(urls: &[String]) -> Result<PeerUrl, Status> {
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
        let mut peer = PeerUrl {
            address: trimmed(address).trim_end_matches('/').to_owned(),
            region: None,
            zone: None,
            name: None,
        };
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = pair
                .split_once('=')
                .ok_or_else(|| wrong("has a parameter without a value"))?;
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

    /// Builds the new member. If the URL names no region and all `present` members are in one region, that region is
    /// used.
    fn to_member(
        &self,
        node: NodeId,
        incarnation: Incarnation,
        role: Role,
        present: &[quorum::Member],
    ) -> Result<quorum::Member, Status> {
        let regions: BTreeSet<&str> = present.iter().map(|to_member| to_member.region.as_str()).collect();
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
            name: self.name.clone().unwrap_or_else(|| placeholder_name(node)),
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

    fn parse(url: &str) -> Result<PeerUrl, Status> {
        PeerUrl::parse(&[url.to_owned()])
    }

    #[test]
    fn a_new_member_counts_as_unstarted_until_it_connects() {
        let peer = parse("http://b:7400?region=eu&name=b").expect("good");
        let newcomer = peer
            .to_member(NodeId(4), Incarnation(3), Role::Learner, &[])
            .expect("a region");
        let mut status = NodeStatus {
            members: vec![MemberStatus {
                node: NodeId(4),
                ..MemberStatus::default()
            }],
            ..NodeStatus::default()
        };
        assert!(!has_started(&newcomer, &status));
        status.members[0].round_trip_ms = Some(3.0);
        assert!(has_started(&newcomer, &status));
        status.members[0].started = Some(false);
        assert!(!has_started(&newcomer, &status), "an earlier member had that number");
    }

    #[test]
    fn a_peer_url_carries_region_zone_and_name() {
        let peer = parse("http://10.2.0.3:7400?region=eu-west-1&name=eu-3").expect("good");
        let member = peer
            .to_member(NodeId(6), Incarnation(3), Role::Learner, &[])
            .expect("it has a region");
        assert_eq!(
            (member.address.as_str(), member.region.as_str()),
            ("10.2.0.3:7400", "eu-west-1")
        );
        assert_eq!((member.zone.as_str(), member.name.as_str()), ("eu-west-1", "eu-3"));
        let plain = parse("http://10.2.0.3:7400").expect("as etcdctl sends it");
        let beside = |present: &[quorum::Member]| plain.to_member(NodeId(7), Incarnation(4), Role::Voter, present);
        let added = beside(&[member.clone(), member.clone()]).expect("one region");
        assert_eq!(added.region, "eu-west-1");
        let elsewhere = quorum::Member {
            region: "us-east-1".to_owned(),
            ..member.clone()
        };
        let refused = beside(&[member, elsewhere]).expect_err("two regions");
        assert!(refused.message().contains("must name one"), "{refused}");
        let blanks = parse("http://10.2.0.3:7400 ?region= eu-west-1 &zone=eu-west-1b\u{a0}&name= eu-3").expect("good");
        let output = [blanks.region, blanks.zone, blanks.name].map(Option::unwrap_or_default);
        assert_eq!(output, ["eu-west-1", "eu-west-1b", "eu-3"]);
        assert_eq!(blanks.address, "10.2.0.3:7400");
        for bad in ["http://h:1?colour=red", "http://h:1?region"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
        assert!(PeerUrl::parse(&[]).is_err());
    }
}
