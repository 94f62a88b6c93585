//! `etcdserverpb.Auth`: users, roles and logins.
//!
//! ```text
//! dispatch ─▶ guard (permission check) ─▶ kv │ lease │ cluster │ maintenance │ …     while authentication is enabled
//!        └──────────────────────────────▶ kv │ lease │ …                             otherwise
//! ```
//!
//! `services` lists the permissions that each call needs, and `guard` handles permissions that change during a request.
//! A `token` is valid on every node. `password` hashes passwords on separate threads.

mod guard;
mod leases;
mod login;
mod password;
mod queue;
mod renewal;
mod services;
mod standing;
mod token;

use std::time::Duration;

use bytes::Bytes;
use storage::machine::KvError;
use storage::machine::auth::{Access, AuthState as Users, AuthChange, KeyRange};
use tonic::{Request, Response, Status};

use guard::{Asker, Proof};
pub(crate) use guard::{Guard, Rights};
pub(crate) use password::Passwords;
pub(crate) use standing::Standing;

use proto::authpb::{Permission, permission};
use proto::etcdserverpb::auth_server::Auth;
use proto::etcdserverpb::*;

use crate::Api;
use crate::error::of_kv;

type Answer<R> = Result<Response<R>, Status>;

/// The maximum number of ranges that are remembered for a watch stream.
const LISTED: usize = 1024;

/// The authorization state of a watch stream: its credentials and the ranges that it was allowed to watch.
pub(crate) struct Viewer {
    shown: Proof,
    /// The user name; `None` while authentication is disabled.
    name: Option<String>,
    /// Whether authentication was enabled at the last check, and the auth revision at that time.
    judged: Option<(bool, u64)>,
    /// The watched ranges that were authorized individually.
    ranges: Vec<(Bytes, Bytes)>,
    /// Whether the stream also watches ranges that are not in `ranges`: as root, while authentication was disabled, or
    /// because there were too many to remember.
    unlisted: bool,
}

impl Viewer {
    pub(crate) fn of<M>(request: &Request<M>) -> Viewer {
        Viewer {
            shown: Proof::of(request.metadata(), request.extensions()),
            name: None,
            judged: None,
            ranges: Vec::new(),
            unlisted: false,
        }
    }
}

impl Api {
    /// Checks that the client may watch a range.
    pub(crate) fn may_watch(&self, viewer: &mut Viewer, key: &Bytes, range_end: &Bytes) -> Result<(), Status> {
        let auth = self.inner.store.auth();
        if !auth.enabled {
            viewer.unlisted = true;
            return Ok(());
        }
        let name = match viewer.name.take() {
            Some(name) => name,
            None => viewer.shown.name(&auth)?,
        };
        let (permitted, is_root) = (auth.permits(&name, Access::Read, key, range_end), auth.is_root(&name));
        viewer.name = Some(name);
        guard::allow(permitted)?;
        if is_root || viewer.ranges.len() == LISTED {
            viewer.unlisted = true;
        } else {
            viewer.ranges.push((key.clone(), range_end.clone()));
        }
        Ok(())
    }

    /// Checks that the client may still read all watched keys after a change of users or roles. If not, the stream
    /// fails with an error after which clients open a new stream, where each watch is authorized again.
    pub(crate) fn may_watch_on(&self, viewer: &mut Viewer) -> Result<(), Status> {
        let auth = self.inner.store.auth();
        let now = (auth.enabled, auth.revision);
        let before = viewer.judged.replace(now);
        if before.is_none_or(|before| before == now) || !auth.enabled {
            return Ok(());
        }
        let sees = |name: &String| {
            let permitted = |(key, end): &(Bytes, Bytes)| auth.permits(name, Access::Read, key, end);
            let is_same_user = viewer.shown.name(&auth).is_ok_and(|still| still == *name);
            is_same_user && (auth.is_root(name) || !viewer.unlisted && viewer.ranges.iter().all(permitted))
        };
        if viewer.name.as_ref().map_or(!viewer.unlisted, sees) {
            Ok(())
        } else {
            Err(Status::unavailable(
                "synod: permissions have changed: restart the watch",
            ))
        }
    }

    /// Returns whether authentication is enabled.
    pub(crate) fn asks_who(&self) -> bool {
        self.inner.store.auth().enabled
    }

    /// Wraps this API with permission checks.
    pub(crate) fn guarded(&self) -> Guard {
        Guard { api: self.clone() }
    }

    /// Changes users or roles.
    async fn change_users(&self, change: AuthChange, deadline: Duration) -> Result<ResponseHeader, Status> {
        self.all_know("users")?;
        let (revision, ()) = self.propose_plain(change, deadline).await?;
        Ok(self.header(revision))
    }
}

impl Guard {
    /// Handles a request that changes users or roles, which only root may do. `change` converts the request to the
    /// change.
    async fn change<M: Clone, R, F: Future<Output = Result<AuthChange, Status>>>(
        &self,
        request: Request<M>,
        change: impl Fn(Api, M) -> F,
        response: fn(Option<ResponseHeader>) -> R,
    ) -> Answer<R> {
        let root = |asker: &Asker<'_>, _: &M| asker.is_root();
        let change = &change;
        self.pass(request, root, |api, request| async move {
            let (deadline, message) = api.admit(request)?;
            let change = change(api.clone(), message).await?;
            // The alarm that blocks writes after a migration rollback does not block auth changes, so check for a
            // rollback here.
            if api.may_be_handed_back() {
                api.barrier(deadline).await?;
                api.check_not_handed_back()?;
            }
            let header = api.change_users(change, deadline).await?;
            // If the change raced with a rollback, the backup may not contain it, so its outcome is unknown.
            let unknown = |_| Status::unavailable("etcdserver: server stopped");
            api.check_not_handed_back().map_err(unknown)?;
            Ok(Response::new(response(Some(header))))
        })
        .await
    }

    /// Builds a response from the latest users and roles, if `check` authorizes the request.
    async fn tell<M: Clone, R>(
        &self,
        request: Request<M>,
        check: impl Fn(&Asker<'_>, &M) -> Result<(), Status>,
        tell: impl Fn(&Users, M, Option<ResponseHeader>) -> Result<R, Status>,
    ) -> Answer<R> {
        let tell = &tell;
        self.show(request, check, |api, request| async move {
            let (deadline, message) = api.admit(request)?;
            api.barrier(deadline).await?;
            api.check_not_handed_back()?;
            let header = Some(api.header(api.inner.store.revision()));
            tell(&api.inner.store.auth(), message, header).map(Response::new)
        })
        .await
    }
}

/// Allows only users with the root role.
fn root<M>(asker: &Asker<'_>, _: &M) -> Result<(), Status> {
    asker.is_root()
}

#[tonic::async_trait]
impl Auth for Guard {
    async fn auth_enable(&self, request: Request<AuthEnableRequest>) -> Answer<AuthEnableResponse> {
        let enable = |_, _| async {
            Ok(AuthChange::Enable {
                secret: renewal::draw()?,
            })
        };
        self.change(request, enable, |header| AuthEnableResponse { header })
            .await
    }

    async fn auth_disable(&self, request: Request<AuthDisableRequest>) -> Answer<AuthDisableResponse> {
        let disable = |_, _| async { Ok(AuthChange::Disable) };
        self.change(request, disable, |header| AuthDisableResponse { header })
            .await
    }

    async fn auth_status(&self, request: Request<AuthStatusRequest>) -> Answer<AuthStatusResponse> {
        self.tell(request, root, |auth, _, header| {
            Ok(AuthStatusResponse {
                header,
                enabled: auth.enabled,
                auth_revision: auth.revision,
            })
        })
        .await
    }

    async fn authenticate(&self, request: Request<AuthenticateRequest>) -> Answer<AuthenticateResponse> {
        self.api.log_in(request).await
    }

    async fn user_add(&self, request: Request<AuthUserAddRequest>) -> Answer<AuthUserAddResponse> {
        let add = |api: Api, user: AuthUserAddRequest| async move {
            if user.name.is_empty() {
                return Err(of_kv(KvError::EmptyUser));
            }
            let password = if user.options.is_some_and(|options| options.no_password) {
                String::new()
            } else {
                api.inner.passwords.take(user.password, &user.hashed_password).await?
            };
            Ok(AuthChange::AddUser {
                name: user.name,
                password,
            })
        };
        self.change(request, add, |header| AuthUserAddResponse { header }).await
    }

    async fn user_get(&self, request: Request<AuthUserGetRequest>) -> Answer<AuthUserGetResponse> {
        let own_or_root = |asker: &Asker<'_>, get: &AuthUserGetRequest| {
            if asker.user == get.name {
                Ok(())
            } else {
                asker.is_root()
            }
        };
        self.tell(request, own_or_root, |auth, get, header| {
            let user = auth.users.get(&get.name).ok_or_else(|| of_kv(KvError::UserNotFound))?;
            let roles = user.roles.iter().cloned().collect();
            Ok(AuthUserGetResponse { header, roles })
        })
        .await
    }

    async fn user_list(&self, request: Request<AuthUserListRequest>) -> Answer<AuthUserListResponse> {
        self.tell(request, root, |auth, _, header| {
            let users = auth.users.keys().cloned().collect();
            Ok(AuthUserListResponse { header, users })
        })
        .await
    }

    async fn user_delete(&self, request: Request<AuthUserDeleteRequest>) -> Answer<AuthUserDeleteResponse> {
        let delete = |_, user: AuthUserDeleteRequest| async { Ok(AuthChange::DeleteUser { name: user.name }) };
        self.change(request, delete, |header| AuthUserDeleteResponse { header })
            .await
    }

    async fn user_change_password(
        &self,
        request: Request<AuthUserChangePasswordRequest>,
    ) -> Answer<AuthUserChangePasswordResponse> {
        let change = |api: Api, user: AuthUserChangePasswordRequest| async move {
            let password = api.inner.passwords.take(user.password, &user.hashed_password).await?;
            Ok(AuthChange::ChangePassword {
                name: user.name,
                password,
            })
        };
        self.change(request, change, |header| AuthUserChangePasswordResponse { header })
            .await
    }

    async fn user_grant_role(&self, request: Request<AuthUserGrantRoleRequest>) -> Answer<AuthUserGrantRoleResponse> {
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
    ) -> Answer<AuthUserRevokeRoleResponse> {
        let revoke = |_, revoke: AuthUserRevokeRoleRequest| async {
            Ok(AuthChange::RevokeRole {
                user: revoke.name,
                role: revoke.role,
            })
        };
        self.change(request, revoke, |header| AuthUserRevokeRoleResponse { header })
            .await
    }

    async fn role_add(&self, request: Request<AuthRoleAddRequest>) -> Answer<AuthRoleAddResponse> {
        let add = |_, role: AuthRoleAddRequest| async { Ok(AuthChange::AddRole { name: role.name }) };
        self.change(request, add, |header| AuthRoleAddResponse { header }).await
    }

    async fn role_get(&self, request: Request<AuthRoleGetRequest>) -> Answer<AuthRoleGetResponse> {
        let own_or_root = |asker: &Asker<'_>, get: &AuthRoleGetRequest| {
            if asker.has(&get.role) { Ok(()) } else { asker.is_root() }
        };
        self.tell(request, own_or_root, |auth, get, header| {
            let role = auth.roles.get(&get.role).ok_or_else(|| of_kv(KvError::RoleNotFound))?;
            let perm = role.permissions.iter().map(|(keys, access)| told(keys, *access));
            Ok(AuthRoleGetResponse {
                header,
                perm: perm.collect(),
            })
        })
        .await
    }

    async fn role_list(&self, request: Request<AuthRoleListRequest>) -> Answer<AuthRoleListResponse> {
        self.tell(request, root, |auth, _, header| {
            let roles = auth.roles.keys().cloned().collect();
            Ok(AuthRoleListResponse { header, roles })
        })
        .await
    }

    async fn role_delete(&self, request: Request<AuthRoleDeleteRequest>) -> Answer<AuthRoleDeleteResponse> {
        let delete = |_, role: AuthRoleDeleteRequest| async { Ok(AuthChange::DeleteRole { name: role.role }) };
        self.change(request, delete, |header| AuthRoleDeleteResponse { header })
            .await
    }

    async fn role_grant_permission(
        &self,
        request: Request<AuthRoleGrantPermissionRequest>,
    ) -> Answer<AuthRoleGrantPermissionResponse> {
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
                Err(_) => return Err(of_kv(KvError::InvalidAuth)),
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
    ) -> Answer<AuthRoleRevokePermissionResponse> {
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

fn told(keys: &KeyRange, access: Access) -> Permission {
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
