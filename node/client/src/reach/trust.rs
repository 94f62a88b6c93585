//! The authorities that a command trusts, and its own certificate.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use clap::Args;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, InvalidMessage, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use transport::pem::{self, provider};

use super::Endpoint;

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
        Trust {
            cacert: self.cacert.or_else(|| file("ETCDCTL_CACERT")),
            cert: self.cert.or_else(|| file("ETCDCTL_CERT")),
            key: self.key.or_else(|| file("ETCDCTL_KEY")),
        }
    }

    fn is_given(&self) -> bool {
        self.cacert.is_some() || self.cert.is_some()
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
        let authorities = match &self.cacert {
            Some(path) => read(path, |pem| pem::certificates("CA certificate", pem))?,
            None => system()?,
        };
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(pem::roots(&authorities)?);
        let mut config = match (&self.cert, &self.key) {
            (None, None) => builder.with_no_client_auth(),
            (Some(cert), Some(key)) => {
                let chain = read(cert, |pem| pem::certificates("certificate", pem))?;
                let secret = read(key, pem::private_key)?;
                builder
                    .with_client_auth_cert(chain, secret)
                    .map_err(|error| format!("{} and {}: {error}", cert.display(), key.display()))?
            }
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
    let anybody = Arc::new(Anybody(provider().signature_verification_algorithms));
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(anybody);
    let config = match shown {
        None => builder.with_no_client_auth(),
        Some(ClientCertificate { certificate, key }) => builder
            .with_client_auth_cert(
                read(certificate, |pem| pem::certificates("certificate", pem))?,
                read(key, pem::private_key)?,
            )
            .map_err(|error| format!("{} and {}: {error}", certificate.display(), key.display()))?,
    };
    Ok(Arc::new(config))
}

/// Accepts every certificate if the node has its key.
#[derive(Debug)]
struct Anybody(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for Anybody {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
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
    read(&file, |pem| pem::certificates("CA certificate", pem))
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
        rustls::Error::AlertReceived(alert) => {
            format!("the node refused the connection ({alert:?}); its log says why")
        }
        other => other.to_string(),
    }
}
