//! What the console's page gets from its node. `node/tests/console` tests the page itself.

use serde_json::{Value, json};

use crate::support::admin::{run_ok, words};
use crate::support::{Cluster, Member, http_request};

/// Waits until the summary in a member's console has a finding that contains `part`, and returns the whole response.
async fn await_finding(cluster: &Cluster, index: usize, part: &str) -> Value {
    let has_finding = async || {
        let view: Value = serde_json::from_str(&cluster.members[index].get("/v1/cluster").await?).ok()?;
        view["health"]["findings"].to_string().contains(part).then_some(view)
    };
    cluster.until(part, has_finding).await
}

/// Returns the header that says whether a quorum has confirmed a read.
async fn confirmation(member: &Member) -> Option<String> {
    let (request, body) = (
        "POST /console/v3/kv/range?confirm=true",
        r#"{"key": "YQ==", "serializable": true}"#,
    );
    let response = http_request(member.http, request, &[], body).await?;
    let value = response.head.lines().find_map(|line| line.strip_prefix("synod-read: "));
    value.filter(|_| response.status == 200).map(str::to_owned)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_console_reports_keyspaces_elsewhere_and_what_an_outage_puts_at_risk() {
    let mut cluster = Cluster::prepare_in_regions(&["us", "eu", "ap"], "majority");
    cluster.bootstrap().await;
    let bucket = cluster.directory.path().join("bucket");
    let create = format!(
        "keyspace create orders --home us --regions us --backup-url file://{} --accept-risk one-disk \
         --accept-risk one-zone --accept-risk one-region",
        bucket.display()
    );
    run_ok(&cluster, &words(&create)).await;
    let view = await_finding(&cluster, 2, "backup of other keyspaces: 1 restorable").await;
    assert_eq!(view["keyspaces"][1]["home"], "us");
    let is_confirmed = async || confirmation(&cluster.members[2]).await.filter(|it| it == "confirmed");
    cluster.until("a read is confirmed", is_confirmed).await;

    let question = json!({ "gone": [1], "systems": ["counts 1/1", "majorty", "counts 9/9"] }).to_string();
    let ask = async || serde_json::from_str::<Value>(&cluster.members[2].post("/v1/what-if", &question).await?).ok();
    let answer = cluster.until("a simulation", ask).await;
    let kinds = [1, 2, 3].map(|row| answer["systems"][row]["fault_kind"].as_str());
    assert_eq!(kinds, ["unsafe", "mistyped", "unfit"].map(Some), "{answer}");
    assert!(
        answer["effects"]
            .to_string()
            .contains("writes of orders may exist only on n1"),
        "{answer}"
    );

    // A file in the place of the directory makes every upload fail.
    cluster.members[0].stop();
    std::fs::remove_dir_all(&bucket).expect("removed");
    std::fs::write(&bucket, "").expect("written");
    cluster.members[0].start(false);
    let view = await_finding(&cluster, 2, "ARCHIVING FAILS").await;
    assert_eq!(view["protection"][1]["backup_state"]["level"], "bad");

    cluster.members[..2].iter_mut().for_each(Member::kill);
    let view = await_finding(&cluster, 2, "n3 reaches no other node").await;
    assert!(!view["health"].to_string().contains("recover --lost"), "{view}");
    assert_eq!(confirmation(&cluster.members[2]).await.as_deref(), Some("unconfirmed"));
}
