//! A drain outranks the home region (E13).

use status::NodeStatus;

use crate::support::Cluster;
use crate::support::admin::{run_ok, run_until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_node_in_the_home_region_ranks_behind_all_others() {
    let mut cluster = Cluster::prepare_in_regions(&["us", "eu", "ap"], "majority");
    cluster.set("failback_delay=1s");
    cluster.bootstrap().await;
    run_until(&cluster, &["keyspace", "create", "orders", "--home=us"], "is led from").await;
    let endpoint = format!("--endpoints=127.0.0.1:{}", cluster.members[0].http);
    run_ok(&cluster, &["drain", "--linger=0s", &endpoint]).await;

    for path in ["/v1/status", "/keyspaces/orders/v1/status"] {
        let status = async |index: usize| {
            let response = cluster.members[index].get(path).await?;
            serde_json::from_str::<NodeStatus>(&response[response.find('{')?..]).ok()
        };
        let follows_preferred_leader = async || {
            let drained = status(0).await?;
            let leader = status(usize::try_from(drained.leader?.0).ok()? - 1).await?;
            (leader.node != drained.node && leader.reluctance < drained.reluctance).then_some(())
        };
        cluster
            .until("no failback can return to the drained node", follows_preferred_leader)
            .await;
    }
}
