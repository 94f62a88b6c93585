//! A cluster with the P-384 keys of releases up to 0.6.0 changes to P-256 while clients write.
//!
//! If `UPGRADE_FROM` names a released binary, that binary creates the directory and runs the nodes.

use std::path::PathBuf;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256,
    PKCS_ECDSA_P384_SHA384, SanType, SignatureAlgorithm,
};
use time::OffsetDateTime;

use super::rotation::{ROTATE, STATUS};
use super::*;

const NODES: [usize; 3] = [1, 2, 3];
const CA_KEY: &str = "shop/ca/ca.key";

#[test]
fn p384_keys_are_renewed_and_rotated_to_p256_without_a_failed_request() {
    let binary = std::env::var_os("UPGRADE_FROM").map_or_else(synod_binary, PathBuf::from);
    let shop = Shop::init_with(&binary, "--tls --base-port 9340", NODES.len());
    shop.replace_keys_with_p384();
    shop.assert_node_keys(&PKCS_ECDSA_P384_SHA384);

    shop.shell("cp -r shop machines");
    let _processes = [0, 1, 2].map(|index| {
        let line = shop.command(index, "");
        let line = line.replace("--settings shop/", "--settings machines/");
        Process::start_binary(&binary, shop.dir.path(), &line)
    });
    (0..NODES.len()).for_each(|index| shop.await_voters(index, NODES.len()));
    let clients = [
        shop.start_writer(0),
        shop.start_writer(1),
        shop.start_writer(2),
        shop.start_watcher(0),
    ];

    // The old CA signs the new keys. At first only one node gets its key, so that peers with different curves connect.
    shop.run("synod certs renew --dir shop --timeout 20s");
    assert_eq!(shop.key_algorithm(CA_KEY), &PKCS_ECDSA_P384_SHA384);
    shop.copy_to_machines(&[1]);
    until("only n1 has loaded its new certificate", || {
        let status = run(shop.dir.path(), STATUS, 1);
        let text = status.read("stdout") + &status.read("stderr");
        (text.contains("n2: ") && !text.contains("n1: ")).then_some(())
    });
    shop.await_voters(0, NODES.len());

    shop.copy_to_machines(&NODES);
    shop.await_output(STATUS, 0, "All members have loaded");
    shop.assert_node_keys(&PKCS_ECDSA_P256_SHA256);

    for step in ["Step 1 of 3", "Step 2 of 3", "Step 3 of 3", "The rotation is complete"] {
        shop.await_output(ROTATE, 0, step);
        shop.copy_to_machines(&NODES);
    }
    shop.await_output(STATUS, 0, "All members have loaded");
    assert_eq!(shop.key_algorithm(CA_KEY), &PKCS_ECDSA_P256_SHA256);
    shop.assert_node_keys(&PKCS_ECDSA_P256_SHA256);
    shop.stop_clients(clients);
}

impl Shop {
    fn key_algorithm(&self, file: &str) -> &'static SignatureAlgorithm {
        let key = fs::read_to_string(self.dir.path().join(file)).expect(file);
        KeyPair::from_pem(&key).expect("a key").algorithm()
    }

    fn assert_node_keys(&self, expected: &SignatureAlgorithm) {
        for node in NODES {
            let file = format!("shop/n{node}/certificates/node.key");
            assert_eq!(self.key_algorithm(&file), expected, "{file}");
        }
    }

    /// Replaces the CA and the nodes' certificates with ones that have the same names, and P-384 keys.
    fn replace_keys_with_p384(&self) {
        let generate_key = || KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).expect("a key");
        let write = |file: &str, text: String| fs::write(self.dir.path().join(file), text).expect(file);

        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "synod cluster shop");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let ca = CertifiedIssuer::self_signed(params, generate_key()).expect("a CA");
        write("shop/ca/ca.pem", ca.pem());
        write(CA_KEY, ca.key().serialize_pem());

        for node in NODES {
            let identity = Identity::new("shop", NodeId(node as u64), "eu").expect("valid");
            let uri = SanType::URI(identity.uri().try_into().expect("ASCII"));
            let mut params = CertificateParams::new([identity.server_name(), private_host()]).expect("names");
            params.subject_alt_names.push(uri);
            params.not_before = OffsetDateTime::now_utc() - time::Duration::DAY;
            params.not_after = OffsetDateTime::now_utc() + time::Duration::days(365);
            let key = generate_key();
            let certificate = params.signed_by(&key, &ca).expect("signed");

            let dir = format!("shop/n{node}/certificates");
            write(&format!("{dir}/ca.pem"), ca.pem());
            write(&format!("{dir}/node.pem"), certificate.pem());
            write(&format!("{dir}/node.key"), key.serialize_pem());
        }
    }
}
