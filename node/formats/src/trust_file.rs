//! The parser for all files of certificates and certificate revocation lists (CRLs).
//!
//! A file is any sequence of PEM sections, DER values and comment lines, as `cat` produces from such files. It is read
//! whole or rejected, because a skipped item is a CA that is not trusted, or a revocation without effect. The PEM
//! reader of rustls cannot do that: it skips DER, and a section that does not begin in the first column.

use std::collections::BTreeMap;

use rustls::RootCertStore;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::asn1_rs::Any;
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::extensions::{ParsedExtension, X509Extension};
use x509_parser::oid_registry::{OID_SIG_ECDSA_WITH_SHA256, OID_SIG_ECDSA_WITH_SHA384};
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::x509::X509Name;

const BEGIN: &[u8] = b"-----BEGIN ";
const END: &[u8] = b"-----END ";
const DASHES: &[u8] = b"-----";
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The certificates and revocation lists of a file, in their order. Private keys and comments are left out.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TrustFile {
    /// The certificates.
    pub certificates: Vec<CertificateDer<'static>>,
    /// The revocation lists.
    pub lists: Vec<RevocationList>,
    /// The number of certificates with OpenSSL's trust settings, as in a system's bundle. Such settings can forbid a
    /// certificate's use, so these are not among `certificates`. etcd ignores them too.
    pub ignored: usize,
}

/// One certificate revocation list. Its signature has not been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevocationList {
    /// The name of its CA, in DER.
    pub issuer: Vec<u8>,
    /// The time of each revocation as a Unix timestamp, by the encoded serial number.
    pub revoked: BTreeMap<Vec<u8>, i64>,
    der: Vec<u8>,
}

/// Where and why a file cannot be read whole. The caller adds the file's name to the message.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} (byte {offset}): {kind}")]
pub struct TrustFileError {
    /// The line on which the item begins, counted from 1.
    pub line: usize,
    /// The number of bytes before the item.
    pub offset: usize,
    /// The cause.
    pub kind: ItemError,
}

/// Why an item of a file cannot be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ItemError {
    /// A PEM section is truncated.
    #[error("the PEM section is truncated: it has no matching END line")]
    MissingEnd,
    /// The rest of a PEM section lacks its beginning.
    #[error("this part of a PEM section has no BEGIN line, which must start a line")]
    MissingBegin,
    /// A PEM section has invalid content.
    #[error("the PEM section is damaged: it is not a valid certificate or revocation list")]
    Damaged,
    /// A PEM section has certificates in a format that is not supported.
    #[error("the PEM section {0} is not supported: convert it with `openssl pkcs7 -print_certs`")]
    Unsupported(String),
    /// The data is neither text nor a valid DER item.
    #[error("this is neither UTF-8 text nor a complete certificate or revocation list in DER")]
    Binary,
}

impl TrustFile {
    /// Parses the content of a file, which may have no items.
    pub fn parse(content: &[u8]) -> Result<TrustFile, TrustFileError> {
        TrustFile::read_items(content, |_| {})
    }

    /// Splits a PEM file after each section, so that a part has one section and the comments before it. Whatever
    /// follows the last readable section is the last part, which may be empty.
    #[must_use]
    pub fn split(text: &str) -> Vec<&str> {
        let (mut parts, mut start) = (Vec::new(), 0);
        let _ = TrustFile::read_items(text.as_bytes(), |end| {
            parts.push(&text[start..end]);
            start = end;
        });
        parts.push(&text[start..]);
        parts
    }

    /// Calls `on_section_end` with the offset after each PEM section.
    fn read_items(content: &[u8], mut on_section_end: impl FnMut(usize)) -> Result<TrustFile, TrustFileError> {
        let (mut file, mut rest) = (TrustFile::default(), skip_padding(content));
        let mut is_commented_out = false;
        while !rest.is_empty() {
            let after = if let Some(section) = rest.strip_prefix(BEGIN) {
                file.read_section(section)
                    .inspect(|after| on_section_end(content.len() - after.len()))
            } else if let Some(after) = file.read_der(rest) {
                Ok(after)
            } else {
                skip_comment(rest, &mut is_commented_out)
            };

            rest = skip_padding(after.map_err(|kind| {
                let offset = content.len() - rest.len();
                let line = content[..offset].split(|byte| *byte == b'\n').count();
                TrustFileError { line, offset, kind }
            })?);
        }
        Ok(file)
    }

    /// Reads the PEM section whose label starts `input`, and returns what follows it.
    fn read_section<'a>(&mut self, input: &'a [u8]) -> Result<&'a [u8], ItemError> {
        let label = &input[..find(input, DASHES).ok_or(ItemError::MissingEnd)?];
        let rest = &input[label.len() + DASHES.len()..];
        let (body, rest) = rest.split_at(find(rest, DASHES).ok_or(ItemError::MissingEnd)?);
        let end = [END, label, DASHES].concat();
        let rest = rest.strip_prefix(&end[..]).ok_or(ItemError::MissingEnd)?;

        match label {
            b"TRUSTED CERTIFICATE" if has_trust_settings(body) => self.ignored += 1,
            b"CERTIFICATE" | b"X509 CERTIFICATE" | b"TRUSTED CERTIFICATE" | b"X509 CRL" | b"CRL" => {
                self.read_body(body).ok_or(ItemError::Damaged)?;
            }
            b"PKCS7" | b"CMS" => return Err(ItemError::Unsupported(String::from_utf8_lossy(label).into_owned())),
            _ => {}
        }
        Ok(rest)
    }

    /// Reads the base64 text of a section, which must consist of one or more DER items.
    fn read_body(&mut self, body: &[u8]) -> Option<()> {
        let der = decode_base64(body)?;
        let mut rest = self.read_der(&der)?;
        while !rest.is_empty() {
            rest = self.read_der(rest)?;
        }
        Some(())
    }

    /// Reads the certificate or list that starts `input`, and returns what follows it.
    fn read_der<'a>(&mut self, input: &'a [u8]) -> Option<&'a [u8]> {
        let (rest, _) = Any::from_der(input).ok()?;
        let der = &input[..input.len() - rest.len()];
        if is_certificate(der) {
            self.certificates.push(der.to_vec().into());
        } else {
            self.lists.push(RevocationList::from_der(der)?);
        }
        Some(rest)
    }
}

impl RevocationList {
    fn from_der(der: &[u8]) -> Option<RevocationList> {
        let (_, list) = CertificateRevocationList::from_der(der).ok()?;
        let entries = list.iter_revoked_certificates();
        let revoked = entries.map(|one| (one.raw_serial().to_vec(), one.revocation_date.timestamp()));
        Some(RevocationList {
            issuer: list.issuer().as_raw().to_vec(),
            revoked: revoked.collect(),
            der: der.to_vec(),
        })
    }

    /// Returns whether this is the name of its CA. Different tools encode the same name with different string types.
    pub fn has_issuer(&self, name: &X509Name<'_>) -> bool {
        name.as_raw() == self.issuer
            || X509Name::from_der(&self.issuer).is_ok_and(|(_, issuer)| issuer.to_string() == name.to_string())
    }

    /// Returns whether this CA has signed the list. It is false for a signature algorithm that ring lacks.
    pub fn is_signed_by(&self, ca: &X509Certificate<'_>) -> bool {
        self.has_issuer(ca.subject())
            && CertificateRevocationList::from_der(&self.der)
                .is_ok_and(|(_, list)| list.verify_signature(ca.public_key()).is_ok())
    }

    /// Like [`Self::is_signed_by`]. But for an algorithm that ring lacks, such as ECDSA with SHA-512, the CA's name
    /// suffices, unless the list has the identifier of another key.
    pub fn may_be_signed_by(&self, ca: &X509Certificate<'_>) -> bool {
        let Ok((_, list)) = CertificateRevocationList::from_der(&self.der) else {
            return false;
        };
        // For these, the error only says that the CA has another type of key.
        let is_supported =
            [OID_SIG_ECDSA_WITH_SHA256, OID_SIG_ECDSA_WITH_SHA384].contains(&list.signature_algorithm.algorithm);
        let signer_id = find_key_id(list.extensions(), |extension| match extension {
            ParsedExtension::AuthorityKeyIdentifier(authority) => Some(authority.key_identifier.as_ref()?.0),
            _ => None,
        });
        let ca_id = find_key_id(ca.extensions(), |extension| match extension {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
            _ => None,
        });

        self.has_issuer(ca.subject())
            && match list.verify_signature(ca.public_key()) {
                Err(X509Error::SignatureUnsupportedAlgorithm) if !is_supported => {
                    signer_id.zip(ca_id).is_none_or(|(signer, ca)| signer == ca)
                }
                verified => verified.is_ok(),
            }
    }
}

fn find_key_id<'a>(
    extensions: &'a [X509Extension<'a>],
    select: fn(&'a ParsedExtension<'a>) -> Option<&'a [u8]>,
) -> Option<&'a [u8]> {
    extensions.iter().map(X509Extension::parsed_extension).find_map(select)
}

fn decode_base64(body: &[u8]) -> Option<Vec<u8>> {
    // rustls offers its base64 decoder only for whole sections.
    let mut section = b"-----BEGIN CERTIFICATE-----\n".to_vec();
    section.extend(body.iter().filter(|byte| !byte.is_ascii_whitespace()));
    section.extend(b"\n-----END CERTIFICATE-----\n");
    Some(CertificateDer::from_pem_slice(&section).ok()?.to_vec())
}

/// Returns whether the text of a `TRUSTED CERTIFICATE` section has a second DER value after the certificate.
fn has_trust_settings(body: &[u8]) -> bool {
    decode_base64(body).is_some_and(|der| {
        let settings = Any::from_der(&der).and_then(|(rest, _)| Any::from_der(rest));
        settings.is_ok_and(|(rest, _)| rest.is_empty())
    })
}

/// rustls accepts some CA certificates that x509-parser rejects, and the reverse.
fn is_certificate(der: &[u8]) -> bool {
    X509Certificate::from_der(der).is_ok() || RootCertStore::empty().add(der.into()).is_ok()
}

/// Skips white space, and what editors put at the start or the end of a file.
fn skip_padding(mut input: &[u8]) -> &[u8] {
    loop {
        input = match input.trim_ascii_start() {
            text if text.starts_with(BYTE_ORDER_MARK) => &text[BYTE_ORDER_MARK.len()..],
            // One NUL ends a C string, whereas several are data that a crash has lost.
            [0 | 0x1a, rest @ ..] if rest.first() != Some(&0) => rest,
            text => return text,
        };
    }
}

/// Skips a line, unless it is the remainder of an item. `is_commented_out` tracks whether it is inside a section whose
/// BEGIN line is a comment.
fn skip_comment<'a>(input: &'a [u8], is_commented_out: &mut bool) -> Result<&'a [u8], ItemError> {
    let length = input.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
    let (line, rest) = input.split_at(length.unwrap_or(input.len()));

    // These bytes are DER's most common tags. Comments may have other control characters, such as colour codes.
    let is_binary = |byte: &u8| *byte <= 0x06;
    if matches!(line, [0x30, 0x81..=0x84, ..]) || line.iter().any(is_binary) {
        return Err(ItemError::Binary);
    }
    if line.len() > DASHES.len() && BEGIN.starts_with(line) {
        return Err(ItemError::MissingEnd);
    }

    // In base64, DER starts with "MI", and a PEM file that is still encoded for a Kubernetes Secret with "LS0t".
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/=".contains(byte);
    let is_encoded = line.len() >= 64 && line.iter().all(is_base64);
    let starts_item = is_encoded && (line.starts_with(b"MI") || line.starts_with(b"LS0t"));
    if line.starts_with(END) || starts_item && !*is_commented_out {
        return Err(ItemError::MissingBegin);
    }

    *is_commented_out = (*is_commented_out || find(line, BEGIN).is_some()) && find(line, END).is_none();
    Ok(rest)
}

fn find(input: &[u8], pattern: &[u8]) -> Option<usize> {
    input.windows(pattern.len()).position(|window| window == pattern)
}

#[cfg(test)]
mod tests;
