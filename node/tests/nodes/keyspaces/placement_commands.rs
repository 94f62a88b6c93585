//! The commands for placed keyspaces, and the other commands at nodes outside a keyspace's regions.

use proto::etcdserverpb::kv_client::KvClient;
use serde_json::{Value, json};

use super::restore::{channel, range_all, refused};
use super::{keyspace_status, retry_until_ok};
use crate::support::admin::{run_ok, run_until, synod, words};
use crate::support::{Cluster, put};

/// Starts n1 and n2 in `eu`, and n3 in `us`.
async fn start() -> Cluster {
    let mut cluster = Cluster::prepare_in_regions(&["eu", "eu", "us"], "majority");
    cluster.set("listen.domain=synod.example");
    cluster.bootstrap().await;
    cluster
}

/// Returns the option that sends a command to these members only.
fn at(cluster: &Cluster, indices: &[usize]) -> String {
    let endpoint = |index: &usize| format!("127.0.0.1:{}", cluster.members[*index].http);
    format!(
        "--endpoints {}",
        indices.iter().map(endpoint).collect::<Vec<_>>().join(",")
    )
}

async fn run(cluster: &Cluster, line: &str) -> String {
    run_ok(cluster, &words(line)).await
}

async fn write_key(cluster: &Cluster, name: &str) {
    let client = KvClient::new(channel(&cluster.members[0], name));
    retry_until_ok(cluster, async || client.clone().put(put("k", "v")).await).await;
}

async fn count_keys(cluster: &Cluster, index: usize, name: &str) -> i64 {
    let client = KvClient::new(channel(&cluster.members[index], name));
    let response = retry_until_ok(cluster, async || client.clone().range(range_all(0)).await).await;
    response.into_inner().count
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn place_checks_risks_waits_for_the_move_and_warns_of_a_copy_on_a_stopped_node() {
    let mut cluster = start().await;
    run(&cluster, "keyspace create orders --home eu").await;
    write_key(&cluster, "orders").await;
    let output = run(&cluster, "keyspace place orders --all-nodes").await;
    assert!(output.contains("orders is on n1, n2, n3\norders now has "), "{output}");
    let place = "keyspace place orders --regions eu";
    refused(&cluster, place, "--accept-risk one-node-stops").await;
    refused(&cluster, &format!("{place} --dry-run"), "--accept-risk one-node-stops").await;
    let output = run(&cluster, &format!("{place} --accept-risk one-node-stops --dry-run")).await;
    assert!(output.contains("orders would be on n1, n2,"), "{output}");
    assert_eq!(keyspace_status(&cluster, "orders").await.placement, None);

    cluster.members[2].stop();
    run_until(&cluster, &words("status"), "down: n3").await;
    let place = format!("{place} --accept-risk one-node-stops");
    let output = run(&cluster, &format!("{place} --wait 0s")).await;
    assert!(output.contains("the placement of orders is stored"), "{output}");
    let output = run(&cluster, &place).await;
    for part in [
        "WARNING: n3 is down, and keeps its copy",
        "WARNING: orders has no continuous backup",
        "orders is on n1, n2\n",
    ] {
        assert!(output.contains(part), "{output}");
    }
    for command in ["keyspace list", "status"] {
        run_until(&cluster, &words(command), "placed in eu (n1, n2); NOT ERASED YET on n3").await;
    }

    cluster.members[2].start(false);
    run_until(&cluster, &words("status"), "placed in eu (n1, n2); no continuous").await;
    let output = run(&cluster, &format!("{place} -o json")).await;
    let mut steps = output
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    assert_eq!(steps.next_back().expect("a line")["step"], "outcome");
    let done = steps.next_back().expect("the placement");
    assert_eq!(done["members"], json!(["n1", "n2"]), "{done}");
    assert_eq!(done["placement"]["unerased"], json!([]), "{done}");
    cluster.members[2].stop();
    // A crash during the erasure can leave the keyspace's record without its directory.
    let record = |index: usize| cluster.members[index].data().join("keyspaces/1.toml");
    std::fs::copy(record(0), record(2)).expect("copied");
    run(&cluster, "disk check data-3").await;
    std::fs::remove_file(record(2)).expect("removed");
    cluster.members[2].start(false);

    let output = run(&cluster, "keyspace place orders --all-nodes").await;
    assert!(
        output.contains("orders is on n1, n2, n3\norders now has ") && !output.contains("WARNING"),
        "{output}"
    );
    assert_eq!(count_keys(&cluster, 2, "orders").await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_at_a_node_outside_the_regions_work_or_name_the_next_step() {
    let cluster = start().await;
    let (outside, outside_first) = (at(&cluster, &[2]), at(&cluster, &[2, 0]));
    let create = "keyspace create orders --accept-risk one-node-stops";
    refused(&cluster, &format!("{create} --home eu --regions eu,ap"), "from eu, us").await;
    refused(&cluster, &format!("{create} --home us --regions eu"), "must be one of").await;
    run(&cluster, &format!("{create} --home eu --regions eu {outside}")).await;
    refused(
        &cluster,
        &format!("{create} --home eu --all-nodes"),
        "on the nodes in eu",
    )
    .await;
    write_key(&cluster, "orders").await;

    // A node without a replica forwards dry runs too.
    run(&cluster, &format!("keyspace delete orders --dry-run {outside}")).await;
    let moving = format!("keyspace move orders --home us --dry-run {outside}");
    refused(&cluster, &moving, "is not placed in").await;

    let output = run_until(&cluster, &words("status"), "orders: placed in eu (n1, n2)").await;
    assert!(!output.contains("NOT SERVED"), "{output}");
    let output = run(&cluster, "status --keyspace orders").await;
    assert!(output.contains("outside the keyspace's regions"), "{output}");
    run(&cluster, &format!("member list --keyspace orders {outside_first}")).await;
    let change = format!("member role n2 acceptor --keyspace orders --accept-risk one-node-stops {outside}");
    refused(&cluster, &change, "with a replica").await;

    run(
        &cluster,
        &format!("snapshot save --keyspace orders orders.snap {outside_first}"),
    )
    .await;

    let restore = "snapshot restore orders.snap --keyspace copy --accept-risk one-node-stops";
    refused(&cluster, &format!("{restore} {outside}"), "may only pass through").await;
    run(&cluster, "snapshot convert orders.snap orders.db --to etcd").await;
    refused(&cluster, "snapshot restore orders.db --keyspace copy", "or --all-nodes").await;
    assert!(!run(&cluster, "keyspace list").await.contains("copy"));
    run(&cluster, &format!("{restore} {outside_first}")).await;
    assert_eq!(keyspace_status(&cluster, "copy").await.members, ["n1", "n2"]);
    assert_eq!(count_keys(&cluster, 1, "copy").await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn saving_all_keyspaces_fails_for_a_skipped_one_unless_it_is_outside_the_named_region() {
    let cluster = start().await;
    run(
        &cluster,
        "keyspace create orders --home eu --regions eu --accept-risk one-node-stops",
    )
    .await;
    write_key(&cluster, "orders").await;
    let save = |dir: &str, options: &str, nodes: &[usize]| {
        std::fs::create_dir(cluster.directory.path().join(dir)).expect("a directory");
        format!(
            "snapshot save --all-keyspaces --out {dir} {}{options}",
            at(&cluster, nodes)
        )
    };

    refused(&cluster, &save("partial", "", &[2]), "not saved: orders").await;
    refused(&cluster, &save("eu", " --region eu", &[2]), "not saved: orders").await;
    refused(&cluster, &save("typo", " --region ue", &[2]), "no member is in").await;
    run(&cluster, &save("us", " --region us", &[2])).await;
    for dir in ["partial", "eu", "us"] {
        run(&cluster, &format!("snapshot status {dir}/default")).await;
        assert!(!cluster.directory.path().join(dir).join("orders").exists());
    }

    run(&cluster, &save("complete", "", &[2, 0])).await;
    assert!(
        run(&cluster, "snapshot status complete/orders")
            .await
            .contains("keys        1\n")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_names_the_saved_settings_that_the_keyspace_lacks() {
    let cluster = start().await;
    for line in [
        "keyspace create orders --home eu --regions eu --local-reads --accept-risk one-node-stops",
        "keyspace limit orders --writes 500",
        // This waits until the keyspace's own log has the placement.
        "keyspace place orders --regions eu --accept-risk one-node-stops",
        "snapshot save --keyspace orders orders.snap",
    ] {
        run(&cluster, line).await;
    }
    let restore = words("snapshot restore orders.snap --keyspace copy --home eu --all-nodes");
    let output = synod(&cluster, &restore).await;
    let text = String::from_utf8_lossy(&output.stderr);
    for command in ["limit copy --writes 500", "reads copy --local-reads"] {
        assert!(output.status.success() && text.contains(command), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_two_sites_a_keyspace_commits_in_both_unless_the_printed_alternative_is_chosen() {
    let mut cluster = Cluster::prepare_in_regions(&["eu", "eu", "us", "us"], "majority");
    let round_trip = |from, to| std::time::Duration::from_millis(if (from < 3) == (to < 3) { 0 } else { 40 });
    let _relay = cluster.add_latency(&[], round_trip);
    cluster.bootstrap().await;
    let preview = words("keyspace create orders --home eu --dry-run");
    let preview = run_until(&cluster, &preview, "writes wait for both regions").await;
    run(&cluster, "keyspace create orders --home eu").await;
    let repeated = run(&cluster, "keyspace create orders --home eu").await;
    assert!(repeated.contains("the quorum system majority"), "{repeated}");

    let (_, options) = preview.split_once("`--system '").expect("an alternative");
    let (system, rest) = options.split_once("' ").expect("a quoted system");
    let (risks, _) = rest.split_once('`').expect("its risks");
    let create = [
        words("keyspace create fast --home eu --system"),
        vec![system],
        words(risks),
    ];
    run_ok(&cluster, &create.concat()).await;
}
