//! Routing of requests to keyspaces, for every routing method, protocol and keyspace state.
//!
//! Each served keyspace has a different revision, so every response shows which keyspace it came from.

use std::process::Command;
use std::sync::Arc;

use futures_util::future::join_all;
use prost::Message;
use proto::etcdserverpb::RangeResponse;
use rustls::ClientConfig;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::{Code, Status};

use super::raw_client::{
    CallOutcome, HttpVersion, PROTOCOLS, Protocol, RANGE_BODY, RawClient, revision, tls_client_config, with_tls,
};
use super::retry_until_ok;
use crate::support::admin::{run_ok, synod};
use crate::support::{Cluster, free_port};

const DEFAULT_REVISION: i64 = 2;
const ORDERS_REVISION: i64 = 3;
const USERS_REVISION: i64 = 4;

/// The expected result of a request.
#[derive(Copy, Clone, Debug)]
enum Expected {
    /// An answer with this revision.
    Served(i64),
    /// The HTTP status, the gRPC code, and a part of the reason.
    Refused(u16, Code, &'static str),
}

/// One keyspace in each state, with its expected result, which is the same for every routing method and protocol.
const STATES: [(&str, Expected); 5] = [
    ("orders", Expected::Served(ORDERS_REVISION)),
    (
        "opening",
        Expected::Refused(503, Code::Unavailable, "it is being opened"),
    ),
    ("damaged", Expected::Refused(503, Code::Unavailable, "journal")),
    (
        "deleted",
        Expected::Refused(404, Code::NotFound, "synod keyspace undelete deleted"),
    ),
    (
        "unknown",
        Expected::Refused(404, Code::NotFound, "there is no keyspace \"unknown\""),
    ),
];

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum RoutingMethod {
    /// The host of each request and, with TLS, also the server name in the handshake.
    HostName,
    /// Only the server name in the TLS handshake.
    TlsName,
    Port,
    /// The path `/keyspaces/NAME` on the admin port.
    Path,
    /// The host of a request to the admin port.
    AdminHost,
}

const MISDIRECTED: Expected =
    Expected::Refused(421, Code::FailedPrecondition, "connect to the host name or the port of");

/// One node with a keyspace in each state, and a port for each.
struct RoutingFixture {
    cluster: Cluster,
    ports: [u16; STATES.len()],
    /// The TLS configuration, while the client ports use TLS.
    tls: Option<Arc<ClientConfig>>,
}

impl RoutingFixture {
    async fn start() -> RoutingFixture {
        let (mut cluster, ports) = (Cluster::prepare(1, "majority"), STATES.map(|_| free_port()));
        let own = STATES
            .iter()
            .zip(ports)
            .map(|((name, _), port)| format!("{name}=127.0.0.1:{port}"));
        let own = format!("listen.keyspaces={}", own.collect::<Vec<_>>().join(","));
        cluster.members[0].arguments = ["--set", &own, "--set", "listen.domain=synod.example"]
            .map(str::to_owned)
            .into();
        cluster.bootstrap().await;
        for name in ["damaged", "opening", "deleted", "orders", "users"] {
            run_ok(&cluster, &["keyspace", "create", name, "--home", "region-1"]).await;
        }
        run_ok(&cluster, &["keyspace", "delete", "deleted"]).await;
        let mut node = RoutingFixture {
            cluster,
            ports,
            tls: None,
        };
        for (name, last) in [
            ("default", DEFAULT_REVISION),
            ("orders", ORDERS_REVISION),
            ("users", USERS_REVISION),
        ] {
            for next in 2..=last {
                let caller = node.caller(RoutingMethod::HostName, name);
                let (_, body) = caller
                    .fetch(HttpVersion::One, "/v3/kv/put", r#"{"key":"aw=="}"#)
                    .await
                    .expect("an answer");
                assert_eq!(revision(&body), Some(next), "{name}: {body}");
            }
        }
        node.cluster.members[0].stop();
        let directories = node.cluster.members[0].data().join("keyspaces");
        std::fs::write(directories.join("1/journal/CURRENT"), "nonsense").expect("written");
        // Nothing writes to this pipe, so the node blocks for ever while it opens the keyspace.
        let pipe = directories.join("2/journal/CURRENT");
        std::fs::remove_file(&pipe).expect("it was there");
        assert!(Command::new("mkfifo").arg(pipe).status().expect("it runs").success());
        node.restart().await;
        node
    }

    /// Restarts the node, and waits until each keyspace is in its expected state.
    async fn restart(&mut self) {
        self.cluster.members[0].kill();
        self.cluster.members[0].start(false);
        for (name, right) in [
            ("default", Expected::Served(DEFAULT_REVISION)),
            ("users", Expected::Served(USERS_REVISION)),
        ]
        .iter()
        .chain(&STATES)
        {
            let caller = self.caller(RoutingMethod::HostName, name);
            retry_until_ok(&self.cluster, async || {
                let outcome = caller.probe(Protocol::Range).await?;
                let wrong = Status::unknown(format!("{name}: {outcome:?}"));
                matches_expected(&outcome, Protocol::Range, *right)
                    .then_some(())
                    .ok_or(wrong)
            })
            .await;
        }
    }

    fn caller(&self, way: RoutingMethod, name: &str) -> RawClient {
        let (member, host) = (&self.cluster.members[0], format!("{name}.synod.example"));
        match way {
            RoutingMethod::HostName => self.at(member.clients, &host, &host),
            RoutingMethod::TlsName => self.at(member.clients, &host, "upstream"),
            RoutingMethod::Port => {
                let index = STATES.iter().position(|(state, _)| *state == name);
                self.at(self.ports[index.expect("it has a port")], "127.0.0.1", "127.0.0.1")
            }
            RoutingMethod::Path => RawClient {
                prefix: format!("/keyspaces/{name}"),
                ..RawClient::new(member.http, "127.0.0.1")
            },
            RoutingMethod::AdminHost => RawClient::new(member.http, &host),
        }
    }

    /// Returns a client for a client port. `called` is the server name for the TLS handshake, if there is one.
    fn at(&self, port: u16, called: &str, host: &str) -> RawClient {
        let caller = RawClient::new(port, host);
        match &self.tls {
            Some(tls) => caller.with_server_name(tls, called),
            None => caller,
        }
    }
}

/// Returns whether a client got the expected result, in the form of its protocol.
fn matches_expected(outcome: &CallOutcome, protocol: Protocol, right: Expected) -> bool {
    match (outcome, right) {
        (CallOutcome::Served(revision), Expected::Served(right)) => *revision == right,
        (CallOutcome::Refused(status, code, reason), Expected::Refused(http, grpc, part)) => {
            let form = match protocol {
                Protocol::Range | Protocol::Status => (200, Some(grpc)),
                Protocol::Json(_) | Protocol::WebSocket => (http, Some(grpc)),
                Protocol::Page(_) => (http, None),
            };
            (*status, *code) == form && reason.replace('\\', "").contains(part)
        }
        _ => false,
    }
}

async fn expect(caller: &RawClient, protocol: Protocol, right: Expected) {
    let outcome = caller.probe(protocol).await;
    let (called, RawClient { port, host, prefix, .. }) = (caller.tls.as_ref().map(|(_, name)| name), caller);
    assert!(
        outcome
            .as_ref()
            .is_ok_and(|outcome| matches_expected(outcome, protocol, right)),
        "{protocol:?} at port {port}, handshake {called:?}, host {host}, path {prefix:?}: {outcome:?} instead of {right:?}"
    );
}

/// Checks all combinations concurrently, because a request to a keyspace that is being opened waits ten seconds before
/// it is rejected.
async fn check_all_states(node: &RoutingFixture, ways: &[RoutingMethod]) {
    let rows = ways.iter().flat_map(|way| STATES.map(|state| (*way, state)));
    join_all(rows.map(|(way, (name, right))| check_all_protocols(node.caller(way, name), way, name, right))).await;
}

async fn check_all_protocols(caller: RawClient, way: RoutingMethod, name: &str, right: Expected) {
    let cells = PROTOCOLS.map(|protocol| {
        let right = match (way, protocol) {
            (RoutingMethod::HostName | RoutingMethod::TlsName | RoutingMethod::Port, _) => right,
            // The admin port supports only HTTP/1.1, and serves no etcd API.
            (
                _,
                Protocol::Range
                | Protocol::Status
                | Protocol::Json(HttpVersion::Two)
                | Protocol::Page(HttpVersion::Two),
            ) => Expected::Refused(400, Code::Unavailable, "this is the admin port"),
            // The admin port accepts any host name, so an unknown one selects `default`.
            (RoutingMethod::AdminHost, Protocol::Page(_)) if name == "unknown" => Expected::Served(DEFAULT_REVISION),
            (_, Protocol::Page(_)) => right,
            (RoutingMethod::Path, _) if name != "orders" => right,
            _ => Expected::Refused(404, Code::NotFound, "the API is at listen.clients"),
        };
        expect(&caller, protocol, right)
    });
    let health = async {
        if let Expected::Refused(status, ..) = right
            && way != RoutingMethod::AdminHost
        {
            let (got, body) = caller.fetch(HttpVersion::One, "/health", "").await.expect("an answer");
            assert!(
                got == status && body.contains(r#""health":"false""#),
                "{way:?} {name}: {got} {body}"
            );
        }
    };
    tokio::join!(join_all(cells), health);
}

/// Checks that each path responds in a keyspace as it does in `default`.
async fn check_all_paths(node: &RoutingFixture, ways: &[RoutingMethod]) {
    let table = include_str!("../../../api/src/edge/gateway/paths.rs").lines();
    let calls = table.filter_map(|line| Some(line.trim().strip_prefix("(\"")?.split_once('"')?.0));
    let mut calls: Vec<String> = calls.map(|call| format!("/v3/{call}")).collect();
    assert!(calls.len() > 50, "{calls:?}");
    calls.extend(["/v3beta/kv/range", "/v3alpha/kv/range"].map(str::to_owned));
    let default = node.caller(RoutingMethod::HostName, "default");
    for path in &calls {
        // These requests change nothing, because the lease, key and revision do not exist.
        let json = if path.ends_with("/compaction") {
            r#"{"revision":"99"}"#
        } else {
            r#"{"key":"eA==","lease":"7"}"#
        };
        let (usual, _) = default.fetch(HttpVersion::One, path, json).await.expect("an answer");
        for (way, http) in ways
            .iter()
            .flat_map(|way| [(*way, HttpVersion::One), (*way, HttpVersion::Two)])
        {
            // The previous snapshot request may still count towards the concurrency limit.
            let (status, body) = retry_until_ok(&node.cluster, async || {
                match node.caller(way, "orders").fetch(http, path, json).await? {
                    (429, body) => Err(Status::resource_exhausted(body)),
                    answer => Ok(answer),
                }
            })
            .await;
            let is_own = revision(&body).is_none_or(|revision| revision == ORDERS_REVISION);
            assert!(
                status == usual && is_own,
                "{way:?} {http:?} {path}: {status} instead of {usual}: {body}"
            );
        }
    }
    let pages = [
        "/livez",
        "/livez/driver",
        "/readyz?verbose",
        "/readyz/caught_up",
        "/health",
        "/version",
        "/metrics",
    ];
    for way in ways.iter().chain(&[RoutingMethod::Path, RoutingMethod::AdminHost]) {
        for path in pages {
            let (status, body) = node
                .caller(*way, "orders")
                .fetch(HttpVersion::One, path, "")
                .await
                .expect("an answer");
            assert_eq!(status, 200, "{way:?} {path}: {body}");
        }
    }
}

async fn check_admin_pages(node: &RoutingFixture) {
    for (name, right) in [("orders", ORDERS_REVISION), ("default", DEFAULT_REVISION)] {
        let (_, body) = node
            .caller(RoutingMethod::Path, name)
            .fetch(HttpVersion::One, "/v1/status", "")
            .await
            .expect("an answer");
        assert_eq!(revision(&body), Some(right), "{body}");
    }
    let by_host = node.caller(RoutingMethod::AdminHost, "orders");
    let (status, body) = by_host
        .fetch(HttpVersion::One, "/v1/status", "")
        .await
        .expect("an answer");
    assert!(status == 421 && body.contains("--keyspace orders"), "{status} {body}");
}

/// Sends a range request twice, with an `:authority` that no library here would send. The second request takes it from
/// the HPACK dynamic table.
async fn range_with(port: u16, authority: &str, kind: &str) -> [Option<i64>; 2] {
    let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream][..], payload].concat()
    };
    let field = |name: u8, value: &str| [&[0x40 | name, value.len() as u8][..], value.as_bytes()].concat();
    let first = [
        vec![0x83, 0x86],
        field(4, "/etcdserverpb.KV/Range"),
        field(1, authority),
        field(31, kind),
    ]
    .concat();
    let mut socket = RawClient::new(port, "").connect().await.expect("it listens");
    let preface = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(4, 0, 0, b"")].concat();
    socket.write_all(&preface).await.expect("written");
    let mut revisions = [None; 2];
    for ((stream, fields), revision) in [(1, &first[..]), (3, b"\x83\x86\xc0\xbf\xbe")]
        .into_iter()
        .zip(&mut revisions)
    {
        let request = [frame(1, 4, stream, fields), frame(0, 1, stream, RANGE_BODY)].concat();
        socket.write_all(&request).await.expect("written");
        loop {
            let mut head = [0; 9];
            socket.read_exact(&mut head).await.expect("a frame");
            let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
            socket.read_exact(&mut payload).await.expect("all of it");
            match (head[3], head[4] & 1, head[8] == stream) {
                (0, _, true) => {
                    *revision = RangeResponse::decode(&payload[5..])
                        .ok()
                        .and_then(|answer| Some(answer.header?.revision))
                }
                (1, 1, true) => break,
                (3, _, true) | (7, ..) => panic!("{authority}: the call ended without a status"),
                _ => {}
            }
        }
    }
    revisions
}

async fn check_host_formats(node: &RoutingFixture) {
    let port = node.cluster.members[0].clients;
    for (host, right) in [
        ("ORDERS.Synod.Example.:2379", Some(ORDERS_REVISION)),
        ("orders.synod.example:2379/", Some(ORDERS_REVISION)),
        ("orders.synod.example:2379%2F", Some(ORDERS_REVISION)),
        (
            "#initially=[http://users.synod.example:2379;users.synod.example:2380]",
            Some(USERS_REVISION),
        ),
        ("http://n1.synod.example:2379/", Some(DEFAULT_REVISION)),
        ("#initially=[orders.synod.example:2379;users.synod.example:2379]", None),
        ("unknown.synod.example:2379/", None),
        ("127.0.0.1:2379/keyspaces/orders", None),
        (&format!("127.0.0.1:{}", node.ports[0]), None),
    ] {
        // The second content type bypasses the fast path.
        for kind in ["application/grpc", "application/grpc+other"] {
            assert_eq!(range_with(port, host, kind).await, [right; 2], "{host} {kind}");
        }
        let outcome = RawClient::new(port, host)
            .probe(Protocol::Json(HttpVersion::One))
            .await
            .expect("an answer");
        let is_refused = matches!(outcome, CallOutcome::Refused(400 | 404 | 421, Some(_), _));
        assert!(
            right.map_or(is_refused, |right| outcome == CallOutcome::Served(right)),
            "{host}: {outcome:?}"
        );
    }
}

/// Checks requests that name a different keyspace than their port or their TLS handshake.
async fn check_conflicting_names(node: &RoutingFixture) {
    let (common, own) = (node.cluster.members[0].clients, node.ports[0]);
    let (orders, users, n1) = ("orders.synod.example", "users.synod.example", "n1.synod.example");
    let mut cases = vec![
        (own, "127.0.0.1", users, MISDIRECTED),
        (own, "127.0.0.1", "default.synod.example", MISDIRECTED),
        (own, orders, orders, Expected::Served(ORDERS_REVISION)),
        (own, n1, n1, Expected::Served(ORDERS_REVISION)),
        (common, n1, n1, Expected::Served(DEFAULT_REVISION)),
    ];
    if node.tls.is_some() {
        cases.extend([
            (common, orders, users, MISDIRECTED),
            (common, orders, n1, MISDIRECTED),
            (common, orders, "db.example.org", MISDIRECTED),
            (common, n1, orders, MISDIRECTED),
            (common, "127.0.0.1", orders, MISDIRECTED),
            (own, users, "127.0.0.1", MISDIRECTED),
        ]);
    }
    for (port, called, host, right) in cases {
        for protocol in PROTOCOLS {
            expect(&node.at(port, called, host), protocol, right).await;
        }
    }
}

/// Checks that a browser's origin is accepted only for the cluster's own host names. Any other name may belong to a
/// foreign site that uses DNS rebinding.
async fn check_origins(node: &RoutingFixture) {
    for (host, right) in [
        ("orders.synod.example", 101),
        ("n1.synod.example", 101),
        ("example.org", 403),
    ] {
        let headers = format!("Origin: http://{host}\r\nUser-Agent: Mozilla/5.0\r\n");
        let opened = RawClient::new(node.cluster.members[0].clients, host)
            .watch(&headers)
            .await;
        assert_eq!(opened.expect("an answer").0, right, "{host}");
    }
}

/// Checks that a keyspace cannot take a node's host name, nor a node that of a keyspace.
async fn check_name_collisions(node: &RoutingFixture) {
    for (command, host) in [
        (["keyspace", "create", "n1", "--home", "region-1"], "n1.synod.example"),
        (
            ["member", "update", "1", "--client-url", "http://users.synod.example:1"],
            "users.synod.example is the host name of the keyspace users",
        ),
    ] {
        let refused = synod(&node.cluster, &command).await;
        let told = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && told.contains(host), "{command:?}: {told}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_is_served_by_the_keyspace_that_it_names_or_refused_in_the_form_of_its_protocol() {
    let mut node = RoutingFixture::start().await;
    check_all_states(
        &node,
        &[
            RoutingMethod::HostName,
            RoutingMethod::Port,
            RoutingMethod::Path,
            RoutingMethod::AdminHost,
        ],
    )
    .await;
    check_all_paths(&node, &[RoutingMethod::HostName, RoutingMethod::Port]).await;
    check_admin_pages(&node).await;
    check_host_formats(&node).await;
    check_conflicting_names(&node).await;
    check_origins(&node).await;
    check_name_collisions(&node).await;

    let tls = with_tls(&node.cluster);
    node.cluster.members[0].arguments.extend(tls);
    node.tls = Some(tls_client_config(node.cluster.directory.path(), None));
    node.restart().await;
    check_all_states(
        &node,
        &[RoutingMethod::HostName, RoutingMethod::TlsName, RoutingMethod::Port],
    )
    .await;
    check_all_paths(&node, &[RoutingMethod::TlsName, RoutingMethod::Port]).await;
    check_conflicting_names(&node).await;
    let plain = RawClient::new(node.cluster.members[0].clients, "orders.synod.example");
    for protocol in PROTOCOLS {
        expect(
            &plain,
            protocol,
            Expected::Refused(400, Code::Unavailable, "speaks TLS only"),
        )
        .await;
    }
}
