//! A node and its host: the open file limit, certificate expiry and the drain before a stop.

use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cli::certs::{CertificateAuthority, CertificateFiles};
use quorum::NodeId;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use transport::Identity;

use crate::support::{Cluster, Member, TIMEOUT};

const TLS: &str = "cert_file = \"certs/node-1.pem\"\nkey_file = \"certs/node-1.key\"\n";

/// Runs a command on the node's host without any TLS options, and returns its output.
fn synod(arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
    for variable in [
        "ETCDCTL_CACERT",
        "ETCDCTL_CERT",
        "ETCDCTL_KEY",
        "SYNOD_ENDPOINT",
        "SYNOD_SETTINGS",
    ] {
        command.env_remove(variable);
    }
    let output = command.args(arguments).output().expect("the binary runs");
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// Returns the value of a metric, if the node serves it.
async fn metric(member: &Member, name: &str) -> Option<f64> {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", member.http)).await.ok()?;
    let request = b"GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.ok()?;
    let mut page = String::new();
    stream.read_to_string(&mut page).await.ok()?;
    let line = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line?.parse().ok()
}

async fn until_metric(cluster: &Cluster, name: &str, fits: impl Fn(f64) -> bool) {
    let look = async {
        while !metric(&cluster.members[0], name).await.is_some_and(&fits) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let found = tokio::time::timeout(TIMEOUT, look).await;
    assert!(
        found.is_ok(),
        "{name} is not as it should be; logs:\n{}",
        cluster.logs()
    );
}

#[tokio::test]
async fn a_node_may_open_as_many_files_as_its_system_allows() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.members[0].ulimit = Some("-S -n 600".to_owned());
    cluster.members[0].start(true);
    cluster.leader().await;
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", cluster.members[0].pid())).expect("it runs");
    let files = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    let files: Vec<&str> = files.expect("Linux reports the limit").split_whitespace().collect();
    assert!(files[0] == files[1] && files[0] != "600", "{files:?}");
}

#[tokio::test]
async fn local_drain_of_a_tls_node_needs_no_tls_options() {
    let settings = format!("[http_tls]\n{TLS}trusted_ca_file = \"certs/ca.pem\"\nclient_cert_auth = false\n");
    let mut cluster = Cluster::prepare_with(1, "majority", &[], &settings);
    cluster.members[0].start(true);
    let endpoint = format!("127.0.0.1:{}", cluster.members[0].http);
    let drain = ["drain", "--linger", "0s", "--endpoints", &endpoint];
    // The only node remains the leader, which the command reports after the drain.
    let drained = "no other node could take over";
    let begin = SystemTime::now();
    let mut said = synod(&drain);
    while !said.contains(drained) && begin.elapsed().unwrap_or_default() < TIMEOUT {
        said = synod(&drain);
    }
    assert!(said.contains(drained), "{said}\n{}", cluster.logs());
    let strict = synod(&["drain", "--linger", "0s", "--endpoints", &format!("https://{endpoint}")]);
    assert!(
        !strict.contains(drained),
        "an explicit https:// endpoint is verified: {strict}"
    );

    // If the port requires a certificate, the command uses the node's own, from its settings.
    cluster.members[0].stop();
    let required = std::fs::read_to_string(cluster.members[0].settings()).expect("they were written");
    let required = required.replace("client_cert_auth = false", "client_cert_auth = true");
    std::fs::write(cluster.members[0].settings(), required).expect("written");
    cluster.members[0].start(false);
    let file = cluster.members[0].settings().display().to_string();
    let drain = ["drain", "--linger", "0s", "--settings", &file];
    let begin = SystemTime::now();
    let mut said = synod(&drain);
    while !said.contains(drained) && begin.elapsed().unwrap_or_default() < TIMEOUT {
        said = synod(&drain);
    }
    assert!(said.contains(drained), "{said}\n{}", cluster.logs());
}

#[tokio::test]
async fn expired_ca_does_not_block_renewal_and_metrics_report_expiry_times() {
    let settings = "[client_tls]\ncert_file = \"certs/node-7.pem\"\nkey_file = \"certs/node-7.key\"\n";
    let mut cluster = Cluster::prepare_with(1, "majority", &[], settings);
    let certs = cluster.directory.path().join("certs");
    let ca = CertificateAuthority::load(&certs, "test").expect("it was written");
    let issue = |node, days| {
        let identity = Identity::new("test", NodeId(node), "region-1").expect("a name");
        let issued = ca.issue(&identity, &[], days).expect("issued");
        issued.write(&certs, &identity, true).expect("written");
    };
    issue(7, 60);
    let mut old = CertificateParams::default();
    old.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    (old.not_before, old.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2021, 1, 1));
    let old = old
        .self_signed(&KeyPair::generate().expect("a key"))
        .expect("a CA certificate");
    let files = CertificateFiles::for_ca(&certs);
    let both = std::fs::read_to_string(&files.certificate).expect("it was written") + &old.pem();
    std::fs::write(&files.certificate, both).expect("written");
    cluster.members[0].start(true);

    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    let in_days = |days: u64| move |at: f64| (at - now.as_secs_f64() - (days * 86_400) as f64).abs() < 3600.0;
    let expiry_series =
        |certificate: &str| format!("synod_tls_certificate_expiry_timestamp_seconds{{cert=\"{certificate}\"}}");
    for (certificate, days) in [("node", 30), ("ca", 30), ("client_tls", 60)] {
        until_metric(&cluster, &expiry_series(certificate), in_days(days)).await;
    }
    issue(1, 20);
    issue(7, 50);
    until_metric(&cluster, "synod_tls_renewals_total{result=\"ok\"}", |count| {
        count == 1.0
    })
    .await;
    until_metric(&cluster, &expiry_series("node"), in_days(20)).await;
    until_metric(&cluster, &expiry_series("client_tls"), in_days(50)).await;
    std::fs::write(certs.join("node-7.key"), "no key").expect("written");
    until_metric(&cluster, "synod_tls_certificate_stale", |stale| stale == 1.0).await;
    issue(7, 40);
    until_metric(&cluster, "synod_tls_certificate_stale", |stale| stale == 0.0).await;
}
