//! Keyspaces with their own client CA.

use std::fs;
use std::sync::Arc;

use layout::certs::{CertificateAuthority, CertificateFiles};
use quorum::NodeId;
use rustls::ClientConfig;
use tonic::Status;

use super::raw_client::{CallOutcome, Protocol, RawClient, tls_client_config, with_tls};
use super::retry_until_ok;
use crate::support::admin::{output_text, run_failing, run_ok, run_until, synod, words};
use crate::support::certificates::make_crl;
use crate::support::{Cluster, free_port};

/// A node, a client certified by the cluster's CA, and a client certified by the tenant's CA.
struct TenantFixture {
    cluster: Cluster,
    /// The port of `orders`.
    port: u16,
    clients: [Arc<ClientConfig>; 2],
}

/// Whether each of the two clients is served.
const CLUSTER_CLIENT_ONLY: [bool; 2] = [true, false];
const TENANT_CLIENT_ONLY: [bool; 2] = [false, true];
const NO_CLIENT: [bool; 2] = [false, false];

impl TenantFixture {
    async fn served(&self, port: u16, called: &str, host: &str) -> [bool; 2] {
        let mut served = NO_CLIENT;
        for (client, served) in self.clients.iter().zip(&mut served) {
            let outcome = RawClient::new(port, host)
                .with_server_name(client, called)
                .probe(Protocol::Range)
                .await;
            *served = matches!(outcome, Ok(CallOutcome::Served(_)));
        }
        served
    }

    async fn by_name(&self, name: &str) -> [bool; 2] {
        let host = format!("{name}.synod.example");
        self.served(self.cluster.members[0].clients, &host, &host).await
    }

    /// Waits until these clients are served in a keyspace.
    async fn await_served(&self, name: &str, right: [bool; 2]) {
        retry_until_ok(&self.cluster, async || {
            let served = self.by_name(name).await;
            (served == right)
                .then_some(())
                .ok_or(Status::unknown(format!("{name}: {served:?}")))
        })
        .await;
    }

    /// Waits until a page of the node has this line.
    async fn await_line(&self, page: &str, line: &str) {
        retry_until_ok(&self.cluster, async || {
            let text = self.cluster.members[0].get(page).await.unwrap_or_default();
            text.lines()
                .any(|own| own == line)
                .then_some(())
                .ok_or(Status::unknown(format!("no {line}")))
        })
        .await;
    }

    async fn restart(&mut self) {
        self.cluster.members[0].stop();
        self.cluster.members[0].start(false);
        self.await_line("/readyz", "ok").await;
    }
}

/// Prepares `count` nodes, of which the first has TLS and reads its keyspace CAs from `tenants`.
fn prepare(count: u64) -> TenantFixture {
    let settings = "[client_tls]\ntrusted_ca_file = \"certs/ca.pem\"\n";
    let (mut cluster, port) = (Cluster::prepare_with(count, "majority", &[], settings), free_port());
    let directory = cluster.directory.path().to_owned();
    let (certs, tenants) = (directory.join("certs"), directory.join("tenants"));
    let tenant = CertificateAuthority::create("tenant", 30).expect("a CA");
    let files = tenant.write(&directory.join("tenant"), false).expect("written");
    fs::create_dir(&tenants).expect("a directory");
    for name in ["orders.pem", "linked.pem", "lifted.pem"] {
        fs::copy(&files.certificate, tenants.join(name)).expect("copied");
    }
    let clients = [
        (
            "us",
            CertificateAuthority::load(&certs, "test").expect("it was written"),
        ),
        ("them", tenant),
    ]
    .map(|(name, authority)| {
        let files = CertificateFiles::for_client(&certs, name);
        authority
            .issue_client(name, 30)
            .expect("issued")
            .write_to(&files, false)
            .expect("written");
        tls_client_config(&directory, Some(&files))
    });
    let mut arguments = with_tls(&cluster);
    for setting in [
        "listen.domain=synod.example",
        &format!("listen.keyspaces=orders=127.0.0.1:{port}"),
        &format!("client_tls.keyspace_ca_dir={}", tenants.display()),
    ] {
        arguments.extend(["--set", setting].map(str::to_owned));
    }
    cluster.members[0].arguments = arguments;
    TenantFixture { cluster, port, clients }
}

async fn start() -> TenantFixture {
    let mut fixture = prepare(1);
    let cluster = &mut fixture.cluster;
    cluster.members[0].start(true);
    cluster.leader().await;
    for name in ["orders", "linked", "lifted", "misspelt"] {
        run_ok(cluster, &["keyspace", "create", name, "--home", "region-1"]).await;
    }
    fixture
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_ca_opens_no_other_keyspace_and_its_loss_opens_none() {
    let mut scene = start().await;
    let (common, directory) = (
        scene.cluster.members[0].clients,
        scene.cluster.directory.path().to_owned(),
    );
    let (authority, file) = (directory.join("tenant/ca.pem"), |name: &str| {
        directory.join("tenants").join(name)
    });
    for (name, right) in [
        ("orders", TENANT_CLIENT_ONLY),
        ("misspelt", CLUSTER_CLIENT_ONLY),
        ("default", CLUSTER_CLIENT_ONLY),
        ("n1", CLUSTER_CLIENT_ONLY),
    ] {
        scene.await_served(name, right).await;
    }
    assert_eq!(
        scene.served(scene.port, "127.0.0.1", "127.0.0.1").await,
        TENANT_CLIENT_ONLY
    );
    let (orders, n1) = ("orders.synod.example", "n1.synod.example");
    for (called, host) in [(orders, n1), (n1, orders), ("127.0.0.1", orders)] {
        assert_eq!(scene.served(common, called, host).await, NO_CLIENT, "{called} {host}");
    }
    // Wait until the node has read the CA directory with all keyspaces in its catalogue.
    scene.await_line("/metrics", "synod_tls_certificate_stale 0").await;

    fs::rename(file("orders.pem"), file("odrers.pem")).expect("renamed");
    fs::remove_file(file("linked.pem")).expect("removed");
    std::os::unix::fs::symlink("nowhere", file("linked.pem")).expect("a link");
    fs::write(file("lifted.none"), "").expect("written");
    fs::remove_file(file("lifted.pem")).expect("removed");
    fs::copy(&authority, file("Misspelt.crt")).expect("copied");
    scene.await_served("misspelt", NO_CLIENT).await;
    for _ in 0..2 {
        scene.await_served("lifted", CLUSTER_CLIENT_ONLY).await;
        for name in ["orders", "linked", "misspelt"] {
            assert_eq!(scene.by_name(name).await, NO_CLIENT, "{name}");
        }
        assert_eq!(scene.served(scene.port, "127.0.0.1", "127.0.0.1").await, NO_CLIENT);
        scene.await_line("/metrics", "synod_tls_certificate_stale 1").await;
        scene.restart().await;
    }
    for part in [
        "orders.pem is missing",
        "orders.none",
        "odrers.pem is unused",
        "Misspelt.crt is not named misspelt.pem",
    ] {
        scene.cluster.await_message(0, part).await;
    }

    fs::rename(file("odrers.pem"), file("orders.pem")).expect("renamed");
    scene.await_served("orders", TENANT_CLIENT_ONLY).await;

    // Without the setting, the keyspace is closed until an administrator drops the requirement.
    let arguments = &mut scene.cluster.members[0].arguments;
    arguments.truncate(arguments.len() - 2);
    scene.restart().await;
    assert_eq!(scene.by_name("orders").await, NO_CLIENT);
    scene.await_line("/metrics", "synod_tls_certificate_stale 1").await;
    run_ok(&scene.cluster, &words("keyspace client-ca orders --shared")).await;
    scene.await_served("orders", CLUSTER_CLIENT_ONLY).await;
    for name in ["lifted", "orders"] {
        let is_drop = |line: &str| line.contains("keyspace.drop_ca") && line.contains(name);
        let is_audited = async || scene.cluster.members[0].read_log().lines().any(is_drop).then_some(());
        scene.cluster.until("the change is audited", is_audited).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leftover_list_does_not_close_a_keyspace_that_returns_to_the_shared_ca() {
    let scene = start().await;
    let directory = scene.cluster.directory.path();
    let file = |name: &str| directory.join("tenants").join(name);
    scene.await_served("orders", TENANT_CLIENT_ONLY).await;
    scene.cluster.await_message(0, "keyspace.require_ca").await;

    let list = make_crl(&directory.join("tenant"), 99);
    fs::write(file("orders.crl"), list).expect("written");
    fs::remove_file(file("orders.pem")).expect("removed");
    scene.await_served("orders", NO_CLIENT).await;
    run_until(&scene.cluster, &words("keyspace client-ca orders --shared"), "does not").await;
    scene.await_served("orders", CLUSTER_CLIENT_ONLY).await;
    scene.cluster.await_message(0, "orders.crl has no orders.pem").await;
}

/// U11.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_copy_requires_its_own_ca_unless_the_restore_waives_it() {
    let mut fixture = prepare(1);
    let tenants = fixture.cluster.directory.path().join("tenants");
    // A waiver that has not replaced a CA must not open the copy.
    fs::write(tenants.join("copy.none"), "").expect("written");
    fixture.cluster.bootstrap().await;
    let cluster = &fixture.cluster;
    for line in [
        "keyspace create bills --home region-1",
        "snapshot save early.snap --keyspace bills",
        "keyspace client-ca bills --own-ca",
        "snapshot save late.snap --keyspace bills",
        "snapshot restore early.snap --keyspace early",
        "keyspace client-ca bills --shared",
        "snapshot convert late.snap bumped.snap --bump-revision 5",
        "snapshot restore late.snap --keyspace public --shared-ca",
    ] {
        run_ok(cluster, &words(line)).await;
    }
    let text = output_text(&synod(cluster, &words("snapshot restore bumped.snap --keyspace copy")).await);
    assert!(text.contains("copy.pem") && text.contains("copy is restored"), "{text}");
    fixture.await_served("public", CLUSTER_CLIENT_ONLY).await;

    let other = Cluster::prepare_as("other", 1, "majority");
    let new_cluster = format!("--settings {}", other.members[0].settings().display());
    for destination in ["--keyspace default", &new_cluster] {
        let line = format!("snapshot restore late.snap {destination}");
        assert!(run_failing(cluster, &words(&line)).await.contains("--shared-ca"));
        run_ok(cluster, &words(&format!("{line} --shared-ca"))).await;
    }
    for name in ["early", "copy"] {
        assert_eq!(fixture.by_name(name).await, NO_CLIENT, "{name}");
    }
    run_until(cluster, &words("keyspace list"), "CLOSED").await;
    fs::copy(tenants.join("orders.pem"), tenants.join("copy.pem")).expect("copied");
    fixture.await_served("copy", TENANT_CLIENT_ONLY).await;
}

/// U11.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_requirement_closes_the_keyspace_on_a_node_without_the_ca() {
    let mut fixture = prepare_first_without_cas();
    fixture.cluster.bootstrap().await;
    run_ok(&fixture.cluster, &words("keyspace create orders --home region-3")).await;
    run_until(&fixture.cluster, &words("keyspace list"), "CLOSED").await;
    assert_eq!(fixture.by_name("orders").await, NO_CLIENT);
}

/// Prepares three nodes. The first has no keyspace CAs, and the others read theirs from `others`.
fn prepare_first_without_cas() -> TenantFixture {
    let mut fixture = prepare(3);
    let cluster = &mut fixture.cluster;
    let [first, others] = ["tenants", "others"].map(|name| cluster.directory.path().join(name));
    fs::rename(&first, &others).expect("renamed");
    fs::create_dir(&first).expect("a directory");
    let tls = with_tls(cluster);
    for member in &mut cluster.members[1..] {
        member.arguments.clone_from(&tls);
        member
            .arguments
            .push(format!("--set=client_tls.keyspace_ca_dir={}", others.display()));
    }
    fixture
}

/// U5, V7: an election may need the promise of the new replica.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_voter_without_the_ca_votes_but_accepts_no_client() {
    let mut fixture = prepare_first_without_cas();
    let cluster = &mut fixture.cluster;
    cluster.bootstrap().await;
    run_ok(cluster, &["keyspace", "create", "orders", "--home", "region-2"]).await;
    run_until(cluster, &words("keyspace list"), "CLOSED").await;

    cluster.members[0].stop();
    fs::remove_dir_all(cluster.members[0].data().join("keyspaces/1")).expect("removed");
    cluster.members[0].start(false);
    cluster.leader().await;
    run_ok(cluster, &["member", "replace", "1", "--keyspace", "orders"]).await;
    fixture
        .await_line(
            "/metrics",
            r#"synod_quorum_slack{keyspace="orders",phase="1",scope="node"} 1"#,
        )
        .await;
    assert_eq!(fixture.by_name("orders").await, NO_CLIENT);
}

/// U5.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_moves_only_to_nodes_that_have_its_ca() {
    let mut fixture = prepare_first_without_cas();
    let cluster = &mut fixture.cluster;
    let [first, others] = ["tenants", "others"].map(|name| cluster.directory.path().join(name));
    cluster.members[1].set("listen.domain=synod.example");
    cluster.bootstrap().await;
    let command = |verb, region, more: &[&'static str]| {
        let mut command = vec!["keyspace", verb, "orders", "--home", region, "--regions", region];
        for risk in [
            "one-region",
            "one-region-stops",
            "one-node-stops",
            "one-zone",
            "one-disk",
        ] {
            command.extend(["--accept-risk", risk]);
        }
        [&command, more].concat()
    };
    run_ok(cluster, &command("create", "region-2", &[])).await;
    let is_connected = |status: &status::NodeStatus| {
        [1, 3]
            .iter()
            .all(|node| status.member(NodeId(*node)).is_some_and(|member| member.connected))
    };
    cluster
        .await_status(1, "the replica reaches all nodes", is_connected)
        .await;
    for flags in [&["--dry-run"][..], &[]] {
        let refusal = run_failing(cluster, &command("place", "region-1", flags)).await;
        assert!(refusal.contains("client CA, which is not loaded on n1"), "{refusal}");
    }
    let refusal = run_failing(cluster, &command("place", "region-3", &[])).await;
    assert!(refusal.contains("set listen.domain"), "{refusal}");

    // A node that is down escapes that check, like one that is added or gets a new disk later.
    cluster.members[0].stop();
    cluster.leader_among(&[1, 2]).await;
    run_ok(cluster, &command("place", "region-1", &["--wait=0s"])).await;
    cluster.members[0].start(false);
    cluster
        .await_message(0, "client CA, which is not loaded on this node")
        .await;
    assert!(!cluster.members[0].data().join("keyspaces/1").exists());
    assert_eq!(fixture.by_name("orders").await, NO_CLIENT);

    fs::copy(others.join("orders.pem"), first.join("orders.pem")).expect("copied");
    fixture.await_served("orders", TENANT_CLIENT_ONLY).await;
}
