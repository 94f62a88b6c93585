//! A blocking client for the old etcd, which several threads may share.

use std::fs::File;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use client::admin::import::CopyError;
use client::connection::login::Credentials;
use client::connection::{ConnectError, Connector, TlsOptions};
use futures_util::future::{join_all, try_join_all, try_join3};
use parking_lot::RwLock;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{self as rpc, RangeRequest, RangeResponse, ResponseHeader, StatusResponse};
use tokio::runtime::Runtime;
use tonic::codegen::InterceptedService;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::error::{EtcdError, MemberError};

/// The minimum timeout for a login, and for requests that scan many keys or leases.
const LONG_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of lease TTLs that are requested concurrently.
const LEASE_BATCH_SIZE: usize = 64;

pub(super) type AuthChannel = InterceptedService<Channel, TokenInterceptor>;

/// A client for all members of the old etcd.
pub(super) struct EtcdClient {
    pub(super) runtime: Runtime,
    /// The members, starting with those given on the command line.
    members: Vec<EtcdMember>,
    /// The index of the member that is tried first.
    preferred: AtomicUsize,
    /// The cluster ID, or 0 until it is known. A response with another cluster ID is an error.
    pub(super) cluster: u64,
    trust: TlsOptions,
    user: Option<Credentials>,
    token: TokenInterceptor,
    /// The timeout for a small request.
    timeout: RwLock<Duration>,
}

struct EtcdMember {
    url: String,
    server: Connector,
    channel: Channel,
}

/// An interceptor that adds the auth token of the last login to each request.
#[derive(Clone, Default)]
pub(super) struct TokenInterceptor(Arc<RwLock<Option<AsciiMetadataValue>>>);

impl Interceptor for TokenInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = self.0.read().clone() {
            request.metadata_mut().insert("token", token);
        }
        Ok(request)
    }
}

/// A fingerprint that changes whenever users or roles change. Before etcd 3.5, it covers only the names of users and
/// roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct AuthFingerprint {
    /// Whether authentication is enabled, and the auth revision. `None` before etcd 3.5.
    pub(super) status: Option<(bool, u64)>,
    pub(super) users: Vec<String>,
    pub(super) roles: Vec<String>,
}

/// A linearizable summary of the store: it reflects all writes that were acknowledged before it was read.
pub(super) struct StoreSummary {
    pub(super) revision: i64,
    pub(super) keys: u64,
    pub(super) leases: Vec<i64>,
}

/// Returns a range request for all keys.
pub(super) fn all_keys() -> RangeRequest {
    RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..RangeRequest::default()
    }
}

impl EtcdClient {
    /// Creates a client without members.
    pub(super) fn new(trust: TlsOptions, user: Option<Credentials>, timeout: Duration) -> std::io::Result<EtcdClient> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        Ok(EtcdClient {
            runtime,
            members: Vec::new(),
            preferred: AtomicUsize::new(0),
            cluster: 0,
            trust,
            user,
            token: TokenInterceptor::default(),
            timeout: RwLock::new(timeout),
        })
    }

    /// Adds a member, and resolves its name. The connection is opened on the first request.
    pub(super) fn add(&mut self, url: &str) -> Result<(), ConnectError> {
        let _within = self.runtime.enter();
        let server = Connector::new(url, &self.trust, self.timeout())?;
        self.runtime.block_on(server.wait_for_lookup());
        let (url, channel) = (url.to_owned(), server.channel()?);
        self.members.push(EtcdMember { url, server, channel });
        Ok(())
    }

    /// Keeps only the members at these indices, and renumbers them from 0.
    pub(super) fn retain(&mut self, kept: &[usize]) {
        let all = std::mem::take(&mut self.members).into_iter().enumerate();
        self.members = all
            .filter(|(index, _)| kept.contains(index))
            .map(|(_, member)| member)
            .collect();
        self.prefer(0);
    }

    pub(super) fn url(&self, member: usize) -> &str {
        &self.members[member].url
    }

    pub(super) fn server(&self, member: usize) -> &Connector {
        &self.members[member].server
    }

    pub(super) fn timeout(&self) -> Duration {
        *self.timeout.read()
    }

    pub(super) fn set_timeout(&self, timeout: Duration) {
        *self.timeout.write() = timeout;
    }

    fn long_timeout(&self) -> Duration {
        self.timeout().max(LONG_REQUEST_TIMEOUT)
    }

    pub(super) fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    pub(super) fn prefer(&self, member: usize) {
        self.preferred.store(member % self.members.len(), Ordering::Relaxed);
    }

    pub(super) fn channel(&self, member: usize) -> AuthChannel {
        InterceptedService::new(self.members[member].channel.clone(), self.token.clone())
    }

    /// Sends a request to one member, and logs in if the member requires that.
    pub(super) async fn call_member<A>(
        &self,
        member: usize,
        timeout: Duration,
        call: impl AsyncFn(AuthChannel) -> Result<A, Status>,
    ) -> Result<A, MemberError> {
        let timed = async || {
            let response = tokio::time::timeout(timeout, call(self.channel(member))).await;
            response.map_err(|_| MemberError::Timeout(timeout))
        };
        match (timed().await?, &self.user) {
            (Err(status), Some(user)) if needs_login(&status) => {
                let token = user.log_in(&self.members[member].channel, self.long_timeout()).await?;
                let token = token.and_then(|token| token.as_bytes().try_into().ok());
                *self.token.0.write() = token;
                Ok(timed().await??)
            }
            (response, _) => Ok(response?),
        }
    }

    /// Tries each member in turn until one responds.
    pub(super) fn call_any<A>(
        &self,
        timeout: Duration,
        call: impl AsyncFn(AuthChannel) -> Result<A, Status>,
    ) -> Result<A, EtcdError> {
        let (first, mut errors) = (self.preferred(), Vec::new());
        for member in (first..self.members.len()).chain(0..first) {
            match self.runtime.block_on(self.call_member(member, timeout, &call)) {
                Ok(response) => {
                    if member != first {
                        self.prefer(member);
                    }
                    return Ok(response);
                }
                Err(error) => errors.push((self.url(member).to_owned(), error)),
            }
        }
        Err(EtcdError(errors))
    }

    /// Sends a request to these members concurrently, and returns the successful responses.
    pub(super) fn call_each<A>(
        &self,
        members: &[usize],
        timeout: Duration,
        call: impl AsyncFn(AuthChannel) -> Result<A, Status>,
    ) -> Vec<(usize, A)> {
        let calls = members.iter().map(|member| self.call_member(*member, timeout, &call));
        let responses = members.iter().zip(self.runtime.block_on(join_all(calls)));
        responses
            .filter_map(|(member, response)| Some((*member, response.ok()?)))
            .collect()
    }

    /// Returns the revision in a response header, and fails if the response is from another cluster.
    pub(super) fn revision_in(&self, header: Option<ResponseHeader>) -> Result<i64, Status> {
        revision_in(self.cluster, header)
    }

    /// Requests the status from every address, without checking the cluster ID of the responses.
    pub(super) fn member_statuses(&self) -> Vec<Result<StatusResponse, MemberError>> {
        let call = async |channel| MaintenanceClient::new(channel).status(rpc::StatusRequest {}).await;
        // Double the timeout, because the first request also opens the connection, and etcdctl has a separate timeout
        // for that.
        let calls = (0..self.members.len()).map(|member| self.call_member(member, 2 * self.timeout(), call));
        let responses = self.runtime.block_on(join_all(calls)).into_iter();
        responses
            .map(|response| response.map(tonic::Response::into_inner))
            .collect()
    }

    /// Returns the indices of the addresses at which a member of this cluster responds.
    pub(super) fn reachable_members(&self) -> Vec<usize> {
        let statuses = self.member_statuses().into_iter().enumerate();
        let own = statuses.filter(|(_, status)| status.as_ref().is_ok_and(|it| self.revision_in(it.header).is_ok()));
        own.map(|(member, _)| member).collect()
    }

    pub(super) fn member_list(&self) -> Result<Vec<rpc::Member>, EtcdError> {
        self.call_any(self.timeout(), async |channel| {
            let request = rpc::MemberListRequest::default();
            Ok(ClusterClient::new(channel)
                .member_list(request)
                .await?
                .into_inner()
                .members)
        })
    }

    async fn range(&self, channel: AuthChannel, request: RangeRequest) -> Result<RangeResponse, Status> {
        let mut client = KvClient::new(channel).max_decoding_message_size(usize::MAX);
        let response = client.range(request).await?.into_inner();
        self.revision_in(response.header).map(|_| response)
    }

    /// Reads keys. Returns `None` if the member has compacted the requested revision, or has not reached it.
    pub(super) fn read(&self, request: &RangeRequest) -> Result<Option<RangeResponse>, EtcdError> {
        self.call_any(self.long_timeout(), async |channel| {
            match self.range(channel, request.clone()).await {
                Err(status) if status.code() == Code::OutOfRange => Ok(None),
                response => response.map(Some),
            }
        })
    }

    /// Returns the current revision, which covers all acknowledged writes.
    pub(super) fn revision(&self) -> Result<i64, EtcdError> {
        self.call_any(self.timeout(), async |channel| self.revision_at(channel).await)
    }

    pub(super) async fn revision_at(&self, channel: AuthChannel) -> Result<i64, Status> {
        let (range_end, count_only) = ("".into(), true);
        let request = RangeRequest {
            range_end,
            count_only,
            ..all_keys()
        };
        self.revision_in(self.range(channel, request).await?.header)
    }

    pub(super) fn summary(&self) -> Result<StoreSummary, EtcdError> {
        self.call_any(2 * self.timeout(), async |channel| {
            let count_only = true;
            let counted = self
                .range(
                    channel.clone(),
                    RangeRequest {
                        count_only,
                        ..all_keys()
                    },
                )
                .await?;
            // A member lists only the leases that it has applied, so ask the member that served the linearizable read.
            Ok(StoreSummary {
                revision: self.revision_in(counted.header)?,
                keys: counted.count.cast_unsigned(),
                leases: leases_at(channel).await?,
            })
        })
    }

    pub(super) fn leases(&self) -> Result<Vec<i64>, EtcdError> {
        self.call_any(self.long_timeout(), leases_at)
    }

    /// Returns each lease with its granted TTL in seconds, which is 0 if the lease has expired.
    pub(super) fn lease_ttls(&self, leases: &[i64]) -> Result<Vec<(i64, i64)>, EtcdError> {
        let mut lease_ttls = Vec::new();
        for some in leases.chunks(LEASE_BATCH_SIZE) {
            lease_ttls.extend(self.call_any(2 * self.timeout(), async |channel| {
                let calls = some.iter().map(|&id| {
                    let mut client = LeaseClient::new(channel.clone());
                    async move {
                        let response = client.lease_time_to_live(rpc::LeaseTimeToLiveRequest { id, keys: false });
                        Ok::<_, Status>((id, response.await?.into_inner().granted_ttl))
                    }
                });
                try_join_all(calls).await
            })?);
        }
        Ok(lease_ttls)
    }

    /// Returns the fingerprint of users and roles. This requires the role root.
    pub(super) fn auth_fingerprint(&self) -> Result<AuthFingerprint, EtcdError> {
        self.call_any(self.timeout(), async |channel| {
            let client = || AuthClient::new(channel.clone());
            let users = async { client().user_list(rpc::AuthUserListRequest {}).await };
            let roles = async { client().role_list(rpc::AuthRoleListRequest {}).await };
            let status = async {
                match client().auth_status(rpc::AuthStatusRequest {}).await {
                    Ok(status) => Ok(Some((status.get_ref().enabled, status.get_ref().auth_revision))),
                    Err(status) if status.code() == Code::Unimplemented => Ok(None),
                    Err(status) => Err(status),
                }
            };
            let (users, roles, status) = try_join3(users, roles, status).await?;
            let (users, roles) = (users.into_inner().users, roles.into_inner().roles);
            Ok(AuthFingerprint { status, users, roles })
        })
    }

    /// Appends a backup of the preferred member to `file`.
    pub(super) fn save(&self, mut file: &File) -> Result<(), CopyError> {
        let call = async |channel| MaintenanceClient::new(channel).snapshot(rpc::SnapshotRequest {}).await;
        let mut parts = self.call_any(self.long_timeout(), call)?.into_inner();
        loop {
            let part = self
                .runtime
                .block_on(async { tokio::time::timeout(self.long_timeout(), parts.message()).await });
            match part.unwrap_or_else(|_| Err(Status::deadline_exceeded("the download has stalled"))) {
                Ok(Some(part)) => file.write_all(&part.blob).map_err(|error| {
                    CopyError::Fatal(format!(
                        "the old etcd's backup, which contains its users, needs free space in TMPDIR: {error}"
                    ))
                })?,
                Ok(None) => return Ok(()),
                Err(status) => {
                    return Err(CopyError::Transient(format!(
                        "the old etcd's backup: {}",
                        MemberError::from(status)
                    )));
                }
            }
        }
    }
}

/// Returns the revision in a response header, and fails if the response is from another cluster.
pub(super) fn revision_in(cluster: u64, header: Option<ResponseHeader>) -> Result<i64, Status> {
    match header {
        Some(header) if header.cluster_id == cluster => Ok(header.revision),
        header => Err(Status::failed_precondition(format!(
            "another etcd responds at this address: its cluster id is {:x}, not {cluster:x}",
            header.map_or(0, |header| header.cluster_id)
        ))),
    }
}

async fn leases_at(caller: AuthChannel) -> Result<Vec<i64>, Status> {
    let mut client = LeaseClient::new(caller).max_decoding_message_size(usize::MAX);
    let listed = client.lease_leases(rpc::LeaseLeasesRequest {}).await?.into_inner();
    Ok(listed.leases.iter().map(|lease| lease.id).collect())
}

/// Returns whether a request failed for lack of a valid token. Without a token, etcd takes the user from the client
/// certificate.
fn needs_login(status: &Status) -> bool {
    let texts = ["auth token", "user name", "auth store is old", "permission denied"];
    texts.iter().any(|text| status.message().contains(text))
}
