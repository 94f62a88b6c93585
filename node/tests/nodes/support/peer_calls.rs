//! Calls on a node's peer port.

use quorum::NodeId;
use serde_json::{Value, json};
use transport::{CallPath, Credentials, Identity, InboundFrames, PeerAddress, Transport, TransportSettings};

use super::Cluster;

/// Sends node 1 a call in place of node 2, and returns the response.
pub(crate) async fn call_as_peer(cluster: &Cluster, request: &Value) -> String {
    let status = cluster.await_status(0, "node 1 responds", |_| true).await;
    send_call(cluster, &json!({ "in_cluster": [status.cluster_id, request] })).await
}

/// Like [`call_as_peer`], but adds no cluster ID to the request.
pub(crate) async fn send_call(cluster: &Cluster, request: &Value) -> String {
    let [ca, certificate, key] =
        ["ca.pem", "node-2.pem", "node-2.key"].map(|name| cluster.directory.path().join("certs").join(name));
    let credentials = Credentials::load(&ca, &certificate, &key).expect("certificates");
    let identity = Identity::new("test", NodeId(2), "region-2").expect("valid");
    let settings = TransportSettings::new(([127, 0, 0, 1], 0).into(), identity, 1, 1, credentials, Vec::new());
    let (frames, _receiver) = tokio::sync::mpsc::channel::<InboundFrames>(1);
    let transport = Transport::bind(settings, frames, &prometheus::Registry::new())
        .await
        .expect("bound");
    let first = PeerAddress {
        node: NodeId(1),
        address: format!("127.0.0.1:{}", cluster.members[0].peers),
    };
    let call = async || {
        let request = request.to_string();
        let response = transport.call(&first, CallPath::GivenAddress, request.as_bytes());
        response.await.ok()
    };
    String::from_utf8(cluster.until("node 1 responds", call).await).expect("JSON")
}
