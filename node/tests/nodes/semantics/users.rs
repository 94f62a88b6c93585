//! Steps with users and roles. Authentication is disabled before and after them.

use bytes::Bytes;
use proto::authpb::permission::Type;
use proto::authpb::{Permission, UserAddOptions};
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::*;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::answers::show_header;
use super::requests::{delete, key, op, put, span, txn};
use super::steps::StepRecorder;

/// Wraps a message in a request with this token, or without a token if it is empty.
pub(super) fn with_token<M>(token: &str, message: M) -> Request<M> {
    let mut request = Request::new(message);
    if !token.is_empty() {
        let token = token.parse().expect("a token is ASCII");
        request.metadata_mut().insert("token", token);
    }
    request
}

fn permission(key: &str, range_end: &str, kind: Type) -> Permission {
    Permission {
        perm_type: kind.into(),
        key: Bytes::copy_from_slice(key.as_bytes()),
        range_end: Bytes::copy_from_slice(range_end.as_bytes()),
    }
}

struct AuthSteps<'s> {
    script: &'s mut StepRecorder,
    auth: AuthClient<Channel>,
    kv: KvClient<Channel>,
    /// The token that the steps' requests carry.
    token: String,
}

/// Runs a step and records only its header or its error.
macro_rules! step {
    ($users:expr, $name:expr, $call:ident, $message:expr) => {{
        let request = with_token(&$users.token, $message);
        let answer = $users.auth.$call(request).await;
        $users
            .script
            .record($name, answer.map(|answer| show_header(&answer.into_inner().header)));
    }};
}

impl AuthSteps<'_> {
    async fn add_user(&mut self, step: &str, name: &str, password: &str) {
        let message = AuthUserAddRequest {
            name: name.to_owned(),
            password: password.to_owned(),
            options: Some(UserAddOptions { no_password: false }),
            ..AuthUserAddRequest::default()
        };
        step!(self, step, user_add, message);
    }

    async fn grant(&mut self, step: &str, user: &str, role: &str) {
        let (user, role) = (user.to_owned(), role.to_owned());
        step!(self, step, user_grant_role, AuthUserGrantRoleRequest { user, role });
    }

    async fn allow(&mut self, step: &str, role: &str, perm: Permission) {
        let message = AuthRoleGrantPermissionRequest {
            name: role.to_owned(),
            perm: Some(perm),
        };
        step!(self, step, role_grant_permission, message);
    }

    async fn log_in(&mut self, step: &str, name: &str, password: &str) {
        let (name, password) = (name.to_owned(), password.to_owned());
        let answer = self.auth.authenticate(AuthenticateRequest { name, password }).await;
        let token = answer.map(|answer| answer.into_inner().token);
        self.script.record(
            step,
            token
                .as_ref()
                .map(|token| format!("a token: {}", !token.is_empty()))
                .map_err(Status::clone),
        );
        self.token = token.unwrap_or_default();
    }

    async fn role(&mut self, step: &str, role: &str) {
        let request = with_token(&self.token, AuthRoleGetRequest { role: role.to_owned() });
        let answer = self.auth.role_get(request).await;
        let answer = answer.map(|answer| format!("{:?}", answer.into_inner().perm));
        self.script.record(step, answer);
    }

    async fn user(&mut self, step: &str, name: &str) {
        let request = with_token(&self.token, AuthUserGetRequest { name: name.to_owned() });
        let answer = self.auth.user_get(request).await;
        self.script
            .record(step, answer.map(|answer| format!("{:?}", answer.into_inner().roles)));
    }

    async fn range(&mut self, step: &str, range: RangeRequest) {
        let answer = self.kv.range(with_token(&self.token, range)).await;
        self.script
            .record(step, answer.map(|answer| format!("{} keys", answer.into_inner().count)));
    }

    async fn put(&mut self, step: &str, put: PutRequest) {
        let answer = self.kv.put(with_token(&self.token, put)).await;
        self.script.record(step, answer.map(|_| "done".to_owned()));
    }

    async fn delete(&mut self, step: &str, delete: DeleteRangeRequest) {
        let answer = self.kv.delete_range(with_token(&self.token, delete)).await;
        self.script.record(
            step,
            answer.map(|answer| format!("{} deleted", answer.into_inner().deleted)),
        );
    }

    async fn txn(&mut self, step: &str, txn: TxnRequest) {
        let answer = self.kv.txn(with_token(&self.token, txn)).await;
        self.script.record(
            step,
            answer.map(|answer| format!("{} answers", answer.into_inner().responses.len())),
        );
    }

    async fn prepare(&mut self) {
        self.log_in("a login before there are users", "root", "secret").await;
        step!(
            self,
            "users switched on without root",
            auth_enable,
            AuthEnableRequest {}
        );
        self.add_user("a user without a name", "", "secret").await;
        self.add_user("root", "root", "secret").await;
        self.add_user("root again", "root", "other").await;
        step!(
            self,
            "users switched on without the role of root",
            auth_enable,
            AuthEnableRequest {}
        );
        self.grant("a role that does not exist", "root", "none").await;
        self.grant("a role for a user that does not exist", "none", "root")
            .await;
        step!(self, "a role without a name", role_add, AuthRoleAddRequest::default());
        for role in ["root", "reader", "reader"] {
            step!(self, "a role", role_add, AuthRoleAddRequest { name: role.to_owned() });
        }
        self.grant("the role of root", "root", "root").await;
        self.add_user("ann", "ann", "geheim").await;
        self.grant("a role for ann", "ann", "reader").await;
        self.grant("a role for ann again", "ann", "reader").await;
        self.allow("a right", "reader", permission("u/", "u0", Type::Read))
            .await;
        self.allow("a right to one key", "reader", permission("u/own", "", Type::Readwrite))
            .await;
        self.allow("a right for no role", "none", permission("u/", "", Type::Read))
            .await;
        self.role("the role", "reader").await;
        self.role("no role", "none").await;
        self.user("the user", "ann").await;
        self.user("no user", "none").await;
        self.put("a key before users are switched on", put("u/a", "1")).await;
    }

    async fn as_ann(&mut self) {
        self.range("a read without a user", key("u/a")).await;
        self.put("a put without a user", put("u/a", "2")).await;
        self.log_in("a wrong password", "ann", "falsch").await;
        self.log_in("an unknown user", "none", "").await;
        self.token = "rubbish.1".to_owned();
        self.range("a token of no user", key("u/a")).await;
        self.log_in("ann logs in", "ann", "geheim").await;
        self.range("a key that ann may read", key("u/a")).await;
        self.range("the keys that ann may read", span("u/", "u0")).await;
        self.range("more than ann may read", span("u/", "u1")).await;
        self.range("all keys", span("\0", "\0")).await;
        self.put("a key that ann may not write", put("u/a", "2")).await;
        self.put("a key that ann may write", put("u/own", "2")).await;
        self.delete("keys that ann may not delete", delete("u/", "u0")).await;
        self.txn(
            "a transaction with one write too many",
            txn(vec![], vec![op(put("u/own", "3")), op(put("u/a", "3"))], vec![]),
        )
        .await;
        self.txn(
            "a transaction",
            txn(vec![], vec![op(put("u/own", "3")), op(key("u/a"))], vec![]),
        )
        .await;
        self.user("ann about herself", "ann").await;
        self.user("ann about root", "root").await;
        self.role("a role that ann has", "reader").await;
        self.role("a role that ann has not", "root").await;
        self.add_user("a user that ann may not add", "eve", "x").await;
        let mut maintenance = MaintenanceClient::new(self.script.channel.clone());
        let answer = maintenance
            .defragment(with_token(&self.token, DefragmentRequest {}))
            .await;
        self.script
            .record("what only root may do", answer.map(|_| "done".to_owned()));
    }

    async fn as_root(&mut self) {
        let ann = std::mem::take(&mut self.token);
        self.log_in("root logs in", "root", "secret").await;
        self.delete("root may delete everything", delete("u/", "u0")).await;
        let root = || "root".to_owned();
        step!(
            self,
            "root deletes root",
            user_delete,
            AuthUserDeleteRequest { name: root() }
        );
        step!(
            self,
            "root gives up the role",
            user_revoke_role,
            AuthUserRevokeRoleRequest {
                name: root(),
                role: root()
            }
        );
        step!(
            self,
            "root deletes the role",
            role_delete,
            AuthRoleDeleteRequest { role: root() }
        );
        let revoke = || AuthRoleRevokePermissionRequest {
            role: "reader".to_owned(),
            key: Bytes::from_static(b"u/"),
            range_end: Bytes::from_static(b"u0"),
        };
        step!(self, "a right is taken away", role_revoke_permission, revoke());
        step!(self, "a right is taken away again", role_revoke_permission, revoke());
        let taken = AuthUserRevokeRoleRequest {
            name: "ann".to_owned(),
            role: "none".to_owned(),
        };
        step!(
            self,
            "a role is taken away that was not granted",
            user_revoke_role,
            taken
        );
        let root = std::mem::replace(&mut self.token, ann);
        self.range("ann has lost a right", key("u/a")).await;
        self.range("and kept another", key("u/own")).await;
        self.token = root;
        step!(
            self,
            "ann is deleted",
            user_delete,
            AuthUserDeleteRequest { name: "ann".to_owned() }
        );
        step!(
            self,
            "ann is deleted again",
            user_delete,
            AuthUserDeleteRequest { name: "ann".to_owned() }
        );
    }
}

impl StepRecorder {
    pub(crate) async fn users(&mut self, channel: Channel) {
        let mut users = AuthSteps {
            auth: AuthClient::new(channel.clone()),
            kv: KvClient::new(channel),
            script: self,
            token: String::new(),
        };
        users.prepare().await;
        step!(users, "users switched on", auth_enable, AuthEnableRequest {});
        users.as_ann().await;
        users.as_root().await;
        step!(users, "users switched off", auth_disable, AuthDisableRequest {});
        users.token.clear();
        users
            .range("a read without a user, with users switched off", key("u/a"))
            .await;
    }
}
