//! The TLS options of a command: trusted CA certificates and the client certificate.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use clap::Args;
use formats::pem::{self, provider};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{AlertDescription, CertificateError, ClientConfig, InvalidMessage};
use transport::trust::TrustedCas;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::verifier::ServerVerifier;
use super::{Endpoint, TlsConfigError, p521};

/// The options from the command line and the environment, shared by all connections of the process.
static PROCESS_OPTIONS: OnceLock<TlsOptions> = OnceLock::new();

/// The usual locations of the system's CA bundle.
const SYSTEM_CA_BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/cert.pem",
];

/// The TLS options of commands that connect to nodes. Flags and environment variables are the same as etcdctl's, so
/// that one environment serves both tools.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "TLS")]
pub struct TlsOptions {
    /// CA certificates to verify nodes against, in PEM; by default those of the system [env: ETCDCTL_CACERT]
    #[arg(long, value_name = "FILE")]
    pub cacert: Option<PathBuf>,
    /// The client certificate, in PEM [env: ETCDCTL_CERT]
    #[arg(long, value_name = "FILE")]
    pub cert: Option<PathBuf>,
    /// The private key of the client certificate, in PEM [env: ETCDCTL_KEY]
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// Accepts any server certificate. Whoever controls the network can then read and change all traffic [env:
    /// ETCDCTL_INSECURE_SKIP_TLS_VERIFY]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub insecure_skip_tls_verify: Option<bool>,
    /// With false, endpoints without a scheme use TLS even without --cacert and --cert [env: ETCDCTL_INSECURE_TRANSPORT]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub insecure_transport: Option<bool>,
}

impl TlsOptions {
    /// Sets the TLS options of this process, with missing values from the environment. Call it before the first
    /// connection.
    pub fn install(&self) {
        let _ = PROCESS_OPTIONS.set(self.clone().or_environment());
    }

    /// Sets the TLS options of this process, ignoring the environment. Use it when the variables are meant for another
    /// server.
    pub fn install_ignoring_environment(&self) {
        let _ = PROCESS_OPTIONS.set(self.clone());
    }

    /// Fills in missing values from the environment. An empty variable counts as unset.
    #[must_use]
    pub fn or_environment(self) -> TlsOptions {
        let file = |variable| {
            let path = std::env::var_os(variable).filter(|path| !path.is_empty());
            path.map(PathBuf::from)
        };
        // Accept the same spellings as Go's `strconv.ParseBool`.
        let flag = |variable| match std::env::var(variable).ok()?.to_ascii_lowercase().as_str() {
            "1" | "t" | "true" => Some(true),
            "0" | "f" | "false" => Some(false),
            _ => None,
        };
        TlsOptions {
            insecure_skip_tls_verify: (self.insecure_skip_tls_verify)
                .or_else(|| flag("ETCDCTL_INSECURE_SKIP_TLS_VERIFY")),
            insecure_transport: self.insecure_transport.or_else(|| flag("ETCDCTL_INSECURE_TRANSPORT")),
            cacert: self.cacert.or_else(|| file("ETCDCTL_CACERT")),
            cert: self.cert.or_else(|| file("ETCDCTL_CERT")),
            key: self.key.or_else(|| file("ETCDCTL_KEY")),
        }
    }

    /// Returns the options for a node on this machine. They accept any server certificate, because the traffic does not leave the
    /// machine. `client` is for ports that require a client certificate.
    pub(crate) fn for_loopback(client: Option<&ClientCertificate>) -> TlsOptions {
        TlsOptions {
            cacert: None,
            cert: client.map(|client| client.certificate.clone()),
            key: client.map(|client| client.key.clone()),
            insecure_skip_tls_verify: Some(true),
            insecure_transport: Some(false),
        }
    }

    fn enables_tls(&self) -> bool {
        self.cacert.is_some() || self.cert.is_some() || self.insecure_transport == Some(false)
    }

    /// Returns the TLS configuration for `endpoint`, or `None` for a plaintext connection.
    pub(super) fn config_for(
        &self,
        endpoint: &Endpoint,
        protocols: &[&[u8]],
    ) -> Result<Option<Arc<ClientConfig>>, TlsConfigError> {
        let is_encrypted = endpoint.encrypted.unwrap_or(self.enables_tls());
        is_encrypted
            .then(|| self.configuration(protocols).map(Arc::new))
            .transpose()
    }

    fn configuration(&self, protocols: &[&[u8]]) -> Result<ClientConfig, TlsConfigError> {
        let verifier = if self.insecure_skip_tls_verify == Some(true) {
            ServerVerifier::Insecure
        } else {
            let path = self
                .cacert
                .clone()
                .or_else(system_ca_bundle)
                .ok_or(TlsConfigError::MissingCaFile)?;
            let cas = read(&path, |pem| TrustedCas::parse(pem)?.require_current())?;
            let roots = cas.roots().map_err(|error| invalid_file(&path, &error))?;
            let listed = cas.all();
            ServerVerifier::Verifying { listed, roots }
        };
        let mut config = match (&self.cert, &self.key) {
            (None, None) => client_config(verifier, None)?,
            (Some(cert), Some(key)) => client_config(verifier, Some((cert, key)))?,
            _ => return Err(TlsConfigError::IncompleteKeyPair),
        };
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        Ok(config)
    }
}

/// Returns the TLS options of this process.
pub(super) fn process_options() -> &'static TlsOptions {
    PROCESS_OPTIONS.get_or_init(|| TlsOptions::default().or_environment())
}

/// The files of a client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The certificate, in PEM.
    pub certificate: PathBuf,
    /// The private key, in PEM.
    pub key: PathBuf,
}

/// Builds the rustls configuration. `client_files` holds the paths of the client certificate and its key.
fn client_config(
    verifier: ServerVerifier,
    client_files: Option<(&Path, &Path)>,
) -> Result<ClientConfig, TlsConfigError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some((certificate, key)) = client_files else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = read(certificate, |pem| pem::certificates("certificate", pem))?;
    let secret = read(key, pem::private_key)?;
    let loaded = provider().key_provider.load_private_key(secret.clone_key());
    let secret = loaded.or_else(|error| p521::signing_key(&secret).ok_or_else(|| invalid_file(key, &error)))?;
    // Check here that the key matches the certificate. rustls can do that too, but it cannot parse X.509 version 1
    // certificates, which `openssl x509 -req` creates.
    let (_, leaf) = X509Certificate::from_der(&chain[0])
        .map_err(|error| invalid_file(certificate, &format_args!("cannot parse the certificate: {error}")))?;
    if secret.public_key().is_some_and(|own| own[..] != *leaf.public_key().raw) {
        return Err(TlsConfigError::KeyMismatch {
            key: key.to_owned(),
            certificate: certificate.to_owned(),
        });
    }
    let resolver = SingleCertAndKey::from(CertifiedKey::new(chain, secret));
    Ok(builder.with_client_cert_resolver(Arc::new(resolver)))
}

fn read<T, E: Display>(path: &Path, parse: impl FnOnce(&[u8]) -> Result<T, E>) -> Result<T, TlsConfigError> {
    let content = std::fs::read(path).map_err(|error| invalid_file(path, &error))?;
    parse(&content).map_err(|error| invalid_file(path, &error))
}

fn invalid_file(path: &Path, reason: &dyn Display) -> TlsConfigError {
    TlsConfigError::InvalidFile {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

/// Returns the path of the system's CA bundle.
fn system_ca_bundle() -> Option<PathBuf> {
    let given = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let known = SYSTEM_CA_BUNDLES.iter().map(PathBuf::from);
    given.into_iter().chain(known).find(|path| path.exists())
}

/// Returns a message for a failed TLS handshake, with a suggested fix.
pub(super) fn describe_error(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "TLS is not enabled at the port: use the endpoint http://HOST:PORT".to_owned()
        }
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "the node's certificate was issued by a CA that is not trusted: pass the CA certificate with --cacert or ETCDCTL_CACERT"
                .to_owned()
        }
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => "the node's certificate is not valid for this name or address; issue a new one with `synod certs node --host`"
            .to_owned(),
        rustls::Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "the node's certificate has expired".to_owned()
        }
        rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the node requires a client certificate: pass --cert and --key, or set ETCDCTL_CERT and ETCDCTL_KEY".to_owned()
        }
        rustls::Error::AlertReceived(AlertDescription::HandshakeFailure) => {
            "the server rejected the TLS handshake (HandshakeFailure): it may require a client certificate (--cert, --key), or offer no cipher suite \
             with ECDHE and AES-GCM or ChaCha20"
                .to_owned()
        }
        rustls::Error::AlertReceived(alert) => {
            format!("the node rejected the connection ({alert:?}); see its log for the reason")
        }
        other => other.to_string(),
    }
}
