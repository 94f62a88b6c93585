//! The audit events of the client port, and the setting that closes its cluster-wide operations.

use base::audit::{Actor, Event, Outcome};
use proto::etcdserverpb::*;
use storage::machine::KvError;
use tonic::{Code, Request, Status};

use super::guard::{AuthGuard, ClientCredentials};
use super::{RpcResult, root};
use crate::Api;
use crate::context::ConnectionInfo;
use crate::error::is_kv_error;

const CLOSED_MESSAGE: &str = "synod: membership and leadership cannot be changed on the client port, because \
    admin.client_port_operations is false. Use `synod member` or `synod move-leader` with the admin port";

/// A request that is written to the audit log.
pub(super) trait AuditedRequest: Clone {
    const ACTION: &'static str;

    /// Adds the arguments that are not secret.
    fn describe(&self, event: Event) -> Event;
}

macro_rules! audited_requests {
    ($($request:ty: $action:literal, $describe:expr;)*) => {$(
        impl AuditedRequest for $request {
            const ACTION: &'static str = $action;

            fn describe(&self, event: Event) -> Event {
                let describe: fn(Event, &Self) -> Event = $describe;
                describe(event, self)
            }
        }
    )*};
}

audited_requests! {
    AuthEnableRequest: "auth.enable", |event, _| event;
    AuthDisableRequest: "auth.disable", |event, _| event;
    AuthenticateRequest: "auth.login", |event, login| event.target(&login.name);
    AuthUserAddRequest: "user.add", |event, user| event.target(&user.name);
    AuthUserDeleteRequest: "user.delete", |event, user| event.target(&user.name);
    AuthUserChangePasswordRequest: "user.change_password", |event, user| event.target(&user.name);
    AuthUserGrantRoleRequest: "user.grant_role", |event, grant| event.target(&grant.user).detail("role", &grant.role);
    AuthUserRevokeRoleRequest: "user.revoke_role", |event, user| event.target(&user.name).detail("role", &user.role);
    AuthRoleAddRequest: "role.add", |event, role| event.target(&role.name);
    AuthRoleDeleteRequest: "role.delete", |event, role| event.target(&role.role);
    AuthRoleGrantPermissionRequest: "role.grant_permission", |event, grant| {
        let permission = grant.perm.clone().unwrap_or_default();
        let event = event.target(&grant.name).detail("access", permission.perm_type().as_str_name());
        describe_range(event, &permission.key, &permission.range_end)
    };
    AuthRoleRevokePermissionRequest: "role.revoke_permission", |event, revoke| {
        describe_range(event.target(&revoke.role), &revoke.key, &revoke.range_end)
    };
    MemberAddRequest: "member.add", |event, add| describe_peer(event, &add.peer_ur_ls).detail("learner", add.is_learner);
    MemberRemoveRequest: "member.remove", |event, member| event.target(member.id);
    MemberUpdateRequest: "member.update", |event, member| describe_peer(event.target(member.id), &member.peer_ur_ls);
    MemberPromoteRequest: "member.promote", |event, member| event.target(member.id);
    MoveLeaderRequest: "leader.move", |event, transfer| event.target(transfer.target_id);
    AlarmRequest: "alarm.change", |event, alarm| {
        let event = event.target(alarm.member_id).detail("alarm", alarm.alarm().as_str_name());
        event.detail("change", alarm.action().as_str_name())
    };
    DefragmentRequest: "store.defragment", |event, _| event;
    SnapshotRequest: "snapshot.download", |event, _| event;
}

fn describe_range(event: Event, key: &[u8], range_end: &[u8]) -> Event {
    event
        .detail("key", key.escape_ascii())
        .detail("range_end", range_end.escape_ascii())
}

fn describe_peer(event: Event, urls: &[String]) -> Event {
    event.detail("peer_url", urls.first().map_or("", String::as_str))
}

impl Api {
    /// Creates the event of a request, with an anonymous caller.
    pub(super) fn new_audit_event<M: AuditedRequest>(&self, request: &Request<M>) -> Event {
        let address = request.extensions().get::<ConnectionInfo>().map(|info| info.remote);
        let event = Event::new(M::ACTION, &Actor::anonymous(address)).keyspace(&self.keyspace);
        request.get_ref().describe(event)
    }
}

impl AuthGuard {
    /// Runs `call`, which must authorize the request, and records the outcome.
    pub(super) async fn audit<M: AuditedRequest, R, F: Future<Output = RpcResult<R>>>(
        &self,
        request: Request<M>,
        success: Outcome,
        call: impl FnOnce(Request<M>) -> F,
    ) -> RpcResult<R> {
        let mut credentials = ClientCredentials::from_request(request.metadata(), request.extensions());
        let mut identify = |event: &mut Event| {
            let name = credentials.audit_name(&self.api)?;
            event.actor = Actor::new(name, event.actor.address);
            Some(())
        };
        let mut event = self.api.new_audit_event(&request);
        // The call may invalidate the caller's token. A lagging node, however, can verify it only after catching up.
        let identified = identify(&mut event);
        let (mut event, result) = event.during(call(request)).await;
        let is_anonymous = identified.or_else(|| identify(&mut event)).is_none();
        let Err(error) = &result else {
            event.record(success);
            return result;
        };
        let needs_login = is_anonymous && self.api.is_auth_enabled() && is_kv_error(error, KvError::EmptyUser);
        event.reason(error.message()).record(match error.code() {
            Code::PermissionDenied | Code::Unauthenticated => Outcome::Denied,
            Code::Unavailable | Code::DeadlineExceeded => Outcome::Unknown,
            _ if needs_login => Outcome::Denied,
            _ => Outcome::Failed,
        });
        result
    }

    /// Runs and records a change that only root may make.
    pub(super) async fn administer<M: AuditedRequest, R, F: Future<Output = RpcResult<R>>>(
        &self,
        request: Request<M>,
        call: impl Fn(Api, Request<M>) -> F,
    ) -> RpcResult<R> {
        self.audit(request, Outcome::Succeeded, |request| {
            self.authorize(request, root, call)
        })
        .await
    }

    /// Like [`AuthGuard::administer`], for changes of membership and leadership. If they are closed, root is rejected
    /// too, because any client can make itself root while authentication is disabled.
    pub(super) async fn administer_cluster<M: AuditedRequest, R, F: Future<Output = RpcResult<R>>>(
        &self,
        request: Request<M>,
        call: impl Fn(Api, Request<M>) -> F,
    ) -> RpcResult<R> {
        if self.api.cluster_operations {
            return self.administer(request, call).await;
        }
        let reject = |_| std::future::ready(Err(Status::permission_denied(CLOSED_MESSAGE)));
        self.audit(request, Outcome::Denied, reject).await
    }
}
