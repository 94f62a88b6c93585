//! Named admin tokens: their roles, rotation, revocation, and what outages and restores do to them.

mod roles;

use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher, RandomState};

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::admin::{run_failing, run_ok, synod, words};
use crate::support::{Cluster, Member, http_request, put};

/// The token in the file `token`, which is the nodes' `admin.token_file`.
pub(crate) const FILE_TOKEN: &str = "the-emergency-token";

async fn start_with_token_file(regions: &[&str]) -> Cluster {
    let mut cluster = Cluster::prepare_in_regions(regions, "majority");
    std::fs::write(cluster.directory.path().join("token"), FILE_TOKEN).expect("written");
    for member in &mut cluster.members {
        member.configure("\n[admin]\ntoken_file = \"token\"\n");
        member.start(true);
    }
    cluster.leader().await;
    cluster
}

/// Sends a request such as `GET /health`, without a token if `token` is empty. Returns the status code and the body.
pub(crate) async fn send(member: &Member, token: &str, request: &str, body: &str) -> Option<(u16, String)> {
    let authorization = format!("Authorization: Bearer {token}");
    let mut headers = vec!["Content-Type: application/json"];
    headers.extend((!token.is_empty()).then_some(authorization.as_str()));
    let response = http_request(member.http, request, &headers, body).await?;
    Some((response.status, response.body))
}

/// Returns the status code of a request that any role may make.
pub(crate) async fn try_token(member: &Member, token: &str) -> Option<u16> {
    Some(send(member, token, "GET /v1/log-level", "").await?.0)
}

pub(crate) async fn await_code(cluster: &Cluster, index: usize, token: &str, code: u16) {
    let has_code = async || (try_token(&cluster.members[index], token).await? == code).then_some(());
    cluster
        .until(&format!("status {code} at index {index}"), has_code)
        .await;
}

/// Creates a token, writes it to a file with its name, and returns it.
pub(crate) async fn create(cluster: &Cluster, name: &str, flags: &str) -> String {
    let output = run_ok(cluster, &words(&format!("token create {name} {flags}"))).await;
    std::fs::write(cluster.directory.path().join(name), &output).expect("written");
    output.trim().to_owned()
}

/// Replaces a token three times while every node is asked continuously. Returns the last one, whose name is `job-3`.
async fn rotate_under_load(cluster: &Cluster) -> String {
    let flags = "--role viewer --token-file token";
    let current = RefCell::new(create(cluster, "job-0", flags).await);
    let (rounds, is_done) = (Cell::new(0), Cell::new(false));
    let load = async {
        while !is_done.get() {
            for member in &cluster.members {
                let token = current.borrow().clone();
                assert_eq!(try_token(member, &token).await, Some(200), "{}", cluster.logs());
            }
            rounds.set(rounds.get() + 1);
        }
    };
    let rotation = async {
        for old in 0..3 {
            current.replace(create(cluster, &format!("job-{}", old + 1), flags).await);
            let round = rounds.get();
            let is_unused = async || (rounds.get() > round).then_some(());
            cluster.until("the old token is unused", is_unused).await;
            run_ok(cluster, &words(&format!("token revoke job-{old} --token-file token"))).await;
        }
        is_done.set(true);
    };
    tokio::join!(load, rotation);
    current.into_inner()
}

#[tokio::test]
async fn tokens_are_rotated_revoked_on_every_node_and_checked_without_a_quorum() {
    let mut cluster = start_with_token_file(&["a", "b", "c", "d", "e"]).await;
    let kept = create(&cluster, "kept", "--role admin --token-file token").await;
    let revoked = rotate_under_load(&cluster).await;

    await_code(&cluster, 4, &revoked, 200).await;
    cluster.members[4].kill();
    cluster.leader().await;
    run_ok(&cluster, &words("token revoke job-3 --token-file kept")).await;
    cluster.members[4].start(false);
    for member in &cluster.members {
        let is_current = async || (send(member, "", "GET /readyz/linearizable_read", "").await?.0 == 200).then_some(());
        cluster.until("the node has caught up", is_current).await;
        assert_eq!(try_token(member, &revoked).await, Some(401));
    }

    // A node without peers rebuilds its lost state from its journal, and never accepts the revoked token meanwhile.
    cluster.members[4].stop();
    cluster.members[..4].iter_mut().for_each(Member::kill);
    std::fs::remove_dir_all(cluster.members[4].data().join("state")).expect("a state");
    cluster.members[4].start(false);
    let alone = &cluster.members[4];
    let is_rebuilt = async || {
        assert_ne!(try_token(alone, &revoked).await?, 200);
        assert_eq!(try_token(alone, FILE_TOKEN).await?, 200);
        (try_token(alone, &kept).await? == 200).then_some(())
    };
    cluster.until("the node knows its tokens", is_rebuilt).await;
    assert_eq!(try_token(alone, &revoked).await, Some(401));
    let list = run_ok(&cluster, &words("token list -o json --token-file kept")).await;
    let list: Value = serde_json::from_str(&list).expect("JSON");
    let found = json!([list["stale"], list["tokens"][0]["name"], list["tokens"][1]]);
    assert_eq!(found, json!([true, "kept", null]));
    for log in cluster.members.iter().map(Member::read_log) {
        assert!([&kept, &revoked, FILE_TOKEN].iter().all(|token| !log.contains(token)));
    }
}

#[tokio::test]
async fn a_restore_revives_no_token_and_locks_no_administrator_out() {
    let mut old = Cluster::start(1, "majority").await;
    let token = create(&old, "revoked-later", "--role viewer").await;
    let duplicate = run_failing(&old, &words("token create revoked-later --role admin")).await;
    assert!(duplicate.contains("already exists"), "{duplicate}");
    // This cluster has no token file, so the same request would succeed without any token.
    let denied = run_failing(&old, &words("token list --token-file revoked-later")).await;
    assert!(denied.contains("needs the role admin"), "{denied}");
    run_ok(&old, &words("member revoke 7")).await;
    let file = old.directory.path().join("backup.snap").display().to_string();
    run_ok(
        &old,
        &["snapshot", "save", &file, "--endpoints", &old.members[0].endpoint()],
    )
    .await;
    let content = std::fs::read(&file).expect("a backup");
    assert!(!String::from_utf8_lossy(&content).contains("revoked-later"));
    run_ok(&old, &words("token revoke revoked-later")).await;
    assert_eq!(try_token(&old.members[0], &token).await, Some(401));
    old.members[0].kill();

    let restore = async |cluster: &Cluster, flags: &str, note: &str| {
        let output = synod(cluster, &words(&format!("snapshot restore {file} {flags}"))).await;
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && text.contains(note), "{text}");
    };
    let running = Cluster::start(1, "majority").await;
    let own = create(&running, "own", "--role admin").await;
    restore(&running, "--keyspace default --token-file own", "synod member revoke 7").await;
    assert_eq!(try_token(&running.members[0], &token).await, Some(401));
    assert_eq!(try_token(&running.members[0], &own).await, Some(200));
    drop(running);

    let mut new = Cluster::prepare_as("other", 1, "majority");
    let flags = format!("--settings {}", new.members[0].settings().display());
    restore(&new, &flags, "no named admin tokens").await;
    new.members[0].start(false);
    new.leader().await;
    await_code(&new, 0, &token, 401).await;
    create(&new, "revoked-later", "--role admin").await;
}

/// Writes data, and starts a download from the first node that cannot finish until the returned stream is read.
pub(crate) async fn start_download(cluster: &Cluster, token: &str) -> tokio::net::TcpStream {
    let node = &cluster.members[0];
    // The values are incompressible, and together larger than the buffers of a connection.
    let (mut client, random) = (node.client().await.expect("it listens"), RandomState::new());
    for key in 0..24 {
        let mut request = put(&key.to_string(), "");
        request.value = (0..1 << 17)
            .flat_map(|index| random.hash_one((key, index)).to_le_bytes())
            .collect();
        cluster
            .until("a value is written", async || client.put(request.clone()).await.ok())
            .await;
    }
    let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", node.http))
        .await
        .expect("it listens");
    let request = format!(
        "GET /v1/backup HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.expect("sent");
    let mut response = vec![0; 12];
    stream.read_exact(&mut response).await.expect("a response");
    assert_eq!(response, b"HTTP/1.1 200");
    stream
}

/// Reads the rest of a download, and returns whether the node has aborted it.
pub(crate) async fn is_aborted(mut download: tokio::net::TcpStream) -> bool {
    let mut rest = Vec::new();
    let _ = download.read_to_end(&mut rest).await;
    rest.len() < 24 << 20 && !rest.ends_with(b"\r\n0\r\n\r\n")
}

#[tokio::test]
async fn a_download_ends_when_its_token_is_revoked() {
    let cluster = start_with_token_file(&["a"]).await;
    let token = create(&cluster, "job", "--role backup --token-file token").await;
    let download = start_download(&cluster, &token).await;
    run_ok(&cluster, &words("token revoke job --token-file token")).await;
    assert!(is_aborted(download).await);
}

#[tokio::test]
async fn the_audit_log_names_only_tokens_and_keyspaces_that_a_request_concerns() {
    let cluster = start_with_token_file(&["a"]).await;
    let node = &cluster.members[0];
    run_failing(
        &cluster,
        &words(&format!("token revoke {FILE_TOKEN} --token-file token")),
    )
    .await;
    send(node, "", "POST /v1/keyspaces", r#"{"delete": {"name": "orders"}}"#).await;
    cluster
        .await_message(0, r#""action":"keyspace.change","keyspace":null"#)
        .await;
    let log = node.read_log();
    assert!(log.contains("token.revoke") && !log.contains(FILE_TOKEN), "{log}");
}

#[tokio::test]
async fn an_exported_token_is_used_by_commands_and_does_not_replace_the_token_file_of_a_node() {
    const VARIABLES: [&str; 2] = ["SYNOD_CLI_TOKEN_FILE", "SYNOD_ADMIN_TOKEN_FILE"];
    let mut cluster = start_with_token_file(&["a"]).await;
    let viewer = create(&cluster, "viewer", "--role viewer --token-file token").await;
    let directory = cluster.directory.path().to_owned();
    let other = "another-emergency-token";
    std::fs::write(directory.join("other"), other).expect("written");

    let endpoint = format!("127.0.0.1:{}", cluster.members[0].http);
    for (files, is_admin) in [
        (["token", "viewer"], true),
        (["viewer", "token"], false),
        (["", "token"], true),
    ] {
        let mut command = std::process::Command::new(&cluster.members[0].binary);
        command
            .args(["token", "list", "--endpoints", &endpoint])
            .current_dir(&directory);
        let variables = VARIABLES.into_iter().zip(files).filter(|(_, file)| !file.is_empty());
        let output = testkit::isolate_environment(&mut command)
            .envs(variables)
            .output()
            .expect("it runs");
        assert_eq!(output.status.success(), is_admin, "{files:?}: {output:?}");
    }

    for (variable, file, in_effect) in [
        (VARIABLES[0], "viewer", FILE_TOKEN),
        (VARIABLES[0], "other", FILE_TOKEN),
        (VARIABLES[1], "viewer", FILE_TOKEN),
        (VARIABLES[1], "other", other),
    ] {
        let node = &mut cluster.members[0];
        node.stop();
        node.environment = vec![(variable.to_owned(), directory.join(file).display().to_string())];
        node.start(false);
        await_code(&cluster, 0, in_effect, 200).await;
        await_code(&cluster, 0, &viewer, 200).await;
        let response = send(&cluster.members[0], &viewer, "GET /v1/tokens", "").await;
        assert_eq!(response.expect("a response").0, 403, "{variable}={file}");
    }
}
