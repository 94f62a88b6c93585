//! `synod status` names the members whose settings differ from the others'.

use serde_json::{Value, json};

use crate::support::Cluster;
use crate::support::admin::{run_ok, run_until};

const TOKEN: &str = "a-token-that-no-status-shows";

/// Waits until the first node reports no difference, and has compared all members but these.
async fn await_no_difference(cluster: &Cluster, not_compared: &[&str]) {
    let expected = json!({ "differences": [], "not_compared": not_compared, "bucket_errors": [] });
    let is_expected = async || {
        let text = cluster.members[0].get("/v1/settings/differences").await?;
        (serde_json::from_str::<Value>(&text).ok()? == expected).then_some(())
    };
    cluster.until("the end of the differences", is_expected).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_with_other_settings_is_named_until_it_stops_or_is_corrected() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[3], "");
    let token_files = [1, 2, 3].map(|node| {
        let file = cluster.directory.path().join(format!("token-{node}"));
        std::fs::write(&file, format!("{TOKEN}-{node}")).expect("written");
        format!("admin.token_file={}", file.display())
    });
    cluster.members[0].set(&token_files[0]);
    cluster.members[1].set(&token_files[1]);
    // The command cannot read this admin port, so it learns of the learner's settings only through the peer port.
    let plain = std::fs::read_to_string(cluster.members[2].settings()).expect("written");
    cluster.members[2].enable_tls("http_tls", "trusted_ca_file = \"certs/ca.pem\"");
    cluster.members.iter_mut().for_each(|member| member.start(true));

    let token = "admin.token_file is not set on n3 (less protected); set on n1, n2";
    let text = run_until(&cluster, &["status"], &format!("\nSETTINGS DIFFER: {token}\n")).await;
    let tls = "SETTINGS DIFFER: http_tls is disabled on n1, n2 (less protected); enabled on n3";
    assert!(text.contains(tls), "{text}");

    run_until(&cluster, &["status"], "writes work").await;
    let text = run_ok(&cluster, &["status", "--check", "-o", "json"]).await;
    assert!(!text.contains(TOKEN), "{text}");
    let status: Value = serde_json::from_str(&text).expect("JSON");
    let differences = &status[0]["settings"]["differences"];
    let weaker = json!({ "value": "not set", "nodes": ["n3"], "less_protected": true });
    let mut all = differences.as_array().expect("a list").iter();
    let found = all.find(|difference| difference["setting"] == "admin.token_file");
    assert_eq!(
        found.map(|difference| &difference["values"][0]),
        Some(&weaker),
        "{text}"
    );
    let console = cluster.members[0].get("/v1/cluster").await.expect("a response");
    assert!(console.contains(token) && !console.contains(TOKEN), "{console}");

    cluster.members[2].kill();
    await_no_difference(&cluster, &["n3"]).await;

    cluster.members[2].edit_settings(|_| plain);
    cluster.members[2].set(&token_files[2]);
    cluster.members[2].start(false);
    await_no_difference(&cluster, &[]).await;
}
