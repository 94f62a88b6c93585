//! Requests to the port for operators of a node.

use std::io::{ErrorKind, Read, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::api::listen::PLAIN;
use crate::api::reach::{self, Endpoint, Shown, Stream};
use crate::keyspaces::DEFAULT;
use crate::settings::token;

/// Maximum size of a node's page.
const MAX_ANSWER: u64 = 16 << 20;
const NOT_HTTP: &str = "the answer is not HTTP: is this the port of listen.http (usually 7480)?";

/// An operator's credentials.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Operator {
    /// File with the operators' token, if the node has operators.token_file; otherwise it accepts changes from the
    /// node's own machine only
    #[arg(long, value_name = "FILE", env = "SYNOD_OPERATORS_TOKEN_FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// The certificate for nodes on this machine whose port requires one.
    #[arg(skip)]
    pub(crate) shown: Option<Shown>,
}

/// The path in an endpoint for one keyspace, as in `127.0.0.1:7480/keyspaces/orders`.
const KEYSPACE: &str = "/keyspaces/";

/// Splits an endpoint into the address and the path of its keyspace, which may be empty.
pub(crate) fn parted(endpoint: &str) -> (&str, &str) {
    let (node, keyspace) = endpoint.split_at(endpoint.find(KEYSPACE).unwrap_or(endpoint.len()));
    (node, keyspace.trim_end_matches('/'))
}

/// The keyspace that an endpoint names; `None` for `default`.
pub(crate) fn keyspace_of(endpoint: &str) -> Option<&str> {
    parted(endpoint).1.strip_prefix(KEYSPACE)
}

/// The endpoint of a node for this keyspace.
///
/// # Errors
/// A sentence: the endpoint names another one.
pub(crate) fn in_keyspace(endpoint: &str, name: &str) -> Result<String, String> {
    let (node, named) = parted(endpoint);
    let path = if name == DEFAULT {
        String::new()
    } else {
        format!("{KEYSPACE}{name}")
    };
    if named.is_empty() || named == path {
        Ok(format!("{node}{path}"))
    } else {
        Err(format!(
            "--keyspace is {name}, but the endpoint {endpoint} names another keyspace"
        ))
    }
}

/// The node's endpoint, and the path of the page in its keyspace.
fn page_of(endpoint: &str, path: &str) -> Result<(Endpoint, String), String> {
    let (node, keyspace) = parted(endpoint);
    Ok((node.parse()?, format!("{keyspace}{path}")))
}

/// Fetches a page of a node's port for operators.
///
/// # Errors
/// A sentence: not reachable, no answer in time, or another status than 200.
pub(crate) fn get(endpoint: &str, path: &str, timeout: Duration) -> Result<String, String> {
    match fetch(endpoint, path, timeout)? {
        (200, body) => Ok(body),
        (code, body) => Err(format!("{endpoint}: HTTP status {code}: {}", body.trim())),
    }
}

/// Fetches a page; returns status code and answer, also for errors.
///
/// # Errors
/// A sentence: not reachable, or no answer in time.
pub(crate) fn fetch(endpoint: &str, path: &str, timeout: Duration) -> Result<(u16, String), String> {
    let (endpoint, path) = page_of(endpoint, path)?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {endpoint}\r\nConnection: close\r\n\r\n");
    ask(&endpoint, &request, None, timeout)
}

/// Sends JSON; returns status code and answer, also for errors.
///
/// # Errors
/// A sentence: not reachable, or no answer in time. The node may have received the request.
pub(crate) fn post(
    endpoint: &str,
    path: &str,
    json: &str,
    operator: &Operator,
    timeout: Duration,
) -> Result<(u16, String), String> {
    let (endpoint, path) = page_of(endpoint, path)?;
    let length = json.len();
    let authorization = match &operator.token_file {
        Some(file) => format!("Authorization: Bearer {}\r\n", token::read(file)?),
        None => String::new(),
    };
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: {}\r\n{authorization}Content-Type: application/json\r\n\
         Content-Length: {length}\r\nConnection: close\r\n\r\n{json}",
        endpoint.by_address()
    );
    ask(&endpoint, &request, operator.shown.as_ref(), timeout)
}

fn ask(endpoint: &Endpoint, request: &str, shown: Option<&Shown>, timeout: Duration) -> Result<(u16, String), String> {
    let mut answer = reach::connect(endpoint, timeout).and_then(|stream| exchange(stream, request, timeout));
    // The node has not read the request.
    if endpoint.is_here() && matches!(&answer, Ok((400, reason)) if reason.contains(PLAIN)) {
        let stream = reach::connect_here(endpoint, timeout, shown);
        answer = stream.and_then(|stream| exchange(stream, request, timeout));
    }
    answer.map_err(|reason| format!("{endpoint}: {reason}"))
}

fn exchange(mut stream: Box<dyn Stream>, request: &str, timeout: Duration) -> Result<(u16, String), String> {
    let failed = |error: std::io::Error| reach::explain(&error, timeout);
    stream.write_all(request.as_bytes()).map_err(failed)?;
    let mut answer = Vec::new();
    match stream.take(MAX_ANSWER).read_to_end(&mut answer) {
        // Some servers close a TLS connection without a notification; the caller checks the length of the answer.
        Err(error) if error.kind() == ErrorKind::UnexpectedEof && !answer.is_empty() => {}
        other => _ = other.map_err(failed)?,
    }
    let answer = String::from_utf8(answer).map_err(|_| "the answer is not text".to_owned())?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or(NOT_HTTP)?;
    let code = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    Ok((code.ok_or(NOT_HTTP)?, body.to_owned()))
}
