//! Blocking requests to one node's admin port. [`crate::admin`] adds types, failover and retries.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use admin_api::FailureBody;
use base::clock::unix_time;
use base::tls::TLS_REQUIRED_MESSAGE;
use clap::Args;
use http::{HeaderMap, Request, header};
use settings::keyspace::DEFAULT;
use settings::token::{self, TokenError};
use thiserror::Error;
use transport::proof::{self, SignError};

use crate::connection::http1::{self, HttpError, HttpResponse};
use crate::connection::{ClientCertificate, ConnectError, Connector, Endpoint, EndpointError, TlsOptions};

/// The maximum size of a response that is read into memory.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// Separates the address from the keyspace in an endpoint such as `127.0.0.1:7480/keyspaces/orders`.
const KEYSPACE_PREFIX: &str = "/keyspaces/";

/// The HTTP status with which a node outside a keyspace's regions responds to requests for that keyspace.
pub const PLACED_ELSEWHERE: u16 = 421;

/// The variable for `--token-file`. No node reads it.
pub const TOKEN_VARIABLE: &str = "SYNOD_CLI_TOKEN_FILE";
/// The variable of a node's `admin.token_file`. Commands fall back to it, so that they work in a node's environment.
const NODE_TOKEN_VARIABLE: &str = "SYNOD_ADMIN_TOKEN_FILE";
/// The variables of a node's certificate and key, and the names of those files in a directory from `synod init`.
const NODE_KEY_VARIABLES: [&str; 2] = ["SYNOD_CERTIFICATES_CERT_FILE", "SYNOD_CERTIFICATES_KEY_FILE"];
const NODE_KEY_FILES: [&str; 2] = ["node.pem", "node.key"];

/// A request to a node's admin port failed.
#[derive(Debug, Error)]
pub enum RequestError {
    /// The endpoint is invalid.
    #[error(transparent)]
    InvalidEndpoint(#[from] EndpointError),
    /// The method or the path is not valid in HTTP.
    #[error("invalid request: {0}")]
    InvalidRequest(http::Error),
    /// The admin token cannot be read.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The token file is a node's, but the command does not run beside that node.
    #[error(
        "{} has only the hash of a token: give the file with the token itself, such as the admin.token at the top of \
         the directory of `synod init`",
        .0.display()
    )]
    NoNodeKey(PathBuf),
    /// The node's key cannot sign the request.
    #[error(transparent)]
    NodeKey(#[from] SignError),
    /// The operating system denied the resources for the request.
    #[error("cannot start the HTTP client: {0}")]
    Runtime(io::Error),
    /// No connection was established, so the node has not received the request.
    #[error("{endpoint}: {cause}")]
    Connect {
        /// The node's admin port.
        endpoint: String,
        /// The reason for the failure.
        cause: ConnectError,
    },
    /// No complete response arrived. The node may have received the request.
    #[error("{endpoint}: {cause}")]
    Transport {
        /// The node's admin port.
        endpoint: String,
        /// The reason for the failure.
        cause: HttpError,
    },
    /// The status code is not 200. Only [`get`], [`get_unverified`] and [`download`] treat that as an error.
    #[error("{endpoint}: HTTP status {code}: {}", body.trim())]
    Status {
        /// The node's admin port.
        endpoint: String,
        /// The status code.
        code: u16,
        /// The response body.
        body: String,
    },
    /// The node's version lacks the route, or a field of the request.
    #[error("{endpoint} does not support this request: upgrade it, or use another node (--endpoints)")]
    Unsupported {
        /// The node's admin port.
        endpoint: String,
    },
}

impl RequestError {
    /// Returns the error for a response whose status is not 200. That to an unknown route has no body.
    #[must_use]
    pub fn from_status(endpoint: &str, code: u16, body: String) -> RequestError {
        let endpoint = endpoint.to_owned();
        match code {
            404 if body.is_empty() => RequestError::Unsupported { endpoint },
            _ => RequestError::Status { endpoint, code, body },
        }
    }

    /// Returns whether the node works, but is outside the regions of the keyspace that the request names.
    #[must_use]
    pub fn is_placed_elsewhere(&self) -> bool {
        matches!(self, RequestError::Status { code, .. } if *code == PLACED_ELSEWHERE)
    }

    /// Returns the reason of a node that runs, but serves nothing, for example because it waits to join.
    #[must_use]
    pub fn unavailable_reason(&self) -> Option<String> {
        let RequestError::Status { code: 503, body, .. } = self else {
            return None;
        };
        Some(serde_json::from_str::<FailureBody>(body).ok()?.reason)
    }

    fn transport(endpoint: &Endpoint, cause: HttpError) -> RequestError {
        let endpoint = endpoint.to_string();
        RequestError::Transport { endpoint, cause }
    }
}

/// The `--keyspace` flag names a different keyspace than an endpoint does.
#[derive(Debug, Error)]
#[error("--keyspace is {keyspace}, but the endpoint {endpoint} names another keyspace")]
pub struct KeyspaceConflictError {
    keyspace: String,
    endpoint: String,
}

/// The credentials for the admin port.
#[derive(Clone, Debug, Default, Args)]
pub struct AdminCredentials {
    /// File with the admin token, or one from `synod token create`. With a node's admin.token_file, the command uses
    /// that node's certificate. A node without that setting needs no token from its own machine
    #[arg(long, value_name = "FILE", env = token_variable())]
    pub token_file: Option<PathBuf>,
    /// The certificate of a node on this machine. It is also the client certificate, if its admin port requires one.
    #[arg(skip)]
    pub shown: Option<ClientCertificate>,
}

impl AdminCredentials {
    /// Returns the headers that authenticate a request.
    fn build_headers(&self) -> Result<Vec<(&'static str, String)>, RequestError> {
        let Some(file) = &self.token_file else {
            return Ok(Vec::new());
        };
        let sign = || {
            let node = self.shown.clone().or_else(|| find_node_key(file));
            let node = node.ok_or_else(|| RequestError::NoNodeKey(file.clone()))?;
            let proof = proof::sign(&node.certificate, &node.key, unix_time().as_secs())?;
            Ok::<_, RequestError>((proof::HEADER, proof))
        };
        let Some(secret) = token::read(file)? else {
            return Ok(vec![sign()?]);
        };

        let mut headers = vec![("authorization", format!("Bearer {secret}"))];
        // The token in a node's file may have been replaced. Until then it suffices, so the key is optional.
        if !token::is_named(&secret) {
            headers.extend(sign().ok());
        }
        Ok(headers)
    }
}

/// Returns the certificate and the key of the node whose token file this is, if it is a node's.
fn find_node_key(token_file: &Path) -> Option<ClientCertificate> {
    let read_variable = |name| std::env::var_os(name).map(PathBuf::from);
    if read_variable(NODE_TOKEN_VARIABLE).is_some_and(|file| file == token_file)
        && let [Some(certificate), Some(key)] = NODE_KEY_VARIABLES.map(read_variable)
    {
        return Some(ClientCertificate { certificate, key });
    }

    let [certificate, key] = NODE_KEY_FILES.map(|name| token_file.with_file_name(name));
    key.exists().then_some(ClientCertificate { certificate, key })
}

/// Returns the name of the environment variable for `--token-file`. clap reads only one variable per flag, so this
/// returns the first one that is set.
#[must_use]
pub fn token_variable() -> &'static str {
    let mut names = [TOKEN_VARIABLE, NODE_TOKEN_VARIABLE].into_iter();
    names
        .find(|name| std::env::var_os(name).is_some())
        .unwrap_or(TOKEN_VARIABLE)
}

/// Splits an endpoint into the node's address and the path of the keyspace, which is empty for `default`.
pub fn split_keyspace(endpoint: &str) -> (&str, &str) {
    let (node, keyspace) = endpoint.split_at(endpoint.find(KEYSPACE_PREFIX).unwrap_or(endpoint.len()));
    (node, keyspace.trim_end_matches('/'))
}

/// Returns the keyspace that an endpoint names, or `None` for `default`.
pub fn keyspace_of(endpoint: &str) -> Option<&str> {
    split_keyspace(endpoint).1.strip_prefix(KEYSPACE_PREFIX)
}

/// Returns the endpoint of the keyspace `name` on the same node as `endpoint`.
pub fn in_keyspace(endpoint: &str, name: &str) -> Result<String, KeyspaceConflictError> {
    let (node, named) = split_keyspace(endpoint);
    let path = if name == DEFAULT {
        String::new()
    } else {
        format!("{KEYSPACE_PREFIX}{name}")
    };
    if named.is_empty() || named == path {
        Ok(format!("{node}{path}"))
    } else {
        Err(KeyspaceConflictError {
            keyspace: name.to_owned(),
            endpoint: endpoint.to_owned(),
        })
    }
}

/// Sends a `GET` request without credentials, and returns the body of a response with status 200.
pub fn get(endpoint: &str, path: &str, timeout: Duration) -> Result<String, RequestError> {
    exchange("GET", endpoint, path, None, None, timeout)?.into_success(endpoint)
}

/// Like [`get`], but over TLS without verifying the node's certificate. Anyone may have forged the response, so it can
/// only be a reason not to act. Of `trust`, only the client certificate is used.
pub fn get_unverified(
    endpoint: &str,
    path: &str,
    trust: &TlsOptions,
    timeout: Duration,
) -> Result<String, RequestError> {
    let mut request = AdminRequest::new("GET", endpoint, path, None, None, timeout)?;
    request.trust = Some(TlsOptions {
        insecure_skip_tls_verify: Some(true),
        insecure_transport: Some(false),
        ..trust.clone()
    });
    request.run()?.into_success(endpoint)
}

/// Sends a `GET` request without credentials, and returns the status code and the body of any response.
pub fn fetch(endpoint: &str, path: &str, timeout: Duration) -> Result<(u16, String), RequestError> {
    exchange("GET", endpoint, path, None, None, timeout).map(|response| (response.code, response.body))
}

/// Sends JSON in a `POST` request, and returns the status code and the body of any response.
pub fn post(
    endpoint: &str,
    path: &str,
    json: &str,
    credentials: &AdminCredentials,
    timeout: Duration,
) -> Result<(u16, String), RequestError> {
    request("POST", endpoint, path, json, credentials, timeout)
}

/// Like [`post`], with any method.
pub fn request(
    method: &str,
    endpoint: &str,
    path: &str,
    json: &str,
    credentials: &AdminCredentials,
    timeout: Duration,
) -> Result<(u16, String), RequestError> {
    exchange(method, endpoint, path, Some(json), Some(credentials), timeout)
        .map(|response| (response.code, response.body))
}

/// A complete response.
pub(crate) struct TextResponse {
    pub(crate) code: u16,
    pub(crate) body: String,
    /// Whether the response has a `WWW-Authenticate` header, so that the request has not passed authentication.
    pub(crate) is_challenge: bool,
}

impl TextResponse {
    /// Returns the body if the status is 200.
    fn into_success(self, endpoint: &str) -> Result<String, RequestError> {
        match self.code {
            200 => Ok(self.body),
            code => Err(RequestError::Status {
                endpoint: endpoint.to_owned(),
                code,
                body: self.body,
            }),
        }
    }

    async fn read(response: HttpResponse) -> Result<TextResponse, HttpError> {
        Ok(TextResponse {
            code: response.status(),
            is_challenge: response.headers().contains_key(header::WWW_AUTHENTICATE),
            body: response.text(MAX_RESPONSE_BYTES).await?,
        })
    }
}

/// Sends one request, and returns any response.
pub(crate) fn exchange(
    method: &str,
    endpoint: &str,
    path: &str,
    json: Option<&str>,
    credentials: Option<&AdminCredentials>,
    timeout: Duration,
) -> Result<TextResponse, RequestError> {
    AdminRequest::new(method, endpoint, path, json, credentials, timeout)?.run()
}

/// Streams a response body of any size to `write`, which also gets the headers. `timeout` applies to each read. The
/// caller must verify that the content is complete, because behind a proxy a truncated body may look complete.
///
/// # Panics
/// If called from asynchronous code.
pub fn download<E: From<RequestError>>(
    endpoint: &str,
    path: &str,
    credentials: &AdminCredentials,
    timeout: Duration,
    mut write: impl FnMut(&HeaderMap, &[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let request = AdminRequest::new("GET", endpoint, path, None, Some(credentials), timeout)?;
    let failed = |cause| RequestError::transport(&request.node, cause);
    let endpoint = request.node.to_string();
    block_on(async {
        match request.send().await? {
            AdminResponse::Success(mut response) => {
                while let Some(chunk) = response.chunk().await.map_err(failed)? {
                    write(response.headers(), &chunk)?;
                }
                Ok(())
            }
            AdminResponse::Failure(TextResponse { code, body, .. }) => {
                Err(RequestError::from_status(&endpoint, code, body).into())
            }
        }
    })?
}

/// A request that is ready to be sent.
struct AdminRequest<'a> {
    node: Endpoint,
    request: Request<String>,
    credentials: Option<&'a AdminCredentials>,
    /// Replaces the TLS options of this process.
    trust: Option<TlsOptions>,
    timeout: Duration,
}

enum AdminResponse {
    /// A response with status 200, whose body may be too large for memory.
    Success(Box<HttpResponse>),
    /// Any other response.
    Failure(TextResponse),
}

impl<'a> AdminRequest<'a> {
    fn new(
        method: &str,
        endpoint: &str,
        path: &str,
        json: Option<&str>,
        credentials: Option<&'a AdminCredentials>,
        timeout: Duration,
    ) -> Result<AdminRequest<'a>, RequestError> {
        let (node, keyspace) = split_keyspace(endpoint);
        let node: Endpoint = node.parse()?;
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{keyspace}{path}"))
            .header(header::HOST, node.to_string());
        for (name, value) in credentials.map_or(Ok(Vec::new()), AdminCredentials::build_headers)? {
            request = request.header(name, value);
        }
        if let Some(json) = json {
            request = request
                .header(header::CONTENT_TYPE, "application/json")
                .header(header::CONTENT_LENGTH, json.len());
        }
        let request = request.body(json.unwrap_or_default().to_owned());
        Ok(AdminRequest {
            node,
            request: request.map_err(RequestError::InvalidRequest)?,
            credentials,
            trust: None,
            timeout,
        })
    }

    /// Sends the request, and waits for the status code and the whole body.
    fn run(&self) -> Result<TextResponse, RequestError> {
        let failed = |cause| RequestError::transport(&self.node, cause);
        let exchange = async {
            match self.send().await? {
                AdminResponse::Success(response) => TextResponse::read(*response).await.map_err(failed),
                AdminResponse::Failure(response) => Ok(response),
            }
        };
        let result = if tokio::runtime::Handle::try_current().is_ok() {
            // tokio forbids starting a runtime on a thread that already drives one.
            std::thread::scope(|scope| {
                let thread = std::thread::Builder::new().spawn_scoped(scope, || block_on(exchange));
                let joined = thread.map_err(RequestError::Runtime)?.join();
                joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            })
        } else {
            block_on(exchange)
        };
        result?
    }

    /// Sends the request, and retries with TLS if a node on this machine requires it.
    async fn send(&self) -> Result<AdminResponse, RequestError> {
        let mut connector = Connector::for_node(&self.node, self.timeout);
        if let Some(trust) = &self.trust {
            connector = connector.with_tls(trust.clone());
        }
        match self.send_with(&connector).await? {
            // The node has not processed the request, so the retry is safe.
            AdminResponse::Failure(TextResponse { code: 400, body, .. })
                if self.node.is_local() && body.contains(TLS_REQUIRED_MESSAGE) =>
            {
                let certificate = self.credentials.and_then(|credentials| credentials.shown.as_ref());
                self.send_with(&connector.with_tls(TlsOptions::for_loopback(certificate)))
                    .await
            }
            outcome => Ok(outcome),
        }
    }

    async fn send_with(&self, connector: &Connector) -> Result<AdminResponse, RequestError> {
        let connected = connector.dial_with_address(&[]).await;
        let (stream, address) = connected.map_err(|cause| RequestError::Connect {
            endpoint: self.node.to_string(),
            cause,
        })?;

        // A node that accepts changes only from its own machine rejects host names, to prevent DNS rebinding attacks.
        let mut request = self.request.clone();
        if let Some(address) = address.filter(|address| address.ip().is_loopback() && self.credentials.is_some()) {
            let host = header::HeaderValue::try_from(address.to_string()).expect("an address is ASCII");
            request.headers_mut().insert(header::HOST, host);
        }

        let failed = |cause| RequestError::transport(&self.node, cause);
        let response = http1::send(stream, request, self.timeout).await.map_err(failed)?;
        Ok(match response.status() {
            200 => AdminResponse::Success(Box::new(response)),
            _ => AdminResponse::Failure(TextResponse::read(response).await.map_err(failed)?),
        })
    }
}

/// Runs `future` to completion on a temporary runtime.
fn block_on<T>(future: impl Future<Output = T>) -> Result<T, RequestError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(RequestError::Runtime)?;
    let output = runtime.block_on(future);
    // Dropping the runtime would wait for a DNS lookup that has timed out.
    runtime.shutdown_background();
    Ok(output)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::TcpListener;
    use std::thread::JoinHandle;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);
    const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

    /// Starts a loopback server that responds to one request with `response`. Its thread returns the request.
    fn serve(response: impl Into<Vec<u8>>) -> (String, JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
        let response = response.into();
        let server = std::thread::spawn(move || {
            let mut stream = BufReader::new(listener.accept().expect("a connection").0);
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") && stream.read_line(&mut request).expect("a line") > 0 {}
            let length = request.lines().find_map(|line| line.strip_prefix("content-length: "));
            let length = length.map_or(0, |length| length.parse().expect("a number"));
            (&mut stream).take(length).read_to_string(&mut request).expect("a body");
            // The client may close the connection before it has read everything.
            let _ = stream.get_mut().write_all(&response);
            request
        });
        (endpoint, server)
    }

    fn transport_error(response: impl Into<Vec<u8>>) -> HttpError {
        match get(&serve(response).0, "/", TIMEOUT) {
            Err(RequestError::Transport { cause, .. }) => cause,
            other => panic!("{:?}", other.map(|body| body.len())),
        }
    }

    #[test]
    fn reads_chunked_sized_and_close_delimited_bodies() {
        for response in [
            format!("{CHUNKED}3\r\n{{\"a\r\n4;x=y\r\n\":1}}\r\n0\r\nTrailer: t\r\n\r\n"),
            "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":1}".to_owned(),
            "HTTP/1.0 200 OK\r\n\r\n{\"a\":1}".to_owned(),
        ] {
            let (endpoint, server) = serve(response);
            let body = get(&format!("{endpoint}/keyspaces/orders"), "/v1/status", TIMEOUT);
            assert_eq!(body.expect("a body"), "{\"a\":1}");
            let request = server.join().expect("a request");
            assert!(
                request.starts_with("GET /keyspaces/orders/v1/status HTTP/1.1\r\n"),
                "{request}"
            );
        }
    }

    #[tokio::test]
    async fn post_sends_the_token_and_works_inside_a_runtime() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("token");
        std::fs::write(&file, "0123456789abcdef\n").expect("written");
        let credentials = AdminCredentials {
            token_file: Some(file),
            shown: None,
        };
        let (endpoint, server) = serve("HTTP/1.1 409 Conflict\r\nContent-Length: 2\r\n\r\nno");
        let response = post(&endpoint, "/v1/drain", "{}", &credentials, TIMEOUT);
        assert_eq!(response.expect("a response"), (409, "no".to_owned()));
        let request = server.join().expect("a request");
        assert!(
            request.contains("authorization: Bearer 0123456789abcdef\r\n"),
            "{request}"
        );
        assert!(request.ends_with("\r\n\r\n{}"), "{request}");
    }

    #[test]
    fn invalid_responses_have_distinct_errors() {
        assert!(matches!(
            transport_error(""),
            HttpError::Connection(ConnectError::Closed)
        ));
        assert!(matches!(transport_error("SSH-2.0-OpenSSH\r\n"), HttpError::NotHttp));
        assert!(matches!(
            transport_error(format!("{CHUNKED}5\r\nab")),
            HttpError::Truncated
        ));
        let short = "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\nab";
        assert!(matches!(transport_error(short), HttpError::Truncated));
        assert!(matches!(
            transport_error(b"HTTP/1.0 200 OK\r\n\r\n\xff"),
            HttpError::NotUtf8
        ));
        let huge = format!("HTTP/1.0 200 OK\r\n\r\n{}", "x".repeat(MAX_RESPONSE_BYTES + 1));
        assert!(matches!(transport_error(huge), HttpError::TooLarge(_)));
    }

    #[test]
    fn an_unresponsive_server_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
        let error = get(&endpoint, "/", Duration::from_millis(50)).expect_err("no response");
        assert!(error.to_string().ends_with("no response within 50ms"), "{error}");
    }

    #[test]
    fn download_streams_more_than_the_memory_limit_and_reports_errors() {
        let size = |response: String| {
            let mut size = 0;
            download::<RequestError>(
                &serve(response).0,
                "/v1/backup",
                &AdminCredentials::default(),
                TIMEOUT,
                |_, chunk| {
                    size += chunk.len();
                    Ok(())
                },
            )
            .map(|()| size)
        };
        let chunks = format!("100000\r\n{}\r\n", "x".repeat(1 << 20)).repeat(17);
        assert_eq!(size(format!("{CHUNKED}{chunks}0\r\n\r\n")).expect("a body"), 17 << 20);
        assert!(matches!(
            size(format!("{CHUNKED}1\r\nx\r\n")),
            Err(RequestError::Transport { .. })
        ));
        let failure = |status: &str| size(format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n"));
        assert!(matches!(
            failure("404 Not Found"),
            Err(RequestError::Unsupported { .. })
        ));
        assert!(matches!(
            failure("401 Unauthorized"),
            Err(RequestError::Status { code: 401, .. })
        ));
    }
}
