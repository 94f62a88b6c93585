use formats::trust_file::RevocationList;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, DnValue, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber, date_time_ymd,
};
use rustls::sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey};
use rustls::{
    ClientConfig, ClientConnection, ProtocolVersion, RootCertStore, ServerConfig, ServerConnection, SignatureAlgorithm,
};
use rustls_pki_types::{PrivateKeyDer, ServerName};

use super::*;
use crate::listen::revocations::{InstalledFor, Revocations};

const V1_PEM: &[u8] = include_bytes!("../old_client.pem");

const V1_RSA_PEM: &[u8] = include_bytes!("../old_rsa_client.pem");

fn certificates(file: &[u8]) -> [CertificateDer<'static>; 2] {
    let found = pem::certificates("certificate", file).expect("certificates");
    found.try_into().expect("a CA and a client")
}

/// A key that supports only one signature scheme, like those of old smart cards.
#[derive(Debug)]
struct SingleSchemeKey(Arc<dyn SigningKey>, SignatureScheme);

impl SigningKey for SingleSchemeKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let offered = offered.contains(&self.1).then_some(self.1);
        self.0.choose_scheme(offered.as_slice())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.0.algorithm()
    }
}

/// Returns client credentials with the certificate from `file`, the key from `key`, and optionally a fixed signature
/// scheme.
fn client(file: &[u8], key: &[u8], scheme: Option<SignatureScheme>) -> CertifiedKey {
    let key = pem::private_key(key).expect("the client's key");
    let key = provider().key_provider.load_private_key(key).expect("a key");
    let key: Arc<dyn SigningKey> = match scheme {
        Some(scheme) => Arc::new(SingleSchemeKey(key, scheme)),
        None => key,
    };
    CertifiedKey::new(certificates(file)[1..].to_vec(), key)
}

fn handshake(accepted: Arc<dyn ClientCertVerifier>, newest: bool) -> Result<ProtocolVersion, Error> {
    handshake_as(client(V1_PEM, V1_PEM, None), accepted, newest)
}

/// Runs a handshake against a server with this verifier: TLS 1.3 if `newest` is set, otherwise TLS 1.2.
fn handshake_as(
    shown: CertifiedKey,
    accepted: Arc<dyn ClientCertVerifier>,
    newest: bool,
) -> Result<ProtocolVersion, Error> {
    let versions = [if newest {
        &rustls::version::TLS13
    } else {
        &rustls::version::TLS12
    }];
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let key = PrivateKeyDer::try_from(own.signing_key.serialize_der()).expect("a key");
    let server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&versions)?
        .with_client_cert_verifier(accepted)
        .with_single_cert(vec![own.cert.der().clone()], key)?;
    let mut roots = RootCertStore::empty();
    roots.add(own.cert.der().clone())?;
    let client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&versions)?
        .with_root_certificates(roots)
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(shown)));
    let name = ServerName::try_from("localhost").expect("a name");
    let mut client = ClientConnection::new(Arc::new(client), name)?;
    let mut server = ServerConnection::new(Arc::new(server))?;
    while client.is_handshaking() || server.is_handshaking() {
        let mut sent = Vec::new();
        client.write_tls(&mut sent).expect("memory");
        server.read_tls(&mut sent.as_slice()).expect("memory");
        server.process_new_packets()?;
        let mut sent = Vec::new();
        server.write_tls(&mut sent).expect("memory");
        client.read_tls(&mut sent.as_slice()).expect("memory");
        client.process_new_packets()?;
    }
    Ok(server.protocol_version().expect("the handshake is complete"))
}

#[test]
fn a_v1_certificate_is_accepted_if_a_trusted_ca_signed_it() {
    let [authority, client] = certificates(V1_PEM);
    for newest in [true, false] {
        let accepted = verifier(vec![authority.clone()], true, RevocationCheck::default()).expect("a CA");
        let met = handshake(accepted, newest).expect("the handshake succeeds");
        assert_eq!(met == ProtocolVersion::TLSv1_3, newest);
    }
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "authority");
    let key = KeyPair::generate().expect("a key");
    let namesake = params.self_signed(&key).expect("a CA").der().clone();
    let stranger = verifier(vec![namesake], true, RevocationCheck::default()).expect("a CA");
    assert_eq!(
        handshake(stranger, true),
        Err(Error::InvalidCertificate(CertificateError::UnknownIssuer))
    );
    // The certificate has expired by this time.
    let accepted = verifier(vec![authority], true, RevocationCheck::default()).expect("a CA");
    let late = UnixTime::since_unix_epoch(std::time::Duration::from_secs(5_000_000_000));
    let result = accepted.verify_client_cert(&client, &[], late);
    assert_eq!(
        result.expect_err("expired"),
        Error::InvalidCertificate(CertificateError::Expired)
    );
}

#[test]
fn a_v1_client_may_use_any_tls_1_2_signature_scheme() {
    let [authority, _] = certificates(V1_RSA_PEM);
    let accepted = |authority| verifier(vec![authority], true, RevocationCheck::default()).expect("a CA");
    for scheme in [
        SignatureScheme::RSA_PKCS1_SHA256,
        SignatureScheme::RSA_PKCS1_SHA512,
        SignatureScheme::RSA_PSS_SHA256,
    ] {
        let met = handshake_as(
            client(V1_RSA_PEM, V1_RSA_PEM, Some(scheme)),
            accepted(authority.clone()),
            false,
        );
        assert_eq!(met, Ok(ProtocolVersion::TLSv1_2), "{scheme:?}");
    }
    let met = handshake_as(client(V1_RSA_PEM, V1_RSA_PEM, None), accepted(authority.clone()), true);
    assert_eq!(met, Ok(ProtocolVersion::TLSv1_3));
    // A client that has the certificate but not its key.
    let thief = client(V1_RSA_PEM, V1_PEM, None);
    let met = handshake_as(thief, accepted(authority), false);
    assert_eq!(met, Err(CertificateError::BadSignature.into()));
}

#[test]
fn a_revoked_certificate_is_rejected() {
    let mut revocations = Revocations::default();
    revocations.add_lists(pem::revocation_lists(V1_PEM).expect("a list"), &InstalledFor::Others);
    revocations.add_cas(certificates(V1_PEM));
    let listed = RevocationCheck {
        revocations: Arc::new(revocations),
        ..RevocationCheck::default()
    };
    let accepted = verifier(certificates(V1_PEM)[..1].to_vec(), true, listed).expect("a CA");
    assert_eq!(
        handshake(accepted, true),
        Err(Error::InvalidCertificate(CertificateError::Revoked))
    );
}

/// A certificate with its key.
struct TestCertificate {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
    /// A list in which its issuer revokes it.
    revocation: RevocationList,
}

const CA: IsCa = IsCa::Ca(BasicConstraints::Unconstrained);

impl TestCertificate {
    /// Creates a certificate that is signed by `above`, or self-signed.
    fn new(name: &str, is_ca: IsCa, above: Option<&TestCertificate>) -> TestCertificate {
        TestCertificate::with(name, above, |params| params.is_ca = is_ca)
    }

    fn with(
        name: &str,
        above: Option<&TestCertificate>,
        change: impl FnOnce(&mut CertificateParams),
    ) -> TestCertificate {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().expect("a key"));
        params.distinguished_name.push(DnType::CommonName, name);
        change(&mut params);
        let signed = match above {
            Some(above) => params.signed_by(&key, &above.issuer),
            None => params.self_signed(&key),
        };
        let certificate = signed.expect("a certificate").der().clone();
        let issuer = Issuer::new(params, key);
        TestCertificate {
            revocation: revoke(above.map_or(&issuer, |above| &above.issuer), &certificate),
            certificate,
            issuer,
        }
    }
}

/// Returns a list of `issuer` with the serial number of `certificate`.
fn revoke(issuer: &Issuer<'_, KeyPair>, certificate: &CertificateDer<'_>) -> RevocationList {
    let der = revoke_in_der(issuer, certificate);
    pem::revocation_lists(&der).expect("a list").remove(0)
}

fn revoke_in_der(issuer: &Issuer<'_, KeyPair>, certificate: &CertificateDer<'_>) -> Vec<u8> {
    let certificate = parse_certificate(certificate).expect("a certificate");
    let params = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2021, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: SerialNumber::from_slice(certificate.raw_serial()),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(issuer).expect("signed").der().to_vec()
}

/// Runs a handshake for a client with `chain`, against a server with these trusted and revoked certificates.
fn verify(chain: &[&TestCertificate], trusted: &[&TestCertificate], revoked: &[&TestCertificate]) -> Result<(), Error> {
    let mut revocations = Revocations::default();
    revocations.add_lists(revoked.iter().map(|one| one.revocation.clone()), &InstalledFor::Port);
    verify_with(chain, trusted, revocations)
}

/// Runs a handshake for a client of the keyspace `orders`.
fn verify_with(
    chain: &[&TestCertificate],
    trusted: &[&TestCertificate],
    mut revocations: Revocations,
) -> Result<(), Error> {
    let all = |holders: &[&TestCertificate]| holders.iter().map(|one| one.certificate.clone()).collect::<Vec<_>>();
    revocations.add_cas(all(trusted));
    let revoked = RevocationCheck {
        revocations: Arc::new(revocations),
        keyspace: Some("orders".to_owned()),
        trusted: all(trusted),
    };
    let accepted = verifier(all(trusted), true, revoked).expect("CA certificates");
    let key = PrivateKeyDer::try_from(chain[0].issuer.key().serialize_der()).expect("a key");
    let key = provider().key_provider.load_private_key(key).expect("a key");
    let [new, old] = [true, false]
        .map(|newest| handshake_as(CertifiedKey::new(all(chain), key.clone()), accepted.clone(), newest).map(drop));
    assert_eq!(format!("{new:?}"), format!("{old:?}"), "TLS 1.3 and 1.2 agree");
    new
}

#[test]
fn a_client_certificate_in_the_ca_file_is_trusted() {
    let unknown = Err(CertificateError::UnknownIssuer.into());
    let forged = Err(CertificateError::BadSignature.into());
    for (kind, of_namesake, of_made) in [
        (CA, &unknown, &Ok(())),
        (IsCa::NoCa, &forged, &Ok(())),
        (IsCa::ExplicitNoCa, &unknown, &unknown),
    ] {
        let (own, namesake) = (
            TestCertificate::new("ann", kind, None),
            TestCertificate::new("ann", kind, None),
        );
        assert_eq!(verify(&[&own], &[&namesake, &own], &[]), Ok(()), "{kind:?}");
        assert_eq!(&verify(&[&namesake], &[&own], &[]), of_namesake, "{kind:?}");
        assert_eq!(verify(&[&own], &[&own], &[&own]), Err(CertificateError::Revoked.into()));
        let made = TestCertificate::new("root", IsCa::NoCa, Some(&own));
        assert_eq!(&verify(&[&made], &[&own], &[]), of_made, "{kind:?}");
    }
    let client = TestCertificate::with("carl", None, |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]
    });
    let made = TestCertificate::new("root", IsCa::NoCa, Some(&client));
    assert_eq!(verify(&[&made], &[&client], &[]), unknown);
    let pinned = TestCertificate::new("bob", IsCa::NoCa, Some(&TestCertificate::new("elsewhere", CA, None)));
    assert_eq!(verify(&[&pinned], &[&pinned], &[]), Ok(()));
    let old = TestCertificate::with("old", None, |params| params.not_after = date_time_ymd(2001, 1, 1));
    assert_eq!(verify(&[&old], &[&old], &[]), Err(CertificateError::Expired.into()));
    let server = TestCertificate::with("server", None, |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]
    });
    assert_eq!(
        verify(&[&server], &[&server], &[]),
        Err(CertificateError::InvalidPurpose.into())
    );
}

#[test]
fn a_revoked_ca_revokes_all_certificates_below_it() {
    let root = TestCertificate::new("root", CA, None);
    let (upper, beside) = (
        TestCertificate::new("upper", CA, Some(&root)),
        TestCertificate::new("beside", CA, Some(&root)),
    );
    let lower = TestCertificate::new("lower", CA, Some(&upper));
    let client = TestCertificate::new("client", IsCa::NoCa, Some(&lower));
    for (chain, trusted) in [
        (&[&client, &lower, &upper][..], &[&root][..]),
        (&[&client, &lower], &[&root, &upper]),
        (&[&client], &[&lower, &upper, &root]),
        (&[&client], &[&client, &lower, &upper]),
    ] {
        assert_eq!(verify(chain, trusted, &[&beside]), Ok(()));
        for revoked in [&client, &lower, &upper] {
            assert_eq!(
                verify(chain, trusted, &[revoked]),
                Err(CertificateError::Revoked.into())
            );
        }
    }
}

#[test]
fn nothing_below_a_ca_with_an_unusable_list_is_accepted() {
    let [root, other] = ["root", "other"].map(|name| TestCertificate::new(name, CA, None));
    let middle = TestCertificate::new("middle", CA, Some(&root));
    let [client, sibling, stranger] =
        [&middle, &root, &other].map(|ca| TestCertificate::new("client", IsCa::NoCa, Some(ca)));
    let is_accepted = |chain: &[&TestCertificate], trusted: &TestCertificate, unknown: &TestCertificate| {
        let mut revocations = Revocations::default();
        revocations.unknown.push(unknown.certificate.clone());
        verify_with(chain, &[trusted, &other], revocations).is_ok()
    };

    for unknown in [&root, &middle] {
        assert!(!is_accepted(&[&client, &middle], &root, unknown));
        assert!(!is_accepted(&[&client], &middle, unknown));
        assert!(is_accepted(&[&stranger], &root, unknown));
    }
    assert!(is_accepted(&[&sibling], &root, &middle));
}

#[test]
fn a_list_applies_to_its_ca_wherever_it_is_installed_and_not_to_a_namesake() {
    let keyspace = |name: &str| InstalledFor::Keyspace(name.to_owned());
    let revoked = Err(CertificateError::Revoked.into());
    let root = TestCertificate::new("root", CA, None);
    let [ca, namesake] = [(); 2].map(|()| TestCertificate::new("ca", CA, Some(&root)));
    let counted = TestCertificate::with("client", Some(&ca), |params| params.serial_number = Some(1.into()));
    let random = TestCertificate::new("client", IsCa::NoCa, Some(&ca));
    for place in [
        InstalledFor::Port,
        keyspace("orders"),
        keyspace("other"),
        InstalledFor::Others,
    ] {
        let install = |lists: &[&RevocationList], other_cas: &[&TestCertificate]| {
            let mut revocations = Revocations::default();
            revocations.add_lists(lists.iter().copied().cloned(), &place);
            revocations.add_cas(other_cas.iter().map(|one| one.certificate.clone()));
            revocations
        };
        for (client, during_rotation) in [(&counted, &Ok(())), (&random, &revoked)] {
            let (own, foreign) = (&client.revocation, &revoke(&namesake.issuer, &client.certificate));
            for lists in [&[own][..], &[foreign, own], &[own, foreign]] {
                assert_eq!(verify_with(&[client], &[&ca], install(lists, &[&namesake])), revoked);
                assert_eq!(verify_with(&[client, &ca], &[&root], install(lists, &[])), revoked);
            }
            assert_eq!(
                verify_with(&[client], &[&ca], install(&[foreign], &[&namesake])),
                Ok(())
            );
            let with_both = verify_with(&[client], &[&ca, &namesake], install(&[foreign], &[]));
            assert_eq!(&with_both, during_rotation);

            // A list of an unknown signer counts only where it was installed.
            let is_installed = place == InstalledFor::Port || place == keyspace("orders");
            let result = verify_with(&[client, &ca], &[&root], install(&[foreign], &[]));
            assert_eq!(result.is_err(), is_installed, "{place:?}");
        }
    }
}

/// Verifies a client of `ca` at a node that has this list only for other clients.
fn verify_with_shared_list(client: &TestCertificate, ca: &TestCertificate, der: &[u8]) -> Result<(), Error> {
    let mut revocations = Revocations::default();
    revocations.add_lists(pem::revocation_lists(der).expect("a list"), &InstalledFor::Others);
    verify_with(&[client], &[ca], revocations)
}

#[test]
fn a_list_with_an_unsupported_signature_applies_to_the_ca_that_it_identifies() {
    // The encoded OID of ECDSA with SHA-2, without the last byte, which selects the digest.
    const ECDSA: &[u8] = &[0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03];
    const SHA_512: u8 = 0x04;
    let [ca, namesake] = [(); 2].map(|()| TestCertificate::new("ca", CA, None));
    let client = TestCertificate::new("client", IsCa::NoCa, Some(&ca));
    for (signer, expected) in [(&ca, Err(CertificateError::Revoked.into())), (&namesake, Ok(()))] {
        let mut der = revoke_in_der(&signer.issuer, &client.certificate);
        for index in ECDSA.len()..der.len() {
            if der[..index].ends_with(ECDSA) {
                der[index] = SHA_512;
            }
        }
        let list = pem::revocation_lists(&der).expect("a list").remove(0);
        assert!(!list.is_signed_by(&parse_certificate(&signer.certificate).expect("a CA")));
        assert_eq!(verify_with_shared_list(&client, &ca, &der), expected);
    }
}

#[test]
fn a_list_applies_however_it_encodes_the_name_of_its_ca() {
    let ca = TestCertificate::new("ca", CA, None);
    let client = TestCertificate::new("client", IsCa::NoCa, Some(&ca));
    let mut params = CertificateParams::default();
    let name = DnValue::PrintableString("ca".try_into().expect("ASCII"));
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::try_from(ca.issuer.key().serialize_der()).expect("a key");

    let der = revoke_in_der(&Issuer::new(params, key), &client.certificate);
    let list = pem::revocation_lists(&der).expect("a list").remove(0);
    assert_ne!(list.issuer, client.revocation.issuer);
    let result = verify_with_shared_list(&client, &ca, &der);
    assert_eq!(result, Err(CertificateError::Revoked.into()));
}

#[test]
fn an_expired_ca_is_not_trusted_even_if_it_is_the_only_one() {
    let current = TestCertificate::new("current", CA, None);
    let expired = TestCertificate::with("expired", None, |params| {
        (params.is_ca, params.not_after) = (CA, date_time_ymd(2001, 1, 1));
    });
    let [new, old] = [&current, &expired].map(|ca| TestCertificate::new("client", IsCa::NoCa, Some(ca)));
    assert_eq!(verify(&[&new], &[&expired, &current], &[]), Ok(()));
    for trusted in [&[&expired, &current][..], &[&expired]] {
        assert_eq!(verify(&[&old], trusted, &[]), Err(CertificateError::Expired.into()));
    }
}
