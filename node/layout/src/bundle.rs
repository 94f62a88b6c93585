//! Reads and edits PEM files with several certificates. An edit keeps the text of the other certificates.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use formats::text;
use formats::trust_file::TrustFile;

use crate::certs::{CertsError, file_error};
use crate::inspect::CertificateSummary;

/// Splits a bundle into the certificates that `selects` accepts, and the rest.
pub(crate) fn split(bundle: &str, selects: impl Fn(&CertificateSummary) -> bool) -> (String, String) {
    sections(bundle).partition(|section| parse(section).iter().any(&selects))
}

/// Returns the sections of a bundle, each with the text before it.
pub(crate) fn sections(bundle: &str) -> impl Iterator<Item = String> {
    let sections = TrustFile::split(bundle).into_iter().map(str::trim);
    sections
        .filter(|section| !section.is_empty())
        .map(|section| format!("{section}\n"))
}

/// Returns the bundle without the certificates that have the key of one of `removed`.
pub(crate) fn without(bundle: &str, removed: &[CertificateSummary]) -> String {
    split(bundle, |one| one.has_key_of(removed)).1
}

pub(crate) fn parse(bundle: &str) -> Vec<CertificateSummary> {
    CertificateSummary::from_pem(bundle.as_bytes())
}

pub(crate) fn read(path: &Path) -> Result<String, CertsError> {
    text::read(path).map_err(file_error("read", path))
}

/// Reads a bundle, and fails unless [`parse`] can read all of it.
pub(crate) fn read_certificates(path: &Path) -> Result<String, CertsError> {
    let invalid = |reason| CertsError::Content {
        path: path.to_owned(),
        reason,
    };
    let content = fs::read(path).map_err(file_error("read", path))?;
    TrustFile::parse(&content).map_err(|error| invalid(error.to_string()))?;
    text::decode(&content).map_err(|error| {
        invalid(format!(
            "line {} is not UTF-8, and this command needs PEM: convert DER with `openssl x509 -inform DER`",
            error.line
        ))
    })
}

/// Like [`read_certificates`], but a file that does not exist is empty.
pub(crate) fn read_or_empty(path: &Path) -> Result<String, CertsError> {
    match read_certificates(path) {
        Err(CertsError::File { cause, .. }) if cause.kind() == ErrorKind::NotFound => Ok(String::new()),
        other => other,
    }
}

/// Returns `None` if the file does not exist.
pub(crate) fn read_optional(path: &Path) -> Result<Option<String>, CertsError> {
    match text::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some).map_err(file_error("read", path)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_a_certificate_keeps_the_sections_before_it() {
        let [kept, removed] = [(); 2].map(|()| {
            let generated = rcgen::generate_simple_self_signed(["ca".to_owned()]);
            generated.expect("a certificate").cert.pem()
        });
        let others = kept.replace("CERTIFICATE", "TRUSTED CERTIFICATE");
        let bundle = others.trim_end().to_owned() + &removed + &kept;
        assert_eq!(without(&bundle, &parse(&removed)), others + &kept);
    }
}
