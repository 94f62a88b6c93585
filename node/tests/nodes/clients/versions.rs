//! The etcd version that a node reports, and the status fields that current clients expect.

use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{DowngradeInfo, StatusRequest};
use serde_json::Value;

use super::json::get;
use crate::support::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_version_page_and_metrics_report_the_configured_version() {
    let mut cluster = Cluster::prepare(2, "majority");
    cluster.members[1].set("listen.reported_etcd_version=3.5.30");
    cluster.bootstrap().await;
    let expected = [("3.7.1", "3.7", Some("3.7.0")), ("3.5.30", "3.5", None)];
    for (node, (server, minor, storage)) in cluster.members.iter().zip(expected) {
        let with_quota = async || {
            let status = MaintenanceClient::new(node.channel()).status(StatusRequest {}).await;
            Some(status.ok()?.into_inner()).filter(|status| status.db_size_quota > status.db_size)
        };
        let status = cluster.until("the disk's space is the quota", with_quota).await;
        assert_eq!(status.version, server);
        assert_eq!(status.storage_version, storage.unwrap_or_default());
        assert_eq!(status.downgrade_info, Some(DowngradeInfo::default()));

        let page: Value = serde_json::from_str(&get(node, "/version").await.1).expect("JSON");
        assert_eq!(page["etcdserver"], server);
        assert_eq!(page["etcdcluster"], format!("{minor}.0"));
        assert_eq!(page["storage"].as_str(), storage);

        let (_, metrics) = get(node, "/metrics").await;
        for series in [
            format!("etcd_server_version{{server_version=\"{server}\"}} 1"),
            format!("etcd_cluster_version{{cluster_version=\"{minor}\"}} 1"),
        ] {
            assert!(metrics.contains(&series), "{series}");
        }
    }
}
