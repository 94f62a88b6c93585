//! `etcdserverpb.Auth`: users, roles and logins.
//!
//! ```text
//! dispatch ─▶ guard (permission check) ─▶ kv │ lease │ cluster │ maintenance │ …     while authentication is enabled
//!        └──────────────────────────────▶ kv │ lease │ …                             otherwise, for calls without a token
//! ```
//!
//! The `services` module lists the permissions that each call needs, and `guard` handles permissions that change during
//! a request. `token` issues tokens that are valid on every node, and `password` hashes passwords on separate threads.
//! `audit` records the administrative calls, which always pass the guard.

mod audit;
mod guard;
mod leases;
mod login;
mod outdated_users;
mod password;
mod queue;
mod services;
mod signing_secret;
mod stream_auth;
mod token;

use std::time::Duration;

use bytes::Bytes;
use storage::machine::KvError;
use storage::machine::auth::{Access, AuthChange, AuthState as Users, KeyRange};
use tonic::{Request, Response, Status};

use audit::AuditedRequest;
pub(crate) use guard::{AuthGuard, AuthRevision, has_token, token_in};
use guard::{ClientCredentials, Principal};
pub(crate) use outdated_users::OutdatedUsers;
pub(crate) use password::PasswordHasher;
pub(crate) use stream_auth::StreamAuth;

use proto::authpb::{Permission, permission};
use proto::etcdserverpb::auth_server::Auth;
use proto::etcdserverpb::*;

use crate::Api;
use crate::error::from_kv_error;

type RpcResult<R> = Result<Response<R>, Status>;

/// The maximum number of watched ranges that are tracked per stream for reauthorization.
const MAX_TRACKED_RANGES: usize = 1024;

/// The authorization state of a watch stream: its credentials and the ranges that it was allowed to watch.
pub(crate) struct WatchAuth {
    credentials: ClientCredentials,
    /// The user name; `None` while authentication is disabled.
    name: Option<String>,
    /// Whether authentication was enabled at the last check, and the auth revision at that time.
    last_checked: Option<(bool, u64)>,
    /// The watched ranges that were authorized individually.
    ranges: Vec<(Bytes, Bytes)>,
    /// Whether the stream also watches ranges that are not listed in `ranges`. A range is not listed if root requested
    /// it, if authentication was disabled at the time, or if the list was full.
    has_untracked_ranges: bool,
}

impl WatchAuth {
    pub(crate) fn from_request<M>(request: &Request<M>) -> WatchAuth {
        WatchAuth {
            credentials: ClientCredentials::from_request(request.metadata(), request.extensions()),
            name: None,
            last_checked: None,
            ranges: Vec::new(),
            has_untracked_ranges: false,
        }
    }
}

impl Api {
    /// Checks that the client may watch a range.
    pub(crate) fn authorize_watch(&self, viewer: &mut WatchAuth, key: &Bytes, range_end: &Bytes) -> Result<(), Status> {
        let auth = self.inner.store.auth();
        if !auth.enabled {
            viewer.has_untracked_ranges = true;
            return Ok(());
        }
        let name = match viewer.name.take() {
            Some(name) => name,
            None => viewer.credentials.authenticate(&auth)?,
        };
        let (permitted, is_root) = (auth.permits(&name, Access::Read, key, range_end), auth.is_root(&name));
        viewer.name = Some(name);
        guard::require(permitted)?;
        if is_root || viewer.ranges.len() == MAX_TRACKED_RANGES {
            viewer.has_untracked_ranges = true;
        } else if viewer
            .ranges
            .last()
            .is_none_or(|last| (&last.0, &last.1) != (key, range_end))
        {
            viewer.ranges.push((key.clone(), range_end.clone()));
        }
        Ok(())
    }

    /// Checks that the client may still read all watched keys after a change of users or roles. If not, returns an
    /// error that ends the stream. Clients then open a new stream, on which each watch is authorized again.
    pub(crate) fn reauthorize_watches(&self, viewer: &mut WatchAuth) -> Result<(), Status> {
        let auth = self.inner.store.auth();
        let now = (auth.enabled, auth.revision);
        let before = viewer.last_checked.replace(now);
        if before.is_none_or(|before| before == now) || !auth.enabled {
            return Ok(());
        }
        let sees = |name: &String| {
            let permitted = |(key, end): &(Bytes, Bytes)| auth.permits(name, Access::Read, key, end);
            let is_same_user = viewer.credentials.authenticate(&auth).is_ok_and(|still| still == *name);
            is_same_user && (auth.is_root(name) || !viewer.has_untracked_ranges && viewer.ranges.iter().all(permitted))
        };
        if viewer.name.as_ref().map_or(!viewer.has_untracked_ranges, sees) {
            Ok(())
        } else {
            Err(Status::unavailable(
                "synod: permissions have changed: restart the watch",
            ))
        }
    }

    /// Returns whether authentication is enabled.
    pub(crate) fn is_auth_enabled(&self) -> bool {
        self.inner.store.auth().enabled
    }

    /// Wraps this API with permission checks.
    pub(crate) fn guarded(&self) -> AuthGuard {
        AuthGuard { api: self.clone() }
    }

    /// Builds a response from the latest users and roles.
    async fn query_users<M, R>(
        &self,
        request: Request<M>,
        query: impl Fn(&Users, M, Option<ResponseHeader>) -> Result<R, Status>,
    ) -> RpcResult<R> {
        let (timeout, message) = self.admit(request)?;
        self.read_barrier(timeout).await?;
        self.check_not_rolled_back()?;
        let header = Some(self.header(self.inner.store.revision()));
        query(&self.inner.store.auth(), message, header).map(Response::new)
    }

    /// Changes users or roles.
    async fn change_users(&self, change: AuthChange, timeout: Duration) -> Result<ResponseHeader, Status> {
        self.check_supported_by_all("users")?;
        let (revision, ()) = self.propose_unmetered(change, timeout).await?;
        Ok(self.header(revision))
    }
}

impl AuthGuard {
    /// Handles a request that changes users or roles, which only root may do. The function `change` converts the
    /// request to an `AuthChange`.
    async fn change<M: AuditedRequest, R, F: Future<Output = Result<AuthChange, Status>>>(
        &self,
        request: Request<M>,
        change: impl Fn(Api, M) -> F,
        response: fn(Option<ResponseHeader>) -> R,
    ) -> RpcResult<R> {
        let change = &change;
        self.administer(request, |api, request| async move {
            let (timeout, message) = api.admit(request)?;
            let change = change(api.clone(), message).await?;
            // After a migration has been rolled back, an alarm blocks writes to keys, but not auth changes. Auth
            // changes therefore need their own check for a rollback.
            if api.may_be_rolled_back() {
                api.read_barrier(timeout).await?;
                api.check_not_rolled_back()?;
            }
            let header = api.change_users(change, timeout).await?;
            // If the change raced with a rollback, the backup that is returned to etcd may not contain the change.
            // Report an error that leaves the outcome unknown.
            let unknown = |_| Status::unavailable("etcdserver: server stopped");
            api.check_not_rolled_back().map_err(unknown)?;
            Ok(Response::new(response(Some(header))))
        })
        .await
    }

    /// Builds a response from the latest users and roles, if `check` authorizes the request.
    async fn query<M: Clone, R>(
        &self,
        request: Request<M>,
        check: impl Fn(&Principal<'_>, &M) -> Result<(), Status>,
        query: impl Fn(&Users, M, Option<ResponseHeader>) -> Result<R, Status>,
    ) -> RpcResult<R> {
        let query = &query;
        self.authorize_read(request, check, |api, request| async move {
            api.query_users(request, query).await
        })
        .await
    }
}

/// Allows only users with the root role.
fn root<M>(asker: &Principal<'_>, _: &M) -> Result<(), Status> {
    asker.check_root()
}

#[tonic::async_trait]
impl Auth for AuthGuard {
    async fn auth_enable(&self, request: Request<AuthEnableRequest>) -> RpcResult<AuthEnableResponse> {
        let enable = |_, _| async {
            Ok(AuthChange::Enable {
                secret: signing_secret::generate_secret()?,
            })
        };
        self.change(request, enable, |header| AuthEnableResponse { header })
            .await
    }

    async fn auth_disable(&self, request: Request<AuthDisableRequest>) -> RpcResult<AuthDisableResponse> {
        let disable = |_, _| async { Ok(AuthChange::Disable) };
        self.change(request, disable, |header| AuthDisableResponse { header })
            .await
    }

    async fn auth_status(&self, request: Request<AuthStatusRequest>) -> RpcResult<AuthStatusResponse> {
        let status = |auth: &Users, _: AuthStatusRequest, header| {
            Ok(AuthStatusResponse {
                header,
                enabled: auth.enabled,
                auth_revision: auth.revision,
            })
        };
        // As in etcd 3.7, the call needs no login, but a token must be valid.
        if has_token(request.metadata().as_ref()) {
            self.query(request, |_, _| Ok(()), status).await
        } else {
            self.api.query_users(request, status).await
        }
    }

    async fn authenticate(&self, request: Request<AuthenticateRequest>) -> RpcResult<AuthenticateResponse> {
        self.api.log_in(request).await
    }

    async fn user_add(&self, request: Request<AuthUserAddRequest>) -> RpcResult<AuthUserAddResponse> {
        let add = |api: Api, user: AuthUserAddRequest| async move {
            if user.name.is_empty() {
                return Err(from_kv_error(KvError::EmptyUser));
            }
            let password = if user.options.is_some_and(|options| options.no_password) {
                String::new()
            } else {
                api.inner
                    .passwords
                    .hash_or_decode(user.password, &user.hashed_password)
                    .await?
            };
            Ok(AuthChange::AddUser {
                name: user.name,
                password,
            })
        };
        self.change(request, add, |header| AuthUserAddResponse { header }).await
    }

    async fn user_get(&self, request: Request<AuthUserGetRequest>) -> RpcResult<AuthUserGetResponse> {
        let own_or_root = |asker: &Principal<'_>, get: &AuthUserGetRequest| {
            if asker.user == get.name {
                Ok(())
            } else {
                asker.check_root()
            }
        };
        self.query(request, own_or_root, |auth, get, header| {
            let user = auth
                .users
                .get(&get.name)
                .ok_or_else(|| from_kv_error(KvError::UserNotFound))?;
            let roles = user.roles.iter().cloned().collect();
            Ok(AuthUserGetResponse { header, roles })
        })
        .await
    }

    async fn user_list(&self, request: Request<AuthUserListRequest>) -> RpcResult<AuthUserListResponse> {
        self.query(request, root, |auth, _, header| {
            let users = auth.users.keys().cloned().collect();
            Ok(AuthUserListResponse { header, users })
        })
        .await
    }

    async fn user_delete(&self, request: Request<AuthUserDeleteRequest>) -> RpcResult<AuthUserDeleteResponse> {
        let delete = |_, user: AuthUserDeleteRequest| async { Ok(AuthChange::DeleteUser { name: user.name }) };
        self.change(request, delete, |header| AuthUserDeleteResponse { header })
            .await
    }

    async fn user_change_password(
        &self,
        request: Request<AuthUserChangePasswordRequest>,
    ) -> RpcResult<AuthUserChangePasswordResponse> {
        let change = |api: Api, user: AuthUserChangePasswordRequest| async move {
            let password = api
                .inner
                .passwords
                .hash_or_decode(user.password, &user.hashed_password)
                .await?;
            Ok(AuthChange::ChangePassword {
                name: user.name,
                password,
            })
        };
        self.change(request, change, |header| AuthUserChangePasswordResponse { header })
            .await
    }

    async fn user_grant_role(
        &self,
        request: Request<AuthUserGrantRoleRequest>,
    ) -> RpcResult<AuthUserGrantRoleResponse> {
        let grant = |_, grant: AuthUserGrantRoleRequest| async {
            Ok(AuthChange::GrantRole {
                user: grant.user,
                role: grant.role,
            })
        };
        self.change(request, grant, |header| AuthUserGrantRoleResponse { header })
            .await
    }

    async fn user_revoke_role(
        &self,
        request: Request<AuthUserRevokeRoleRequest>,
    ) -> RpcResult<AuthUserRevokeRoleResponse> {
        let revoke = |_, revoke: AuthUserRevokeRoleRequest| async {
            Ok(AuthChange::RevokeRole {
                user: revoke.name,
                role: revoke.role,
            })
        };
        self.change(request, revoke, |header| AuthUserRevokeRoleResponse { header })
            .await
    }

    async fn role_add(&self, request: Request<AuthRoleAddRequest>) -> RpcResult<AuthRoleAddResponse> {
        let add = |_, role: AuthRoleAddRequest| async { Ok(AuthChange::AddRole { name: role.name }) };
        self.change(request, add, |header| AuthRoleAddResponse { header }).await
    }

    async fn role_get(&self, request: Request<AuthRoleGetRequest>) -> RpcResult<AuthRoleGetResponse> {
        let own_or_root = |asker: &Principal<'_>, get: &AuthRoleGetRequest| {
            if asker.has_role(&get.role) {
                Ok(())
            } else {
                asker.check_root()
            }
        };
        self.query(request, own_or_root, |auth, get, header| {
            let role = auth
                .roles
                .get(&get.role)
                .ok_or_else(|| from_kv_error(KvError::RoleNotFound))?;
            let perm = role
                .permissions
                .iter()
                .map(|(keys, access)| to_permission(keys, *access));
            Ok(AuthRoleGetResponse {
                header,
                perm: perm.collect(),
            })
        })
        .await
    }

    async fn role_list(&self, request: Request<AuthRoleListRequest>) -> RpcResult<AuthRoleListResponse> {
        self.query(request, root, |auth, _, header| {
            let roles = auth.roles.keys().cloned().collect();
            Ok(AuthRoleListResponse { header, roles })
        })
        .await
    }

    async fn role_delete(&self, request: Request<AuthRoleDeleteRequest>) -> RpcResult<AuthRoleDeleteResponse> {
        let delete = |_, role: AuthRoleDeleteRequest| async { Ok(AuthChange::DeleteRole { name: role.role }) };
        self.change(request, delete, |header| AuthRoleDeleteResponse { header })
            .await
    }

    async fn role_grant_permission(
        &self,
        request: Request<AuthRoleGrantPermissionRequest>,
    ) -> RpcResult<AuthRoleGrantPermissionResponse> {
        let grant = |_, grant: AuthRoleGrantPermissionRequest| async {
            let Permission {
                perm_type,
                key,
                range_end,
            } = grant
                .perm
                .ok_or_else(|| Status::invalid_argument("etcdserver: permission not given"))?;
            let access = match permission::Type::try_from(perm_type) {
                Ok(permission::Type::Read) => Access::Read,
                Ok(permission::Type::Write) => Access::Write,
                Ok(permission::Type::Readwrite) => Access::ReadWrite,
                Err(_) => return Err(from_kv_error(KvError::InvalidAuth)),
            };
            Ok(AuthChange::GrantPermission {
                role: grant.name,
                keys: KeyRange { key, range_end },
                access,
            })
        };
        self.change(request, grant, |header| AuthRoleGrantPermissionResponse { header })
            .await
    }

    async fn role_revoke_permission(
        &self,
        request: Request<AuthRoleRevokePermissionRequest>,
    ) -> RpcResult<AuthRoleRevokePermissionResponse> {
        let revoke = |_, revoke: AuthRoleRevokePermissionRequest| async {
            Ok(AuthChange::RevokePermission {
                role: revoke.role,
                keys: KeyRange {
                    key: revoke.key,
                    range_end: revoke.range_end,
                },
            })
        };
        self.change(request, revoke, |header| AuthRoleRevokePermissionResponse { header })
            .await
    }
}

fn to_permission(keys: &KeyRange, access: Access) -> Permission {
    let kind = match access {
        Access::Read => permission::Type::Read,
        Access::Write => permission::Type::Write,
        Access::ReadWrite => permission::Type::Readwrite,
    };
    Permission {
        perm_type: kind.into(),
        key: keys.key.clone(),
        range_end: keys.range_end.clone(),
    }
}
