//! Tests of `synod bench` against real nodes.

use proto::etcdserverpb::RangeRequest;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

use crate::support::Cluster;
use crate::support::admin::synod;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prefill_with_large_values_stays_within_the_request_size_limit() {
    let cluster = Cluster::start(1, "majority").await;
    let endpoint = cluster.members[0].endpoint();
    let endpoint = endpoint.trim_start_matches("http://");
    let arguments = "bench put --prefill --key-space 30 --value-size 100000 --clients 2 --total 2 --endpoints";
    let arguments: Vec<&str> = arguments.split(' ').chain([endpoint]).collect();
    let done = synod(&cluster, &arguments).await;
    assert!(done.status.success(), "{done:?}\n{}", cluster.logs());
    let mut client = cluster.members[0].client().await.expect("the node answers");
    let all = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        count_only: true,
        ..RangeRequest::default()
    };
    let found = client.range(all).await.expect("it is read").into_inner();
    assert_eq!(found.count, 30);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_fails_if_a_node_is_unreachable_at_the_start() {
    let cluster = Cluster::start(1, "majority").await;
    let node = format!("127.0.0.1:{}", cluster.members[0].clients);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let lost = listener.local_addr().expect("a port").to_string();
    let target = node.clone();
    // This proxy forwards the first request, which fetches the node's status, and refuses all later connections.
    tokio::spawn(async move {
        let (mut asked, _) = listener.accept().await.expect("a connection");
        drop(listener);
        let mut answering = TcpStream::connect(target).await.expect("the node listens");
        let _ = copy_bidirectional(&mut asked, &mut answering).await;
    });
    let endpoints = format!("{node},{lost}");
    let arguments = "bench put --threads 2 --clients 2 --total 2 --endpoints";
    let arguments: Vec<&str> = arguments.split(' ').chain([endpoints.as_str()]).collect();
    let done = synod(&cluster, &arguments).await;
    let text = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.code() == Some(2) && text.contains(&lost), "{done:?}");
}
