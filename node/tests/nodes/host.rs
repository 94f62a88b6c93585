//! A node and its host: the open file limit, certificate expiry and the drain before a stop.

use std::time::{SystemTime, UNIX_EPOCH};

use layout::certs::{CertificateAuthority, CertificateFiles};
use quorum::NodeId;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use transport::Identity;

use crate::support::admin::output_text;
use crate::support::observe::eventually;
use crate::support::{Cluster, TIMEOUT, run_synod};

async fn until_metric(cluster: &Cluster, name: &str, fits: impl Fn(f64) -> bool) {
    let holds = async || cluster.members[0].metric(name).await.is_some_and(&fits);
    eventually(cluster, name, holds).await;
}

#[tokio::test]
async fn a_node_may_open_as_many_files_as_its_system_allows() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.members[0].ulimit = Some("-S -n 600".to_owned());
    cluster.bootstrap().await;
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", cluster.members[0].pid())).expect("it runs");
    let files = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    let files: Vec<&str> = files.expect("Linux reports the limit").split_whitespace().collect();
    assert!(files[0] == files[1] && files[0] != "600", "{files:?}");
}

#[tokio::test]
async fn local_drain_of_a_tls_node_needs_no_tls_options() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.members[0].enable_tls(
        "http_tls",
        "trusted_ca_file = \"certs/ca.pem\"\nclient_cert_auth = false",
    );
    cluster.members[0].start(true);
    let endpoint = format!("127.0.0.1:{}", cluster.members[0].http);
    let drain = ["drain", "--linger", "0s", "--endpoints", &endpoint];
    // The only node remains the leader, which the command reports after the drain.
    let drained = "no other node could take over";
    let begin = SystemTime::now();
    let mut message = output_text(&run_synod(&drain));
    while !message.contains(drained) && begin.elapsed().unwrap_or_default() < TIMEOUT {
        message = output_text(&run_synod(&drain));
    }
    assert!(message.contains(drained), "{message}\n{}", cluster.logs());
    let strict = output_text(&run_synod(&[
        "drain",
        "--linger",
        "0s",
        "--endpoints",
        &format!("https://{endpoint}"),
    ]));
    assert!(
        !strict.contains(drained),
        "an explicit https:// endpoint is verified: {strict}"
    );

    // If the port requires a certificate, the command uses the node's own, from its settings.
    cluster.members[0].stop();
    cluster.members[0].edit_settings(|text| text.replace("client_cert_auth = false", "client_cert_auth = true"));
    cluster.members[0].start(false);
    let file = cluster.members[0].settings().display().to_string();
    let drain = ["drain", "--linger", "0s", "--settings", &file];
    let begin = SystemTime::now();
    let mut message = output_text(&run_synod(&drain));
    while !message.contains(drained) && begin.elapsed().unwrap_or_default() < TIMEOUT {
        message = output_text(&run_synod(&drain));
    }
    assert!(message.contains(drained), "{message}\n{}", cluster.logs());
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
    for (certificate, days) in [("node", 730), ("ca", 3650), ("client_tls", 60)] {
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
