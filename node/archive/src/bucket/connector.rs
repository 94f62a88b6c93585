//! An HTTP client that reports the progress of requests and responses to their [`StallTimer`].

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use formats::pem::{self, PemError};
use futures_util::{Stream, TryStreamExt, stream};
use http_body_util::BodyExt;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
    HttpService, ReqwestConnector,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::{Certificate, NoProxy, Proxy};
use rustls::pki_types::CertificateDer;
use tokio::sync::OnceCell;

use super::stall::StallTimer;

/// A larger body is passed to the connection in pieces of this size.
const PIECE_BYTES: usize = 16 << 10;
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct ProgressConnector;

impl HttpConnector for ProgressConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let proxy_cas = read_proxy_cas(options).map_err(|error| object_store::Error::Generic {
            store: "proxy_ca_certificate",
            source: error.into(),
        })?;

        // The library's PEM reader may skip a certificate, so it gets them in DER instead.
        let mut standard = options.clone().with_proxy_ca_certificate("");
        for ca in &proxy_cas {
            standard = standard.with_root_certificate(object_store::Certificate::from_der(ca)?);
        }
        Ok(HttpClient::new(ProgressClient {
            standard: ReqwestConnector::default().connect(&standard)?,
            uploads: OnceCell::new(),
            options: options.clone(),
            proxy_cas,
        }))
    }
}

/// Returns the CAs that are configured for the proxy, if there is one.
fn read_proxy_cas(options: &ClientOptions) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let get = |key| options.get_config_value(&key);
    match get(ClientConfigKey::ProxyUrl).and(get(ClientConfigKey::ProxyCaCertificate)) {
        Some(text) if !text.trim().is_empty() => pem::certificates("CA certificate", text.as_bytes()),
        _ => Ok(Vec::new()),
    }
}

#[derive(Debug)]
struct ProgressClient {
    standard: HttpClient,
    /// The client for large bodies. The library's own does not show how much of a body it has sent.
    uploads: OnceCell<reqwest::Client>,
    options: ClientOptions,
    proxy_cas: Vec<CertificateDer<'static>>,
}

#[async_trait]
impl HttpService for ProgressClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let timer = StallTimer::current();
        let response = if request.body().content_length() > PIECE_BYTES {
            self.upload(request, timer.clone()).await.map_err(convert_error)?
        } else {
            self.standard.execute(request).await?
        };
        timer.restart();
        let report = move |frame| {
            timer.restart();
            frame
        };
        Ok(response.map(|body| HttpResponseBody::new(body.map_frame(report))))
    }
}

impl ProgressClient {
    async fn upload(&self, request: HttpRequest, timer: StallTimer) -> reqwest::Result<HttpResponse> {
        let client = self
            .uploads
            .get_or_try_init(|| async { build_client(&self.options, &self.proxy_cas) })
            .await?;
        let (mut head, body) = request.into_parts();
        head.headers
            .insert(http::header::CONTENT_LENGTH, body.content_length().into());
        let request = client.request(head.method, head.uri.to_string()).headers(head.headers);
        let response = request
            .body(reqwest::Body::wrap_stream(split(body, timer)))
            .send()
            .await?;
        Ok(http::Response::from(response).map(|body| HttpResponseBody::new(body.map_err(convert_error))))
    }
}

/// Returns the pieces of a body. The connection takes the next one when it has sent earlier ones.
fn split(body: HttpRequestBody, timer: StallTimer) -> impl Stream<Item = Result<Bytes, HttpError>> {
    let split_frame = |mut rest: Bytes| {
        let next = move || (!rest.is_empty()).then(|| Ok(rest.split_to(rest.len().min(PIECE_BYTES))));
        stream::iter(std::iter::from_fn(next))
    };
    let pieces = body.into_data_stream().map_ok(split_frame).try_flatten();
    pieces.inspect_ok(move |_| timer.restart())
}

/// Creates a client that reaches the server in the same way as the library's, which has validated the options.
fn build_client(options: &ClientOptions, proxy_cas: &[CertificateDer<'_>]) -> reqwest::Result<reqwest::Client> {
    let get = |key| options.get_config_value(&key);
    let is_set = |key| get(key).is_some_and(|text| ["1", "true", "on", "yes", "y"].contains(&&*text.to_lowercase()));
    let connect_timeout = get(ClientConfigKey::ConnectTimeout).and_then(|text| settings::parse_duration(&text).ok());
    let mut builder = reqwest::Client::builder()
        .user_agent(get(ClientConfigKey::UserAgent).unwrap_or_else(|| "synod".to_owned()))
        .connect_timeout(connect_timeout.unwrap_or(DEFAULT_CONNECT_TIMEOUT))
        .https_only(!is_set(ClientConfigKey::AllowHttp))
        .danger_accept_invalid_certs(is_set(ClientConfigKey::AllowInvalidCertificates));
    if let Some(url) = get(ClientConfigKey::ProxyUrl) {
        let excluded = get(ClientConfigKey::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
        builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
        for ca in proxy_cas {
            builder = builder.tls_certs_merge([Certificate::from_der(ca)?]);
        }
    }
    if is_set(ClientConfigKey::NoSystemCertificates) {
        builder = builder.tls_certs_only([]);
    }
    if is_set(ClientConfigKey::Http2Only) {
        builder = builder.http2_prior_knowledge();
    } else if is_set(ClientConfigKey::Http1Only) {
        builder = builder.http1_only();
    }
    builder.build()
}

/// The library repeats an interrupted request only if it is idempotent. The URL may contain a signature.
fn convert_error(error: reqwest::Error) -> HttpError {
    let kind = if error.is_connect() {
        HttpErrorKind::Connect
    } else {
        HttpErrorKind::Interrupted
    };
    HttpError::new(kind, error.without_url())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::TcpListener;
    use std::sync::Arc;

    use futures_util::StreamExt;
    use object_store::memory::InMemory;

    use super::*;
    use crate::{Bucket, BucketErrorKind};

    /// Starts a proxy with TLS that itself responds to one request for each body length. Returns its port and its
    /// certificate.
    fn start_proxy(lengths: [usize; 2]) -> (u16, String) {
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = pem::private_key(own.signing_key.serialize_pem().as_bytes()).unwrap();
        let config = rustls::ServerConfig::builder_with_provider(pem::provider());
        let config = config
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth();
        let config = Arc::new(config.with_single_cert(vec![own.cert.der().clone()], key).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            for length in lengths {
                let tls = rustls::ServerConnection::new(config.clone()).unwrap();
                let mut stream = BufReader::new(rustls::StreamOwned::new(tls, listener.accept().unwrap().0));
                (&mut stream)
                    .lines()
                    .map(Result::unwrap)
                    .find(String::is_empty)
                    .unwrap();
                stream.read_exact(&mut vec![0; length]).unwrap();
                let stream = stream.get_mut();
                stream
                    .write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
                    .unwrap();
                stream.flush().unwrap();
            }
        });
        (port, own.cert.pem())
    }

    #[tokio::test]
    async fn every_ca_of_the_proxy_is_trusted_or_the_setting_is_rejected() {
        let _ = rustls::crypto::CryptoProvider::clone(&pem::provider()).install_default();
        let lengths = [1, PIECE_BYTES + 1];
        let (port, own) = start_proxy(lengths);
        let other = rcgen::generate_simple_self_signed(["other".to_owned()])
            .unwrap()
            .cert
            .pem();
        let connect = |cas: String| {
            let options = ClientOptions::new()
                .with_allow_http(true)
                .with_proxy_ca_certificate(cas);
            ProgressConnector.connect(&options.with_proxy_url(format!("https://127.0.0.1:{port}")))
        };

        // The first file lacks its final newline.
        let client = connect(format!("{}{own}", other.trim_end())).unwrap();
        for length in lengths {
            let request = http::Request::put(format!("http://127.0.0.1:{port}/key"));
            let response = client.execute(request.body(vec![0; length].into()).unwrap()).await;
            assert_eq!(response.unwrap().status(), 204);
        }

        let error = connect(format!("{other}{}", &own[..100])).unwrap_err().to_string();
        assert!(
            error.contains("proxy_ca_certificate") && error.contains("truncated"),
            "{error}"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_times_out_only_if_the_connection_takes_no_bytes() {
        let bucket = Bucket::with_store(&"s3://backups".parse().unwrap(), Arc::new(InMemory::new()));
        for (seconds, expected) in [(50, Ok(101)), (3600, Err(BucketErrorKind::Unreachable))] {
            let send = async {
                let pieces = split(vec![0; 100 * PIECE_BYTES + 1].into(), StallTimer::current());
                Ok(pieces
                    .then(|_| tokio::time::sleep(Duration::from_secs(seconds)))
                    .count()
                    .await)
            };
            assert_eq!(bucket.request("k", 0, send).await.map_err(|error| error.kind), expected);
        }
    }
}
