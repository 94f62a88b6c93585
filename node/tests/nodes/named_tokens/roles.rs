//! Every route with every kind of credential.

use std::collections::BTreeSet;

use server::http::routes::ROUTES;

use super::*;
use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::support::admin::run_until;

const ANYONE: &str = "none expired revoked viewer backup maintainer admin file";
const VIEWERS: &str = "viewer backup maintainer admin file";
const BACKUPS: &str = "backup admin file";
const MAINTAINERS: &str = "maintainer admin file";
const ADMINS: &str = "admin file";

/// The callers who may use a method of some paths. This is deliberately not derived from the server's table.
#[rustfmt::skip]
const EXPECTED: &[(&str, &str, &str)] = &[
    (ANYONE, "GET", "/livez /livez/{check} /readyz /readyz/{check} /health /version /metrics /v1/status /v1/verdict"),
    (ANYONE, "GET", "/v1/links /v1/comparison /v1/listeners /v1/certificates /v1/settings/differences /v1/slow-writes"),
    (ANYONE, "GET", "/v1/keyspaces /v1/tombstones/{name} /v1/revocations /v1/maintenance /v1/drain/intent"),
    (ANYONE, "GET", "/v1/migration /v1/migration/address/{name}"),
    (ANYONE, "GET", "/ /console /console/ /console/{name} /v1/cluster"),
    (ANYONE, "POST", "/v1/what-if"),
    (VIEWERS, "GET", "/v1/log-level /v1/diagnostics /v1/maintenance/{node}"),
    (VIEWERS, "GET", "/v1/certificates/clients"),
    (VIEWERS, "POST", "/v1/migration/check"),
    (BACKUPS, "GET", "/v1/backup /v1/hash /v1/usage /v1/traffic"),
    (BACKUPS, "POST", "/v1/drill /console/v3/{*call}"),
    (MAINTAINERS, "POST", "/v1/maintenance /v1/drain /v1/drain/intent /v1/move-leader /v1/log-level /v1/comparison"),
    (MAINTAINERS, "DELETE", "/v1/maintenance/{node}"),
    (ADMINS, "POST", "/v1/reconfigure /v1/keyspaces /v1/rollback /v1/tokens /v1/revocations /v1/migration"),
    (ADMINS, "POST", "/v1/recovery /v1/recovery/rejoin /v1/recovery/delete-fenced"),
    (ADMINS, "POST", "/v1/migration/page /v1/migration/rollback"),
    (ADMINS, "POST", "/v1/comparison/trust /v1/bootstrap /v1/token-replacement /v1/rollback/keys"),
    (ADMINS, "GET", "/v1/tokens"),
    (ADMINS, "DELETE", "/v1/tokens/{name}"),
];

/// The name and the token of each caller.
struct Callers(Vec<(&'static str, String)>);

impl Callers {
    async fn create(cluster: &Cluster) -> Callers {
        let mut all = vec![("none", String::new()), ("file", FILE_TOKEN.to_owned())];
        let invalid = [("expired", "admin --expires 1s"), ("revoked", "admin")];
        let valid = ["viewer", "backup", "maintainer", "admin"].map(|role| (role, role));
        for (name, role) in invalid.into_iter().chain(valid) {
            all.push((
                name,
                create(cluster, name, &format!("--role {role} --token-file token")).await,
            ));
        }
        run_ok(cluster, &words("token revoke revoked --token-file admin")).await;
        for index in 0..cluster.members.len() {
            for (name, token) in all.iter().rev() {
                await_code(cluster, index, token, if VIEWERS.contains(name) { 200 } else { 401 }).await;
            }
        }
        Callers(all)
    }

    /// Asserts that exactly the `allowed` callers reach the handler, and returns their responses.
    async fn check(&self, member: &Member, allowed: &str, request: &str, body: &str) -> Vec<(u16, String)> {
        let mut responses = Vec::new();
        for (name, token) in &self.0 {
            let (code, text) = send(member, token, request, body).await.expect("a response");
            let denial = (!allowed.contains(name)).then_some(if VIEWERS.contains(name) { 403 } else { 401 });
            let found = Some(code).filter(|code| [401, 403].contains(code));
            assert_eq!(found, denial, "{name}, {request} {body}: {code} {text}");
            responses.extend(denial.is_none().then_some((code, text)));
        }
        responses
    }

    /// Like [`Callers::check`], and waits until the request succeeds for all allowed callers.
    async fn check_success(&self, cluster: &Cluster, index: usize, allowed: &str, request: &str, body: Value) {
        let body = body.to_string();
        let succeeds = async || {
            let responses = self.check(&cluster.members[index], allowed, request, &body).await;
            responses.iter().all(|(code, _)| *code == 200).then_some(())
        };
        cluster.until(&format!("{request} {body} succeeds"), succeeds).await;
    }
}

#[test]
fn every_route_has_an_expectation() {
    let (mut served, mut expected) = (BTreeSet::new(), BTreeSet::new());
    for route in ROUTES {
        let method = if route.method == "*" { "POST" } else { route.method };
        served.extend(route.paths.iter().map(|path| (method, *path)));
    }
    for (_, method, paths) in EXPECTED {
        expected.extend(paths.split(' ').map(|path| (*method, path)));
    }
    assert_eq!(served, expected);
}

#[tokio::test]
async fn every_route_admits_exactly_its_roles_directly_and_through_another_node() {
    let cluster = start_with_token_file(&["us", "us", "us", "eu"]).await;
    let callers = Callers::create(&cluster).await;
    let create = "keyspace create orders --home us --regions us --system majority";
    run_ok(&cluster, &words(&format!("{create} --dry-run --token-file viewer"))).await;
    run_ok(&cluster, &words(&format!("{create} --token-file admin"))).await;
    let (replica, outside) = (0, 3);
    let hash = "GET /keyspaces/orders/v1/hash";
    let is_open = async || (send(&cluster.members[replica], FILE_TOKEN, hash, "").await?.0 == 200).then_some(());
    cluster.until("orders is open", is_open).await;

    // The bodies are empty and the names unknown, so the handlers change nothing.
    for (allowed, method, paths) in EXPECTED {
        for path in paths.replace("{*call}", "kv/range").replace(['{', '}'], "").split(' ') {
            let request = format!("{method} {path}");
            for (code, text) in callers.check(&cluster.members[outside], allowed, &request, "").await {
                assert!(
                    code != 405 && (code != 404 || !text.is_empty()),
                    "{request} has no handler"
                );
            }
            let request = format!("{method} /keyspaces/orders{path}");
            // Only the console's handler tells a viewer from a backup, and a keyspace has no console.
            let allowed = if path.starts_with("/console/v3") {
                VIEWERS
            } else {
                *allowed
            };
            callers.check(&cluster.members[replica], allowed, &request, "").await;
        }
    }
    callers
        .check(&cluster.members[replica], BACKUPS, "HEAD /v1/backup", "")
        .await;

    // The node outside the placement forwards the requests about `orders`, and a follower those about leadership.
    for index in [replica, outside] {
        let check = async |allowed, request, body| callers.check_success(&cluster, index, allowed, request, body).await;
        for (allowed, dry_run) in [(VIEWERS, true), (ADMINS, false)] {
            let reads = json!({ "reads": { "name": "orders", "everywhere": false, "dry_run": dry_run } });
            check(allowed, "POST /v1/keyspaces", reads).await;
        }
        check(MAINTAINERS, "POST /v1/move-leader", json!({ "to": "1" })).await;
    }
    let http = cluster.members[outside].http;
    let transfer = format!("move-leader --to 2 --token-file maintainer --admin-endpoints 127.0.0.1:{http}");
    run_until(&cluster, &words(&transfer), "to node 2").await;
}

#[tokio::test]
async fn a_viewer_reads_keys_in_the_console_only_as_a_user_and_denials_are_audited() {
    let cluster = start_with_token_file(&["us"]).await;
    let viewer = create(&cluster, "oncall", "--role viewer --token-file token").await;
    let node = &cluster.members[0];
    let post = async |path: &str, body: Value| {
        let response = send(node, &viewer, &format!("POST {path}"), &body.to_string()).await;
        response.expect("a response")
    };
    assert_eq!(
        post("/v1/keyspaces", json!({ "purge": { "name": "orders" } })).await.0,
        403
    );
    let parts = ["token:oncall", "keyspace.purge", "orders", "denied"];
    let is_denial = |line: &str| parts.iter().all(|part| line.contains(part));
    let is_audited = async || node.read_log().lines().any(is_denial).then_some(());
    cluster.until("the denial is audited", is_audited).await;

    let range = json!({ "key": "YQ==" });
    assert_eq!(post("/console/v3/kv/range", range.clone()).await.0, 403);
    enable_auth(node.channel()).await;
    let (_, anonymous) = post("/console/v3/kv/range", range.clone()).await;
    assert!(anonymous.contains("user name is empty"), "{anonymous}");
    let (_, login) = post(
        "/console/v3/auth/authenticate",
        json!({ "name": "root", "password": "secret" }),
    )
    .await;
    let login: Value = serde_json::from_str(&login).expect("JSON");
    let both = format!(
        "{viewer}\r\nGrpc-Metadata-Token: {}",
        login["token"].as_str().expect("a token")
    );
    let read = send(node, &both, "POST /console/v3/kv/range", &range.to_string()).await;
    assert_eq!(read.expect("a response").0, 200);

    let call = async |tokens: &str, path: &str| {
        let response = send(node, tokens, &format!("POST /console/v3/{path}"), &range.to_string()).await;
        response.expect("a response")
    };
    let (_, session) = call(&both, "session").await;
    assert!(session.contains(r#""user":"root""#), "{session}");
    assert_eq!(call(&both.replace(&viewer, FILE_TOKEN), "kv/range").await.0, 401);
    assert_eq!(call(&both, "auth/logout").await.0, 200);
    assert_eq!(call(&both, "kv/range").await.0, 401);
}
