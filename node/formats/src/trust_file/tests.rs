use rcgen::{
    CertificateParams, CertificateRevocationListParams, Issuer, KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
};

use super::*;

/// A certificate or a list, in PEM and in DER.
type Item = (String, Vec<u8>);

fn certificate() -> Item {
    let generated = rcgen::generate_simple_self_signed(["ca".to_owned()]).expect("a certificate");
    (generated.cert.pem(), generated.cert.der().to_vec())
}

fn list(serial: u64) -> Item {
    let params = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2021, 1, 1),
        crl_number: serial.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let issuer = Issuer::new(CertificateParams::default(), KeyPair::generate().expect("a key"));
    let list = params.signed_by(&issuer).expect("signed");
    (list.pem().expect("PEM"), list.der().to_vec())
}

/// Returns the ways in which tools and editors save an item.
fn forms((pem, der): &Item) -> Vec<Vec<u8>> {
    let key = KeyPair::generate().expect("a key").serialize_pem();
    let texts = [
        pem.clone(),
        pem.trim_end().to_owned(),
        pem.replace('\n', "\r\n"),
        pem.replace('\n', "\r"),
        pem.replace('\n', " \n  "),
        format!("\u{feff}{pem}"),
        format!("{pem}\0"),
        format!("\x1b[1mcomment\x1b[0m\n{pem}"),
        format!("Bag Attributes\n    localKeyID: 01 02\n0 s:CN = Zürich\n---\n{pem}# the end\n"),
        format!("{key}{pem}{}", key.trim_end()),
    ];
    let binary = [der.clone(), [der, &b"\n"[..]].concat()];
    texts.into_iter().map(String::into_bytes).chain(binary).collect()
}

/// Returns the DER of the certificates, and then that of the lists.
fn read(content: &[u8]) -> Result<Vec<Vec<u8>>, TrustFileError> {
    let file = TrustFile::parse(content)?;
    let certificates = file.certificates.iter().map(|one| one.to_vec());
    Ok(certificates.chain(file.lists.into_iter().map(|one| one.der)).collect())
}

#[test]
fn joined_files_are_read_whole_in_every_form() {
    for (first, second) in [
        (certificate(), certificate()),
        (list(1), list(2)),
        (certificate(), list(1)),
    ] {
        let tails = forms(&second);
        for head in forms(&first) {
            for tail in &tails {
                let joined = [&head[..], tail].concat();
                let expected = vec![first.1.clone(), second.1.clone()];
                assert_eq!(read(&joined), Ok(expected), "{}", joined.escape_ascii());
            }
        }
    }
}

#[test]
fn a_truncated_item_is_rejected_wherever_it_is() {
    for (pem, der) in [certificate(), list(1)] {
        let whole = [pem.trim_end().as_bytes(), &der[..]];
        // Shorter beginnings are indistinguishable from comments.
        for (item, shortest) in [(whole[0], DASHES.len() + 1), (whole[1], 2)] {
            for length in shortest..item.len() {
                for other in whole {
                    let error = read(&[other, &item[..length]].concat()).expect_err("the tail is truncated");
                    assert_eq!(error.offset, other.len());
                    read(&[&item[..length], other].concat()).expect_err("the head is truncated");
                }
            }
        }
    }
}

#[test]
fn an_unreadable_item_is_reported_with_its_line() {
    let (pem, _) = certificate();
    let lines = Vec::from_iter(pem.lines());
    let utf16 = pem.chars().flat_map(|letter| [letter, '\0']).collect();
    for (tail, kind) in [
        (lines[1..].join("\n"), ItemError::MissingBegin),
        (lines[1..lines.len() - 1].concat(), ItemError::MissingBegin),
        (pem.replace(lines[2], ""), ItemError::Damaged),
        (pem.replace(lines[2], "not base64!"), ItemError::Damaged),
        (pem.replace("END CERTIFICATE", "END X509 CRL"), ItemError::MissingEnd),
        (
            pem.replace("CERTIFICATE", "PKCS7"),
            ItemError::Unsupported("PKCS7".to_owned()),
        ),
        ("\0".repeat(512), ItemError::Binary),
        (utf16, ItemError::Binary),
    ] {
        let error = read((pem.clone() + &tail).as_bytes()).expect_err(&tail);
        assert_eq!((error.line, error.kind), (lines.len() + 1, kind), "{tail}");
    }
}

#[test]
fn the_other_sections_of_an_ordinary_bundle_are_accepted() {
    let (pem, der) = certificate();
    let section = |label: &str, body: &str| format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
    // The settings are appended in base64, so the certificate must end without padding.
    let mut certificates = std::iter::repeat_with(certificate);
    let (restricted, _) = certificates.find(|(_, der)| der.len() % 3 == 0).expect("endless");
    let body = String::from_iter(restricted.lines().filter(|line| !line.starts_with('-')));
    let rejects_clients = "MAygCgYIKwYBBQUHAwI=";

    let bundle = [
        section("DH PARAMETERS", "MAYCARcCAQI="),
        section("EC PARAMETERS", "BggqhkjOPQMBBw=="),
        section(
            "EC PRIVATE KEY",
            "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nMIHj",
        ),
        section("TRUSTED CERTIFICATE", &(body + rejects_clients)),
        pem.replace("CERTIFICATE", "TRUSTED CERTIFICATE"),
    ];
    let file = TrustFile::parse(bundle.concat().as_bytes()).expect("a bundle");
    assert_eq!((file.certificates, file.ignored), (vec![der.into()], 1));
}

#[test]
fn a_certificate_that_is_commented_out_is_not_trusted() {
    let ((disabled, _), (pem, der)) = (certificate(), certificate());
    let every_line = String::from_iter(disabled.lines().flat_map(|line| ["# ", line, "\n"]));
    let markers = disabled.replace("-----BEGIN", "#-----BEGIN");
    for comment in [every_line, markers.replace("-----END", "#-----END")] {
        assert_eq!(read((comment + &pem).as_bytes()), Ok(vec![der.clone()]));
    }
    let error = read((markers + &pem).as_bytes()).expect_err("the intent is unclear");
    assert_eq!(error.kind, ItemError::MissingBegin);
}
