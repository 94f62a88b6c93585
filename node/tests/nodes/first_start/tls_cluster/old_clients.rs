//! The clients that hold up a CA rotation.

use super::rotation::{ROTATE, STATUS};
use super::*;
use crate::support::certificates::issue_intermediate;

const CLIENT_CA: &str = " --set client_tls.trusted_ca_file=shop/ca/ca.pem";

impl Shop {
    fn connect_as(&self, index: usize, name: &str) {
        let [certificate, key] = ["pem", "key"].map(|extension| format!("shop/ca/client-{name}.{extension}"));
        self.connect_with(index, &certificate, &key);
    }

    fn connect_with(&self, index: usize, certificate: &str, key: &str) {
        let files = [("cacert", "shop/ca/ca.pem"), ("cert", certificate), ("key", key)];
        let dir = self.dir.path();
        let [ca, certificate, key] = files.map(|(flag, file)| format!("--{flag}={}", dir.join(file).display()));
        etcdctl_with_retry(
            self.field(index, "client_endpoint"),
            &[&ca, &certificate, &key, "get", "k"],
        );
    }

    fn reissue_certificates(&self) {
        self.await_output(ROTATE, 0, "Step 1 of 3");
        self.await_output(ROTATE, 0, "Step 2 of 3");
        self.await_output(STATUS, 0, "All members have loaded");
    }
}

#[test]
fn an_old_client_is_named_until_it_reconnects_to_any_node() {
    let shop = Shop::init("--tls --base-port 9200", 2);
    shop.run("synod certs client --dir shop --name app --offline");
    let _nodes = [0, 1].map(|index| shop.start(index, CLIENT_CA));
    shop.await_voters(0, 2);
    shop.connect_as(0, "app");
    shop.reissue_certificates();

    shop.await_output(
        ROTATE,
        1,
        "the client \"app\" has a certificate of the old CA (from 127.",
    );
    shop.await_output(ROTATE, 1, " to n1, last seen ");
    shop.shell("echo not-the-token-of-this-cluster >wrong.token");
    let without_names = format!("{ROTATE} --token-file wrong.token");
    shop.await_output(&without_names, 1, "n1 has seen 1 client certificate(s)");

    shop.connect_as(1, "app");
    shop.await_output(ROTATE, 0, "Step 3 of 3");
}

#[test]
fn a_client_of_an_intermediate_ca_under_the_old_ca_is_named() {
    let shop = Shop::init("--tls --base-port 9215", 1);
    shop.shell("mkdir team");
    let [root, team] = ["shop/ca", "team"].map(|name| shop.dir.path().join(name));
    issue_intermediate(&root, &team, 86_400);
    issue_old_client(&team, "app", 1);
    shop.shell("cat team/client-app.pem team/ca.pem >chain.pem");
    let _node = shop.start(0, CLIENT_CA);
    shop.await_voters(0, 1);
    shop.connect_with(0, "chain.pem", "team/client-app.key");
    shop.reissue_certificates();
    shop.await_output(ROTATE, 1, "the client \"app\" has a certificate of the old CA");

    shop.run("synod certs client --dir shop --name app --timeout 20s");
    shop.connect_as(0, "app");
    shop.await_output(ROTATE, 0, "Step 3 of 3");
}

#[test]
fn a_restarted_node_does_not_rule_out_old_clients() {
    let shop = Shop::init("--tls --base-port 9230", 1);
    shop.run("synod certs client --dir shop --name job --offline");
    let node = shop.start(0, CLIENT_CA);
    shop.await_voters(0, 1);
    shop.connect_as(0, "job");
    shop.reissue_certificates();

    drop(node);
    let _node = shop.start(0, CLIENT_CA);
    shop.await_output(ROTATE, 1, "n1 knows only its clients of the last");
    shop.await_output(ROTATE, 1, "the directory's client \"job\" has not been seen");
    shop.await_output(&format!("{ROTATE} --skip-clients"), 0, "Step 3 of 3");
}
