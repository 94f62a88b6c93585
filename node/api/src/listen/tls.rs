//! TLS for clients over TCP: its files, the accepted clients, and the reasons for refusals.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::{fmt, io};

use base::clock::since_1970;
use base::renewed;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{Acceptor, NoServerSessionStorage};
use rustls::version::{TLS12, TLS13};
use rustls::{AlertDescription, CertificateError, PeerIncompatible, ServerConfig};
use rustls_pki_types::CertificateDer;
use settings::{Files, TlsVersion};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{error, info, warn};
use transport::pem::{self, provider};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::{FromDer, GeneralName};

use super::tenants::{Authorities, Tenants};
use super::{Why, clients, label};
use crate::{CertificateName, Names};

/// The protocols of a port, as ALPN names in the order of preference.
pub type Protocols = &'static [&'static str];

/// The content of all files of a port.
#[derive(Clone, PartialEq, Eq)]
struct Content {
    certificate: Vec<u8>,
    key: Vec<u8>,
    authority: Vec<u8>,
    revoked: Vec<u8>,
    keyspaces: Authorities,
}

impl Content {
    fn read(files: &Files, tenants: Option<&Tenants>, names: Option<&dyn Names>) -> Result<Content, String> {
        let read = |path: &Path| std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()));
        let read_if = |path: Option<&PathBuf>| path.map_or(Ok(Vec::new()), |path| read(path));
        let authority = files.authority.as_ref();
        Ok(Content {
            certificate: read(&files.certificate)?,
            key: read(&files.key)?,
            authority: read_if(authority.map(|authority| &authority.file))?,
            revoked: read_if(authority.and_then(|authority| authority.revoked.as_ref()))?,
            keyspaces: tenants.map_or(Ok(Authorities::default()), |tenants| tenants.read(names))?,
        })
    }
}

/// The TLS configurations for clients, by keyspace.
struct Accepted {
    usual: Arc<ServerConfig>,
    /// For keyspaces with an authority of their own; or the fault of that authority.
    keyspaces: BTreeMap<String, Result<Arc<ServerConfig>, String>>,
    /// The host names in the node's certificate.
    certified: Arc<[String]>,
    /// Its expiry, in seconds since 1970.
    ends: i64,
}

/// What a handshake says about the keyspace of a connection.
#[derive(Clone, Debug)]
pub struct Handshake {
    /// The host name that the client has asked for.
    pub called: Option<String>,
    /// The keyspace by whose own authority the client was accepted.
    pub tenant: Option<String>,
    /// The host names in the node's certificate, in lower case.
    pub certified: Arc<[String]>,
}

impl Handshake {
    /// Whether the node's certificate is good for a host name in lower case.
    #[must_use]
    pub fn certifies(&self, host: &str) -> bool {
        let parent = host.split_once('.').map(|(_, parent)| parent);
        let covers = |name: &String| name == host || parent.is_some() && name.strip_prefix("*.") == parent;
        self.certified.iter().any(covers)
    }
}

/// How a port knows the keyspace of a client.
#[derive(Clone, Debug)]
enum Meaning {
    /// By the label before this domain in the host name of the handshake.
    Domain(Option<String>),
    /// All clients of the port use this keyspace.
    Keyspace(String),
}

/// The TLS configuration of a port. Cheap to clone; all clones see renewed files.
#[derive(Clone)]
pub struct Tls {
    files: Files,
    protocols: Protocols,
    meaning: Meaning,
    tenants: Option<Arc<Tenants>>,
    accepted: Arc<Mutex<Arc<Accepted>>>,
    /// The files as they were loaded first.
    first: Arc<Content>,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls")
            .field("files", &self.files)
            .finish_non_exhaustive()
    }
}

impl Tls {
    /// Reads the files of a port, if it has TLS. `data_dir` remembers which keyspaces have had an authority.
    ///
    /// # Errors
    /// A file cannot be read or used; the text names it.
    pub fn load_if(files: Option<&Files>, protocols: Protocols, data_dir: &Path) -> Result<Option<Tls>, String> {
        let loaded = files
            .map(|files| Tls::load(files.clone(), protocols, data_dir))
            .transpose();
        loaded.map_err(|reason| format!("{reason}. Correct the file, or its path in the settings"))
    }

    fn load(files: Files, protocols: Protocols, data_dir: &Path) -> Result<Tls, String> {
        let tenants = files.keyspaces.as_ref().map(|folder| Tenants::open(folder, data_dir));
        let tenants = tenants.transpose()?.map(Arc::new);
        let first = Content::read(&files, tenants.as_deref(), None)?;
        let accepted = accepted(&files, protocols, &first)?;
        if accepted.ends < since_1970().as_secs().cast_signed() {
            // Its peers still need this node, so it starts.
            warn!(certificate = %files.certificate.display(), "the certificate for clients has expired: they will refuse it");
        }
        Ok(Tls {
            files,
            protocols,
            meaning: Meaning::Domain(None),
            tenants,
            accepted: Arc::new(Mutex::new(Arc::new(accepted))),
            first: Arc::new(first),
        })
    }

    /// This TLS for a port at which clients name keyspaces as hosts of this domain.
    #[must_use]
    pub fn with_domain(self, domain: Option<&str>) -> Tls {
        let meaning = Meaning::Domain(domain.map(str::to_owned));
        Tls { meaning, ..self }
    }

    /// This TLS for a port at which all clients mean this keyspace.
    #[must_use]
    pub fn of_keyspace(&self, name: &str) -> Tls {
        let meaning = Meaning::Keyspace(name.to_owned());
        Tls {
            meaning,
            ..self.clone()
        }
    }

    /// Uses renewed files for every new connection, until `stop` is true. Files that do not fit together are ignored.
    ///
    /// `told` gets the expiry of a new certificate, in seconds since 1970, and whether all files are as they should be.
    pub async fn follow(
        self,
        port: &'static str,
        names: Arc<dyn Names>,
        told: impl Fn(Option<i64>, bool) + Send + Sync,
        stop: watch::Receiver<bool>,
    ) {
        let take = |accepted: Arc<Accepted>, content: &Content| {
            let remarks = &content.keyspaces.remarks;
            let (ends, is_sound) = (
                accepted.ends,
                remarks.is_empty() && accepted.keyspaces.values().all(Result::is_ok),
            );
            *self.accepted.lock().unwrap_or_else(PoisonError::into_inner) = accepted;
            told(Some(ends), is_sound);
            for remark in remarks {
                warn!("client_tls.keyspace_ca_dir: {remark}");
            }
        };
        take(self.accepted(), &self.first);
        let renew = |content: Result<Content, String>| match content
            .and_then(|content| Ok((accepted(&self.files, self.protocols, &content)?, content)))
        {
            Ok((accepted, content)) => {
                take(Arc::new(accepted), &content);
                info!(
                    port,
                    "the certificate was renewed, or its authorities have changed: new connections use the new files"
                );
            }
            Err(reason) => {
                told(None, false);
                warn!(port, %reason, "the certificate's files have changed and cannot be used: the old certificate stays in use");
            }
        };
        renewed::follow(
            Ok(Content::clone(&self.first)),
            || self.read(names.clone()),
            renew,
            stop,
        )
        .await;
    }

    async fn read(&self, names: Arc<dyn Names>) -> Result<Content, String> {
        let (files, tenants) = (self.files.clone(), self.tenants.clone());
        let read = tokio::task::spawn_blocking(move || Content::read(&files, tenants.as_deref(), Some(&*names))).await;
        read.map_err(|panic| panic.to_string())?
    }

    fn accepted(&self) -> Arc<Accepted> {
        // The value is replaced as a whole, so it stays valid after a panic.
        self.accepted.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Does the TLS handshake with a client.
    pub(super) async fn accept(&self, stream: TcpStream) -> io::Result<(TlsStream<TcpStream>, Handshake)> {
        let greeted = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let called = greeted.client_hello().server_name().map(str::to_owned);
        let keyspace = match &self.meaning {
            Meaning::Keyspace(name) => Some(name.clone()),
            Meaning::Domain(domain) => called
                .as_ref()
                .zip(domain.as_ref())
                .and_then(|(host, domain)| label(host, domain)),
        };
        let accepted = self.accepted();
        let tenant = keyspace.filter(|name| accepted.keyspaces.contains_key(name));
        let config = tenant
            .as_ref()
            .map_or(Ok(&accepted.usual), |name| accepted.keyspaces[name].as_ref());
        let config = config.map_err(|reason| io::Error::other(reason.clone()))?;
        let handshake = Handshake {
            called,
            tenant,
            certified: accepted.certified.clone(),
        };
        Ok((greeted.into_stream(config.clone()).await?, handshake))
    }
}

/// The TLS configurations with these files.
fn accepted(files: &Files, protocols: Protocols, content: &Content) -> Result<Accepted, String> {
    let of = |path: &Path| {
        let path = path.display().to_string();
        move |reason: String| format!("{path}: {reason}")
    };
    let chain = pem::certificates("certificate", &content.certificate).map_err(of(&files.certificate))?;
    let ends = pem::end(&chain[0]).map_err(of(&files.certificate))?;
    let configure = |verifier| configuration(files, protocols, chain.clone(), &content.key, verifier);
    let authority = files.authority.as_ref();
    let revoked = match authority.and_then(|authority| authority.revoked.as_ref()) {
        Some(file) => clients::revoked(&content.revoked).map_err(of(file))?,
        None => clients::Revoked::new(),
    };
    let judge = |authorities: &[u8], required| {
        let authorities = pem::certificates("CA certificate", authorities)?;
        clients::verifier(authorities, required, revoked.clone())
    };
    let usual = match authority {
        Some(authority) => {
            let verifier = judge(&content.authority, authority.required);
            configure(Some(verifier.map_err(of(&authority.file))?))?
        }
        None => configure(None)?,
    };
    let keyspaces = content.keyspaces.authorities.iter().map(|(name, authorities)| {
        let verifier = authorities.clone().and_then(|authorities| judge(&authorities, true));
        let config = verifier.and_then(|verifier| configure(Some(verifier)));
        let config = config.inspect_err(|reason| {
            error!(keyspace = %name, %reason, "the authority of a keyspace cannot be used: its clients are turned away");
        });
        (name.clone(), config)
    });
    Ok(Accepted {
        usual,
        keyspaces: keyspaces.collect(),
        certified: host_names(&chain[0]).unwrap_or_default().into(),
        ends,
    })
}

/// The host names in a certificate, in lower case.
fn host_names(certificate: &CertificateDer<'_>) -> Option<Vec<String>> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let names = &certificate.subject_alternative_name().ok()??.value.general_names;
    let hosts = names.iter().filter_map(|name| match name {
        GeneralName::DNSName(host) => Some(host.to_ascii_lowercase()),
        _ => None,
    });
    Some(hosts.collect())
}

fn configuration(
    files: &Files,
    protocols: Protocols,
    chain: Vec<CertificateDer<'static>>,
    key: &[u8],
    verifier: Option<Arc<dyn ClientCertVerifier>>,
) -> Result<Arc<ServerConfig>, String> {
    let key = pem::private_key(key).map_err(|reason| format!("{}: {reason}", files.key.display()))?;
    let together = |error: rustls::Error| match error {
        rustls::Error::InconsistentKeys(_) => {
            format!(
                "{} is not the key of {}",
                files.key.display(),
                files.certificate.display()
            )
        }
        other => format!("{} cannot be used: {other}", files.certificate.display()),
    };
    let versions: &[_] = match files.min_version {
        TlsVersion::Tls12 => &[&TLS13, &TLS12],
        TlsVersion::Tls13 => &[&TLS13],
    };
    let builder = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)
        .map_err(together)?;
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_single_cert(chain, key).map_err(together)?;
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
    // There is no session resumption, so renewed, revoked and expired certificates take effect with the next connection.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// The user in a client's certificate, if it has one: its common name, as in etcd.
pub(super) fn name(stream: &TlsStream<TcpStream>) -> Option<CertificateName> {
    let shown = stream.get_ref().1.peer_certificates()?.first()?;
    let (_, certificate) = X509Certificate::from_der(shown).ok()?;
    let name = certificate.subject().iter_common_name().next()?.as_str().ok()?;
    (!name.is_empty()).then(|| CertificateName(name.to_owned()))
}

/// The reason for a failed handshake, for the log.
pub(super) fn explain(error: &io::Error) -> (Why, String) {
    let known = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    let Some(known) = known else {
        return (Why::Handshake, format!("the handshake did not end: {error}"));
    };
    let of_client = |reason: &str| (Why::Certificate, reason.to_owned());
    match known {
        rustls::Error::NoCertificatesPresented => of_client("it shows no certificate, and this port requires one"),
        rustls::Error::InvalidCertificate(reason) => match reason {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                of_client("its certificate has expired")
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                of_client("its certificate is not valid yet: is a clock wrong?")
            }
            CertificateError::Revoked => {
                of_client("its certificate was revoked, or that of its authority (client_crl_file)")
            }
            CertificateError::UnknownIssuer => {
                of_client("its certificate is of an authority that this port does not know (trusted_ca_file)")
            }
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                of_client("its certificate is not meant for clients (extended key usage)")
            }
            other => (Why::Certificate, format!("its certificate cannot be accepted: {other}")),
        },
        rustls::Error::AlertReceived(alert) => {
            let reason = match alert {
                AlertDescription::UnknownCA => "it does not know the authority of this node's certificate",
                AlertDescription::CertificateExpired => "it finds this node's certificate expired",
                AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
                    "it does not accept this node's certificate: does the certificate have the name or address that the client dials?"
                }
                _ => return (Why::Handshake, format!("the client gave up: {known}")),
            };
            (Why::Distrusted, reason.to_owned())
        }
        rustls::Error::PeerIncompatible(
            PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled,
        ) => (
            Why::Handshake,
            "it offers no version of TLS that this port accepts (min_version)".to_owned(),
        ),
        other => (Why::Handshake, format!("no handshake: {other}")),
    }
}
