//! `synod init --add-node` and `synod certs renew` on a directory, without running nodes.

use std::os::unix::fs::PermissionsExt;

use layout::ClusterDirectory;
use layout::certs::CertificateAuthority;
use layout::inspect::CertificateSummary;
use quorum::Configuration;
use serde_json::json;

use super::*;

const RENEW: &str = "synod certs renew --dir shop --offline";
const ADD: &str = "synod init shop --offline";
const FIRST: &str = "shop/n1/certificates/node.pem";

fn init() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    run(
        dir.path(),
        "synod init shop --tls --home us --node a.example,us --node b.example,eu",
        0,
    );
    dir
}

fn read(dir: &Path, file: &str) -> String {
    fs::read_to_string(dir.join(file)).expect(file)
}

fn inspect(dir: &Path, file: &str) -> CertificateSummary {
    CertificateSummary::from_pem(read(dir, file).as_bytes()).remove(0)
}

fn assert_usable(dir: &Path, node: &str) {
    let report = run_json(dir, &format!("synod settings check shop/{node}/synod.toml"), 0);
    assert_eq!(report["warnings"], json!([]));
}

#[test]
fn a_new_certificate_keeps_the_names_and_is_later_for_revocations() {
    let temporary = init();
    let dir = temporary.path();
    let old = inspect(dir, FIRST);
    let issue = "synod certs node --offline --force --dir shop/ca --cluster shop --node 1 --region us";
    run(dir, issue, 0);
    assert_eq!(inspect(dir, "shop/ca/node-1.pem").hosts, old.hosts);
    assert!(
        run(dir, &format!("{issue} --host lb.example"), 0)
            .read("stdout")
            .contains("a.example")
    );
    let check = "synod settings check shop/n1/synod.toml --set client_tls.cert_file=shop/ca/node-1.pem --set client_tls.key_file=shop/ca/node-1.key";
    assert!(
        run(dir, check, 0)
            .read("stdout")
            .contains("lacks the host name a.example")
    );

    let between = inspect(dir, "shop/ca/node-1.pem");
    run(dir, &format!("{RENEW} --node n1 --host *.shop.example"), 0);
    let new = inspect(dir, FIRST);
    assert!(new.hosts.is_superset(&old.hosts) && new.covers("lb.example") && new.covers("x.shop.example"));
    assert!(old.not_before < between.not_before && between.not_before < new.not_before);
    assert_usable(dir, "n1");
}

#[test]
fn a_failed_renewal_changes_nothing_and_an_interrupted_one_can_be_repeated() {
    let temporary = init();
    let dir = temporary.path();
    let key = dir.join("shop/n1/certificates/node.key");
    fs::write(&key, "the key of an interrupted renewal").expect("written");
    fs::write(key.with_file_name(".node.pem.new"), "partial").expect("written");
    fs::set_permissions(&key, fs::Permissions::from_mode(0o640)).expect("changed");
    run(dir, RENEW, 0);
    assert_usable(dir, "n1");
    assert_eq!(fs::metadata(&key).expect("a key").permissions().mode() & 0o777, 0o640);

    let before = read(dir, FIRST);
    assert_fails(dir, "synod certs renew --dir none", 1, "there is no CA");
    assert_fails(dir, &format!("{RENEW} --node 7"), 1, "there is no node 7");
    assert_fails(dir, &format!("{RENEW} --host a:2379"), 1, "without port");
    fs::write(dir.join("shop/n2/certificates/node.pem"), &before).expect("written");
    assert_fails(dir, RENEW, 1, "not a certificate of node 2");
    run(dir, "synod certs ca --dir shop/ca --cluster shop --force", 0);
    assert_fails(dir, RENEW, 1, "lacks the CA");
    assert_eq!(read(dir, FIRST), before);
    assert_eq!(
        fs::read_dir(dir.join("shop/n1/certificates"))
            .expect("a directory")
            .count(),
        5
    );
}

#[test]
fn an_expiring_ca_is_reported_and_renewed_beside_other_trusted_ones() {
    for (days, code, stream) in [(0, 1, "stderr"), (100, 0, "stdout")] {
        let temporary = init();
        let dir = temporary.path();
        let other = read(dir, "shop/ca/ca.pem");
        let ca = CertificateAuthority::create("shop", days).expect("a CA");
        ca.write(&dir.join("shop/ca"), true).expect("written");
        let old = read(dir, "shop/ca/ca.pem");
        for file in ["shop/n1/certificates/ca.pem", "shop/n2/certificates/ca.pem", "old.pem"] {
            fs::write(dir.join(file), format!("{other}{old}")).expect("written");
        }
        assert!(run(dir, RENEW, code).read(stream).contains("--ca"));
        run(dir, &format!("{RENEW} --ca"), 0);
        assert_usable(dir, "n2");
        assert_eq!(
            read(dir, "shop/n2/certificates/ca.pem"),
            read(dir, "shop/ca/ca.pem") + &other
        );
        run(
            dir,
            "synod settings check shop/n2/synod.toml --set certificates.ca_file=old.pem",
            0,
        );
    }
}

#[test]
fn an_added_node_shares_edited_settings_and_never_reuses_a_number() {
    let temporary = init();
    let dir = temporary.path();
    let edited =
        read(dir, "shop/n1/synod.toml").replace("\n[listen]\n", "\n[listen]\nkeyspaces = \"orders=0.0.0.0:2479\"\n");
    fs::write(dir.join("shop/n1/synod.toml"), edited).expect("written");
    fs::create_dir_all(dir.join("shop/.new-node/certificates")).expect("created");
    let add = "synod init shop --offline --add-node a.example,ap";
    assert_eq!(
        run_json(dir, add, 0)["nodes"][0]["client_endpoint"],
        "https://a.example:2389"
    );
    assert_usable(dir, "n3");
    let settings = read(dir, "shop/n3/synod.toml");
    assert!(
        settings.contains("orders=0.0.0.0:2489") && settings.contains("reluctance = 6"),
        "{settings}"
    );

    assert_fails(dir, add, 1, "already added");
    assert_fails(dir, &format!("{add} --tls"), 2, "cannot be used with");
    assert_fails(
        dir,
        "synod init shop --offline --add-node localhost,us",
        1,
        "cannot reach each other",
    );
    assert_fails(
        dir,
        "synod init other --dir shop --add-node c.example,us",
        1,
        "belongs to the cluster shop",
    );
    fs::remove_dir_all(dir.join("shop/n3")).expect("removed");
    assert_eq!(run_json(dir, add, 0)["nodes"][0]["name"], "n4");
    assert!(run(dir, RENEW, 0).read("stdout").contains("n3 is not in shop"));
}

fn add(dir: &Path, nodes: &str) -> Value {
    let flags = String::from_iter(nodes.split(' ').map(|node| format!(" --add-node {node}")));
    run_json(dir, &format!("{ADD}{flags}"), 0)
}

fn assert_warns(report: &Value, part: &str) {
    assert!(report["warnings"].to_string().contains(part), "{report}");
}

/// Records these members, as a command does that reaches the cluster.
fn record_members(dir: &Path, epoch: u64, members: &[(u64, &str)]) {
    let entry = |(node, host): &(u64, &str)| {
        let (name, address) = (format!("n{node}"), format!("{host}:7400"));
        json!({ "node": node, "name": name, "region": "eu", "address": address })
    };
    let proposal = json!({ "epoch": epoch, "member": Vec::from_iter(members.iter().map(entry)) });
    let proposal = serde_json::from_value(proposal).expect("a proposal");
    let mut directory = ClusterDirectory::open(&dir.join("shop")).expect("a directory");
    let present = Configuration::new(proposal).expect("valid");
    directory.record_members(&present).expect("written");
}

#[test]
fn several_nodes_are_added_together_or_not_at_all() {
    let temporary = init();
    let dir = temporary.path();
    let unreachable = format!("{ADD} --add-node c.example,us --add-node localhost,eu");
    assert_fails(dir, &unreachable, 1, "cannot reach each other");
    assert!(!dir.join("shop/n3").exists());

    let report = add(dir, "c.example,us d.example,EU d.example,ap");
    assert_eq!(report["promote_command"], "synod member promote n3 n4 n5");
    assert_eq!(report["nodes"][2]["peer_address"], "d.example:7410");
    assert_eq!(report["members_verified"], false);
    assert_warns(&report, "could not verify the present members");
    assert_warns(&report, "count as different regions");
    let seeds = "seeds = \"1=a.example:7400,2=b.example:7400,4=d.example:7400,5=d.example:7410\"";
    assert!(read(dir, "shop/n3/synod.toml").contains(seeds));
    for node in ["n3", "n4", "n5"] {
        assert_usable(dir, node);
    }
    let report = add(dir, "e.example,us e.example,us");
    assert!(
        !report["warnings"].to_string().contains("different regions"),
        "{report}"
    );
    let ports = format!("{ADD} --base-port 3000 --add-node f.example,us --add-node f.example,us");
    assert_eq!(run_json(dir, &ports, 0)["nodes"][1]["peer_address"], "f.example:3012");
}

#[test]
fn a_new_node_gets_what_most_members_have_and_the_rest_is_reported() {
    let temporary = init();
    let dir = temporary.path();
    add(dir, "c.example,eu");
    for node in ["n2", "n3"] {
        let file = format!("shop/{node}/synod.toml");
        fs::write(dir.join(&file), read(dir, &file) + "\n[limits]\nmax_txn_ops = 77\n").expect("written");
    }
    run(dir, &format!("{RENEW} --node n1 --node n3 --host balancer.example"), 0);
    run(
        dir,
        &format!("{RENEW} --node n2 --host own.example --host *.shop.example"),
        0,
    );
    let report = add(dir, "d.example,ap");
    assert!(read(dir, "shop/n4/synod.toml").contains("max_txn_ops = 77"));
    assert_warns(
        &report,
        "limits.max_txn_ops as in shop/n2, but that setting differs in n1",
    );
    assert_warns(&report, "also has *.shop.example, own.example");
    assert_warns(&report, "synod certs renew --dir shop --node n4 --host ");
    let hosts = Vec::from_iter(inspect(dir, "shop/n4/certificates/node.pem").hosts);
    assert_eq!(hosts.join(" "), "127.0.0.1 ::1 balancer.example d.example localhost");
}

#[test]
fn a_new_node_requires_certificates_if_a_member_does_and_gets_the_newest_revocations() {
    let temporary = init();
    let dir = temporary.path();
    let open = read(dir, "shop/n1/synod.toml").replace("[client_tls]\n", "[client_tls]\nclient_cert_auth = false\n");
    fs::write(dir.join("shop/n1/synod.toml"), open).expect("written");
    run(dir, "synod certs ca --dir other --cluster other", 0);
    for ca in ["other", "shop"] {
        run(dir, &format!("synod certs client --offline --dir {ca} --name app"), 0);
        run(dir, &format!("synod certs revoke --offline --dir {ca} --name app"), 0);
    }
    let (own, other) = (read(dir, "shop/ca/crl.pem"), read(dir, "other/crl.pem"));
    assert_eq!(read(dir, "shop/n2/certificates/crl.pem"), own);
    fs::write(dir.join("shop/n2/certificates/crl.pem"), &other).expect("written");

    add(dir, "c.example,us");
    let settings = read(dir, "shop/n3/synod.toml");
    assert!(
        settings.contains("trusted_ca_file") && !settings.contains("client_cert_auth"),
        "{settings}"
    );
    assert!(settings.contains("[compaction]"), "{settings}");
    assert_eq!(read(dir, "shop/n3/certificates/crl.pem"), other + &own);
    assert_usable(dir, "n3");
}

#[test]
fn a_renewal_does_not_readmit_the_revoked_first_client() {
    let temporary = init();
    let dir = temporary.path();
    run(dir, "synod certs revoke --offline --dir shop --name root", 0);
    let revoked = read(dir, "shop/ca/client-root.pem");
    run(dir, RENEW, 0);
    assert_eq!(read(dir, "shop/ca/client-root.pem"), revoked);
}

#[test]
fn a_sole_member_passes_on_only_its_wildcards() {
    let temporary = init();
    let dir = temporary.path();
    record_members(dir, 2, &[(1, "a.example")]);
    run(dir, &format!("{RENEW} --host own.example --host *.shop.example"), 0);
    assert_warns(&add(dir, "c.example,ap"), "--node n3 --host own.example");
    let hosts = inspect(dir, "shop/n3/certificates/node.pem").hosts;
    assert!(hosts.contains("*.shop.example") && !hosts.contains("own.example"));
}

#[test]
fn a_directory_whose_number_another_member_has_is_ignored() {
    let temporary = init();
    let dir = temporary.path();
    record_members(dir, 4, &[(1, "other.example"), (2, "b.example")]);
    let renamed = read(dir, "shop/ca/members.toml").replace("\"n1\"", "\"other\"");
    fs::write(dir.join("shop/ca/members.toml"), renamed).expect("written");
    let stale = read(dir, "shop/n1/synod.toml") + "\n[limits]\nmax_txn_ops = 77\n";
    fs::write(dir.join("shop/n1/synod.toml"), stale).expect("written");

    let report = add(dir, "c.example,ap");
    assert!(!report.to_string().contains("max_txn_ops"), "{report}");
    assert!(read(dir, "shop/n3/synod.toml").contains("1=other.example:7400"));
    assert_eq!(run_json(dir, RENEW, 0)["removed"], json!([1]));
}

#[test]
fn recorded_removals_apply_without_the_cluster() {
    let temporary = init();
    let dir = temporary.path();
    add(dir, "c.example,eu");
    record_members(dir, 2, &[(1, "a.example"), (2, "b.example"), (3, "c.example")]);
    record_members(dir, 7, &[(2, "moved.example"), (8, "manual.example")]);
    fs::write(dir.join("shop/n1/synod.toml"), "[damaged").expect("written");
    let removed = read(dir, "shop/n3/certificates/node.pem");

    let report = add(dir, "c.example,us");
    assert_eq!(report["nodes"][0]["name"], "n9");
    assert_eq!(report["nodes"][0]["peer_address"], "c.example:7400");
    assert!(
        !report["warnings"].to_string().contains("shares the machine"),
        "{report}"
    );
    assert!(read(dir, "shop/n9/synod.toml").contains("seeds = \"2=moved.example:7400,8=manual.example:7400\""));
    assert_eq!(run_json(dir, RENEW, 0)["removed"], json!([1, 3]));
    assert_eq!(read(dir, "shop/n3/certificates/node.pem"), removed);

    fs::write(dir.join("shop/ca/members.toml"), "damaged").expect("written");
    assert_fails(dir, RENEW, 1, "Delete it");
}
