//! Tests Synod's commands against a cluster with authentication enabled.

use std::process::Output;

use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::*;
use proto::etcdserverpb::{AuthenticateRequest, StatusRequest};
use tonic::transport::Channel;

use crate::support::admin::output_text;
use crate::support::{Cluster, synod_command};

/// Adds a user with a role of the same name.
async fn add(auth: &mut AuthClient<Channel>, name: &str) {
    let user = AuthUserAddRequest {
        name: name.to_owned(),
        password: "pw".to_owned(),
        ..AuthUserAddRequest::default()
    };
    auth.user_add(user).await.expect("a user");
    let role = AuthRoleAddRequest { name: name.to_owned() };
    auth.role_add(role).await.expect("a role");
    let (user, role) = (name.to_owned(), name.to_owned());
    auth.user_grant_role(AuthUserGrantRoleRequest { user, role })
        .await
        .expect("granted");
}

/// Runs `synod` in the cluster's directory, with `user` in the environment variable `ETCDCTL_USER`.
fn synod_as(cluster: &Cluster, user: Option<&str>, line: &str) -> Output {
    let mut command = synod_command();
    let endpoint = format!("127.0.0.1:{}", cluster.members[0].clients);
    command
        .envs(user.map(|user| ("ETCDCTL_USER", user)))
        .current_dir(cluster.directory.path())
        .args(line.split(' '))
        .args(["--endpoints", &endpoint]);
    command.output().expect("the binary runs")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_log_in_as_etcdctl_does() {
    let cluster = Cluster::start(1, "majority").await;
    let mut auth = AuthClient::new(cluster.members[0].connect().await);
    add(&mut auth, "root").await;
    add(&mut auth, "ann").await;
    let permission = AuthRoleGrantPermissionRequest {
        name: "ann".to_owned(),
        perm: Some(Permission {
            perm_type: Type::Readwrite.into(),
            key: "k".into(),
            range_end: "l".into(),
        }),
    };
    auth.role_grant_permission(permission).await.expect("granted");
    let early = synod_as(&cluster, Some("root:pw"), "snapshot save early.snap");
    assert!(
        early.status.success(),
        "no login is needed yet: {}",
        output_text(&early)
    );
    auth.auth_enable(AuthEnableRequest {})
        .await
        .expect("authentication is enabled");

    // Kubernetes reads the version as an ordinary user.
    let mut maintenance = MaintenanceClient::new(cluster.members[0].channel());
    let anonymous = maintenance.status(StatusRequest {}).await.expect_err("no login");
    assert_eq!(anonymous.message(), "etcdserver: user name is empty");
    let login = AuthenticateRequest {
        name: "ann".to_owned(),
        password: "pw".to_owned(),
    };
    let token = auth.authenticate(login).await.expect("a login").into_inner().token;
    let mut request = tonic::Request::new(StatusRequest {});
    request.metadata_mut().insert("token", token.parse().expect("ASCII"));
    let status = maintenance.status(request).await.expect("every user may ask");
    assert_eq!(status.into_inner().version, "3.7.1");

    let invalid = Err(tonic::Code::Unauthenticated);
    for (token, expected) in [(None, Ok(true)), (Some(token.as_str()), Ok(true)), (Some("x"), invalid)] {
        let mut request = tonic::Request::new(AuthStatusRequest {});
        if let Some(token) = token {
            request.metadata_mut().insert("token", token.parse().expect("ASCII"));
        }
        let status = auth.auth_status(request).await.map_err(|error| error.code());
        assert_eq!(status.map(|status| status.into_inner().enabled), expected, "{token:?}");
    }

    let bench = "bench put --clients 2 --total 20 --warm-up 0s";
    for (user, line) in [
        (None, "snapshot save a.snap --user root:pw"),
        (None, "snapshot save b.snap --user root --password pw"),
        (Some("root:pw"), "snapshot save --out ."),
        (None, &format!("{bench} --user ann:pw")),
        (Some("root:pw"), &format!("{bench} --target-leader")),
    ] {
        let output = synod_as(&cluster, user, line);
        assert!(
            output.status.success(),
            "{line}: {}\n{}",
            output_text(&output),
            cluster.logs()
        );
    }
    for (user, line, expected) in [
        (None, "snapshot save c.snap", "etcdserver: user name is empty"),
        (Some("root:no"), "snapshot save c.snap", "root cannot log in"),
        (Some("ann:pw"), "snapshot save c.snap", "etcdserver: permission denied"),
        (Some("root"), "snapshot save c.snap", "the user has no password"),
        // The only node stays leader, and the command reports that.
        (Some("root:pw"), "move-leader", "leadership transfer failed"),
    ] {
        let output = synod_as(&cluster, user, line);
        let text = output_text(&output);
        assert!(
            !output.status.success() && text.contains(expected),
            "{user:?} {line}: {text}"
        );
    }
}
