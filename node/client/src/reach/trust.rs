//! The authorities that a command trusts, and its own certificate.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use clap::Args;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{AlertDescription, CertificateError, ClientConfig, InvalidMessage};
use transport::pem::{self, provider};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::verifier::ServerVerifier;
use super::{Endpoint, p521};

/// The values of command line and environment; the same for all connections of one run.
static GIVEN: OnceLock<Trust> = OnceLock::new();

/// Where systems keep their trusted authorities.
const SYSTEM: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/cert.pem",
];

/// TLS of commands that connect to nodes. Flags and variables are etcdctl's, so that one environment serves both.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "TLS")]
pub struct Trust {
    /// The authorities whose certificates are accepted from nodes, PEM; the system's without it [env: ETCDCTL_CACERT]
    #[arg(long, value_name = "FILE")]
    pub cacert: Option<PathBuf>,
    /// The certificate to show to nodes, PEM [env: ETCDCTL_CERT]
    #[arg(long, value_name = "FILE")]
    pub cert: Option<PathBuf>,
    /// Its private key, PEM [env: ETCDCTL_KEY]
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// Accepts any certificate from the server, so that whoever controls the network can read and change all traffic
    /// [env: ETCDCTL_INSECURE_SKIP_TLS_VERIFY]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub insecure_skip_tls_verify: Option<bool>,
    /// With false, endpoints without a scheme use TLS even without --cacert and --cert [env: ETCDCTL_INSECURE_TRANSPORT]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub insecure_transport: Option<bool>,
}

impl Trust {
    /// Sets these values for this process. Call it before the first connection.
    pub fn rule(&self) {
        let _ = GIVEN.set(self.clone().or_environment());
    }

    /// Sets these values for this process, and ignores the environment, whose variables are for another server.
    pub fn rule_alone(&self) {
        let _ = GIVEN.set(self.clone());
    }

    /// Takes missing values from the environment; an empty variable counts as missing.
    #[must_use]
    pub fn or_environment(self) -> Trust {
        let file = |variable| {
            let path = std::env::var_os(variable).filter(|path| !path.is_empty());
            path.map(PathBuf::from)
        };
        // The spellings of Go's `strconv.ParseBool`.
        let flag = |variable| match std::env::var(variable).ok()?.to_ascii_lowercase().as_str() {
            "1" | "t" | "true" => Some(true),
            "0" | "f" | "false" => Some(false),
            _ => None,
        };
        Trust {
            insecure_skip_tls_verify: (self.insecure_skip_tls_verify)
                .or_else(|| flag("ETCDCTL_INSECURE_SKIP_TLS_VERIFY")),
            insecure_transport: self.insecure_transport.or_else(|| flag("ETCDCTL_INSECURE_TRANSPORT")),
            cacert: self.cacert.or_else(|| file("ETCDCTL_CACERT")),
            cert: self.cert.or_else(|| file("ETCDCTL_CERT")),
            key: self.key.or_else(|| file("ETCDCTL_KEY")),
        }
    }

    fn is_given(&self) -> bool {
        self.cacert.is_some() || self.cert.is_some() || self.insecure_transport == Some(false)
    }

    /// The TLS configuration for a server; `None`: without TLS.
    pub(super) fn towards(
        &self,
        endpoint: &Endpoint,
        protocols: &[&[u8]],
    ) -> Result<Option<Arc<ClientConfig>>, String> {
        let is_encrypted = endpoint.encrypted.unwrap_or(self.is_given());
        is_encrypted
            .then(|| self.configuration(protocols).map(Arc::new))
            .transpose()
    }

    fn configuration(&self, protocols: &[&[u8]]) -> Result<ClientConfig, String> {
        let verifier = if self.insecure_skip_tls_verify == Some(true) {
            ServerVerifier::Insecure
        } else {
            let listed = match &self.cacert {
                Some(path) => read(path, |pem| Ok(pem::certificates("CA certificate", pem)?))?,
                None => system()?,
            };
            let roots = pem::roots(&listed)?;
            ServerVerifier::Trusting { listed, roots }
        };
        let mut config = match (&self.cert, &self.key) {
            (None, None) => client_config(verifier, None)?,
            (Some(cert), Some(key)) => client_config(verifier, Some((cert, key)))?,
            _ => return Err("--cert and --key (ETCDCTL_CERT and ETCDCTL_KEY) go together".to_owned()),
        };
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        Ok(config)
    }
}

/// The values of this process.
pub(super) fn given() -> &'static Trust {
    GIVEN.get_or_init(|| Trust::default().or_environment())
}

/// A certificate to show, and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// PEM: the certificate.
    pub certificate: PathBuf,
    /// PEM: its private key.
    pub key: PathBuf,
}

/// The TLS configuration for a node on this machine, without any options.
pub(super) fn of_this_machine(shown: Option<&ClientCertificate>) -> Result<Arc<ClientConfig>, String> {
    let files = shown.map(|shown| (shown.certificate.as_path(), shown.key.as_path()));
    client_config(ServerVerifier::Insecure, files).map(Arc::new)
}

/// `shown` has the files of a client certificate and of its key.
fn client_config(verifier: ServerVerifier, shown: Option<(&Path, &Path)>) -> Result<ClientConfig, String> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some((certificate, key)) = shown else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = read(certificate, |pem| Ok(pem::certificates("certificate", pem)?))?;
    let secret = read(key, |pem| {
        let secret = pem::private_key(pem)?;
        let loaded = provider().key_provider.load_private_key(secret.clone_key());
        loaded.or_else(|error| p521::signing_key(&secret).ok_or_else(|| error.to_string()))
    })?;
    // rustls would compare the keys, but it cannot parse certificates of X.509 version 1, which `openssl x509 -req` makes.
    let (_, leaf) = X509Certificate::from_der(&chain[0])
        .map_err(|error| format!("{}: the certificate does not parse: {error}", certificate.display()))?;
    if secret.public_key().is_some_and(|own| own[..] != *leaf.public_key().raw) {
        return Err(format!("{} is not the key of {}", key.display(), certificate.display()));
    }
    let resolver = SingleCertAndKey::from(CertifiedKey::new(chain, secret));
    Ok(builder.with_client_cert_resolver(Arc::new(resolver)))
}

fn read<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Result<T, String>) -> Result<T, String> {
    let content = std::fs::read(path).map_err(|error| error.to_string());
    content
        .and_then(|pem| parse(&pem))
        .map_err(|reason| format!("{}: {reason}", path.display()))
}

fn system() -> Result<Vec<rustls_pki_types::CertificateDer<'static>>, String> {
    let given = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let known = SYSTEM.iter().map(PathBuf::from);
    let file = given.into_iter().chain(known).find(|path| path.exists());
    let file = file.ok_or("name the authority of the node's certificate: --cacert FILE, or ETCDCTL_CACERT")?;
    read(&file, |pem| Ok(pem::certificates("CA certificate", pem)?))
}

/// Why there is no TLS.
pub(super) fn explain(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "TLS is not enabled at the port: name the endpoint http://HOST:PORT".to_owned()
        }
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "the node's certificate is of an authority that is not trusted: name it with --cacert or ETCDCTL_CACERT"
                .to_owned()
        }
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => "the node's certificate is not for this name or address; `synod certs node --host` makes one that is"
            .to_owned(),
        rustls::Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "the node's certificate has expired".to_owned()
        }
        rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the node wants a client's certificate: --cert and --key, or ETCDCTL_CERT and ETCDCTL_KEY".to_owned()
        }
        rustls::Error::AlertReceived(AlertDescription::HandshakeFailure) => {
            "the server refused the TLS handshake (HandshakeFailure): it may want a client certificate (--cert, --key), or offer no cipher suite \
             with ECDHE and AES-GCM or ChaCha20"
                .to_owned()
        }
        rustls::Error::AlertReceived(alert) => {
            format!("the node refused the connection ({alert:?}); its log says why")
        }
        other => other.to_string(),
    }
}
