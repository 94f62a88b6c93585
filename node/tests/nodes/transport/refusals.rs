//! Tests that invalid peers are rejected, and that both sides report it.

use bytes::Bytes;
use layout::certs::CertificateFiles;
use prometheus::Registry;
use quorum::NodeId;
use tokio::sync::mpsc;
use transport::frames::FrameEncoder;
use transport::wire::{StreamHello, StreamKind, VERSIONS, VersionRange};
use transport::{Credentials, InboundFrames, TrafficClass, Transport, TransportError, TransportSettings};

use super::{CLUSTER, CLUSTER_ID, TEST_TIMEOUT, TestCa, TestNode, identity, settings, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_untrusted_ca_is_rejected_and_counted_on_both_sides() {
    let (ours, theirs) = (TestCa::create(CLUSTER), TestCa::create(CLUSTER));
    let one = TestNode::start(settings(1, ours.credentials(&identity(1)))).await;
    // The foreign node trusts the cluster's CA, so that only its own certificate is wrong.
    let stranger = TestNode::start(settings(2, theirs.credentials_trusting(&identity(2), &ours.ca()))).await;
    stranger.set_peers(&[]);
    one.set_peers(&[(2, stranger.port())]);
    one.wait_for_count("synod_peer_rejections_total", "unknown_ca").await;
    stranger.set_peers(&[(1, one.port())]);
    stranger
        .wait_for_count("synod_peer_rejections_total", "refused_by_peer")
        .await;
    assert!(!one.transport.is_connected(NodeId(2)));
    assert!(!stranger.transport.is_connected(NodeId(1)));
    one.transport.shutdown().await;
    stranger.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_identity_is_refused_and_counted() {
    let issuer = TestCa::create(CLUSTER);
    let one = TestNode::start(settings(1, issuer.credentials(&identity(1)))).await;
    let three = TestNode::start(settings(3, issuer.credentials(&identity(3)))).await;
    three.set_peers(&[]);
    // Node 1 is configured with node 3's address for node 2.
    one.set_peers(&[(2, three.port())]);
    one.wait_for_count("synod_peer_rejections_total", "wrong_identity")
        .await;
    assert!(!one.transport.is_connected(NodeId(2)));
    one.transport.shutdown().await;
    three.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_cluster_with_the_same_ca_and_name_is_rejected() {
    let issuer = TestCa::create(CLUSTER);
    let one = TestNode::start(settings(1, issuer.credentials(&identity(1)))).await;
    let mut other = settings(2, issuer.credentials(&identity(2)));
    other.cluster_id = CLUSTER_ID + 1;
    let two = TestNode::start(other).await;
    one.set_peers(&[(2, two.port())]);
    two.set_peers(&[(1, one.port())]);
    one.wait_for_count("synod_peer_rejections_total", "wrong_cluster").await;
    two.wait_for_count("synod_peer_rejections_total", "wrong_cluster").await;
    assert!(!one.transport.is_connected(NodeId(2)) && !two.transport.is_connected(NodeId(1)));
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test]
async fn a_certificate_stays_valid_when_the_region_of_its_node_changes() {
    let issuer = TestCa::create(CLUSTER);
    let (sender, _inbound) = mpsc::channel::<InboundFrames>(1);
    let before = transport::Identity::new(CLUSTER, NodeId(1), "earlier").expect("valid");
    let bound = Transport::bind(settings(1, issuer.credentials(&before)), sender, &Registry::new()).await;
    bound.expect("peers ignore the region too").shutdown().await;
}

#[tokio::test]
async fn a_node_does_not_start_with_another_nodes_certificate() {
    let issuer = TestCa::create(CLUSTER);
    let (sender, _inbound) = mpsc::channel::<InboundFrames>(1);
    let wrong = settings(1, issuer.credentials(&identity(2)));
    let error = Transport::bind(wrong, sender, &Registry::new())
        .await
        .expect_err("refused");
    assert!(matches!(error, TransportError::NotOurCertificate { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_in_use_is_a_clear_error() {
    let issuer = TestCa::create(CLUSTER);
    let one = TestNode::start(settings(1, issuer.credentials(&identity(1)))).await;
    let mut taken = settings(2, issuer.credentials(&identity(2)));
    taken.listen = one.transport.local_address();
    let (sender, _inbound) = mpsc::channel::<InboundFrames>(1);
    let error = Transport::bind(taken, sender, &Registry::new())
        .await
        .expect_err("taken");
    let expected = format!("cannot listen for peers on {}/udp", one.transport.local_address());
    assert!(error.to_string().starts_with(&expected), "{error}");
    one.transport.shutdown().await;
}

#[test]
fn credential_errors_name_the_file() {
    let issuer = TestCa::create(CLUSTER);
    issuer.credentials(&identity(1));
    let files = CertificateFiles::for_node(issuer.dir.path(), NodeId(1));
    let missing = issuer.dir.path().join("missing.pem");
    for (ca, certificate, key, named) in [
        (&missing, &files.certificate, &files.key, &missing),
        (&issuer.ca(), &missing, &files.key, &missing),
        (&issuer.ca(), &files.certificate, &missing, &missing),
        (&issuer.ca(), &files.key, &files.key, &files.key),
        (&issuer.ca(), &files.certificate, &files.certificate, &files.certificate),
    ] {
        let error = Credentials::load(ca, certificate, key)
            .expect_err("refused")
            .to_string();
        assert!(
            error.contains(&*named.to_string_lossy()),
            "{error} names {}",
            named.display()
        );
    }
}

/// Returns a plain quinn configuration that dials with node 2's certificate.
fn bare_quic(issuer: &TestCa) -> quinn::ClientConfig {
    use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
    issuer.credentials(&identity(2));
    let files = CertificateFiles::for_node(issuer.dir.path(), NodeId(2));
    let mut roots = rustls::RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_file(issuer.ca()).expect("loads"))
        .expect("good");
    #[expect(deprecated, reason = "the node uses ring, too")]
    let mut tls = rustls::ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("TLS 1.3 exists")
        .with_root_certificates(roots)
        .with_client_auth_cert(
            vec![CertificateDer::from_pem_file(files.certificate).expect("loads")],
            PrivateKeyDer::from_pem_file(files.key).expect("loads"),
        )
        .expect("good");
    tls.alpn_protocols = vec![b"synod-peer".to_vec()];
    let crypto = quinn::crypto::rustls::QuicClientConfig::try_from(tls).expect("has a cipher suite for QUIC");
    quinn::ClientConfig::new(std::sync::Arc::new(crypto))
}

/// Dials `to` as node 2 with plain quinn, writes `bytes` to a stream, and returns the reason why the connection was
/// closed.
async fn write_raw(issuer: &TestCa, to: &TestNode, bytes: Vec<u8>) -> quinn::ConnectionError {
    let endpoint = quinn::Endpoint::client("127.0.0.1:0".parse().expect("an address")).expect("binds");
    let connection = endpoint
        .connect_with(
            bare_quic(issuer),
            to.transport.local_address(),
            &identity(1).server_name(),
        )
        .expect("dials")
        .await
        .expect("connects");
    let mut stream = connection.open_uni().await.expect("opens");
    stream.write_all(&bytes).await.expect("writes");
    stream.finish().expect("finishes");
    tokio::time::timeout(TEST_TIMEOUT, connection.closed())
        .await
        .expect("the connection is closed")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_from_an_authenticated_peer_closes_the_connection_and_is_counted() {
    let issuer = TestCa::create(CLUSTER);
    let mut one = TestNode::start(settings(1, issuer.credentials(&identity(1)))).await;
    // Nothing listens on port 9: node 2 is known and down.
    one.set_peers(&[(2, 9)]);
    let hello = StreamHello {
        kind: StreamKind::Frames(TrafficClass::Control),
        cluster_id: CLUSTER_ID,
        from: NodeId(2),
        incarnation: 1,
        versions: VERSIONS,
    };
    let hello_with = |bytes: &[u8]| [&hello.encode()[..], bytes].concat();
    let mut good = FrameEncoder::default();
    good.push(Bytes::from_static(b"good"));
    let good = good.chunks().concat();
    let mut bad_checksum = good.clone();
    bad_checksum[9] ^= 1;
    let mut unknown_kind = hello.encode().to_vec();
    unknown_kind[6] = 7;
    for (reason, bytes) in [
        ("magic", vec![0x47; 64]),
        ("checksum", hello_with(&bad_checksum)),
        ("length", hello_with(&[0xff; 8])),
        ("truncated", hello_with(&good[..10])),
        ("kind", unknown_kind),
    ] {
        let end = write_raw(&issuer, &one, bytes).await;
        assert!(
            matches!(end, quinn::ConnectionError::ApplicationClosed(_)),
            "{reason}: {end}"
        );
        one.wait_for_count("synod_peer_decode_errors_total", reason).await;
    }
    assert_eq!(
        one.metric("synod_peer_decode_errors_total", &[]),
        5.0,
        "each counted once"
    );

    let next = VERSIONS.newest + 1;
    let newer = StreamHello {
        versions: VersionRange {
            oldest: next,
            newest: next,
        },
        ..hello
    };
    let end = write_raw(&issuer, &one, newer.encode().to_vec()).await.to_string();
    assert!(
        end.contains(&format!("wire version {next}")) && end.contains("upgrade this node"),
        "{end}"
    );
    one.wait_for_count("synod_peer_rejections_total", "wire_version").await;

    let impostor = StreamHello {
        from: NodeId(3),
        ..hello
    };
    write_raw(&issuer, &one, impostor.encode().to_vec()).await;
    one.wait_for_count("synod_peer_rejections_total", "wrong_identity")
        .await;

    // A valid frame before the invalid bytes is delivered, and nothing after it.
    write_raw(&issuer, &one, hello_with(&[&good[..], &[0xff; 8], &good[..]].concat())).await;
    let inbound = one.inbound.recv().await.expect("open");
    assert_eq!(
        (inbound.from, inbound.frames),
        (NodeId(2), vec![Bytes::from_static(b"good")])
    );
    assert!(one.inbound.try_recv().is_err());
    one.transport.shutdown().await;
}

/// Release 0.7.0 offers the wire versions 5 to 13, and release 0.8.0 only 13.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_is_too_old_is_rejected_with_the_ways_to_upgrade() {
    const ADVICE: &str = "upgrade the cluster through 0.8.0, or with all nodes stopped";
    let issuer = TestCa::create(CLUSTER);
    let release = |node: u64, oldest| TransportSettings {
        wire_versions: VersionRange { oldest, newest: 13 },
        ..settings(node, issuer.credentials(&identity(node)))
    };
    let one = TestNode::start(settings(1, issuer.credentials(&identity(1)))).await;
    let too_old = TestNode::start(release(2, 5)).await;
    let supported = TestNode::start(release(3, 13)).await;
    too_old.set_peers(&[(1, one.port())]);
    supported.set_peers(&[(1, one.port())]);
    one.set_peers(&[(2, too_old.port()), (3, supported.port())]);

    one.wait_for_connection(3).await;
    assert_eq!(one.transport.wire_version(NodeId(3)), Some(13));

    // The status of a member shows this rejection.
    until("the advice", || {
        let rejection = one.transport.rejection(NodeId(2));
        rejection.is_some_and(|it| it.reason() == "wire_version" && it.to_string().contains(ADVICE))
    })
    .await;
    // The old node shares a version, so it counts itself as connected until its first stream is rejected.
    assert!(!one.transport.is_connected(NodeId(2)));

    // An old node that opens a stream receives the advice as the reason for closing its connection.
    let hello = StreamHello {
        kind: StreamKind::Frames(TrafficClass::Control),
        cluster_id: CLUSTER_ID,
        from: NodeId(2),
        incarnation: 1,
        versions: VersionRange { oldest: 5, newest: 13 },
    };
    let end = write_raw(&issuer, &one, hello.encode().to_vec()).await.to_string();
    assert!(end.contains(ADVICE), "{end}");

    for node in [one, too_old, supported] {
        node.transport.shutdown().await;
    }
}

/// Simulates builds that support only version 1, versions 1 and 2, and versions 3 and 4.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_upgraded_node_by_node_and_incompatible_versions_are_rejected() {
    let issuer = TestCa::create(CLUSTER);
    let build = |node: u64, oldest, newest| TransportSettings {
        wire_versions: VersionRange { oldest, newest },
        ..settings(node, issuer.credentials(&identity(node)))
    };
    let version = |of: &TestNode, to: u64| of.transport.wire_version(NodeId(to));
    let mut one = TestNode::start(build(1, 1, 1)).await;
    let mut two = TestNode::start(build(2, 1, 1)).await;
    for round in 0..3 {
        one.set_peers(&[(2, two.port())]);
        two.set_peers(&[(1, one.port())]);
        one.wait_for_connection(2).await;
        two.wait_for_connection(1).await;
        let talked = if round == 2 { 2 } else { 1 };
        until("both to know the other's version", || {
            version(&one, 2) == Some(talked) && version(&two, 1) == Some(talked)
        })
        .await;
        let frame = Bytes::from(format!("round {round}"));
        assert!(one.transport.send(NodeId(2), TrafficClass::Replication, frame.clone()));
        assert!(two.transport.send(NodeId(1), TrafficClass::Replication, frame.clone()));
        for node in [&mut one, &mut two] {
            assert_eq!(
                node.inbound.recv().await.expect("open").frames,
                std::slice::from_ref(&frame)
            );
        }
        // Restart the next node as a newer build.
        if round == 0 {
            one.transport.shutdown().await;
            // Otherwise the next round could mistake the old connection for the new one.
            until("node 2 to notice", || !two.transport.is_connected(NodeId(1))).await;
            one = TestNode::start(build(1, 1, 2)).await;
        } else if round == 1 {
            two.transport.shutdown().await;
            until("node 1 to notice", || !one.transport.is_connected(NodeId(2))).await;
            two = TestNode::start(build(2, 1, 2)).await;
        }
    }
    // A node that skips a version cannot connect to the old ones.
    let three = TestNode::start(build(3, 3, 4)).await;
    three.set_peers(&[(1, one.port())]);
    one.set_peers(&[(3, three.port())]);
    one.wait_for_count("synod_peer_rejections_total", "wire_version").await;
    assert!(!one.transport.is_connected(NodeId(3)) && !three.transport.is_connected(NodeId(1)));
    for node in [one, two, three] {
        node.transport.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_handshakes_do_not_lock_out_peers() {
    let issuer = TestCa::create(CLUSTER);
    let one = TestNode::start(settings(1, issuer.credentials(&identity(1)))).await;
    let two = TestNode::start(settings(2, issuer.credentials(&identity(2)))).await;
    one.set_peers(&[(2, two.port())]);
    let dialler = quinn::Endpoint::client("127.0.0.1:0".parse().expect("an address")).expect("binds");
    let config = bare_quic(&issuer);
    // Capture the first datagram of each dial at an address that never continues the handshake. The sockets stay open:
    // retransmissions go to their ports, so no other socket may get them.
    let (mut dials, mut captured) = (Vec::new(), Vec::new());
    for _ in 0..70 {
        let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("binds");
        let address = socket.local_addr().expect("bound");
        dials.push(dialler.connect_with(config.clone(), address, &identity(1).server_name()));
        let mut datagram = [0; 2048];
        let (length, _) = socket.recv_from(&mut datagram).await.expect("a datagram");
        captured.push((socket, datagram[..length].to_vec()));
    }
    // Send them in one burst. Otherwise the first handshakes can time out on a busy machine, and free their permits.
    let node = one.transport.local_address();
    for (socket, datagram) in &captured {
        socket.send_to(datagram, node).await.expect("sent");
    }
    let mut asked_to_retry = Vec::new();
    for (socket, _) in &captured {
        let mut response = [0; 2048];
        while socket.recv_from(&mut response).await.expect("a response").1 != node {}
        // Two bits of a long header hold the packet type. Both are set in a Retry, which makes the dialler validate its
        // address.
        asked_to_retry.push(response[0] & 0xb0 == 0xb0);
    }
    assert!(!asked_to_retry[0] && asked_to_retry[69], "{asked_to_retry:?}");
    two.set_peers(&[(1, one.port())]);
    two.wait_for_connection(1).await;
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}
