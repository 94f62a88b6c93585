use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread::JoinHandle;

use super::RetryPolicy::{AtMostOnce, EachEndpoint, For};
use super::*;
use crate::connection::TlsOptions;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Responses, without the protocol version.
const OK: &str = "200 OK\r\n\r\ntrue";
const PLAIN_503: &str = "503 X\r\n\r\nthe request timed out";
const CHALLENGE_503: &str = "503 X\r\nwww-authenticate: Bearer\r\n\r\nthe token file cannot be read";
const REFUSED_503: &str = "503 X\r\n\r\n{\"again\":true,\"outcome\":\"refused\",\"reason\":\"no leader\"}";
const UNKNOWN_503: &str = "503 X\r\n\r\n{\"again\":true,\"outcome\":\"unknown\",\"reason\":\"timed out\"}";
const REJECTED: &str = "409 X\r\n\r\n{\"again\":false,\"outcome\":\"refused\",\"reason\":\"it exists\"}";
const DENIED: &str = "403 X\r\n\r\nonly from this machine";
const ELSEWHERE: &str = "421 X\r\n\r\nplaced elsewhere";
const NO_ROUTE: &str = "404 X\r\n\r\n";
const TRUNCATED: &str = "200 OK\r\ncontent-length: 4\r\n\r\nt";

/// A loopback server with scripted responses.
struct MockNode {
    address: String,
    thread: JoinHandle<usize>,
}

impl MockNode {
    /// Responds to every `GET` with `get`, and to the first `POST`s with `posts`. Later ones succeed.
    fn start(get: &'static str, posts: Vec<&'static str>) -> MockNode {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("an address").to_string();
        let thread = std::thread::spawn(move || {
            let mut count = 0;
            loop {
                let mut stream = BufReader::new(listener.accept().expect("a connection").0);
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).expect("a line") > 0 {}
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
                let mut body = vec![0; length.map_or(0, |length| length.parse().expect("a number"))];
                stream.read_exact(&mut body).expect("a body");
                let response = match head.split(' ').next() {
                    Some("GET") => get,
                    Some("POST") => {
                        count += 1;
                        posts.get(count - 1).unwrap_or(&OK)
                    }
                    _ => return count,
                };
                write!(stream.get_mut(), "HTTP/1.0 {response}").expect("written");
            }
        });
        MockNode { address, thread }
    }

    /// Stops the server, and returns the number of `POST`s that it has received.
    fn stop(self) -> usize {
        drop(TcpStream::connect(self.address).expect("a connection"));
        self.thread.join().expect("no panic")
    }
}

fn client(nodes: &[MockNode]) -> AdminClient {
    let endpoint = |node: &MockNode| format!("http://{}/keyspaces/orders", node.address);
    AdminClient::anonymous(&Endpoints {
        endpoints: nodes.iter().map(endpoint).collect(),
        timeout: TIMEOUT,
        trust: TlsOptions::default(),
    })
}

fn change(retry: RetryPolicy) -> Call<bool> {
    Call::new("POST", "/change", retry)
}

/// Sends a change to two nodes, which fail with these responses at first. Returns the result, and their `POST` counts.
fn send(retry: RetryPolicy, failures: [&[&'static str]; 2]) -> (Result<bool, AdminError>, [usize; 2]) {
    let nodes = failures.map(|posts| MockNode::start(OK, posts.to_vec()));
    (client(&nodes).send(&change(retry)), nodes.map(MockNode::stop))
}

#[test]
fn a_call_without_effect_goes_to_the_next_endpoint_under_every_policy() {
    for retry in [AtMostOnce, EachEndpoint, For(TIMEOUT)] {
        for failure in [REFUSED_503, CHALLENGE_503, DENIED, ELSEWHERE, NO_ROUTE] {
            let sent = send(retry, [&[failure], &[]]);
            assert!(matches!(sent, (Ok(true), [1, 1])), "{retry:?}, {failure}: {sent:?}");
        }
    }
}

#[test]
fn only_an_idempotent_call_is_repeated_after_an_unknown_outcome() {
    for failure in [
        PLAIN_503,
        UNKNOWN_503,
        TRUNCATED,
        "504 X\r\n\r\n",
        "200 OK\r\n\r\n<html>",
    ] {
        let sent = send(AtMostOnce, [&[failure], &[]]);
        assert!(
            matches!(sent, (Err(AdminError::NotRepeated(_)), [1, 0])),
            "{failure}: {sent:?}"
        );
        let sent = send(EachEndpoint, [&[failure], &[]]);
        assert!(matches!(sent, (Ok(true), [1, 1])), "{failure}: {sent:?}");
    }
}

#[test]
fn a_rejection_is_final() {
    for failure in [REJECTED, "409 X\r\n\r\nit exists\n"] {
        let (result, posts) = send(For(TIMEOUT), [&[failure], &[]]);
        assert_eq!(result.expect_err("rejected").to_string(), "it exists");
        assert_eq!(posts, [1, 0]);
    }
}

#[test]
fn a_rejection_reports_an_earlier_unknown_outcome() {
    for failures in [
        [&[TRUNCATED][..], &[REJECTED]],
        [&[UNKNOWN_503, REJECTED], &[REFUSED_503]],
    ] {
        assert_eq!(
            send(For(TIMEOUT), failures).0.expect_err("rejected").to_string(),
            "it exists. An earlier attempt of this request may have taken effect"
        );
    }
}

#[test]
fn a_later_round_does_not_hide_an_unknown_outcome() {
    let (result, posts) = send(For(TIMEOUT), [&[UNKNOWN_503, DENIED], &[REFUSED_503; 2]]);
    let error = result.expect_err("denied");
    assert_eq!(posts, [2, 2]);
    assert!(error.has(FailureKind::Unknown));
    assert!(error.to_string().contains("may have taken effect"), "{error}");
}

#[test]
fn the_404_of_a_proxy_does_not_mean_an_unsupported_route() {
    for (response, is_unsupported) in [(NO_ROUTE, true), ("404 X\r\n\r\nno backend", false)] {
        let node = MockNode::start(response, Vec::new());
        let listed = client(&[]).list_keyspaces_at(&format!("http://{}", node.address));
        let error = listed.expect_err("no list");
        assert_eq!(error.has(FailureKind::Unsupported), is_unsupported, "{response}");
        node.stop();
    }
}

#[test]
fn further_rounds_need_the_policy_and_a_transient_failure() {
    let sent = send(For(TIMEOUT), [&[ELSEWHERE; 2], &[PLAIN_503]]);
    assert!(matches!(sent, (Ok(true), [2, 2])), "{sent:?}");
    for retry in [EachEndpoint, For(Duration::ZERO)] {
        let error = send(retry, [&[REFUSED_503]; 2]).0.expect_err("one round");
        assert_eq!(error.to_string(), "try again later: no leader");
    }
    for failure in [DENIED, ELSEWHERE] {
        let sent = send(For(TIMEOUT), [&[failure]; 2]);
        assert!(matches!(sent, (Err(_), [1, 1])), "{failure}: {sent:?}");
    }
}

#[test]
fn a_broken_node_does_not_use_up_the_only_attempt() {
    for failure in [TRUNCATED, PLAIN_503] {
        let nodes = [failure, OK].map(|response| MockNode::start(response, vec![response]));
        assert!(client(&nodes).send(&change(AtMostOnce)).expect("a response"));
        assert_eq!(nodes.map(MockNode::stop), [0, 1]);
    }
}

#[test]
fn a_node_without_a_replica_receives_no_data() {
    let nodes = [ELSEWHERE, OK].map(|status| MockNode::start(status, Vec::new()));
    assert!(
        client(&nodes)
            .send(&calls::check_import(EachEndpoint))
            .expect("a response")
    );
    assert_eq!(nodes.map(MockNode::stop), [0, 1]);
}

#[test]
fn the_next_call_starts_at_the_endpoint_that_responded() {
    let nodes = [PLAIN_503, OK].map(|first| MockNode::start(OK, vec![first]));
    let mut client = client(&nodes);
    for _ in 0..2 {
        client.send(&change(EachEndpoint)).expect("a response");
    }
    assert_eq!(nodes.map(MockNode::stop), [1, 2]);
}
