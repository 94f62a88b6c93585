//! A deletion or purge that arrives late does not affect a later keyspace of the same name.

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::support::admin::{run_ok, words};
use crate::support::{Cluster, http_request};

const CREATE: &str = "keyspace create orders --home region-1 --accept-risk one-region";

async fn post(port: u16, body: &str) -> (u16, String) {
    let response = http_request(port, "POST /v1/keyspaces", &["Content-Type: application/json"], body).await;
    response.map(|it| (it.status, it.body)).expect("a response")
}

/// Starts a proxy for the keyspace routes at `port`. It responds to a change that has an ID with status 504 instead of
/// forwarding it. Returns its address, and those changes.
async fn start_proxy(port: u16) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("an address").to_string();
    let (sender, withheld) = mpsc::channel(4);
    tokio::spawn(async move {
        loop {
            let mut stream = BufReader::new(listener.accept().await.expect("a connection").0);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.expect("a line") > 0 {}
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |length| length.parse().expect("a number"))];
            stream.read_exact(&mut body).await.expect("a body");
            let body = String::from_utf8(body).expect("UTF-8");
            let (status, body) = if head.starts_with("GET") {
                let listed = http_request(port, "GET /v1/keyspaces", &[], "").await;
                listed.map(|it| (it.status, it.body)).expect("a response")
            } else if body.contains("\"id\"") {
                sender.send(body).await.expect("the test runs");
                (504, String::new())
            } else {
                post(port, &body).await
            };
            let response = format!("HTTP/1.0 {status} X\r\n\r\n{body}");
            stream.write_all(response.as_bytes()).await.expect("written");
        }
    });
    (address, withheld)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_has_timed_out_spares_the_next_keyspace_of_its_name() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.bootstrap().await;
    let port = cluster.members[0].http;
    let (proxy, mut delayed) = start_proxy(port).await;
    run_ok(&cluster, &words(CREATE)).await;
    for command in ["delete", "purge"] {
        let line = format!("keyspace {command} orders --endpoints {proxy},127.0.0.1:{port}");
        run_ok(&cluster, &words(&line)).await;
    }
    run_ok(&cluster, &words(CREATE)).await;

    for command in ["delete", "purge"] {
        let (status, body) = post(port, &delayed.try_recv().expect("a delayed request")).await;
        assert!(status == 409 && body.contains("now has the ID"), "{command}: {body}");
        let line = format!("keyspace {command} orders --endpoints 127.0.0.1:{port}");
        let text = run_ok(&cluster, &words(&line)).await;
        assert!(text.contains(&format!("orders is {command}d")), "{text}");
    }
}
