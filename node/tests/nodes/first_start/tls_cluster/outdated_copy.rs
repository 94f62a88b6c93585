//! Commands that write from a copy of the directory, after the cluster has changed through the original.

use super::rotation::{ROTATE, STATUS};
use super::*;

impl Shop {
    fn copy_directory(&self, name: &str) {
        self.shell(&format!(
            "mkdir {name}; tar -C shop --exclude=data -cf - . | tar -C {name} -xf -"
        ));
    }

    /// Checks that every command refuses the copy for `reason`, and changes none of its certificates.
    fn assert_refused(&self, copy: &str, reason: &str) {
        let digests = format!("find {copy} -type f ! -name members.toml | sort | xargs sha256sum");
        self.shell(&format!("{digests} >digests"));
        for command in [
            format!("certs renew --dir {copy}"),
            format!("certs renew --dir {copy} --node n1"),
            format!("certs revoke --dir {copy} --name app"),
            format!("certs client --dir {copy} --name new"),
            format!("certs node --dir {copy}/ca --cluster shop --node 1 --region eu"),
            format!("init shop --dir {copy} --add-node {},eu", private_host()),
        ] {
            assert_fails(self.dir.path(), &format!("synod {command} --timeout 20s"), 1, reason);
        }
        let rotate = format!("synod certs rotate-ca --dir {copy} --timeout 20s");
        assert_fails(self.dir.path(), &rotate, 1, "nothing is changed");
        self.shell(&format!("{digests} | cmp - digests"));
    }
}

#[test]
fn a_copy_does_not_undo_a_step_of_a_rotation() {
    let shop = Shop::init("--tls --base-port 9260", 1);
    let before_start = shop.run("synod certs client --dir shop --name app");
    assert!(before_start.contains("WARNING: could not compare"), "{before_start}");
    let _node = shop.start(0, "");
    shop.await_voters(0, 1);
    for (step, reason) in [
        (1, "n1 trusts a newer CA"),
        (2, "n1 has a newer certificate"),
        (3, "n1 is at a later step"),
    ] {
        let copy = format!("before-{step}");
        shop.copy_directory(&copy);
        shop.await_output(ROTATE, 0, &format!("Step {step} of 3"));
        shop.await_output(STATUS, 0, "All members have loaded");
        shop.assert_refused(&copy, reason);
    }
    // This copy cannot verify the node's admin port any more.
    shop.assert_refused("before-1", "n1 trusts none of the directory's CAs");
    shop.run("synod certs renew --dir before-1 --offline");
}

#[test]
fn a_copy_does_not_undo_a_renewal_or_a_revocation() {
    let shop = Shop::init("--tls --base-port 9290", 1);
    for name in ["app", "first", "second"] {
        shop.run(&format!("synod certs client --dir shop --name {name} --offline"));
    }
    // The lists have the same length.
    shop.copy_directory("diverged");
    shop.run("synod certs revoke --dir shop --name first --offline");
    shop.run("synod certs revoke --dir diverged --name second --offline");
    let _node = shop.start(
        0,
        " --set client_tls.trusted_ca_file=shop/ca/ca.pem --set client_tls.client_crl_file=shop/ca/crl.pem",
    );
    shop.await_voters(0, 1);
    shop.assert_refused("diverged", "n1 revokes 1 client certificate(s)");

    // The renewed certificate expires earlier. The node is behind the directory at the second renewal.
    shop.copy_directory("unrenewed");
    for _ in 0..2 {
        shop.run("synod certs renew --dir shop --days 100 --ca --timeout 20s");
    }
    shop.await_output(STATUS, 0, "All members have loaded");
    shop.assert_refused("unrenewed", "n1 has a newer certificate\n");
    let current = shop.run("synod certs revoke --dir shop --name second --timeout 20s");
    assert!(!current.contains("WARNING"), "{current}");
}

#[test]
fn a_member_that_does_not_respond_is_named() {
    let shop = Shop::init("--tls --base-port 9275", 3);
    let _nodes = [0, 1].map(|index| shop.start(index, ""));
    (0..2).for_each(|index| shop.await_page(index, "/readyz", "the node is ready", |_| true));
    for command in ["certs client --dir shop --name app", "certs renew --dir shop"] {
        let output = shop.run(&format!("synod {command} --timeout 20s"));
        assert!(output.contains("(no verified response from n3)"), "{output}");
    }
}

#[test]
fn a_directory_for_kubernetes_is_compared_at_the_given_endpoints() {
    let shop = Shop::init("--base-port 9320", 1);
    let _node = shop.start(0, "");
    shop.await_voters(0, 1);
    shop.run("synod init shop --dir pods --kubernetes --image synod --network mcs --region us=1 --region eu=1");
    let endpoint = shop.field(0, "admin_endpoint").trim_start_matches("http://");
    for command in ["--add-node eu", "--add-region ap=1"] {
        let line = format!("synod init shop --dir pods {command}");
        let compared = format!("{line} --endpoints http://{endpoint} --timeout 20s");
        assert_fails(shop.dir.path(), &compared, 1, "n1 trusts none of the directory's CAs");
        assert!(shop.run(&line).contains("WARNING: could not compare"));
    }
}
