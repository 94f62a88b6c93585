//! Open connections whose certificates expire, are renewed or are revoked.

use std::collections::BTreeSet;
use std::sync::Arc;

use transport::{PeerCallError, RevokedNodes, rejection::PeerRejection};

use super::*;
use crate::support::certificates::{issue_for_seconds, issue_intermediate};

const REJECTIONS: &str = "synod_peer_rejections_total";

fn valid_for(ca: &TestCa, node: u64, seconds: i64) -> Credentials {
    let files = issue_for_seconds(ca.dir.path(), &identity(node), seconds);
    Credentials::load(&ca.ca(), &files.certificate, &files.key).expect("loads")
}

/// Connects node 1 and node 2, which has these credentials.
async fn connect(ca: &TestCa, credentials: Credentials) -> [TestNode; 2] {
    let one = TestNode::start(settings(1, ca.credentials(&identity(1)))).await;
    let two = TestNode::start(settings(2, credentials)).await;
    one.set_peers(&[(2, two.port())]);
    two.set_peers(&[(1, one.port())]);
    let nodes = [one, two];
    await_links(&nodes, true).await;
    nodes
}

async fn await_links([one, two]: &[TestNode; 2], connected: bool) {
    let links = || {
        [
            one.transport.is_connected(NodeId(2)),
            two.transport.is_connected(NodeId(1)),
        ]
    };
    until(&format!("connected = {connected}"), || links() == [connected; 2]).await;
}

#[tokio::test]
async fn an_expired_certificate_ends_both_connections_until_it_is_renewed() {
    let ca = TestCa::create(CLUSTER);
    let nodes = connect(&ca, valid_for(&ca, 2, 6)).await;
    await_links(&nodes, false).await;
    nodes[0].wait_for_count(REJECTIONS, "expired").await;
    nodes[1].transport.renew(valid_for(&ca, 2, 600)).expect("valid");
    await_links(&nodes, true).await;
}

#[tokio::test]
async fn no_frame_is_lost_during_a_renewal_or_when_the_old_certificate_expires() {
    let ca = TestCa::create(CLUSTER);
    let old = valid_for(&ca, 2, 10);
    let end = old.expiry().expect("valid").node + 2;
    let mut nodes = connect(&ca, old).await;
    nodes[1].transport.renew(valid_for(&ca, 2, 600)).expect("valid");
    let (mut missing, mut number) = (BTreeSet::new(), 0);
    until("all frames until after the expiry", || {
        let is_over = base::clock::unix_time().as_secs().cast_signed() > end;
        for (node, (from, to)) in nodes.iter_mut().zip([(1, 2), (2, 1)]) {
            if !is_over {
                number += 1;
                let frame = frame(from, to, TrafficClass::Replication, number);
                missing.insert(frame.to_vec());
                assert!(node.transport.send(NodeId(to), TrafficClass::Replication, frame));
            }
            while let Ok(batch) = node.inbound.try_recv() {
                assert!(batch.frames.iter().all(|frame| missing.remove(&frame[..])));
            }
        }
        is_over && missing.is_empty()
    })
    .await;
}

#[tokio::test]
async fn a_revocation_ends_connections_and_calls_but_spares_a_newer_certificate() {
    let ca = TestCa::create(CLUSTER);
    let nodes = connect(&ca, ca.credentials(&identity(2))).await;
    let [one, two] = &nodes;
    let old = two.transport.certificate_of(NodeId(2)).expect("its own");
    one.transport.set_revoked(Arc::new(RevokedNodes {
        others_issued_before: None,
        cluster: CLUSTER.to_owned(),
        issued_before: [(NodeId(2), old.issued_at + 1)].into(),
    }));
    await_links(&nodes, false).await;
    one.wait_for_count(REJECTIONS, "revoked").await;
    let called = one.transport.call(&peer(2, two.port()), ANY_PATH, b"").await;
    assert!(
        matches!(called, Err(PeerCallError::Rejected(PeerRejection::Revoked(NodeId(2))))),
        "{called:?}"
    );
    two.transport.renew(valid_for(&ca, 2, 600)).expect("valid");
    await_links(&nodes, true).await;
}

#[tokio::test]
async fn removing_a_ca_ends_the_connections_of_its_certificates() {
    let (new, old) = (TestCa::create(CLUSTER), TestCa::create(CLUSTER));
    let both = new.dir.path().join("both.pem");
    let bundle = [&new, &old].map(|ca| std::fs::read(ca.ca()).expect("written"));
    std::fs::write(&both, bundle.concat()).expect("written");
    let files = [(&new, 1), (&old, 2)].map(|(ca, node)| issue_for_seconds(ca.dir.path(), &identity(node), 600));
    let load = |ca: &Path, index: usize| Credentials::load(ca, &files[index].certificate, &files[index].key);
    let one = TestNode::start(settings(1, load(&both, 0).expect("loads"))).await;
    let two = TestNode::start(settings(2, load(&both, 1).expect("loads"))).await;
    one.set_peers(&[(2, two.port())]);
    two.set_peers(&[(1, one.port())]);
    let nodes = [one, two];
    await_links(&nodes, true).await;
    let only_new = load(&new.ca(), 0).expect("loads");
    nodes[0].transport.renew(only_new).expect("valid");
    await_links(&nodes, false).await;
    nodes[0].wait_for_count(REJECTIONS, "unknown_ca").await;
}

#[tokio::test]
async fn a_certificate_from_an_untrusted_ca_is_not_a_renewal() {
    let (ca, other) = (TestCa::create(CLUSTER), TestCa::create(CLUSTER));
    let node = TestNode::start(settings(1, ca.credentials(&identity(1)))).await;
    let files = issue_for_seconds(other.dir.path(), &identity(1), 600);
    let foreign = Credentials::load(&ca.ca(), &files.certificate, &files.key).expect("loads");
    let error = node.transport.renew(foreign).expect_err("untrusted").to_string();
    assert!(error.contains("cannot be verified with the CA file"), "{error}");
}

#[test]
fn the_reported_expiry_covers_an_intermediate_ca() {
    let (ca, directory) = (TestCa::create(CLUSTER), tempfile::tempdir().expect("a directory"));
    let intermediate = issue_intermediate(ca.dir.path(), directory.path(), 3600);
    let files = issue_for_seconds(directory.path(), &identity(1), 86_400);
    let chain = [&files.certificate, &intermediate.certificate].map(|file| std::fs::read(file).expect("written"));
    std::fs::write(&files.certificate, chain.concat()).expect("written");
    let credentials = Credentials::load(&ca.ca(), &files.certificate, &files.key).expect("loads");
    let now = base::clock::unix_time().as_secs().cast_signed();
    assert!(credentials.expiry().expect("valid").node <= now + 3600);
}
