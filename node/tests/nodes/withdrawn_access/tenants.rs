//! The holder of a client certificate for the keyspace `orders`.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use quorum::NodeId;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};
use time::{Duration, OffsetDateTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use transport::Identity;

use super::{FULL, Held, Holder, LEADER, await_access, systemd};
use crate::keyspaces::raw_client::tls_client_config;
use crate::support::admin::{run_ok, words};
use crate::support::certificates::{issue_for_seconds, make_crl};
use crate::support::{Cluster, Member, TIMEOUT};

const WEBSOCKET: &str = "GET /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
    Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
const KEY: &str = r#"{"key":"aw=="}"#;
const LOCAL_READ: &str = r#"{"key":"aw==","serializable":true}"#;

#[derive(Copy, Clone, PartialEq)]
pub(super) enum CaWithdrawal {
    /// Another CA is installed for the keyspace, but only on the leader.
    InstallOwn,
    RequireOwn,
    RemoveOwn,
    ExpireOwn,
    ReplaceShared,
    ExpireShared,
    /// The keyspace's own revocation list is installed.
    RevokeUnderSystemd,
    /// The revocation list of the shared CA is installed under the name of another keyspace.
    RevokeElsewhere,
}

pub(super) struct Tenant {
    withdrawal: CaWithdrawal,
    ca_key: KeyPair,
    connector: TlsConnector,
    /// The ports of `orders`, by the index of their node.
    ports: Vec<u16>,
}

fn make_ca(key: &KeyPair, seconds: i64) -> String {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "tenant");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = OffsetDateTime::now_utc() + Duration::seconds(seconds);
    params.self_signed(key).expect("signed").pem()
}

fn replace_file(directory: &Path, name: &str, content: &str) {
    fs::write(directory.join("new"), content).expect("written");
    fs::rename(directory.join("new"), directory.join(name)).expect("moved");
}

/// Sends `text`, and returns whether the response has `part` before the connection ends.
async fn exchange(stream: &mut TlsStream<TcpStream>, text: &str, part: &str) -> bool {
    // The node may have closed the connection.
    let _ = stream.write_all(text.as_bytes()).await;
    let mut bytes = Vec::new();
    while !String::from_utf8_lossy(&bytes).contains(part) {
        let read = timeout(TIMEOUT, stream.read_buf(&mut bytes)).await;
        if !matches!(read.expect("the node responds, or closes the connection"), Ok(1..)) {
            return false;
        }
    }
    true
}

/// Creates a watch over a WebSocket, and returns whether the node responds to it.
async fn watch_history(stream: &mut TlsStream<TcpStream>, id: u8) -> bool {
    let message = format!(r#"{{"create_request":{{"key":"aw==","start_revision":1,"watch_id":{id}}}}}"#);
    // The header of a text frame, with a mask of zeros.
    let _ = stream.write_all(&[0x81, 0x80 | message.len() as u8, 0, 0, 0, 0]).await;
    exchange(stream, &message, &format!(r#""watch_id":"{id}""#)).await
}

fn request(path: &str, length: usize, body: &str) -> String {
    format!(
        "POST /v3/{path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    )
}

impl Tenant {
    pub(super) async fn start(withdrawal: CaWithdrawal) -> (Cluster, Tenant) {
        let mut cluster = Cluster::prepare_with(3, "majority", &[2, 3], "");
        let directory = cluster.directory.path().to_owned();
        let ca_key = KeyPair::generate().expect("a key");
        let ca = make_ca(&ca_key, 3600);
        replace_file(&directory, "ca.pem", &ca);
        replace_file(&directory, "ca.key", &ca_key.serialize_pem());
        let files = issue_for_seconds(
            &directory,
            &Identity::new("tenant", NodeId(9), "a").expect("valid"),
            3600,
        );
        let mut ports = Vec::new();
        for (index, member) in cluster.members.iter_mut().enumerate() {
            if withdrawal == CaWithdrawal::RevokeUnderSystemd {
                systemd::install(&directory, &format!("cas-{index}/orders.pem"), ca.as_bytes());
            } else {
                fs::create_dir(directory.join(format!("cas-{index}"))).expect("a directory");
            }
            if matches!(withdrawal, CaWithdrawal::RemoveOwn | CaWithdrawal::ExpireOwn) {
                replace_file(&directory, &format!("cas-{index}/orders.pem"), &ca);
            }
            member.enable_tls(
                "client_tls",
                &format!("trusted_ca_file = \"ca.pem\"\nkeyspace_ca_dir = \"cas-{index}\"\n"),
            );
            ports.extend(member.serve_keyspaces(["orders"]));
        }
        cluster.bootstrap().await;
        run_ok(&cluster, &words("keyspace create orders --home region-1")).await;
        let connector = tls_client_config(&directory, Some(&files)).into();
        (
            cluster,
            Tenant {
                withdrawal,
                ca_key,
                connector,
                ports,
            },
        )
    }

    async fn connect(&self, port: u16) -> Option<TlsStream<TcpStream>> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.ok()?;
        self.connector.connect(Ipv4Addr::LOCALHOST.into(), stream).await.ok()
    }

    /// Sends a request, and returns its connection if it succeeds.
    async fn post(&self, port: u16, path: &str, body: &str) -> Option<TlsStream<TcpStream>> {
        let mut stream = self.connect(port).await?;
        exchange(&mut stream, &request(path, body.len(), body), "\"revision\"")
            .await
            .then_some(stream)
    }

    fn port(&self, node: &Member) -> u16 {
        self.ports[node.node as usize - 1]
    }
}

impl Holder for Tenant {
    async fn call(&self, node: &Member) -> bool {
        self.post(self.port(node), "kv/range", LOCAL_READ).await.is_some()
    }

    async fn forward(&self, node: &Member) -> bool {
        self.post(self.port(node), "kv/deleterange", KEY).await.is_some()
    }

    /// Completes the handshake, but delays the body of the first request.
    async fn begin_login(&self, _: &Cluster) -> Held {
        let mut stream = self.connect(self.ports[LEADER]).await.expect("a handshake");
        stream
            .write_all(request("kv/range", KEY.len(), "").as_bytes())
            .await
            .expect("sent");
        Box::pin(async move { exchange(&mut stream, KEY, "\"revision\"").await })
    }

    /// Opens a watch, whose stream accepts further requests.
    async fn open_stream(&self, cluster: &Cluster) -> Held {
        for port in [cluster.members[LEADER].clients, self.ports[LEADER]] {
            cluster
                .until("a key is written", async || self.post(port, "kv/put", KEY).await)
                .await;
        }
        let mut stream = self.connect(self.ports[LEADER]).await.expect("a handshake");
        assert!(exchange(&mut stream, WEBSOCKET, "101 Switching").await);
        assert!(watch_history(&mut stream, 11).await);
        Box::pin(async move { watch_history(&mut stream, 12).await })
    }

    async fn withdraw(&self, cluster: &Cluster) {
        let (directory, other) = (
            cluster.directory.path(),
            make_ca(&KeyPair::generate().expect("a key"), 3600),
        );
        let own_files = (0..3).map(|index| format!("cas-{index}/orders.pem"));
        match self.withdrawal {
            CaWithdrawal::RequireOwn => {
                run_ok(cluster, &words("keyspace client-ca orders --own-ca")).await;
                return;
            }
            CaWithdrawal::InstallOwn => {
                replace_file(directory, "cas-0/orders.pem", &other);
                let is_recorded = async || {
                    cluster.members[LEADER]
                        .read_log()
                        .contains("keyspace.require_ca")
                        .then_some(())
                };
                cluster.until("the requirement is replicated", is_recorded).await;
                return;
            }
            CaWithdrawal::RemoveOwn => {
                own_files.for_each(|file| fs::remove_file(directory.join(file)).expect("removed"))
            }
            // The nodes load this certificate before it expires.
            CaWithdrawal::ExpireOwn => {
                own_files.for_each(|file| replace_file(directory, &file, &make_ca(&self.ca_key, 6)))
            }
            CaWithdrawal::ExpireShared => replace_file(directory, "ca.pem", &(make_ca(&self.ca_key, 6) + &other)),
            CaWithdrawal::RevokeUnderSystemd => {
                let list = make_crl(directory, 9);
                (0..3).for_each(|index| systemd::install(directory, &format!("cas-{index}/orders.crl"), &list));
            }
            CaWithdrawal::RevokeElsewhere => {
                for index in 0..3 {
                    let file = directory.join(format!("cas-{index}/other.crl"));
                    fs::write(file, make_crl(directory, 9)).expect("written");
                }
            }
            CaWithdrawal::ReplaceShared => {
                // The new CA takes effect even while the leader cannot load its other files.
                fs::remove_dir(directory.join("cas-0")).expect("removed");
                replace_file(directory, "ca.pem", &other);
            }
        }
        // Each node polls its own files.
        for index in [LEADER, FULL] {
            await_access(cluster, self, index, false).await;
        }
    }
}
