//! The migration can connect to every etcd that etcdctl can, with the same flags.

use std::process::Command;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixListener};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::source::{SourceEtcd, etcdctl_in, is_installed, run};
use super::*;

/// The network delay to a distant etcd, in each direction.
const ONE_WAY_DELAY: Duration = Duration::from_millis(200);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_that_etcdctl_accepts_are_accepted_and_no_others() {
    if !is_installed() || Command::new("openssl").arg("version").output().is_err() {
        return;
    }
    let cluster = start(1, "").await;
    let (key, name) = (
        "-newkey ec -nodes -pkeyopt ec_paramgen_curve",
        "-addext subjectAltName=IP:127.0.0.1",
    );
    let (by_ca, as_ca) = ("-CA ca.crt -CAkey ca.key", "-addext basicConstraints=CA:TRUE");
    for line in [
        format!("req -x509 {key}:P-256 -keyout ca.key -out ca.crt -subj /CN=ca"),
        format!("req -x509 {key}:P-256 -keyout self.key -out self.crt -subj /CN=self {name}"),
        format!(
            "req -x509 {key}:P-256 -keyout server.key -out server.crt -subj /CN=etcd {name} {by_ca} -config /dev/null {as_ca}"
        ),
        // Without extensions this makes X.509 version 1, at least before OpenSSL 3.2.
        format!("req {key}:P-521 -keyout client.key -out client.csr -subj /CN=admin"),
        format!("x509 -req -in client.csr {by_ca} -set_serial 2 -out client.crt"),
    ] {
        run(&cluster, "openssl", &line).await.expect("a certificate");
    }
    let mutual = "--cert-file server.crt --key-file server.key --trusted-ca-file ca.crt --client-cert-auth";
    let (mutual, own, auto) = tokio::join!(
        SourceEtcd::start(&cluster, "mutual", "https", mutual),
        SourceEtcd::start(&cluster, "own", "https", "--cert-file self.crt --key-file self.key"),
        SourceEtcd::start(&cluster, "auto", "https", "--auto-tls"),
    );
    let dry_run = |address: &str, flags: &str| format!("migrate {address} {flags} --keyspace orders --dry-run");
    for (etcd, flags) in [
        (&mutual, "--cacert ca.crt --cert client.crt --key client.key"),
        (&own, "--cacert self.crt"),
        (&auto, "--cacert auto/fixtures/client/cert.pem"),
        (&auto, "--insecure-transport=false --insecure-skip-tls-verify"),
    ] {
        etcdctl_in(&cluster, &format!("--endpoints {} {flags} put a 1", etcd.address)).await;
        run_ok(&cluster, &words(&dry_run(&etcd.address, flags))).await;
    }
    let by_name = own.address.replace("127.0.0.1", "localhost");
    for (address, flags, reason) in [
        (&own.address, "--cacert ca.crt", "not trusted"),
        (&auto.address, "--cacert self.crt", "not trusted"),
        (
            &mutual.address,
            "--cacert self.crt --cert client.crt --key client.key",
            "certificate",
        ),
        (&by_name, "--cacert self.crt", "not valid for this name"),
        (&mutual.address, "--cacert ca.crt", "--cert"),
        (
            &mutual.address,
            "--cacert ca.crt --cert client.crt --key self.key",
            "is not the key of",
        ),
    ] {
        refused(&cluster, &dry_run(address, flags), reason).await;
    }
}

async fn delay(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    let (sender, mut queue) = mpsc::channel(1024);
    let read = async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            let _ = sender
                .send((Instant::now() + ONE_WAY_DELAY, buffer[..count].to_vec()))
                .await;
        }
    };
    let write = async move {
        while let Some((due, bytes)) = queue.recv().await {
            sleep_until(due).await;
            let _ = to.write_all(&bytes).await;
        }
        let _ = to.shutdown().await;
    };
    tokio::join!(read, write);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_far_etcd_behind_a_unix_socket_is_switched_without_further_flags() {
    if !is_installed() {
        return;
    }
    let cluster = start(1, "").await;
    let etcd = SourceEtcd::start(&cluster, "old", "http", "").await;
    retry_until_ok(&cluster, async || write(&etcd.channel(), put("a", "1")).await).await;
    let listener = UnixListener::bind(cluster.directory.path().join("far.sock")).expect("a socket");
    let address = etcd.address.clone();
    tokio::spawn(async move {
        while let (Ok((client, _)), Ok(server)) = (listener.accept().await, TcpStream::connect(&address).await) {
            let ((from_client, to_client), (from_server, to_server)) = (client.into_split(), server.into_split());
            tokio::spawn(delay(from_client, to_server));
            tokio::spawn(delay(from_server, to_client));
        }
    });
    run_ok(
        &cluster,
        &words("migrate unix://far.sock --keyspace orders --switch --yes"),
    )
    .await;
    let new = channel(&cluster.members[0], "orders");
    assert!(content(&new, 0).await.expect("it is open") == content(&etcd.channel(), 0).await.expect("a read"));
}
