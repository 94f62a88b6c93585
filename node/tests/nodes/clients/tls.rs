//! Tests TLS on the client port and on the admin port.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use layout::certs::{CertificateAuthority, CertificateFiles};
use quorum::NodeId;
use rustls::version::{TLS12, TLS13};
use rustls::{AlertDescription, ClientConfig, RootCertStore, SupportedProtocolVersion};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use transport::Identity;

use super::{assert_etcdctl_fails, assert_etcdctl_succeeds, synod_with_tls};
use crate::keyspaces::raw_client::{HttpVersion, RawClient, tls_client_config};
use crate::support::admin::{output_text, run_ok};
use crate::support::observe::sum_of_series;
use crate::support::{Cluster, TIMEOUT, grpc};

fn path(directory: &Path, name: &str) -> String {
    directory.join("certs").join(name).display().to_string()
}

/// Fetches a page from the admin port over TLS.
async fn page(cluster: &Cluster, path: &str) -> Option<String> {
    let caller = RawClient::new(cluster.members[0].http, "127.0.0.1");
    let caller = caller.with_server_name(&tls_client_config(cluster.directory.path(), None), "127.0.0.1");
    let (status, body) = caller.fetch(HttpVersion::One, path, "").await.ok()?;
    (status == 200).then_some(body)
}

/// Returns the expiry of the client port's certificate, according to the metrics.
async fn expiry(cluster: &Cluster) -> Option<f64> {
    let series = "synod_tls_certificate_expiry_timestamp_seconds{cert=\"client_tls\"}";
    Some(sum_of_series(&page(cluster, "/metrics").await?, series)).filter(|expiry| *expiry > 0.0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mutual_tls_works_and_certificate_errors_are_explained() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.members[0].enable_tls("client_tls", "trusted_ca_file = \"certs/ca.pem\"");
    cluster.members[0].enable_tls("http_tls", "");
    let directory = cluster.directory.path().to_owned();
    let certs = directory.join("certs");
    let authority = CertificateAuthority::load(&certs, "test").expect("it was written");
    let identity = Identity::new("test", NodeId(1), "region-1").expect("a name");
    let hosts = ["127.0.0.1".to_owned()];
    let renew = |days| {
        let issued = authority.issue(&identity, &hosts, days).expect("issued");
        issued.write(&certs, &identity, true).expect("written");
    };
    renew(30);
    let client = authority.issue_client("billing", 30).expect("issued");
    client
        .write_to(&CertificateFiles::for_client(&certs, "billing"), false)
        .expect("written");
    let stranger = CertificateAuthority::create("other", 30)
        .expect("a CA")
        .issue_client("mallory", 30)
        .expect("issued");
    stranger
        .write_to(&CertificateFiles::for_client(&certs, "mallory"), false)
        .expect("written");
    cluster.members[0].start(true);
    cluster
        .until("the node is healthy", async || page(&cluster, "/health").await)
        .await;

    let (clients, http) = (cluster.members[0].clients, cluster.members[0].http);
    let endpoint = format!("https://127.0.0.1:{clients}");
    let ca = path(&directory, "ca.pem");
    let (cert, key) = (
        path(&directory, "client-billing.pem"),
        path(&directory, "client-billing.key"),
    );
    let known = [
        "--endpoints",
        &endpoint,
        "--cacert",
        &ca,
        "--cert",
        &cert,
        "--key",
        &key,
    ];
    assert_etcdctl_succeeds(&[&known[..], &["put", "a", "1"]].concat(), "OK");
    assert_etcdctl_succeeds(&[&known[..], &["endpoint", "status"]].concat(), "3.7.");

    // A certificate's common name selects the user.
    let root = [&known[..], &["--user", "root:secret"]].concat();
    assert_etcdctl_succeeds(&[&known[..], &["user", "add", "root:secret"]].concat(), "root");
    assert_etcdctl_succeeds(&[&known[..], &["user", "grant-role", "root", "root"]].concat(), "root");
    assert_etcdctl_succeeds(&[&known[..], &["auth", "enable"]].concat(), "Enabled");
    assert_etcdctl_fails(&[&known[..], &["get", "a"]].concat(), "permission denied");
    assert_etcdctl_succeeds(&[&root[..], &["role", "add", "clerk"]].concat(), "clerk");
    assert_etcdctl_succeeds(
        &[&root[..], &["role", "grant-permission", "clerk", "read", "a"]].concat(),
        "clerk",
    );
    assert_etcdctl_succeeds(
        &[&root[..], &["user", "add", "billing", "--no-password"]].concat(),
        "billing",
    );
    assert_etcdctl_succeeds(
        &[&root[..], &["user", "grant-role", "billing", "clerk"]].concat(),
        "billing",
    );
    assert_etcdctl_succeeds(&[&known[..], &["get", "a"]].concat(), "a\n1");
    assert_etcdctl_fails(&[&known[..], &["put", "a", "2"]].concat(), "permission denied");
    assert_etcdctl_succeeds(&[&known[..], &["endpoint", "status"]].concat(), "3.7.");
    assert_etcdctl_succeeds(&[&root[..], &["auth", "disable"]].concat(), "Disabled");

    // Synod's commands accept etcdctl's environment variables.
    let admin = format!("https://127.0.0.1:{http}/");
    let status = synod_with_tls(&["status", "--endpoints", &admin], &[&ca]);
    assert!(status.status.success(), "{}", output_text(&status));
    let file = directory.join("x.snap").display().to_string();
    let save = ["snapshot", "save", &file, "--endpoints", &endpoint];
    let saved = synod_with_tls(&save, &[&ca, &cert, &key]);
    assert!(saved.status.success(), "{}", output_text(&saved));
    let moved = synod_with_tls(
        &["move-leader", "--to", "1", "--endpoints", &endpoint][..],
        &[&ca, &cert, &key],
    );
    assert!(moved.status.success(), "{}", output_text(&moved));
    // They also accept etcdctl's flags, which override the variables.
    let flags = ["--cacert", &ca, "--cert", &cert, "--key", &key];
    let status = ["status", "--endpoints", &admin, "--cacert", &ca];
    let moved = [&["move-leader", "--to", "1", "--endpoints", &endpoint][..], &flags].concat();
    let put = [
        "bench",
        "put",
        "--total",
        "1",
        "--warm-up",
        "0",
        "--endpoints",
        &endpoint,
    ];
    for arguments in [&status[..], &moved, &[&put[..], &flags].concat()] {
        let done = synod_with_tls(arguments, &["/no/such/file"]);
        assert!(done.status.success(), "{arguments:?}: {}", output_text(&done));
    }
    let half = synod_with_tls(
        &["status", "--endpoints", &admin, "--cacert", &ca, "--cert", &cert],
        &[],
    );
    assert!(
        output_text(&half).contains("--cert and --key"),
        "{}",
        output_text(&half)
    );
    let plain = synod_with_tls(&["status", "--endpoints", &format!("http://127.0.0.1:{http}")], &[]);
    assert!(
        !plain.status.success() && output_text(&plain).contains("speaks TLS only"),
        "{}",
        output_text(&plain)
    );

    // Rejected clients are logged with the reason.
    std::fs::remove_file(&file).expect("it was saved");
    let (cert, key) = (
        path(&directory, "client-mallory.pem"),
        path(&directory, "client-mallory.key"),
    );
    for (files, reason) in [
        (&[ca.as_str()][..], "the client sent no certificate"),
        (&[&ca, &cert, &key], "was issued by a CA that this port does not trust"),
    ] {
        let refused = synod_with_tls(&save, files);
        assert!(!refused.status.success(), "{}", output_text(&refused));
        cluster.await_message(0, reason).await;
    }
    assert_etcdctl_fails(
        &["--endpoints", &grpc::local_url(clients), "get", "a"],
        "speaks TLS only",
    );

    // A renewed certificate takes effect without a restart.
    let before = cluster
        .until("the expiry is reported", async || expiry(&cluster).await)
        .await;
    renew(60);
    let is_renewed = async || expiry(&cluster).await.filter(|expiry| *expiry > before);
    cluster.until("the renewed certificate is in use", is_renewed).await;
    assert_etcdctl_succeeds(&[&known[..], &["get", "a"]].concat(), "1");
}

/// Performs a handshake as a client that supports only `version`.
async fn handshake(ca: &Path, port: u16, version: &'static SupportedProtocolVersion) -> std::io::Result<()> {
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_file(ca).expect("it was written");
    roots.add(ca).expect("a CA certificate");
    let config = ClientConfig::builder_with_provider(formats::pem::provider())
        .with_protocol_versions(&[version])
        .expect("a known version")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    let connector = TlsConnector::from(Arc::new(config));
    connector.connect(Ipv4Addr::LOCALHOST.into(), stream).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_port_refuses_versions_of_tls_below_its_minimum() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.members[0].enable_tls("client_tls", "min_version = \"TLS1.3\"");
    cluster.members[0].enable_tls("http_tls", "");
    cluster.members[0].start(true);

    let (ca, clients, http) = (
        cluster.directory.path().join("certs/ca.pem"),
        cluster.members[0].clients,
        cluster.members[0].http,
    );
    let begun = Instant::now();
    while let Err(error) = handshake(&ca, clients, &TLS13).await {
        assert!(begun.elapsed() < TIMEOUT, "{error}\n{}", cluster.logs());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let refusal = handshake(&ca, clients, &TLS12).await.expect_err("it is too old");
    let alert = rustls::Error::AlertReceived(AlertDescription::ProtocolVersion);
    assert_eq!(refusal.get_ref().and_then(|inner| inner.downcast_ref()), Some(&alert));
    handshake(&ca, http, &TLS12).await.expect("the default allows it");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fenced_node_reloads_the_certificate_of_its_admin_port() {
    let mut cluster = Cluster::start(2, "majority").await;
    cluster.members[1].kill();
    run_ok(&cluster, &["recover", "--lost", "n2", "--yes"]).await;

    // Each certificate has its own CA, so a handshake shows which one is in use.
    let directory = cluster.directory.path().join("admin");
    let identity = Identity::new("test", NodeId(2), "region-2").expect("an identity");
    let issue = |name: &str| {
        let authority = CertificateAuthority::create("test", 30).expect("a CA");
        let issued = authority.issue(&identity, &["127.0.0.1".to_owned()], 30);
        issued
            .expect("issued")
            .write(&directory, &identity, true)
            .expect("written");
        authority.write(&directory.join(name), false).expect("written");
        directory.join(name).join("ca.pem")
    };
    std::fs::create_dir(&directory).expect("a writable directory");
    let first = issue("first");
    cluster.members[1].configure("[http_tls]\ncert_file = \"admin/node-2.pem\"\nkey_file = \"admin/node-2.key\"");
    cluster.members[1].start(false);
    let member = &cluster.members[1];
    let is_fenced = async || member.read_log().contains("this node is fenced").then_some(());
    cluster.until("the node is fenced", is_fenced).await;

    let is_used = async |ca: &Path| handshake(ca, member.http, &TLS13).await.ok();
    cluster.until("the port is open", async || is_used(&first).await).await;
    let second = issue("second");
    cluster
        .until("the certificate is reloaded", async || is_used(&second).await)
        .await;
}
