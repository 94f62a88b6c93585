//! `synod keyspace usage`, `synod top` and `synod support-bundle`.

mod access;
mod bundle;
mod slow_writes;
mod storage;
mod traffic;

use bytes::Bytes;
use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::kv_client::KvClient;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::admin::{run_failing, run_ok, words};
use crate::support::{Cluster, Member, put_when_admitted};

/// A key with terminal escape sequences, a change of the text's direction, and bytes that are not UTF-8.
const HOSTILE_KEY: &[u8] = b"\x1b[2J\n\xe2\x80\xae\xff\0\\<b>/key";
const HOSTILE_PREFIX: &str = r"\x1b[2J\x0a\xe2\x80\xae\xff\x00\x5c<b>/";

/// Runs a command, and returns its JSON. The timeout suits a busy machine.
async fn run_json(cluster: &Cluster, line: &str) -> Value {
    let output = run_ok(cluster, &words(&format!("{line} --timeout 30s -o json"))).await;
    serde_json::from_str(&output).expect("JSON")
}

async fn write(member: &Member, key: impl AsRef<[u8]>, value_bytes: usize) {
    let request = PutRequest {
        key: Bytes::copy_from_slice(key.as_ref()),
        value: vec![b'v'; value_bytes].into(),
        ..PutRequest::default()
    };
    put_when_admitted(&mut KvClient::new(member.channel()), request).await;
}

fn rows(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}

fn assert_printable(text: &str) {
    assert!(text.bytes().all(|byte| matches!(byte, b'\n' | b' '..=b'~')), "{text:?}");
}

/// Forwards requests to an admin port, but responds like a node without the routes for usage and diagnostics.
async fn serve_without_routes(listener: TcpListener, admin_port: u16) {
    while let Ok((mut client, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(client.read_u8().await?);
            }
            let routes = ["/v1/usage", "/v1/traffic", "/v1/diagnostics"];
            if routes
                .iter()
                .any(|route| String::from_utf8_lossy(&head).contains(route))
            {
                return client
                    .write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n")
                    .await;
            }
            let mut node = TcpStream::connect(("127.0.0.1", admin_port)).await?;
            node.write_all(&head).await?;
            tokio::io::copy(&mut node, &mut client).await.map(drop)
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_the_routes_is_named_and_the_others_are_used() {
    let mut cluster = Cluster::start(2, "majority").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let old = listener.local_addr().expect("an address");
    tokio::spawn(serve_without_routes(listener, cluster.members[0].http));
    let endpoints = format!("--endpoints {old},127.0.0.1:{}", cluster.members[1].http);

    let usage = run_json(&cluster, &format!("keyspace usage default {endpoints}")).await;
    assert_eq!(usage["node"], "n2");
    let top = run_json(&cluster, &format!("top --duration 10ms {endpoints}")).await;
    assert_eq!(rows(&top["nodes"]), ["n2"]);
    assert!(
        top["missing"][0]["reason"].to_string().contains("does not support"),
        "{top}"
    );
    let manifest = run_json(&cluster, &format!("support-bundle --out mixed.tar.gz {endpoints}")).await;
    let expected = "n1 lacks settings.json and warnings.log: HTTP status 404: ";
    assert!(rows(&manifest["failures"]).contains(&expected.into()), "{manifest}");
    let files = bundle::extract(&cluster, "mixed.tar.gz");
    assert!(files.contains_key("node-1/metrics.txt") && files.contains_key("node-2/settings.json"));

    cluster.members[1].kill();
    for command in ["keyspace usage default", "top --duration 10ms"] {
        let error = run_failing(&cluster, &words(&format!("{command} --timeout 30s {endpoints}"))).await;
        assert!(error.contains("does not support this request"), "{error}");
    }
}
