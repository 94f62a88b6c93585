//! M20: changes are judged with the voters that are down, and end with what the cluster survives now.

use serde_json::{Value, json};

use crate::support::Cluster;
use crate::support::admin::{run_failing, run_ok, run_until, words};

const RISK: &str = "while n3 is down, the loss of one more node";

fn last_step(output: &str) -> Value {
    serde_json::from_str(output.lines().last().expect("a line")).expect("JSON")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_leaves_no_spare_node_waits_for_the_voter_that_is_down() {
    let mut cluster = Cluster::prepare(5, "majority");
    cluster.bootstrap().await;
    cluster.members[2].kill();

    let apply = ["quorum", "apply", "--system", "counts 2/4"];
    for command in [&words("member remove n4 n5")[..], &words("member demote n4 n5"), &apply] {
        let preview = run_until(&cluster, &[command, &["--dry-run"]].concat(), RISK).await;
        assert!(preview.contains("--accept-risk one-node-stops"), "{preview}");
        run_failing(&cluster, &[command, &["--dry-run"]].concat()).await;
        let waited = run_failing(&cluster, &[command, &["--wait", "1s"]].concat()).await;
        assert!(
            waited.contains("not finished within") && waited.contains(RISK),
            "{waited}"
        );
    }

    // The nodes refuse the change, whichever client sends it.
    let node = &cluster.members[0];
    let status = node.status().await.expect("it answers");
    let mut proposal = status.newest().expect("it has one").configuration.clone();
    assert_eq!(proposal.epoch.0, 1);
    proposal.epoch.0 += 1;
    proposal.members.truncate(3);
    let request = json!({ "configuration": proposal }).to_string();
    let refusal = cluster.until("the change is assessed", async || {
        let answer: Value = serde_json::from_str(&node.post("/v1/reconfigure", &request).await?).ok()?;
        assert_ne!(answer["outcome"], "chosen");
        answer["reason"].as_str()?.contains(RISK).then_some(answer)
    });
    assert_eq!(refusal.await["again"], true);

    let accepted = run_ok(
        &cluster,
        &words("member demote n4 n5 --accept-risk one-node-stops -o json"),
    )
    .await;
    let outcome = last_step(&accepted);
    assert_eq!(
        (&outcome["step"], &outcome["tolerance"]["nodes"]),
        (&json!("outcome"), &json!(1))
    );
    assert_ne!(outcome["now"]["tolerance"]["nodes"], 1, "{outcome}");
    assert_eq!(outcome["now"]["down"], json!(["n3"]), "{outcome}");
    assert!(
        outcome["text"]
            .as_str()
            .is_some_and(|text| text.contains("right now, with n3 down, "))
    );

    // The repair needs no flag.
    let repaired = run_ok(&cluster, &words("member promote n4 --remove n3 --wait 60s -o json")).await;
    assert_eq!(last_step(&repaired)["voters"], 3, "{repaired}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_goal_does_not_move_its_weights_to_a_voter_that_is_down() {
    let mut cluster = Cluster::prepare_in_regions(&["us", "us", "eu", "eu", "ap"], "majority");
    cluster.bootstrap().await;
    let create = "keyspace create orders --survive zone --home us --accept-risk one-region";
    run_ok(&cluster, &words(create)).await;
    cluster.members[2].kill();

    run_until(&cluster, &words("keyspace move orders --home eu --dry-run"), RISK).await;
    let refusal = run_failing(&cluster, &words("keyspace move orders --home eu")).await;
    assert!(refusal.contains(RISK) && refusal.contains("keyspace goal"), "{refusal}");

    let place = "keyspace place orders --all-nodes --home eu --dry-run";
    let preview = run_failing(&cluster, &words(place)).await;
    assert!(preview.contains(RISK) && preview.contains("3=2, 4=2"), "{preview}");
}
