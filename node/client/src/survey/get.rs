//! Requests to the port for operators of a node.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use settings::keyspace::DEFAULT;
use settings::token;

use crate::reach::{self, ClientCertificate, Endpoint, PLAIN, Socket};

/// Maximum size of a node's page.
const MAX_ANSWER: u64 = 16 << 20;
const NOT_HTTP: &str = "the answer is not HTTP: is this the port of listen.http (usually 7480)?";

/// An operator's credentials.
#[derive(Clone, Debug, Default, Args)]
pub struct Operator {
    /// File with the operators' token, if the node has operators.token_file; otherwise it accepts changes from the
    /// node's own machine only
    #[arg(long, value_name = "FILE", env = "SYNOD_OPERATORS_TOKEN_FILE")]
    pub token_file: Option<PathBuf>,
    /// The certificate for nodes on this machine whose port requires one.
    #[arg(skip)]
    pub shown: Option<ClientCertificate>,
}

/// The path in an endpoint for one keyspace, as in `127.0.0.1:7480/keyspaces/orders`.
const KEYSPACE: &str = "/keyspaces/";

/// Splits an endpoint into the address and the path of its keyspace, which may be empty.
pub fn parted(endpoint: &str) -> (&str, &str) {
    let (node, keyspace) = endpoint.split_at(endpoint.find(KEYSPACE).unwrap_or(endpoint.len()));
    (node, keyspace.trim_end_matches('/'))
}

/// The keyspace that an endpoint names; `None` for `default`.
pub fn keyspace_of(endpoint: &str) -> Option<&str> {
    parted(endpoint).1.strip_prefix(KEYSPACE)
}

/// The endpoint of a node for this keyspace.
///
/// # Errors
/// A sentence: the endpoint names another one.
pub fn in_keyspace(endpoint: &str, name: &str) -> Result<String, String> {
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
pub fn get(endpoint: &str, path: &str, timeout: Duration) -> Result<String, String> {
    match fetch(endpoint, path, timeout)? {
        (200, body) => Ok(body),
        (code, body) => Err(format!("{endpoint}: HTTP status {code}: {}", body.trim())),
    }
}

/// Fetches a page; returns status code and answer, also for errors.
///
/// # Errors
/// A sentence: not reachable, or no answer in time.
pub fn fetch(endpoint: &str, path: &str, timeout: Duration) -> Result<(u16, String), String> {
    let (endpoint, path) = page_of(endpoint, path)?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {endpoint}\r\nConnection: close\r\n\r\n");
    ask(&endpoint, &request, None, timeout)
}

/// Sends JSON; returns status code and answer, also for errors.
///
/// # Errors
/// A sentence: not reachable, or no answer in time. The node may have received the request.
pub fn post(
    endpoint: &str,
    path: &str,
    json: &str,
    operator: &Operator,
    timeout: Duration,
) -> Result<(u16, String), String> {
    request("POST", endpoint, path, json, operator, timeout)
}

/// Sends a request with any method; returns status code and answer, also for errors.
///
/// # Errors
/// As [`post`].
pub fn request(
    method: &str,
    endpoint: &str,
    path: &str,
    json: &str,
    operator: &Operator,
    timeout: Duration,
) -> Result<(u16, String), String> {
    let (endpoint, path) = page_of(endpoint, path)?;
    let (length, headers) = (json.len(), operator.headers(&endpoint)?);
    let request = format!(
        "{method} {path} HTTP/1.1\r\n{headers}Content-Type: application/json\r\n\
         Content-Length: {length}\r\nConnection: close\r\n\r\n{json}"
    );
    ask(&endpoint, &request, operator.shown.as_ref(), timeout)
}

/// Passes a page of any size that only operators may read to `take`, in parts. The caller checks whether it is complete.
///
/// # Errors
/// A sentence: not reachable, silent for `timeout`, or another status than 200; or that of `take`.
pub fn download(
    endpoint: &str,
    path: &str,
    operator: &Operator,
    timeout: Duration,
    take: &mut dyn FnMut(&[u8]) -> Result<(), String>,
) -> Result<(), String> {
    let (node, path) = page_of(endpoint, path)?;
    // An answer in HTTP/1.0 has no chunks.
    let request = format!("GET {path} HTTP/1.0\r\n{}\r\n", operator.headers(&node)?);
    let answer = connected(&node, operator.shown.as_ref(), timeout, &mut |stream| {
        let (code, mut body) = send(stream, &request, timeout)?;
        if code != 200 {
            return Ok((code, text(body, timeout)?));
        }
        let mut part = vec![0; 1 << 20];
        while let count @ 1.. = until_closed(body.read(&mut part), timeout)? {
            take(&part[..count])?;
        }
        Ok((code, String::new()))
    });
    match answer? {
        (200, _) => Ok(()),
        (404, text) if text.is_empty() => Err(format!(
            "{node} is of an older build, which lacks this page: upgrade it"
        )),
        (_, text) => Err(format!("{node}: {}", text.trim())),
    }
}

impl Operator {
    /// The header lines by which a node admits an operator.
    fn headers(&self, endpoint: &Endpoint) -> Result<String, String> {
        let authorization = match &self.token_file {
            Some(file) => format!("Authorization: Bearer {}\r\n", token::read(file)?),
            None => String::new(),
        };
        Ok(format!("Host: {}\r\n{authorization}", endpoint.by_address()))
    }
}

/// A status code with the text of its answer, or the reason why there is none.
type Fetched = Result<(u16, String), String>;

fn ask(endpoint: &Endpoint, request: &str, shown: Option<&ClientCertificate>, timeout: Duration) -> Fetched {
    connected(endpoint, shown, timeout, &mut |stream| {
        let (code, body) = send(stream, request, timeout)?;
        Ok((code, text(body, timeout)?))
    })
}

/// Has an exchange with a node; again with TLS, if a node on this machine wants it.
fn connected(
    endpoint: &Endpoint,
    shown: Option<&ClientCertificate>,
    timeout: Duration,
    exchange: &mut dyn FnMut(Box<dyn Socket>) -> Fetched,
) -> Fetched {
    let mut answer = reach::connect(endpoint, timeout).and_then(&mut *exchange);
    // The node has not read the request.
    if endpoint.is_here() && matches!(&answer, Ok((400, reason)) if reason.contains(PLAIN)) {
        answer = reach::connect_here(endpoint, timeout, shown).and_then(exchange);
    }
    answer.map_err(|reason| format!("{endpoint}: {reason}"))
}

/// Sends a request; returns the status code of the answer, and its body to read.
fn send(mut stream: Box<dyn Socket>, request: &str, timeout: Duration) -> Result<(u16, impl Read + use<>), String> {
    let failed = |error: std::io::Error| reach::explain(&error, timeout);
    stream.write_all(request.as_bytes()).map_err(failed)?;
    let (mut answer, mut head) = (BufReader::new(stream).take(MAX_ANSWER), Vec::new());
    while !head.ends_with(b"\r\n\r\n") {
        if answer.read_until(b'\n', &mut head).map_err(failed)? == 0 {
            return Err(NOT_HTTP.to_owned());
        }
    }
    let head = String::from_utf8_lossy(&head);
    let code = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    Ok((code.ok_or(NOT_HTTP)?, answer.into_inner()))
}

fn text(body: impl Read, timeout: Duration) -> Result<String, String> {
    let mut text = Vec::new();
    until_closed(body.take(MAX_ANSWER).read_to_end(&mut text), timeout)?;
    String::from_utf8(text).map_err(|_| "the answer is not text".to_owned())
}

/// Some servers close a TLS connection without a notification; the caller checks the length of the answer.
fn until_closed(read: std::io::Result<usize>, timeout: Duration) -> Result<usize, String> {
    match read {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(0),
        read => read.map_err(|error| reach::explain(&error, timeout)),
    }
}
