//! Issues certificates with exact validity periods, and revocation lists.

use std::fs;
use std::path::Path;

use layout::certs::CertificateFiles;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, IsCa, Issuer, KeyIdMethod, KeyPair,
    RevokedCertParams, SanType,
};
use time::{Duration, OffsetDateTime};
use transport::Identity;

fn issuer(directory: &Path) -> Issuer<'static, KeyPair> {
    let files = CertificateFiles::for_ca(directory);
    let [certificate, key] = [files.certificate, files.key].map(|file| fs::read_to_string(file).expect("a CA"));
    Issuer::from_ca_cert_pem(&certificate, KeyPair::from_pem(&key).expect("a key")).expect("a CA")
}

/// Replaces a node's certificate in the CA's `directory` with one that expires in `seconds`. It is newer than those of
/// `synod certs`, and its serial number is the node's number.
pub(crate) fn issue_for_seconds(directory: &Path, identity: &Identity, seconds: i64) -> CertificateFiles {
    let mut params = CertificateParams::new([identity.server_name(), "127.0.0.1".to_owned()]).expect("names");
    params
        .subject_alt_names
        .push(SanType::URI(identity.uri().try_into().expect("ASCII")));
    let now = OffsetDateTime::now_utc();
    (params.not_before, params.not_after) = (now - Duration::MINUTE, now + Duration::seconds(seconds));
    params.serial_number = Some(identity.node.0.into());
    let key = KeyPair::generate().expect("a key");
    let certificate = params.signed_by(&key, &issuer(directory)).expect("signed");
    let files = CertificateFiles {
        certificate: directory.join(format!("node-{}.pem", identity.node)),
        key: directory.join(format!("node-{}.key", identity.node)),
    };
    fs::write(&files.certificate, certificate.pem()).expect("written");
    fs::write(&files.key, key.serialize_pem()).expect("written");
    files
}

/// Returns a revocation list in DER format, which revokes one serial number.
pub(crate) fn make_crl(directory: &Path, serial: u64) -> Vec<u8> {
    let now = OffsetDateTime::now_utc();
    let params = CertificateRevocationListParams {
        this_update: now,
        next_update: now + Duration::DAY,
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: now,
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let list = params.signed_by(&issuer(directory)).expect("signed");
    list.der().to_vec()
}

/// Creates a CA in `directory` that the CA in `parent` has issued, and that expires in `seconds`.
pub(crate) fn issue_intermediate(parent: &Path, directory: &Path, seconds: i64) -> CertificateFiles {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = OffsetDateTime::now_utc() + Duration::seconds(seconds);
    let (key, files) = (KeyPair::generate().expect("a key"), CertificateFiles::for_ca(directory));
    let certificate = params.signed_by(&key, &issuer(parent)).expect("signed");
    fs::write(&files.certificate, certificate.pem()).expect("written");
    fs::write(&files.key, key.serialize_pem()).expect("written");
    files
}

/// Writes a client's certificate that has been valid for years, and expires in `days`, into the CA's `directory`.
pub(crate) fn issue_old_client(directory: &Path, name: &str, days: i64) {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    params.is_ca = IsCa::ExplicitNoCa;
    params.not_after = OffsetDateTime::now_utc() + Duration::days(days);
    let (key, files) = (
        KeyPair::generate().expect("a key"),
        CertificateFiles::for_client(directory, name),
    );
    let certificate = params.signed_by(&key, &issuer(directory)).expect("signed");
    fs::write(&files.certificate, certificate.pem()).expect("written");
    fs::write(&files.key, key.serialize_pem()).expect("written");
}
