//! The identity of a node in its certificate.
//!
//! The identity does not include the node's address, so a certificate stays valid when addresses change. The
//! certificate contains the identity in two forms. The node that accepts a connection reads the URI
//! `spiffe://<cluster>/region/<region>/node/<n>`, and the node that dials verifies the DNS name
//! `node-<n>.<cluster>.synod`.

use std::fmt;

use quorum::NodeId;
use x509_parser::{
    certificate::X509Certificate,
    error::X509Error,
    extensions::GeneralName,
    nom,
    prelude::{FromDer, ParsedExtension},
};

/// Why an identity cannot be built, or read from a certificate.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum IdentityError {
    /// A name is not a valid host name.
    #[error(
        "{what} {label:?} cannot be used in a certificate: it must be 1 to 63 letters, digits, -, _ or ., with no - or . at \
         either end"
    )]
    InvalidLabel {
        /// The kind of name, for example "region".
        what: String,
        /// The invalid name.
        label: String,
    },
    /// The SPIFFE URI has an unexpected form.
    #[error("{0:?} is not of the form spiffe://<cluster>/region/<region>/node/<number>")]
    MalformedUri(String),
    /// The peer presented no certificate.
    #[error("it has no certificate")]
    NoCertificate,
    /// The certificate is not valid X.509.
    #[error("the certificate cannot be parsed: {0}")]
    InvalidCertificate(nom::Err<X509Error>),
    /// The certificate has no SPIFFE URI.
    #[error("the certificate carries no spiffe URI")]
    NoUri,
    /// The certificate has several SPIFFE URIs.
    #[error("the certificate carries more than one spiffe URI")]
    MultipleUris,
}

/// A node's identity: cluster, number and region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's name.
    pub cluster: String,
    /// The node's number in the cluster.
    pub node: NodeId,
    /// The node's region, for example `us-east-1`.
    pub region: String,
}

impl Identity {
    /// Builds an identity. Fails if the cluster name or the region cannot be used in a certificate.
    pub fn new(cluster: &str, node: NodeId, region: &str) -> Result<Self, IdentityError> {
        check_label("cluster name", cluster)?;
        check_label("region", region)?;
        Ok(Self {
            cluster: cluster.to_owned(),
            node,
            region: region.to_owned(),
        })
    }

    /// Returns the SPIFFE URI that the certificate contains.
    pub fn uri(&self) -> String {
        format!("spiffe://{}/region/{}/node/{}", self.cluster, self.region, self.node.0)
    }

    /// Returns the DNS name that the certificate contains and the dialler verifies.
    pub fn server_name(&self) -> String {
        server_name(&self.cluster, self.node)
    }

    /// Parses a SPIFFE URI in the format of [`Identity::uri`].
    pub fn from_uri(uri: &str) -> Result<Self, IdentityError> {
        let malformed = || IdentityError::MalformedUri(uri.to_owned());
        let path = uri.strip_prefix("spiffe://").ok_or_else(malformed)?;
        let parts: Vec<&str> = path.split('/').collect();
        let [cluster, "region", region, "node", number] = parts[..] else {
            return Err(malformed());
        };
        let node = number.parse::<u64>().map_err(|_| malformed())?;
        if node.to_string() != number {
            return Err(malformed());
        }
        Self::new(cluster, NodeId(node), region)
    }

    /// Reads the identity from a DER certificate, which must have exactly one `spiffe` URI among its subject
    /// alternative names.
    pub fn from_certificate(der: &[u8]) -> Result<Self, IdentityError> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(IdentityError::InvalidCertificate)?;
        let mut found = None;
        for extension in certificate.extensions() {
            let ParsedExtension::SubjectAlternativeName(names) = extension.parsed_extension() else {
                continue;
            };
            for name in &names.general_names {
                let GeneralName::URI(uri) = name else { continue };
                if !uri.starts_with("spiffe://") {
                    continue;
                }
                if found.replace(Self::from_uri(uri)?).is_some() {
                    return Err(IdentityError::MultipleUris);
                }
            }
        }
        found.ok_or(IdentityError::NoUri)
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "node {} of cluster {} in region {}",
            self.node.0, self.cluster, self.region
        )
    }
}

/// Returns the TLS server name of `node` in `cluster`.
pub fn server_name(cluster: &str, node: NodeId) -> String {
    format!("node-{}.{cluster}.synod", node.0)
}

/// Checks that `label` can be used in a certificate. It must be a host name of 1 to 63 letters, digits, `-`, `_` and
/// `.`, in which no part between dots is empty or begins or ends with `-`. `what` names the label in the error.
pub fn check_label(what: &str, label: &str) -> Result<(), IdentityError> {
    let good_part = |part: &str| {
        !part.is_empty()
            && part
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
            && !part.starts_with('-')
            && !part.ends_with('-')
    };
    if label.len() <= 63 && label.split('.').all(good_part) {
        return Ok(());
    }
    Err(IdentityError::InvalidLabel {
        what: what.to_owned(),
        label: label.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_round_trips_through_its_uri() {
        let identity = Identity::new("orders", NodeId(7), "eu-west-1").expect("valid");
        assert_eq!(identity.uri(), "spiffe://orders/region/eu-west-1/node/7");
        assert_eq!(Identity::from_uri(&identity.uri()), Ok(identity));
    }

    #[test]
    fn other_uris_are_refused() {
        for uri in [
            "https://orders/region/eu/node/7",
            "spiffe://orders/region/eu/node/",
            "spiffe://orders/region/eu/node/07",
            "spiffe://orders/region/eu/node/+7",
            "spiffe://orders/region/eu/node/7/8",
            "spiffe://orders/region//node/7",
            "spiffe://or ders/region/eu/node/7",
            "spiffe://or..ders/region/eu/node/7",
            "spiffe://-x/region/eu/node/7",
        ] {
            assert!(Identity::from_uri(uri).is_err(), "{uri}");
        }
    }
}
