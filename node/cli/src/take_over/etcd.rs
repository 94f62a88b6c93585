//! Calls to the old etcd. They block, and may come from several threads.

use std::fs::File;
use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use client::reach::login::Credentials;
use client::reach::{Trust, foreign_channel, innermost};
use futures_util::future::{join_all, select_ok};
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{self as rpc, AlarmType, RangeRequest, RangeResponse, ResponseHeader, StatusResponse};
use tokio::runtime::Runtime;
use tonic::codegen::InterceptedService;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::copy::Trouble;

/// Timeout of a small call. A member that has lost its leader holds calls for longer, while the others elect a new one.
const BRIEF: Duration = Duration::from_secs(1);
/// Timeout of a login, and of calls that go through many keys or leases.
pub(super) const LONG: Duration = Duration::from_secs(30);
/// Leases whose times are asked for at once.
const LEASES_AT_ONCE: usize = 16;

pub(super) type Caller = InterceptedService<Channel, Token>;

/// The members of the old etcd.
pub(super) struct Etcd {
    pub(super) runtime: Runtime,
    /// The given ones first.
    members: Vec<(String, Channel)>,
    /// The one that is asked first.
    preferred: AtomicUsize,
    /// Answers with another cluster id are errors; 0 until it is known.
    pub(super) cluster: u64,
    trust: Trust,
    user: Option<Credentials>,
    token: Token,
}

/// Adds the token of the last login to each call.
#[derive(Clone, Default)]
pub(super) struct Token(Arc<RwLock<Option<AsciiMetadataValue>>>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = self.0.read().unwrap_or_else(PoisonError::into_inner).clone() {
            request.metadata_mut().insert("token", token);
        }
        Ok(request)
    }
}

/// Changes whenever users or roles do; before etcd 3.5, only if their names do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Stamp {
    /// Whether users are switched on, and the number of their changes; `None` before etcd 3.5.
    pub(super) status: Option<(bool, u64)>,
    pub(super) users: Vec<String>,
    pub(super) roles: Vec<String>,
}

/// The raised alarms, by their member ids.
pub(super) struct Alarms {
    pub(super) corrupt: Vec<u64>,
    pub(super) no_space: bool,
}

/// The store after all writes that were acknowledged before it was read.
pub(super) struct Last {
    pub(super) revision: i64,
    pub(super) keys: u64,
    pub(super) leases: Vec<i64>,
}

/// A request for all keys.
pub(super) fn all_keys() -> RangeRequest {
    RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..RangeRequest::default()
    }
}

/// The reason of a failed call.
pub(super) fn told(status: &Status) -> String {
    let source = std::error::Error::source(status);
    let reason = source.map_or_else(|| status.message().to_owned(), innermost);
    // The advice behind it is about nodes of Synod.
    let is_closed = reason.starts_with("nothing listens there");
    if is_closed {
        "nothing listens there".to_owned()
    } else {
        reason
    }
}

impl Etcd {
    /// Connects at the first call.
    pub(super) fn new(urls: &[String], trust: Trust, user: Option<Credentials>) -> Result<Etcd, String> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build();
        let mut etcd = Etcd {
            runtime: runtime.map_err(|error| error.to_string())?,
            members: Vec::new(),
            preferred: AtomicUsize::new(0),
            cluster: 0,
            trust,
            user,
            token: Token::default(),
        };
        urls.iter().try_for_each(|url| etcd.add(url))?;
        Ok(etcd)
    }

    pub(super) fn add(&mut self, url: &str) -> Result<(), String> {
        let _within = self.runtime.enter();
        let channel = foreign_channel(url, &self.trust, 3 * BRIEF)?;
        self.members.push((url.to_owned(), channel));
        Ok(())
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.members.retain(|(url, _)| is_kept(url));
        self.prefer(0);
    }

    pub(super) fn url(&self, member: usize) -> &str {
        &self.members[member].0
    }

    pub(super) fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    pub(super) fn prefer(&self, member: usize) {
        self.preferred.store(member % self.members.len(), Ordering::Relaxed);
    }

    pub(super) fn caller(&self, member: usize) -> Caller {
        InterceptedService::new(self.members[member].1.clone(), self.token.clone())
    }

    /// Calls one member, and logs in if it wants that.
    async fn at<A>(
        &self,
        member: usize,
        timeout: Duration,
        call: impl AsyncFn(Caller) -> Result<A, Status>,
    ) -> Result<A, Status> {
        let timed = async || {
            let answer = tokio::time::timeout(timeout, call(self.caller(member))).await;
            answer.unwrap_or_else(|_| Err(Status::deadline_exceeded(format!("no answer within {timeout:?}"))))
        };
        let Some(user) = &self.user else { return timed().await };
        match timed().await {
            Err(status) if wants_login(&status) => {
                let token = user.log_in(&self.members[member].1, LONG).await?;
                let token = token.and_then(|token| token.as_bytes().try_into().ok());
                *self.token.0.write().unwrap_or_else(PoisonError::into_inner) = token;
                timed().await
            }
            answer => answer,
        }
    }

    /// Calls one member after the other, until one answers.
    fn any<A>(&self, timeout: Duration, call: impl AsyncFn(Caller) -> Result<A, Status>) -> Result<A, Trouble> {
        let (first, mut reasons) = (self.preferred(), Vec::new());
        for member in (first..self.members.len()).chain(0..first) {
            match self.runtime.block_on(self.at(member, timeout, &call)) {
                Ok(answer) => {
                    if member != first {
                        self.prefer(member);
                    }
                    return Ok(answer);
                }
                Err(status) => reasons.push(format!("{}: {}", self.url(member), told(&status))),
            }
        }
        Err(Trouble::Passing(reasons.join("; ")))
    }

    /// The revision in the header of an answer, if that is from this cluster.
    fn revision_in(&self, header: Option<ResponseHeader>) -> Result<i64, Status> {
        revision_in(self.cluster, header)
    }

    /// The status at each address, of whichever cluster answers there.
    pub(super) fn roll_call(&self, timeout: Duration) -> Vec<Result<StatusResponse, String>> {
        let call = async |caller| MaintenanceClient::new(caller).status(rpc::StatusRequest {}).await;
        let calls = (0..self.members.len()).map(|member| self.at(member, timeout, call));
        let answers = self.runtime.block_on(join_all(calls)).into_iter();
        let answers = answers.map(|answer| answer.map(tonic::Response::into_inner));
        answers.map(|answer| answer.map_err(|status| told(&status))).collect()
    }

    /// The addresses at which a member of this cluster answers.
    pub(super) fn present(&self) -> Vec<usize> {
        let statuses = self.roll_call(BRIEF).into_iter().enumerate();
        let own = statuses.filter(|(_, status)| status.as_ref().is_ok_and(|it| self.revision_in(it.header).is_ok()));
        own.map(|(member, _)| member).collect()
    }

    pub(super) fn member_list(&self) -> Result<Vec<rpc::Member>, Trouble> {
        self.any(3 * BRIEF, async |caller| {
            let request = rpc::MemberListRequest::default();
            Ok(ClusterClient::new(caller)
                .member_list(request)
                .await?
                .into_inner()
                .members)
        })
    }

    async fn range(&self, caller: Caller, request: RangeRequest) -> Result<RangeResponse, Status> {
        let mut client = KvClient::new(caller).max_decoding_message_size(usize::MAX);
        let answer = client.range(request).await?.into_inner();
        self.revision_in(answer.header).map(|_| answer)
    }

    /// Reads keys; `None` if the member has compacted their revision, or not reached it.
    pub(super) fn read(&self, request: &RangeRequest) -> Result<Option<RangeResponse>, Trouble> {
        self.any(LONG, async |caller| match self.range(caller, request.clone()).await {
            Err(status) if status.code() == Code::OutOfRange => Ok(None),
            answer => answer.map(Some),
        })
    }

    /// The revision after all acknowledged writes.
    pub(super) fn revision(&self) -> Result<i64, Trouble> {
        self.any(BRIEF, async |caller| {
            let (range_end, count_only) = ("".into(), true);
            let request = RangeRequest {
                range_end,
                count_only,
                ..all_keys()
            };
            self.revision_in(self.range(caller, request).await?.header)
        })
    }

    pub(super) fn last(&self) -> Result<Last, Trouble> {
        self.any(2 * BRIEF, async |caller| {
            let count_only = true;
            let counted = self
                .range(
                    caller.clone(),
                    RangeRequest {
                        count_only,
                        ..all_keys()
                    },
                )
                .await?;
            // A member lists the leases that it has applied, so it must be the same one.
            Ok(Last {
                revision: self.revision_in(counted.header)?,
                keys: counted.count.cast_unsigned(),
                leases: leases_at(caller).await?,
            })
        })
    }

    pub(super) fn leases(&self) -> Result<Vec<i64>, Trouble> {
        self.any(LONG, leases_at)
    }

    /// The leases with their granted seconds; 0 for those that have ended.
    pub(super) fn times(&self, leases: &[i64]) -> Result<Vec<(i64, i64)>, Trouble> {
        let mut times = Vec::new();
        for some in leases.chunks(8 * LEASES_AT_ONCE) {
            times.extend(self.any(2 * BRIEF, async |caller| {
                let calls = stream::iter(some).map(|&id| {
                    let mut client = LeaseClient::new(caller.clone());
                    async move {
                        let answer = client.lease_time_to_live(rpc::LeaseTimeToLiveRequest { id, keys: false });
                        Ok((id, answer.await?.into_inner().granted_ttl))
                    }
                });
                calls.buffered(LEASES_AT_ONCE).try_collect::<Vec<_>>().await
            })?);
        }
        Ok(times)
    }

    pub(super) fn alarms(&self) -> Result<Alarms, Trouble> {
        let all = self.any(BRIEF, async |caller| alarm(caller, AlarmAction::Get, 0).await)?;
        let corrupt = all.iter().filter(|alarm| alarm.alarm() == AlarmType::Corrupt);
        Ok(Alarms {
            corrupt: corrupt.map(|alarm| alarm.member_id).collect(),
            no_space: all.iter().any(|alarm| alarm.alarm() == AlarmType::Nospace),
        })
    }

    /// Raises the alarm `CORRUPT` at these members at once, and prefers the first that confirms it.
    pub(super) fn raise(&self, id: u64, members: &[usize]) -> Result<(), Trouble> {
        let calls = members.iter().map(|&member| {
            Box::pin(async move {
                let call = async |caller| alarm(caller, AlarmAction::Activate, id).await;
                let raised = self.at(member, BRIEF, call).await.map(|_| member);
                raised.map_err(|status| Trouble::Passing(format!("{}: {}", self.url(member), told(&status))))
            })
        });
        self.prefer(self.runtime.block_on(select_ok(calls))?.0);
        Ok(())
    }

    pub(super) fn disarm(&self, id: u64) -> Result<(), Trouble> {
        let call = async |caller| alarm(caller, AlarmAction::Deactivate, id).await;
        self.any(BRIEF, call).map(drop)
    }

    /// Only the role root may read it.
    pub(super) fn stamp(&self) -> Result<Stamp, Trouble> {
        self.any(BRIEF, async |caller| {
            let mut client = AuthClient::new(caller);
            let users = client.user_list(rpc::AuthUserListRequest {}).await?.into_inner().users;
            let roles = client.role_list(rpc::AuthRoleListRequest {}).await?.into_inner().roles;
            let status = match client.auth_status(rpc::AuthStatusRequest {}).await {
                Ok(status) => Some((status.get_ref().enabled, status.get_ref().auth_revision)),
                Err(status) if status.code() == Code::Unimplemented => None,
                Err(status) => return Err(status),
            };
            Ok(Stamp { status, users, roles })
        })
    }

    /// Appends a backup of the preferred member to `file`.
    pub(super) fn save(&self, mut file: &File) -> Result<(), Trouble> {
        let call = async |caller| MaintenanceClient::new(caller).snapshot(rpc::SnapshotRequest {}).await;
        let mut parts = self.any(LONG, call)?.into_inner();
        loop {
            let part = self
                .runtime
                .block_on(async { tokio::time::timeout(LONG, parts.message()).await });
            match part.unwrap_or_else(|_| Err(Status::deadline_exceeded("it has stalled"))) {
                Ok(Some(part)) => file.write_all(&part.blob).map_err(|error| {
                    Trouble::Final(format!(
                        "the old etcd's backup, which has its users, needs room in TMPDIR: {error}"
                    ))
                })?,
                Ok(None) => return Ok(()),
                Err(status) => return Err(Trouble::Passing(format!("the old etcd's backup: {}", told(&status)))),
            }
        }
    }
}

/// The revision in the header of an answer, if that is from this cluster.
pub(super) fn revision_in(cluster: u64, header: Option<ResponseHeader>) -> Result<i64, Status> {
    match header {
        Some(header) if header.cluster_id == cluster => Ok(header.revision),
        header => Err(Status::failed_precondition(format!(
            "another etcd answers there: its cluster id is {:x}, not {cluster:x}",
            header.map_or(0, |header| header.cluster_id)
        ))),
    }
}

/// The answers of etcd 3.4 to this call name no cluster.
async fn alarm(caller: Caller, action: AlarmAction, id: u64) -> Result<Vec<rpc::AlarmMember>, Status> {
    let is_list = action == AlarmAction::Get;
    let request = rpc::AlarmRequest {
        action: action.into(),
        member_id: id,
        alarm: if is_list { AlarmType::None } else { AlarmType::Corrupt }.into(),
    };
    Ok(MaintenanceClient::new(caller).alarm(request).await?.into_inner().alarms)
}

async fn leases_at(caller: Caller) -> Result<Vec<i64>, Status> {
    let mut client = LeaseClient::new(caller).max_decoding_message_size(usize::MAX);
    let listed = client.lease_leases(rpc::LeaseLeasesRequest {}).await?.into_inner();
    Ok(listed.leases.iter().map(|lease| lease.id).collect())
}

/// Whether a call failed for want of a valid token. Without one, the name in a certificate is the user.
fn wants_login(status: &Status) -> bool {
    let texts = ["auth token", "user name", "auth store is old", "permission denied"];
    texts.iter().any(|text| status.message().contains(text))
}
