//! `synod support-bundle`: its files, the outages in which it works, and the secrets that it must not have.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use serde_json::Value;

use super::{rows, run_json};
use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::named_tokens::{FILE_TOKEN, create};
use crate::support::admin::{output_text, run_failing, run_ok, run_until, words};
use crate::support::{Cluster, etcdctl, free_port, synod_command};

/// Returns the files of a bundle by their paths, as the system's `tar` reads them.
pub(super) fn extract(cluster: &Cluster, archive: &str) -> BTreeMap<String, String> {
    let tar = |arguments: &[&str]| {
        let mut command = Command::new("tar");
        let output = command.args(arguments).current_dir(cluster.directory.path()).output();
        let output = output.expect("tar is installed");
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    let names = tar(&["-tzf", archive]);
    let read = |name: &str| (name.replace("synod-support/", ""), tar(&["-xzOf", archive, name]));
    names.lines().map(read).collect()
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bundle_has_every_running_node_with_and_without_a_quorum() {
    let mut cluster = Cluster::start(3, "majority").await;
    run_ok(
        &cluster,
        &words("keyspace create orders --home region-1 --system majority"),
    )
    .await;
    cluster.await_message(0, "authentication is disabled").await;
    for (down, missing) in [(2, &["n3"][..]), (1, &["n2", "n3"])] {
        cluster.members[down].kill();
        let archive = format!("{down}.tar.gz");
        let printed = run_json(&cluster, &format!("support-bundle --out {archive}")).await;
        assert_eq!(rows(&printed["missing_nodes"]), missing);
        let files = extract(&cluster, &archive);
        assert_eq!(rows(&parse(&files["manifest.json"])["missing_nodes"]), missing);
        for node in 1..=down {
            let file = |name: &str| &files[&format!("node-{node}/{name}")];
            assert_eq!(parse(file("status.json"))["node"], node);
            assert_eq!(parse(file("version.json"))["synod"], env!("CARGO_PKG_VERSION"));
            assert!(parse(file("verdict.json"))["state"].is_string());
            assert!(parse(file("settings-differences.json"))["differences"].is_array());
            assert!(parse(file("slow-writes.json"))["writes"].is_array());
            assert!(file("metrics.txt").contains("\nsynod_leader_known "));
            let settings = &parse(file("settings.json"))["settings"];
            assert_eq!(settings["timing.heartbeat_interval"], "100ms");
            for key in settings.as_object().expect("an object").keys() {
                let variable = format!("SYNOD_{}", key.replace('.', "_"));
                assert!(settings::is_setting(&variable), "{key} is not a setting");
            }
        }
        assert_eq!(parse(&files["node-1/keyspace-status.json"])["orders"]["node"], 1);
        assert!(files["node-1/warnings.log"].contains("Z WARN authentication is disabled"));
    }
    let error = run_failing(&cluster, &words("support-bundle --out 1.tar.gz")).await;
    assert!(error.contains("1.tar.gz exists"), "{error}");
    cluster.members[0].kill();
    let error = run_failing(&cluster, &words("support-bundle --out 0.tar.gz")).await;
    assert!(error.contains("no node responded") && !cluster.directory.path().join("0.tar.gz").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bundle_says_why_a_cluster_does_not_start() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], "[self_join]\nrole = \"voter\"\n");
    cluster.members[0].start(true);
    run_until(&cluster, &words("support-bundle --out b.tar.gz"), "with 0 nodes").await;
    let manifest = &extract(&cluster, "b.tar.gz")["manifest.json"];
    assert!(manifest.contains("HTTP status 503"), "{manifest}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bundle_has_no_planted_secret() {
    let mut cluster = Cluster::prepare_with(1, "majority", &[], "[admin]\ntoken_file = \"token\"\n");
    let directory = cluster.directory.path().to_owned();
    fs::write(directory.join("token"), FILE_TOKEN).expect("written");
    let (node, closed) = (&mut cluster.members[0], free_port());
    let client_url = format!("127.0.0.1:{}", node.clients);
    let with_secrets = format!("//app:planted-password@{client_url}/?token=planted-query");
    node.edit_settings(|settings| settings.replace(&format!("//{client_url}"), &with_secrets));
    for (name, value) in [
        ("AWS_ACCESS_KEY_ID", "planted-key-id"),
        ("AWS_SECRET_ACCESS_KEY", "planted-access-key"),
        ("AWS_SESSION_TOKEN", "planted-session"),
        ("SYNOD_UNRELATED_VARIABLE", "planted-unknown"),
        // Only the node knows this secret, which has ended up in a setting.
        ("SYNOD_LISTEN_CORS", "https://planted-session"),
        // This one also reaches the public status, from which the command removes the secrets that it knows.
        ("SYNOD_BACKUP_URL", "s3://bucket/planted-access-key"),
        ("SYNOD_BACKUP_ENDPOINT", &format!("http://127.0.0.1:{closed}")),
        ("SYNOD_BACKUP_REGION", "test"),
        ("SYNOD_LOG_SLOW_REQUEST", "1ns"),
    ] {
        node.environment.push((name.to_owned(), value.to_owned()));
    }
    cluster.bootstrap().await;
    let endpoint = cluster.members[0].endpoint();
    for line in [
        "put planted-key planted-value",
        "get planted-key",
        "user add app:planted-user-password",
        "role add reader",
        "role grant-permission reader read planted-range",
    ] {
        etcdctl(&endpoint, &words(line));
    }
    let user_token = enable_auth(cluster.members[0].channel()).await;
    let viewer = create(&cluster, "viewer", "--role viewer --token-file token").await;

    let mut command = synod_command();
    let admin = format!("127.0.0.1:{}", cluster.members[0].http);
    command.args(words("support-bundle --out b.tar.gz --timeout 30s --token-file viewer"));
    command.env(
        "SYNOD_ENDPOINTS",
        format!("{admin},http://me:planted-endpoint@127.0.0.1:{closed}"),
    );
    command
        .env("ETCDCTL_PASSWORD", "planted-variable")
        .current_dir(&directory);
    command.env("AWS_SECRET_ACCESS_KEY", "planted-access-key");
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{}", output_text(&output));

    let files = extract(&cluster, "b.tar.gz");
    assert!(files["node-1/warnings.log"].contains("slow request"), "{files:?}");
    for (file, redacted) in [
        ("node-1/settings.json", "https://[redacted]"),
        ("node-1/settings.json", "s3://bucket/[redacted]"),
        ("node-1/status.json", "http://[redacted]@127.0.0.1:"),
    ] {
        assert!(files[file].contains(redacted), "{}", files[file]);
    }
    let private_key = fs::read_to_string(directory.join("certs/node-1.key")).expect("a key");
    let secrets = ["planted", FILE_TOKEN, &viewer, &user_token, "$2b$"];
    for (name, content) in &files {
        for secret in secrets.into_iter().chain(private_key.lines()) {
            let line = content.lines().find(|line| line.contains(secret));
            assert_eq!(line, None, "{name} has {secret}");
        }
    }
}
