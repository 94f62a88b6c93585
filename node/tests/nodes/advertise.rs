//! Nodes record their zones and client URLs in their own member entries.

use status::NodeStatus;

use crate::support::Cluster;

const URL: &str = "https://db.example:2379";

fn start(system: &str, zones: &[&str]) -> Cluster {
    let mut cluster = Cluster::prepare_in_regions(&vec!["eu"; zones.len()], system);
    for (member, zone) in cluster.members.iter_mut().zip(zones) {
        member.arguments.push(format!("--set=advertise.zone={zone}"));
        member.arguments.push(format!("--set=advertise.client_url={URL}"));
        member.start(true);
    }
    cluster
}

async fn await_entries(cluster: &Cluster, zones: &[&str]) {
    cluster
        .until("the advertised values", async || {
            let text = cluster.members[0].get("/v1/status").await.unwrap_or_default();
            let status: NodeStatus = serde_json::from_str(&text).ok()?;
            let mut entries = status.newest()?.configuration.members.iter().zip(zones);
            entries
                .all(|(member, zone)| member.zone == *zone && member.client_url == URL)
                .then_some(())
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_zone_is_recorded_and_a_missing_label_changes_nothing() {
    await_entries(&start("majority", &["a", "a", ""]), &["a", "a", "zone-3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zone_that_would_change_the_quorums_is_not_recorded() {
    let cluster = start("zones 2x1/2x1", &["zone-2", "", ""]);
    cluster
        .until("the warning", async || {
            cluster.members[0]
                .read_log()
                .contains("depends on the recorded zones")
                .then_some(())
        })
        .await;
    await_entries(&cluster, &["zone-1", "zone-2", "zone-3"]).await;
}
