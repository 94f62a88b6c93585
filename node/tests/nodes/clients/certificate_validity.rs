//! Open connections of clients whose certificates expire or are revoked.

use std::net::Ipv4Addr;
use std::{fs, io};

use quorum::NodeId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use transport::Identity;

use crate::keyspaces::raw_client::tls_client_config;
use crate::support::admin::{run_ok, run_until, words};
use crate::support::certificates::{issue_for_seconds, make_crl};
use crate::support::{Cluster, TIMEOUT, free_port};

const SETTINGS: &str = "[client_tls]\ncert_file = \"certs/node-1.pem\"\nkey_file = \"certs/node-1.key\"\n\
    trusted_ca_file = \"certs/ca.pem\"\nclient_crl_file = \"certs/crl\"\n";

/// A request, and a part of its response.
type Exchange = (&'static str, &'static str);

const WATCH: Exchange = (
    "POST /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 33\r\n\r\n{\"create_request\":{\"key\":\"aw==\"}}",
    "created",
);
const PUT: Exchange = (
    "POST /v3/kv/put HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 14\r\n\r\n{\"key\":\"aw==\"}",
    "revision",
);
const WEBSOCKET: Exchange = (
    "GET /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
     Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
    "101 Switching",
);
/// The preface with empty settings, and their acknowledgement.
const HTTP2: Exchange = ("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", "\0\0\0\x04\x01");

fn identity(node: u64) -> Identity {
    Identity::new("test", NodeId(node), "region-1").expect("valid")
}

/// Connects with a certificate of `node` that expires in `seconds`.
async fn connect(cluster: &Cluster, node: u64, seconds: i64) -> TlsStream<TcpStream> {
    let directory = cluster.directory.path();
    let files = issue_for_seconds(&directory.join("certs"), &identity(node), seconds);
    let connector = TlsConnector::from(tls_client_config(directory, Some(&files)));
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, cluster.members[0].clients)).await;
    let stream = connector.connect(Ipv4Addr::LOCALHOST.into(), stream.expect("it listens"));
    stream.await.expect("a handshake")
}

/// Connects, and completes one exchange.
async fn open(cluster: &Cluster, node: u64, seconds: i64, (request, response): Exchange) -> TlsStream<TcpStream> {
    let mut stream = connect(cluster, node, seconds).await;
    stream.write_all(request.as_bytes()).await.expect("sent");
    read_until(&mut stream, response).await;
    stream
}

async fn read_until(stream: &mut TlsStream<TcpStream>, part: &str) {
    let mut bytes = Vec::new();
    while !String::from_utf8_lossy(&bytes).contains(part) {
        let read = timeout(TIMEOUT, stream.read_buf(&mut bytes)).await;
        assert!(
            matches!(read, Ok(Ok(1..))),
            "{part}: {read:?} after {}",
            bytes.escape_ascii()
        );
    }
}

/// Waits until the node closes the connection. The result is an error unless it does so gracefully.
async fn closed(mut stream: TlsStream<TcpStream>) -> io::Result<usize> {
    timeout(TIMEOUT, stream.read_to_end(&mut Vec::new()))
        .await
        .expect("the node closes the connection")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_end_when_their_certificate_expires_or_is_revoked_and_others_continue() {
    let mut cluster = Cluster::prepare_with(1, "majority", &[], SETTINGS);
    let certs = cluster.directory.path().join("certs");
    issue_for_seconds(&certs, &identity(1), 3600);
    fs::write(certs.join("crl"), make_crl(&certs, 99)).expect("written");
    cluster.bootstrap().await;

    let expiring = open(&cluster, 5, 18, PUT).await;
    let mut valid = open(&cluster, 6, 3600, WATCH).await;
    let mut invalid = Vec::new();
    for (node, seconds) in [(7, 8), (8, 3600), (9, 3600)] {
        for exchange in [WATCH, WEBSOCKET, HTTP2] {
            invalid.push(open(&cluster, node, seconds, exchange).await);
        }
    }
    run_until(&cluster, &["member", "revoke", "9"], "are revoked").await;
    // Every list in the file takes effect, even while the node cannot load its own key.
    fs::remove_file(certs.join("node-1.key")).expect("removed");
    fs::write(
        certs.join("crl"),
        [99, 8].map(|serial| make_crl(&certs, serial)).concat(),
    )
    .expect("written");
    for stream in invalid {
        let _ = closed(stream).await;
    }
    cluster.await_message(0, "the client's certificate was revoked").await;
    closed(expiring)
        .await
        .expect("the client is asked to reconnect before the expiry");
    open(&cluster, 6, 3600, PUT).await;
    read_until(&mut valid, "events").await;

    closed(connect(&cluster, 8, 3600).await)
        .await
        .expect_err("it is revoked");
    let is_denial = |line: &str| line.contains("\"client.connect\"") && line.contains("client_crl_file");
    let is_audited = async || cluster.members[0].read_log().lines().any(is_denial).then_some(());
    cluster.until("the rejected handshake is audited", is_audited).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_rejects_the_clients_of_a_ca_while_its_own_list_is_unusable() {
    let mut cluster = Cluster::prepare_with(1, "majority", &[], SETTINGS);
    let certs = cluster.directory.path().join("certs");
    issue_for_seconds(&certs, &identity(1), 3600);
    fs::write(certs.join("crl"), make_crl(&certs, 99)).expect("written");
    cluster.bootstrap().await;
    let watch = open(&cluster, 6, 3600, WATCH).await;

    let list = make_crl(&certs, 6);
    fs::write(certs.join("crl"), &list[..list.len() / 2]).expect("written");
    let _ = closed(watch).await;
    let rejected = closed(connect(&cluster, 6, 3600).await).await;
    rejected.expect_err("the list may revoke it");
    run_until(&cluster, &["status"], "UNUSABLE REVOCATION LIST on n1").await;

    fs::write(certs.join("crl"), list).expect("written");
    let is_cleared = async || {
        let page = cluster.members[0].get("/v1/certificates").await?;
        (!page.contains("unusable")).then_some(())
    };
    cluster.until("the list is loaded", is_cleared).await;
    open(&cluster, 7, 3600, PUT).await;
}

/// U12.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_certificate_of_a_removed_node_is_no_longer_a_valid_client() {
    let mut cluster = Cluster::prepare_with(1, "majority", &[], SETTINGS);
    let certs = cluster.directory.path().join("certs");
    issue_for_seconds(&certs, &identity(1), 3600);
    fs::write(certs.join("crl"), make_crl(&certs, 99)).expect("written");
    cluster.bootstrap().await;
    let address = format!("127.0.0.1:{}", free_port());
    let add = format!("member add n5 --node 5 --region region-1 --address {address} --out n5.join.toml");
    run_ok(&cluster, &words(&add)).await;
    let watch = open(&cluster, 5, 3600, WATCH).await;

    run_ok(&cluster, &words("member remove n5")).await;
    let _ = closed(watch).await;
    cluster.await_message(0, "the client's certificate was revoked").await;
    open(&cluster, 6, 3600, PUT).await;
}
