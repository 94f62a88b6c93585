//! The JSON here is that of release 0.8.0. Its nodes must understand it, so it must not change.

use std::cell::RefCell;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use transport::PeerAddress;

use super::*;

/// Decodes `json`, and checks that it is encoded in the same way.
#[track_caller]
fn decode<T: Serialize + DeserializeOwned>(json: &Value) -> T {
    let decoded = serde_json::from_str(&json.to_string()).expect("valid JSON for the type");
    assert_eq!(&serde_json::to_value(&decoded).expect("JSON"), json);
    decoded
}

/// Checks that `call` is transmitted as `request`, and accepts `response`.
#[track_caller]
fn check<C: Call>(call: C, request: Value, response: Value) {
    assert_eq!(serde_json::to_value(call.into_request()).expect("JSON"), request);
    decode::<CallRequest>(&request);
    assert!(C::parse_response(decode(&response)).is_ok(), "{response}");
}

/// Like [`check`], for a call that is built from the content of `request`.
#[track_caller]
fn check_with<T: Serialize + DeserializeOwned, C: Call>(build: fn(T) -> C, request: Value, response: Value) {
    let content = request.as_object().and_then(|request| request.values().next());
    check(build(decode(content.expect("a content"))), request, response);
}

fn member() -> Value {
    json!({"node": 1, "incarnation": 2, "name": "n1", "region": "r", "zone": "z", "address": "h:1",
           "client_url": "http://h:2", "role": "voter"})
}

fn proposal() -> Value {
    json!({"epoch": 1, "alpha": 256, "system": "majority", "member": [member()]})
}

#[test]
#[rustfmt::skip]
fn calls_about_membership_keep_their_json() {
    let grant = json!({"genesis": proposal(), "introduced": proposal(), "is_new": true});
    let test = json!({"address": "h:1", "is_reachable": true});
    let votes = json!({"epochs": [4, 5], "has_voted": true});

    check(HasRun, json!("has_run"), json!({"has_run": true}));
    check(ReportDisk, json!("report_disk"), json!({"empty_disk": true}));
    // Builds that draw no identity cannot decode this call, so they never create a cluster together with this one.
    check_with(PrepareDisk, json!({"prepare_disk": {"source": 7}}), json!("disk_prepared"));
    let ballot = json!([1, 2]);
    let vote = json!({"restore": null, "promised": ballot, "accepted": [ballot, {"id": 7}], "chosen": null});
    check_with(Agree, json!({"agree": {"accept": [ballot, {"id": 7}]}}), json!({"identity": {"vote": vote}}));
    check_with(Admit, json!({"admit": member()}), json!({"admitted": grant}));
    check_with(IsSuperseded, json!({"is_superseded": 2}), json!({"is_superseded": false}));
    check_with(HasStarted, json!({"has_started": 2}), json!({"has_started": "not_started"}));
    check_with(PastVotes, json!({"past_votes": {"incarnation": 2, "checked": 3}}), json!({"past_votes": votes}));
    check(TestAddress, json!("test_address"), json!({"address_tested": test}));
    check_with(Recovery, json!({"recovery": "record"}), json!({"recovery": {"record": null}}));
    decode::<CallRequest>(&json!({"in_generation": [7, "has_run"]}));
}

#[test]
#[rustfmt::skip]
fn calls_about_logs_keep_their_json() {
    let voters = json!({"a": {"configurations": [proposal()], "voting": [1], "is_sealed": false}});
    let query = json!({"keyspaces": {"3": "a"}, "checks_backup": true});
    let report = json!({"has_replica": true, "ca": "loaded", "has_address": true, "backup_error": null});
    let relay = json!({"log": 5, "history": 6, "page": {"after": 1, "to": 2, "offset": 0}});
    let chunk = json!({"name": "s", "base64": "AA==", "is_last": true, "time": 9});

    check_with(Voters, json!({"voters": ["a"]}), json!({"voters": voters}));
    check_with(Keyspaces, json!({"keyspaces": ["a"]}), json!({"keyspaces": []}));
    check_with(Reports, json!({"reports": [5]}), json!({"reports": {}}));
    check_with(States, json!({"states": [5]}), json!({"states": {}}));
    check_with(Serving, json!({"serving": query}), json!({"serving": {"3": report}}));
    check_with(Purges, json!({"purges": {"cluster_id": 5, "numbers": [3]}}), json!({"purges": [3]}));
    check_with(ArchiveRelay, json!({"archive_relay": relay}), json!({"archive_relay": {"chunk": chunk}}));
}

#[test]
#[rustfmt::skip]
fn calls_about_changes_keep_their_json() {
    let hash = [7; 32];
    let token = json!({"hash": hash, "applied": 9});
    let change = json!({"request": {}, "caller": "c", "address": "127.0.0.1:1", "token": token, "incarnation": 2});
    let transfer = json!({"keyspace": "a", "to": 3, "caller": "c", "address": null, "token": token, "incarnation": 2});
    let query = json!({"cluster_id": 5, "name": "t", "hash": hash, "role": "admin"});
    let announced = json!([{"keyspace": "a", "id": 8}]);

    check_with(ForwardChange, json!({"forward_change": change}), json!({"keyspace_changed": {}}));
    check_with(MoveLeader, json!({"move_leader": transfer}), json!({"leader_moved": 3}));
    check_with(Token, json!({"token": query}), json!({"token": {"applied": 9, "exists": true}}));
    check(Locks, json!("locks"), json!({"locks": {"announced": announced, "history": announced}}));
}

#[test]
#[rustfmt::skip]
fn calls_about_nodes_keep_their_json() {
    let tls = json!({"expiring": [], "plaintext_url": "http://h:2", "closed_logs": [5]});

    check(Clock, json!("clock"), json!({"clock": 9}));
    check_with(ReportZone, json!({"report_zone": {"zone": "z", "reason": "r"}}), json!("zone_reported"));
    check_with(ReportTls, json!({"report_tls": tls}), json!("tls_reported"));
}

#[test]
#[rustfmt::skip]
fn the_call_about_settings_keeps_its_json() {
    let port = json!({"requires_certificate": true, "checks_revocations": false, "requires_tls13": false});
    let backup = json!({"url": "s3://b", "endpoint": null, "recipients": ["age1a"], "keep_seconds": 9});
    let report = json!({"client_tls": port, "http_tls": null, "requires_token": true, "client_port_operations": false,
                        "backup": backup, "history": {"seconds": 9}, "compacts_early": true});

    check(Settings, json!("settings"), json!({"settings": report}));
}

#[test]
#[rustfmt::skip]
fn the_call_about_slow_writes_keeps_its_json() {
    let stage = json!({"kind": "fsync", "node": "n2", "to": null, "offset_us": 1, "duration_us": 2});
    let voter = json!({"node": "n2", "is_expected": true, "completed_quorum": false, "offset_us": 1, "duration_us": 2,
                       "stages": [stage]});
    let write = json!({"age_ms": 9, "keyspace": "k", "method": "Put", "origin": "n1", "leader": "n1", "slot": 7,
                       "took_us": 3, "expected_us": 1, "cause": {"kind": "disk", "node": "n2"}, "cause_us": 2,
                       "stages": [stage], "voters": [voter]});

    check(SlowWrites, json!("slow_writes"), json!({"slow_writes": [write]}));
}

#[test]
#[rustfmt::skip]
fn the_call_about_timings_keeps_its_json() {
    let link = json!({"at": 5, "peer": 2, "round_trip": 70, "sent_packets": 9, "lost_packets": 1});
    let node = json!({"now": 9, "pauses": [{"start": 1, "end": 2}], "task_delay": 3, "links": [link]});
    let write = json!({"forward_received": 1, "proposal": {"at": 2, "from": 1, "bytes": 3, "recent_bytes": 4},
                       "is_vote_written": true, "vote_sent": 3, "votes": [[2, 4]], "chosen": 5});

    check_with(WriteTimings, json!({"write_timings": {"log": 7, "writes": [[1, 8], [2, null]]}}),
               json!({"write_timings": {"node": node, "writes": [write]}}));
}

#[test]
fn any_other_response_is_an_error_with_its_reason() {
    let error = |response: Value| HasRun::parse_response(decode(&response)).expect_err("another response");

    assert!(matches!(error(json!({"later": "r"})), CallError::Later(reason) if reason == "r"));
    assert!(matches!(error(json!({"never": "r"})), CallError::Never(reason) if reason == "r"));
    assert!(matches!(error(json!({"unknown_outcome": "r"})), CallError::UnknownOutcome(reason) if reason == "r"));
    assert!(matches!(error(json!("removed")), CallError::Removed));
    assert!(matches!(error(json!({"is_superseded": true})), CallError::Unexpected));
}

#[tokio::test(start_paused = true)]
async fn replicas_are_asked_in_order_until_their_keyspace_is_finished() {
    let peer = |node| PeerAddress {
        node: NodeId(node),
        address: String::new(),
    };
    let replicas = [('a', [1, 2, 3, 4]), ('b', [1, 3, 2, 4]), ('c', [1, 3, 2, 4])];
    let replicas = BTreeMap::from(replicas.map(|(keyspace, nodes)| (keyspace, nodes.map(peer).to_vec())));

    // Node 1 fails, and node 2 never responds.
    let asked = RefCell::new(Vec::new());
    let ask = |peer: PeerAddress, keyspaces: Vec<char>| {
        asked
            .borrow_mut()
            .push(format!("{} {}", peer.node, String::from_iter(&keyspaces)));
        async move {
            match peer.node.0 {
                1 => Err(CallError::Timeout),
                2 => std::future::pending().await,
                _ => Ok(keyspaces),
            }
        }
    };
    ask_replicas(replicas, 2, Duration::from_secs(1), ask, |finished| finished).await;

    assert_eq!(asked.take(), ["1 ab", "1 c", "2 a", "3 bc", "3 a"]);
}
