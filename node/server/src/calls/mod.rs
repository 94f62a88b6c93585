//! Request-response calls between nodes, outside any log: the table of all calls, and the client side.
//! [`call_server`](crate::call_server) is the server side.
//!
//! A call needs a certificate from the cluster's CA, and uses a connection of its own. So a node can make calls
//! before it has an identity, after it has lost it, and about a keyspace that it does not serve. The responder checks
//! the membership that each [kind](CallRequest::kind) of call requires. Requests and responses are JSON,
//! and are exchanged between different builds.

pub(crate) mod announcements;
mod archiver_client;
mod client;
mod fan_out;
mod messages;
pub(crate) mod overviews;
pub(crate) mod recovery_messages;
pub(crate) mod reports;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use archiver::{RelayRequest, RelayResponse};
use control::comparison::StateReport;
use control::join::{
    ClusterIdentity, ClusterRestore, IdentityRequest, StartReport, VoteReport, is_call_of_own_cluster,
};
use control::node_access::{CallKind, TokenReport};
use control::replicas::PurgeQuery;
use control::serving::ServingReport;
use control::verdict::{ReplicaReport, TlsReport, ZoneReport};
use engine::slow_writes::{TimingQuery, TimingReport};
use quorum::{Member, NodeId};
use serde::{Deserialize, Serialize};
use status::KeyspaceStatus;
use status::settings_comparison::SettingsReport;
use status::slow_writes::SlowWrite;

use announcements::LockReport;
pub(crate) use client::{CallClient, CallError};
pub(crate) use fan_out::ask_replicas;
pub(crate) use messages::{
    AddressTest, ForwardedChange, ForwardedToken, ForwardedTransfer, IdentityReply, JoinGrant, KeyspaceVoters,
    ServingQuery, TokenQuery, VoteQuery,
};
use overviews::{KeyspacesOverview, NodeOverview};
use recovery_messages::{RecoveryCall, RecoveryReply};

/// The timeout of a call that needs no shorter one. It exceeds the longest time that any node spends on a request.
const MAX_TIMEOUT: Duration = Duration::from_secs(45);

/// The reason with which a node declines calls while it waits to bootstrap. Released builds send this text too.
pub(crate) const WAITING_TO_BOOTSTRAP: &str = "that node is waiting for the cluster to bootstrap";

/// A request with the type of its response. The table below implements it for each call.
pub(crate) trait Call: Clone + Send + 'static {
    type Response: Send + 'static;

    /// How long a caller waits at most. A call takes about three round trips.
    const TIMEOUT: Duration;

    fn into_request(self) -> CallRequest;

    /// Returns the content of the response that belongs to this call. Any other response is an error.
    fn parse_response(response: CallResponse) -> Result<Self::Response, CallError>;
}

/// Generates a variant of [`CallRequest`], and a type of the same name that implements [`Call`], from each entry. The
/// arrow points to the variant of [`CallResponse`].
macro_rules! define_calls {
    ($(
        $(#[$doc:meta])*
        $name:ident $(($request:ident: $request_type:ty))? -> $variant:ident $(($response:ident: $response_type:ty))?,
        kind: $kind:expr, timeout: $timeout:expr;
    )*) => {
        /// The request of a call, as it is transmitted.
        #[derive(Clone, Debug, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub(crate) enum CallRequest {
            $($name $(($request_type))?,)*
            /// R14: any other request of a node that knows a recovery, with the ID of the last one.
            InGeneration(u64, Box<CallRequest>),
            /// A17: any other request of a node whose cluster has an identity, with the cluster ID.
            InCluster(u64, Box<CallRequest>),
        }

        impl CallRequest {
            /// Returns the kind of the call, which determines who may make it (U7).
            #[expect(unused_variables, reason = "few kinds depend on the request")]
            pub(crate) fn kind(&self) -> CallKind {
                use CallKind::{Change, OwnMembership, Status};
                match self {
                    $(Self::$name $(($request))? => $kind,)*
                    Self::InGeneration(_, request) | Self::InCluster(_, request) => request.kind(),
                }
            }
        }

        $(
            $(#[$doc])*
            #[derive(Clone)]
            pub(crate) struct $name $((pub(crate) $request_type))?;

            #[allow(unused_parens, reason = "they are the unit type if the response has no content")]
            impl Call for $name {
                type Response = ($($response_type)?);

                const TIMEOUT: Duration = $timeout;

                fn into_request(self) -> CallRequest {
                    let Self $(($request))? = self;
                    CallRequest::$name $(($request))?
                }

                fn parse_response(response: CallResponse) -> Result<Self::Response, CallError> {
                    match response {
                        CallResponse::$variant $(($response))? => Ok(($($response)?)),
                        other => Err(CallError::from_response(other)),
                    }
                }
            }
        )*
    };
}

define_calls! {
    /// Asks whether the caller has ever been started before. Sent by an initial member with an empty disk.
    HasRun -> HasRun(has_run: bool),
        kind: OwnMembership, timeout: MAX_TIMEOUT;

    /// Asks a node with an empty disk whether that is prepared (A15). Any other node declines it.
    ReportDisk -> EmptyDisk(is_prepared: bool),
        kind: OwnMembership, timeout: MAX_TIMEOUT;

    /// Asks a node with an empty disk to prepare it (A15). Sent by the initial member that an administrator has asked.
    PrepareDisk(restore: Option<ClusterRestore>) -> DiskPrepared,
        kind: OwnMembership, timeout: Duration::from_secs(15);

    /// A step of the agreement on the cluster's identity (A16). Sent by an initial member with an empty disk.
    Agree(request: IdentityRequest) -> Identity(reply: IdentityReply),
        kind: OwnMembership, timeout: Duration::from_secs(15);

    /// Requests a new identity. Fields other than the number, name and region are used only if the node is not a member
    /// yet.
    Admit(applicant: Member) -> Admitted(grant: Box<JoinGrant>),
        kind: OwnMembership, timeout: MAX_TIMEOUT;

    /// Asks which members can vote in these keyspaces. Sent by a node that does not serve the keyspaces.
    Voters(names: Vec<String>) -> Voters(voters: BTreeMap<String, KeyspaceVoters>),
        kind: Status, timeout: MAX_TIMEOUT;

    /// Asks whether an incarnation of the caller that is newer than the given one has started. Sent by a running node.
    IsSuperseded(incarnation: u64) -> IsSuperseded(is_superseded: bool),
        kind: OwnMembership, timeout: MAX_TIMEOUT;

    /// Asks whether this incarnation of the caller, or a newer one, has started. Sent before a join document is used.
    HasStarted(incarnation: u64) -> HasStarted(report: StartReport),
        kind: OwnMembership, timeout: MAX_TIMEOUT;

    /// Asks whether the caller was a voter in configurations that it has missed. Sent by a learner that is to promote
    /// itself.
    PastVotes(query: VoteQuery) -> PastVotes(report: VoteReport),
        kind: Status, timeout: Duration::from_secs(4);

    /// Asks for the statuses of these keyspaces. Sent by a node outside their placements.
    Keyspaces(names: Vec<String>) -> Keyspaces(statuses: Vec<KeyspaceStatus>),
        kind: Status, timeout: MAX_TIMEOUT;

    /// Asks for the health of the logs with these IDs. Sent by a node without a current replica of them.
    Reports(logs: BTreeSet<u64>) -> Reports(reports: BTreeMap<u64, ReplicaReport>),
        kind: Status, timeout: Duration::from_millis(1200);

    /// Forwards a `POST /v1/keyspaces`, whose sender the caller has authenticated. Sent by a node outside the
    /// keyspace's placement.
    ForwardChange(change: ForwardedChange) -> KeyspaceChanged(response: serde_json::Value),
        kind: Change(change.incarnation), timeout: MAX_TIMEOUT;

    /// Asks how the responder serves some keyspaces, or would serve them. Sent before a move, and by a new member.
    Serving(query: ServingQuery) -> Serving(reports: BTreeMap<u64, ServingReport>),
        kind: Status, timeout: Duration::from_secs(5);

    /// Asks which changes the responder is making, and has made. Sent before and after a change is assessed.
    Locks -> Locks(report: LockReport),
        kind: Status, timeout: Duration::from_secs(4);

    /// Asks for the responder's wall clock. Sent by a node that uploads a continuous backup.
    Clock -> Clock(unix_millis: i64),
        kind: Status, timeout: Duration::from_millis(1500);

    /// Forwards a leadership transfer that the caller has authorized. Sent by a follower to its leader.
    MoveLeader(transfer: ForwardedTransfer) -> LeaderMoved(leader: NodeId),
        kind: Change(transfer.incarnation), timeout: MAX_TIMEOUT;

    /// Reports the caller's zone. Sent repeatedly by a member whose entry has another one.
    ReportZone(report: ZoneReport) -> ZoneReported,
        kind: Status, timeout: reports::ZONE_REPORT_INTERVAL;

    /// Reports the caller's expiring certificates or wrong client URL. Sent repeatedly by a member that has any.
    ReportTls(report: TlsReport) -> TlsReported,
        kind: Status, timeout: reports::TLS_REPORT_INTERVAL;

    /// Asks for the effect of the responder's security, backup and compaction settings.
    Settings -> Settings(report: SettingsReport),
        kind: Status, timeout: Duration::from_millis(1500);

    /// Asks for the explanations of the responder's recent slow writes.
    SlowWrites -> SlowWrites(writes: Vec<SlowWrite>),
        kind: Status, timeout: Duration::from_secs(3);

    /// Asks for the responder's status of `default`. Sent by a node whose console is open.
    Overview -> Overview(overview: Box<NodeOverview>),
        kind: Status, timeout: Duration::from_millis(1500);

    /// Asks for the responder's state of these keyspaces. Sent by a node whose console is open.
    KeyspaceOverviews(names: Vec<String>) -> KeyspaceOverviews(overview: KeyspacesOverview),
        kind: Status, timeout: Duration::from_millis(1500);

    /// Asks whether the caller responds at its recorded peer address. Sent by a member that cannot confirm that itself.
    TestAddress -> AddressTested(test: AddressTest),
        kind: Status, timeout: MAX_TIMEOUT;

    /// Asks which keyspaces are purged. Sent repeatedly by a node with a full disk.
    Purges(query: PurgeQuery) -> Purges(numbers: BTreeSet<u64>),
        kind: Status, timeout: MAX_TIMEOUT;

    /// Asks whether a named token exists. Sent by a node that cannot catch up in `default`.
    Token(query: TokenQuery) -> Token(report: Option<TokenReport>),
        kind: Status, timeout: Duration::from_secs(2);

    /// Asks for the checksums of the logs with these IDs. Sent repeatedly by their other replicas.
    States(logs: BTreeSet<u64>) -> States(reports: BTreeMap<u64, StateReport>),
        kind: Status, timeout: Duration::from_secs(4);

    /// Asks when the responder has seen the messages of some writes. It tells only a member of their log.
    WriteTimings(query: TimingQuery) -> WriteTimings(report: TimingReport),
        kind: Status, timeout: Duration::from_secs(5);

    /// Asks about a log's unarchived entries. The responder sends them only to a member of that log inside its
    /// placement.
    ArchiveRelay(request: RelayRequest) -> ArchiveRelay(response: RelayResponse),
        kind: Status, timeout: Duration::from_secs(10);

    /// A step of a recovery from a lost quorum. The recovery checks the caller itself, because it cannot wait for a
    /// leader.
    Recovery(call: RecoveryCall) -> Recovery(reply: RecoveryReply),
        kind: OwnMembership, timeout: MAX_TIMEOUT;
}

impl CallRequest {
    /// Returns whether the request is served without a cluster ID: a node with an empty disk knows none, and a
    /// recovery's record names its own.
    fn is_open(&self) -> bool {
        matches!(
            self,
            Self::HasRun
                | Self::ReportDisk
                | Self::PrepareDisk(_)
                | Self::Agree(_)
                | Self::Admit(_)
                | Self::Recovery(RecoveryCall::Record)
        )
    }

    /// Returns the request as a node of the cluster with this identity sends it.
    fn in_cluster(self, own: Option<ClusterIdentity>) -> CallRequest {
        match own {
            Some(own) if !self.is_open() => Self::InCluster(own.id, Box::new(self)),
            _ => self,
        }
    }

    /// A17: returns the request if a node of the cluster with this identity may serve it.
    pub(crate) fn for_cluster(self, own: Option<ClusterIdentity>) -> Option<CallRequest> {
        let (stated, request) = match self {
            Self::InCluster(id, request) => (Some(id), *request),
            request => (None, request),
        };
        is_call_of_own_cluster(own, stated, request.is_open()).then_some(request)
    }

    /// R14: returns the request if a node of this generation may serve it. A node with an empty disk has no generation.
    pub(crate) fn for_generation(self, own: u64) -> Option<CallRequest> {
        match self {
            Self::InGeneration(generation, request) => (generation == own).then_some(*request),
            request => (own == 0 || request.kind() == CallKind::OwnMembership).then_some(request),
        }
    }
}

/// The response to a call, as it is transmitted.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CallResponse {
    /// Whether the responder knows that the caller has been started before.
    HasRun(bool),
    /// The responder has no data. The content tells whether its disk is prepared.
    EmptyDisk(bool),
    /// The responder's disk is prepared.
    DiskPrepared,
    /// The responder's part in the agreement on the cluster's identity.
    Identity(IdentityReply),
    /// The responder belongs to another cluster with the same name.
    OtherCluster,
    /// The caller has a new identity.
    Admitted(Box<JoinGrant>),
    /// The responder admits no node, because it has been removed from the cluster.
    Removed,
    /// The voters of each requested keyspace. A keyspace is omitted if the responder does not serve it, or if its
    /// leader did not respond.
    Voters(BTreeMap<String, KeyspaceVoters>),
    /// Whether the responder knows that a later incarnation of the caller has started.
    IsSuperseded(bool),
    /// What the responder knows of the start of an incarnation.
    HasStarted(StartReport),
    /// What the responder knows of the caller's earlier roles.
    PastVotes(VoteReport),
    /// The statuses of those requested keyspaces that the responder serves.
    Keyspaces(Vec<KeyspaceStatus>),
    /// The health of those requested logs of which the responder has a current replica.
    Reports(BTreeMap<u64, ReplicaReport>),
    /// The response to a forwarded request that has succeeded.
    KeyspaceChanged(serde_json::Value),
    /// The report for each requested keyspace, by number.
    Serving(BTreeMap<u64, ServingReport>),
    /// The changes that the responder is making, and has made.
    Locks(LockReport),
    /// The responder's Unix time in milliseconds.
    Clock(i64),
    /// The new leader after a forwarded transfer.
    LeaderMoved(NodeId),
    /// The responder's verdict uses the reported zone.
    ZoneReported,
    /// The responder's verdict uses the report about TLS.
    TlsReported,
    /// The effect of the responder's settings.
    Settings(SettingsReport),
    /// The responder's recent slow writes.
    SlowWrites(Vec<SlowWrite>),
    /// The responder's status of `default`.
    Overview(Box<NodeOverview>),
    /// The responder's state of the requested keyspaces.
    KeyspaceOverviews(KeyspacesOverview),
    /// The result of a call to the caller's recorded peer address.
    AddressTested(AddressTest),
    /// The numbers of those requested keyspaces that the responder knows to be purged.
    Purges(BTreeSet<u64>),
    /// What the responder's state says about a token; `None` if it is incomplete or belongs to another cluster.
    Token(Option<TokenReport>),
    /// The checksums of those requested logs of which the responder has a replica.
    States(BTreeMap<u64, StateReport>),
    /// The responder's part in the requested writes.
    WriteTimings(TimingReport),
    /// The response of a log's archiver.
    ArchiveRelay(RelayResponse),
    /// The result of a step of a recovery.
    Recovery(RecoveryReply),
    /// The request cannot be served now, for the given reason. A retry at the same node or at another node may succeed.
    Later(String),
    /// A forwarded keyspace change has failed for this reason, but may have taken effect. A retry may succeed.
    UnknownOutcome(String),
    /// The request is rejected, for this reason. An administrator must act.
    Never(String),
}
