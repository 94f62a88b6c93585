//! A low-level client that can use any port, TLS server name and host, with each protocol.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use layout::certs::{CertificateAuthority, CertificateFiles};
use prost::Message;
use proto::etcdserverpb::{RangeResponse, ResponseHeader, StatusResponse};
use quorum::NodeId;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::{Code, Status};
use transport::Identity;

use crate::support::{Cluster, TIMEOUT};

/// The gRPC body of a range request for the key `k`.
pub(super) const RANGE_BODY: &[u8] = b"\0\0\0\0\x03\x0a\x01k";

/// Returns the arguments of `synod start` for TLS on the client ports, and issues node 1 a certificate for
/// `db.example.org` and the whole domain.
pub(super) fn with_tls(cluster: &Cluster) -> Vec<String> {
    let certs = cluster.directory.path().join("certs");
    let authority = CertificateAuthority::load(&certs, "test").expect("it was written");
    let identity = Identity::new("test", NodeId(1), "region-1").expect("a name");
    let hosts = ["db.example.org", "*.synod.example", "127.0.0.1"].map(str::to_owned);
    let issued = authority.issue(&identity, &hosts, 30).expect("issued");
    issued.write(&certs, &identity, true).expect("written");
    let set = |(key, file)| {
        [
            "--set".to_owned(),
            format!("client_tls.{key}={}", certs.join(file).display()),
        ]
    };
    [("cert_file", "node-1.pem"), ("key_file", "node-1.key")]
        .map(set)
        .concat()
}

/// Returns a TLS configuration that trusts the cluster's CA, with an optional client certificate.
pub(crate) fn tls_client_config(directory: &Path, shown: Option<&CertificateFiles>) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    let authority = CertificateDer::from_pem_file(directory.join("certs/ca.pem")).expect("a CA certificate");
    roots.add(authority).expect("a valid CA certificate");
    #[expect(deprecated, reason = "the node uses ring, too")]
    let config = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let config = config
        .with_safe_default_protocol_versions()
        .expect("known versions")
        .with_root_certificates(roots);
    let Some(shown) = shown else {
        return Arc::new(config.with_no_client_auth());
    };
    let certificate = CertificateDer::from_pem_file(&shown.certificate).expect("a certificate");
    let key = PrivateKeyDer::from_pem_file(&shown.key).expect("a key");
    Arc::new(
        config
            .with_client_auth_cert(vec![certificate], key)
            .expect("they fit together"),
    )
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    /// A gRPC call that takes the fast path.
    Range,
    /// A gRPC call that goes through the libraries.
    Status,
    Json(HttpVersion),
    WebSocket,
    Page(HttpVersion),
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum HttpVersion {
    One,
    Two,
}

pub(super) const PROTOCOLS: [Protocol; 7] = [
    Protocol::Range,
    Protocol::Status,
    Protocol::Json(HttpVersion::One),
    Protocol::Json(HttpVersion::Two),
    Protocol::WebSocket,
    Protocol::Page(HttpVersion::One),
    Protocol::Page(HttpVersion::Two),
];

/// The result of a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CallOutcome {
    /// The response of a keyspace, with its revision.
    Served(i64),
    /// The HTTP status, the gRPC code if the protocol has one, and the reason.
    Refused(u16, Option<Code>, String),
}

/// A client with its own choice of port, TLS server name, host and path prefix.
#[derive(Clone)]
pub(crate) struct RawClient {
    pub(super) port: u16,
    /// The TLS configuration, and the server name for the handshake.
    pub(super) tls: Option<(Arc<ClientConfig>, String)>,
    pub(super) host: String,
    /// The prefix of every request path.
    pub(super) prefix: String,
}

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

impl RawClient {
    pub(crate) fn new(port: u16, host: &str) -> RawClient {
        RawClient {
            port,
            tls: None,
            host: host.to_owned(),
            prefix: String::new(),
        }
    }

    pub(crate) fn with_server_name(self, tls: &Arc<ClientConfig>, name: &str) -> RawClient {
        let tls = Some((tls.clone(), name.to_owned()));
        RawClient { tls, ..self }
    }

    pub(super) async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).await?;
        stream.set_nodelay(true)?;
        let Some((config, name)) = &self.tls else {
            return Ok(Box::new(stream));
        };
        let name = ServerName::try_from(name.clone()).expect("a name");
        Ok(Box::new(
            TlsConnector::from(config.clone()).connect(name, stream).await?,
        ))
    }

    /// Sends a request whose response identifies the keyspace that served it. Only connection failures are errors.
    pub(super) async fn probe(&self, protocol: Protocol) -> io::Result<CallOutcome> {
        let asked = async {
            let (status, body) = match protocol {
                Protocol::Range => {
                    return self
                        .call("KV/Range", RANGE_BODY, |answer: RangeResponse| answer.header)
                        .await;
                }
                Protocol::Status => {
                    return self
                        .call("Maintenance/Status", &[0; 5], |answer: StatusResponse| answer.header)
                        .await;
                }
                Protocol::Json(http) => self.fetch(http, "/v3/kv/range", r#"{"key":"aw=="}"#).await?,
                Protocol::WebSocket => self.watch("").await?,
                Protocol::Page(http) => self.fetch(http, "/metrics", "").await?,
            };
            if let (200 | 101, Some(revision)) = (status, revision(&body)) {
                return Ok(CallOutcome::Served(revision));
            }
            let error: Option<serde_json::Value> = serde_json::from_str(&body).ok();
            let code = error.and_then(|error| error["code"].as_i64());
            Ok(CallOutcome::Refused(
                status,
                code.map(|code| Code::from(code as i32)),
                body,
            ))
        };
        tokio::time::timeout(TIMEOUT, asked).await.expect("an answer")
    }

    async fn call<M: Message + Default>(
        &self,
        call: &str,
        message: &'static [u8],
        header: fn(M) -> Option<ResponseHeader>,
    ) -> io::Result<CallOutcome> {
        let answer = self
            .send(&format!("/etcdserverpb.{call}"), "application/grpc", message.into())
            .await?;
        if let Some(refused) = Status::from_header_map(answer.headers()) {
            return Ok(CallOutcome::Refused(
                answer.status().as_u16(),
                Some(refused.code()),
                refused.message().to_owned(),
            ));
        }
        let body = read_body(answer.into_body()).await?;
        let header = header(M::decode(&body[5..]).expect("a message")).expect("a header");
        Ok(CallOutcome::Served(header.revision))
    }

    /// Sends a `POST` with this JSON, or a `GET` if it is empty, and returns the status and the body. The body of an
    /// endless stream is not read.
    pub(crate) async fn fetch(&self, http: HttpVersion, path: &str, json: &str) -> io::Result<(u16, String)> {
        let is_endless = path.ends_with("/watch") || path.ends_with("/observe");
        let mut body = Vec::new();
        let status = if http == HttpVersion::One {
            let method = if json.is_empty() { "GET" } else { "POST" };
            let rest = format!("Connection: close\r\nContent-Length: {}\r\n\r\n{json}", json.len());
            let (status, _, mut stream) = self.begin(method, path, &rest).await?;
            if !is_endless {
                stream.read_to_end(&mut body).await?;
            }
            status
        } else {
            let answer = self.send(path, "application/json", json.to_owned().into()).await?;
            let status = answer.status().as_u16();
            if !is_endless {
                body = read_body(answer.into_body()).await?;
            }
            status
        };
        Ok((status, String::from_utf8_lossy(&body).into_owned()))
    }

    /// Opens a WebSocket with these extra headers, and starts a watch. Returns the status, and the first message or the
    /// error.
    pub(super) async fn watch(&self, headers: &str) -> io::Result<(u16, String)> {
        let rest = format!(
            "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{headers}\r\n"
        );
        let (status, head, mut stream) = self.begin("GET", "/v3/watch", &rest).await?;
        let length = if status == 101 {
            let create = br#"{"create_request":{"key":"aw=="}}"#;
            let frame = [&[0x81, 0x80 | create.len() as u8, 0, 0, 0, 0][..], create].concat();
            write_and_flush(&mut stream, &frame).await?;
            match stream.read_u16().await? & 0x7f {
                126 => stream.read_u16().await?,
                length => length,
            }
        } else {
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            length.expect("a length").parse().expect("a number")
        };
        let mut body = vec![0; length.into()];
        stream.read_exact(&mut body).await?;
        Ok((status, String::from_utf8(body).expect("text")))
    }

    /// Sends a request over HTTP/1.1, and reads the status and the headers of its answer.
    async fn begin(&self, method: &str, path: &str, rest: &str) -> io::Result<(u16, String, Box<dyn Stream>)> {
        let mut stream = self.connect().await?;
        let request = format!(
            "{method} {}{path} HTTP/1.1\r\nHost: {}\r\n{rest}",
            self.prefix, self.host
        );
        write_and_flush(&mut stream, request.as_bytes()).await?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(stream.read_u8().await?.into());
        }
        Ok((head[9..12].parse().expect("a status"), head, stream))
    }

    /// Sends a request over HTTP/2, and reads the status and the headers of its answer.
    async fn send(&self, path: &str, kind: &str, body: Bytes) -> io::Result<http::Response<h2::RecvStream>> {
        let (client, connection) = h2::client::handshake(self.connect().await?)
            .await
            .map_err(io::Error::other)?;
        tokio::spawn(connection);
        let request = http::Request::builder()
            .method(if body.is_empty() { "GET" } else { "POST" })
            .uri(format!("http://{}{}{path}", self.host, self.prefix))
            .header("content-type", kind);
        let sent = async {
            let (answer, mut sending) = client
                .ready()
                .await?
                .send_request(request.body(()).expect("a request"), false)?;
            // The server may already have rejected the request and closed the stream.
            let _ = sending.send_data(body, true);
            answer.await
        };
        sent.await.map_err(io::Error::other)
    }
}

/// Writes and flushes, because TLS may buffer written bytes.
async fn write_and_flush(stream: &mut impl Stream, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

async fn read_body(mut body: h2::RecvStream) -> io::Result<Vec<u8>> {
    let mut whole = Vec::new();
    while let Some(chunk) = body.data().await {
        let chunk = chunk.map_err(io::Error::other)?;
        body.flow_control()
            .release_capacity(chunk.len())
            .map_err(io::Error::other)?;
        whole.extend_from_slice(&chunk);
    }
    Ok(whole)
}

/// Returns the first revision in a JSON body, or the revision of the keyspace that served a metrics page.
pub(super) fn revision(text: &str) -> Option<i64> {
    let (_, rest) = text
        .split_once("\"revision\":")
        .or(text.split_once("\nsynod_revision "))?;
    rest.trim_start_matches('"')
        .split(|letter: char| !letter.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}
