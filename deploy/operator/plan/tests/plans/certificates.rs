//! `CertificatesValid` follows the nodes' own judgement.

use plan::certificates::CertificateState;

/// Returns the metrics of a node whose certificate expires after `days`.
fn metrics(days: i64, levels: &[(&str, u8)]) -> String {
    let expiry = days * 86_400;
    let mut page = format!("synod_tls_certificate_expiry_timestamp_seconds{{cert=\"node\"}} {expiry}\n");
    for (kind, level) in levels {
        page += &format!("synod_tls_certificate_expiry_level{{cert=\"{kind}\"}} {level}\n");
    }
    page
}

#[test]
fn certificates_are_valid_until_a_node_finds_one_due_for_renewal() {
    for (case, other_node, holds) in [
        ("short-lived", metrics(1, &[("node", 0)]), true),
        ("due long before its expiry", metrics(29, &[("node", 1)]), false),
        (
            "the client port's",
            metrics(90, &[("node", 0), ("client_tls", 2)]),
            false,
        ),
        ("a client's", metrics(90, &[("node", 0), ("client", 2)]), true),
    ] {
        let pages = [metrics(1, &[("node", 0)]), other_node];
        let state = CertificateState::from_metrics(&pages).expect("certificates");
        assert_eq!(
            (state.first_expiry, state.condition("").holds),
            (86_400, holds),
            "{case}"
        );
    }
    assert!(CertificateState::from_metrics(&[String::new()]).is_none());
}
