//! The TLS settings of the TCP ports: `[client_tls]` for the client port and `[http_tls]` for the admin port.
//!
//! The keys have the same names and meaning as in etcd: if a client CA is set, client certificates are required unless
//! `client_cert_auth` is false.

use std::path::PathBuf;

use super::CredentialDirectory;
use super::keys::{SettingsReader, boolean};
use super::value_error::ValueError;

/// The TLS settings of one port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortTlsSettings {
    /// The node's certificate followed by any intermediate certificates, in PEM.
    pub certificate: PathBuf,
    /// The certificate's private key, in PEM.
    pub key: PathBuf,
    /// How client certificates are verified; `None` if clients need no certificate.
    pub client_ca: Option<ClientCa>,
    /// A directory of per-keyspace CA certificates, such as `orders.pem`. Clients of `orders` need a certificate from
    /// that CA, and such a certificate is not valid for any other keyspace.
    pub keyspace_ca_dir: Option<CredentialDirectory>,
    /// The minimum TLS version.
    pub min_version: TlsVersion,
    /// The trust files of the node's other TCP port. Their revocation lists apply here too, if this port trusts the CA.
    pub other_port: OtherPortTrust,
}

/// The files with which a node's other TCP port verifies clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OtherPortTrust {
    /// Its [`PortTlsSettings::client_ca`].
    pub client_ca: Option<ClientCa>,
    /// Its [`PortTlsSettings::keyspace_ca_dir`].
    pub keyspace_ca_dir: Option<CredentialDirectory>,
}

/// A TLS version that a port supports.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.2.
    #[default]
    Tls12,
    /// TLS 1.3.
    Tls13,
}

impl TlsVersion {
    /// Parses the values of etcd's `--tls-min-version`.
    fn parse(text: &str) -> Result<TlsVersion, ValueError> {
        match text {
            "TLS1.2" => Ok(TlsVersion::Tls12),
            "TLS1.3" => Ok(TlsVersion::Tls13),
            _ => Err(ValueError::Neither("\"TLS1.2\"", "\"TLS1.3\"")),
        }
    }
}

/// The settings for verifying client certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCa {
    /// One or more CA certificates, in PEM or DER.
    pub file: PathBuf,
    /// Whether clients without a certificate are rejected.
    pub required: bool,
    /// Certificate revocation lists, in PEM or DER.
    pub crl_file: Option<PathBuf>,
}

/// The names of the TLS settings of one port, as written in the settings file.
struct TlsSettingNames {
    certificate: &'static str,
    key: &'static str,
    client_ca: &'static str,
    required: &'static str,
    revoked: &'static str,
    keyspaces: Option<&'static str>,
    min_version: &'static str,
}

const CLIENT_PORT_KEYS: TlsSettingNames = TlsSettingNames {
    certificate: "client_tls.cert_file",
    key: "client_tls.key_file",
    client_ca: "client_tls.trusted_ca_file",
    required: "client_tls.client_cert_auth",
    revoked: "client_tls.client_crl_file",
    keyspaces: Some("client_tls.keyspace_ca_dir"),
    min_version: "client_tls.min_version",
};

const ADMIN_PORT_KEYS: TlsSettingNames = TlsSettingNames {
    certificate: "http_tls.cert_file",
    key: "http_tls.key_file",
    client_ca: "http_tls.trusted_ca_file",
    required: "http_tls.client_cert_auth",
    revoked: "http_tls.client_crl_file",
    keyspaces: None,
    min_version: "http_tls.min_version",
};

/// The TLS settings of both ports; `None` means that a port has no TLS.
pub(super) struct TlsSettings {
    pub(super) clients: Option<PortTlsSettings>,
    pub(super) http: Option<PortTlsSettings>,
}

pub(super) fn read(keys: &mut SettingsReader) -> Option<TlsSettings> {
    let (clients, http) = (read_port(keys, &CLIENT_PORT_KEYS), read_port(keys, &ADMIN_PORT_KEYS));
    let (mut clients, mut http) = (clients?, http?);
    if let (Some(clients), Some(http)) = (&mut clients, &mut http) {
        let trust = |port: &PortTlsSettings| OtherPortTrust {
            client_ca: port.client_ca.clone(),
            keyspace_ca_dir: port.keyspace_ca_dir.clone(),
        };
        (clients.other_port, http.other_port) = (trust(http), trust(clients));
    }
    Some(TlsSettings { clients, http })
}

fn read_port(keys: &mut SettingsReader, names: &TlsSettingNames) -> Option<Option<PortTlsSettings>> {
    let certificate = keys.optional_file(names.certificate);
    let key = keys.optional_file(names.key);
    let client_ca = keys.optional_file(names.client_ca);
    let revoked = keys.optional_file(names.revoked);
    let keyspace_ca_dir = names.keyspaces.and_then(|key| keys.optional_directory(key));
    let min_version = keys.or(names.min_version, TlsVersion::default(), TlsVersion::parse);
    let required = keys.or(names.required, None, |text| boolean(text).map(Some))?;
    let min_version = min_version?;
    let is_unset = (&client_ca, &revoked, &keyspace_ca_dir, required) == (&None, &None, &None, None);
    let (certificate, key) = match (certificate, key) {
        (Some(certificate), Some(key)) => (certificate, key),
        (None, None) if is_unset && min_version == TlsVersion::default() => return Some(None),
        (certificate, _) => {
            let missing = if certificate.is_none() {
                names.certificate
            } else {
                names.key
            };
            keys.add_error(missing, "is missing: TLS needs both a certificate and its key");
            return None;
        }
    };
    let dependent_key = if revoked.is_some() {
        names.revoked
    } else {
        names.required
    };
    if client_ca.is_none() && (required == Some(true) || revoked.is_some()) {
        let reason = format!("is missing: {dependent_key} needs a CA certificate to verify clients against");
        keys.add_error(names.client_ca, &reason);
        return None;
    }
    Some(Some(PortTlsSettings {
        certificate,
        key,
        client_ca: client_ca.map(|file| ClientCa {
            file,
            required: required.unwrap_or(true),
            crl_file: revoked,
        }),
        keyspace_ca_dir,
        min_version,
        other_port: OtherPortTrust::default(),
    }))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::{Settings, SettingsLayers};

    const NODE: &str = "cluster = \"c\"\nnode = 1\ndata_dir = \"data\"\nsystem = \"majority\"\n\
        certificates = { ca_file = \"ca\", cert_file = \"c\", key_file = \"k\" }\n\
        member = [{ node = 1, name = \"a\", region = \"r\", address = \"127.0.0.1:7401\" }]\n";

    fn resolved(table: &str) -> Result<Option<PortTlsSettings>, String> {
        let text = format!("{NODE}[client_tls]\n{table}");
        let layers = SettingsLayers::new().with_text("n.toml", PathBuf::from("/etc"), text);
        let settings = Settings::resolve(&layers).map_err(|faults| faults.to_string())?;
        assert_eq!(settings.http_tls, None);
        Ok(settings.client_tls)
    }

    #[test]
    fn a_client_ca_requires_certificates_by_default() {
        assert_eq!(resolved(""), Ok(None));
        let both = "cert_file = \"c.pem\"\nkey_file = \"c.key\"\n";
        let files = resolved(both).expect("valid").expect("TLS");
        assert_eq!(
            (files.certificate, files.client_ca),
            (PathBuf::from("/etc/c.pem"), None)
        );
        for (more, required) in [
            ("", true),
            ("client_cert_auth = true", true),
            ("client_cert_auth = false", false),
        ] {
            let files = resolved(&format!("{both}trusted_ca_file = \"ca.pem\"\n{more}")).expect("valid");
            let authority = files.and_then(|files| files.client_ca).expect("one is named");
            assert_eq!(authority.required, required, "{more}");
        }
    }

    #[test]
    fn incomplete_tls_settings_are_errors() {
        for (table, fault) in [
            ("cert_file = \"c.pem\"", "client_tls.key_file"),
            ("key_file = \"c.key\"", "client_tls.cert_file"),
            ("trusted_ca_file = \"ca.pem\"", "client_tls.cert_file"),
            (
                "cert_file = \"c\"\nkey_file = \"k\"\nclient_cert_auth = true",
                "client_tls.trusted_ca_file",
            ),
            ("client_cert_auth = \"maybe\"", "client_tls.client_cert_auth"),
            ("min_version = \"TLS1.1\"", "client_tls.min_version"),
            ("min_version = \"TLS1.3\"", "client_tls.cert_file"),
            ("client_crl_file = \"crl\"", "client_tls.cert_file"),
            (
                "cert_file = \"c\"\nkey_file = \"k\"\nclient_crl_file = \"crl\"",
                "client_tls.trusted_ca_file",
            ),
        ] {
            let faults = resolved(table).expect_err(table);
            assert!(faults.contains(fault), "{table}: {faults}");
        }
    }
}
