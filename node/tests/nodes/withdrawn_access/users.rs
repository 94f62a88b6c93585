//! A user of the client port.

use std::cell::RefCell;
use std::rc::Rc;

use base64::prelude::{BASE64_STANDARD, Engine};
use proto::authpb::{Permission, permission};
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::*;
use tokio::sync::oneshot;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

use super::{Held, Holder, LEADER};
use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::support::{Cluster, Member, put};

/// The name of the user and of its role.
const NAME: &str = "ann";
const PASSWORD: &str = "first";
const KEY: &str = "k";

#[derive(Copy, Clone, PartialEq)]
pub(super) enum UserWithdrawal {
    SetPassword(&'static str),
    DeleteUser,
    RevokeRole,
    DeleteRole,
    RevokePermission,
    EnableAuth,
}

/// Both tokens are empty while authentication is disabled.
pub(super) struct User {
    withdrawal: UserWithdrawal,
    token: String,
    root_token: Rc<RefCell<String>>,
}

fn with_token<M>(token: &str, message: M) -> Request<M> {
    let mut request = Request::new(message);
    if !token.is_empty() {
        request.metadata_mut().insert("token", token.parse().expect("ASCII"));
    }
    request
}

async fn log_in(channel: Channel, password: &str) -> Option<String> {
    let login = AuthenticateRequest {
        name: NAME.into(),
        password: password.into(),
    };
    Some(
        AuthClient::new(channel)
            .authenticate(login)
            .await
            .ok()?
            .into_inner()
            .token,
    )
}

async fn can_read(channel: Channel, token: &str) -> bool {
    let range = RangeRequest {
        key: KEY.into(),
        serializable: true,
        ..RangeRequest::default()
    };
    KvClient::new(channel).range(with_token(token, range)).await.is_ok()
}

async fn can_write(channel: Channel, token: &str) -> bool {
    KvClient::new(channel)
        .put(with_token(token, put(KEY, "v")))
        .await
        .is_ok()
}

async fn watch(channel: Channel, token: &str) -> Option<Streaming<WatchResponse>> {
    let create = WatchCreateRequest {
        key: KEY.into(),
        ..WatchCreateRequest::default()
    };
    let request_union = Some(watch_request::RequestUnion::CreateRequest(create));
    let requests = with_token(token, tokio_stream::once(WatchRequest { request_union }));
    let mut responses = WatchClient::new(channel).watch(requests).await.ok()?.into_inner();
    (!responses.message().await.ok()??.canceled).then_some(responses)
}

impl User {
    pub(super) async fn create(cluster: &Cluster, withdrawal: UserWithdrawal) -> User {
        let channel = cluster.members[LEADER].channel();
        let mut user = User {
            withdrawal,
            token: String::new(),
            root_token: Rc::default(),
        };
        if withdrawal == UserWithdrawal::EnableAuth {
            return user;
        }
        let mut auth = AuthClient::new(channel.clone());
        let add = AuthUserAddRequest {
            name: NAME.into(),
            password: PASSWORD.into(),
            ..AuthUserAddRequest::default()
        };
        auth.user_add(add).await.expect("a user");
        auth.role_add(AuthRoleAddRequest { name: NAME.into() })
            .await
            .expect("a role");
        let perm = Some(Permission {
            perm_type: permission::Type::Readwrite.into(),
            key: KEY.into(),
            ..Permission::default()
        });
        let grant = AuthRoleGrantPermissionRequest {
            name: NAME.into(),
            perm,
        };
        auth.role_grant_permission(grant).await.expect("granted");
        let grant = AuthUserGrantRoleRequest {
            user: NAME.into(),
            role: NAME.into(),
        };
        auth.user_grant_role(grant).await.expect("granted");
        user.root_token.replace(enable_auth(channel.clone()).await);
        user.token = log_in(channel, PASSWORD).await.expect("a token");
        user
    }
}

impl Holder for User {
    async fn call(&self, node: &Member) -> bool {
        can_read(node.channel(), &self.token).await || watch(node.channel(), &self.token).await.is_some()
    }

    async fn forward(&self, node: &Member) -> bool {
        can_write(node.channel(), &self.token).await
    }

    /// Logs in without a pause, so that the node is verifying the password when the withdrawal arrives.
    async fn begin_login(&self, cluster: &Cluster) -> Held {
        let channel = cluster.members[LEADER].channel();
        let (stop, mut stopped) = oneshot::channel::<()>();
        let own = channel.clone();
        let logins = tokio::spawn(async move {
            let mut tokens = Vec::new();
            while stopped.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
                tokens.extend(log_in(own.clone(), PASSWORD).await);
            }
            tokens
        });
        log_in(channel.clone(), PASSWORD).await;
        Box::pin(async move {
            drop(stop);
            for token in logins.await.expect("no panic") {
                if can_read(channel.clone(), &token).await {
                    return true;
                }
            }
            log_in(channel, "").await.is_some()
        })
    }

    async fn open_stream(&self, cluster: &Cluster) -> Held {
        let (channel, root_token) = (cluster.members[LEADER].channel(), self.root_token.clone());
        let mut events = watch(channel.clone(), &self.token).await.expect("a watch");
        let mut gets_event = async move || {
            let token = root_token.borrow().clone();
            assert!(can_write(channel.clone(), &token).await);
            matches!(events.message().await, Ok(Some(response)) if !response.events.is_empty())
        };
        assert!(gets_event().await);
        Box::pin(async move { gets_event().await })
    }

    async fn withdraw(&self, cluster: &Cluster) {
        let channel = cluster.members[LEADER].channel();
        let (mut auth, root) = (AuthClient::new(channel.clone()), self.root_token.borrow().clone());
        let (name, role) = (NAME.to_owned(), NAME.to_owned());
        let result = match self.withdrawal {
            UserWithdrawal::SetPassword(password) => {
                let mut change = AuthUserChangePasswordRequest {
                    name,
                    ..Default::default()
                };
                if !password.is_empty() {
                    // A change with a hash does not queue behind the logins.
                    change.hashed_password = BASE64_STANDARD.encode(bcrypt::hash(password, 4).expect("a hash"));
                }
                auth.user_change_password(with_token(&root, change)).await.map(drop)
            }
            UserWithdrawal::DeleteUser => auth
                .user_delete(with_token(&root, AuthUserDeleteRequest { name }))
                .await
                .map(drop),
            UserWithdrawal::RevokeRole => auth
                .user_revoke_role(with_token(&root, AuthUserRevokeRoleRequest { name, role }))
                .await
                .map(drop),
            UserWithdrawal::DeleteRole => auth
                .role_delete(with_token(&root, AuthRoleDeleteRequest { role }))
                .await
                .map(drop),
            UserWithdrawal::RevokePermission => {
                let revoke = AuthRoleRevokePermissionRequest {
                    role,
                    key: KEY.into(),
                    ..Default::default()
                };
                auth.role_revoke_permission(with_token(&root, revoke)).await.map(drop)
            }
            UserWithdrawal::EnableAuth => {
                self.root_token.replace(enable_auth(channel).await);
                Ok(())
            }
        };
        result.expect("root may do that");
    }
}
