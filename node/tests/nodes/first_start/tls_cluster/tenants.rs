//! The steps of `docs/operating/tenants.md`, on a cluster from `synod init --domain`.

use super::rotation::STATUS;
use super::*;

impl Shop {
    /// Puts a key into the keyspace `orders` with the certificate in these files, and returns whether that succeeds.
    fn put_as(&self, files: &str) -> bool {
        self.put_into("orders", files)
    }

    fn put_into(&self, keyspace: &str, files: &str) -> bool {
        let (host, port) = self.field(0, "client_endpoint").rsplit_once(':').expect("a port");
        let (host, name) = (
            host.trim_start_matches("https://"),
            format!("{keyspace}.shop.example:{port}"),
        );
        let line = format!(
            "--silent --fail --noproxy * --max-time 30 --resolve {name}:{host} --cacert shop/ca/ca.pem \
             --cert {files}.pem --key {files}.key --data {{\"key\":\"aw==\"}} https://{name}/v3/kv/put"
        );
        let mut curl = std::process::Command::new("curl");
        let output = curl.args(line.split(' ')).current_dir(self.dir.path()).output();
        output.expect("curl is installed").status.success()
    }

    fn await_put(&self, files: &str, succeeds: bool) {
        until(&format!("a put with {files}: {succeeds}"), || {
            (self.put_as(files) == succeeds).then_some(())
        });
    }
}

#[test]
fn a_tenant_is_added_renewed_and_revoked_without_a_restart() {
    let shop = Shop::init("--tls --domain Shop.Example --base-port 9500", 1);
    let _node = shop.start(0, "");
    shop.await_voters(0, 1);
    let admin = format!(
        "--endpoints {} --cacert shop/ca/ca.pem --token-file shop/admin.token --timeout 20s",
        shop.field(0, "admin_endpoint")
    );
    let install =
        |file: &str, name: &str| shop.shell(&format!("cp orders/{file} shop/n1/certificates/keyspaces/{name}"));
    shop.run("synod certs ca --dir orders --cluster orders --days 10");
    install("ca.pem", "orders.pem");
    shop.run(&format!(
        "synod keyspace create orders --home eu --own-ca --size-limit 2GB {admin}"
    ));
    for (dir, name) in [("orders", "app"), ("orders", "other"), ("shop/ca", "stranger")] {
        shop.run(&format!("synod certs client --dir {dir} --name {name}"));
    }
    shop.await_put("orders/client-app", true);
    assert!(!shop.put_as("shop/ca/client-stranger"));

    shop.await_expiring(0, &["keyspace_ca"]);
    assert!(shop.run("synod certs renew --dir orders --ca").contains("NAME.pem"));
    install("ca.pem", "orders.pem");
    shop.await_expiring(0, &[]);

    shop.shell("cp orders/client-app.pem first.pem; cp orders/client-app.key first.key");
    shop.run("synod certs client --dir orders --name app --force");
    shop.await_put("first", true);
    shop.run("synod certs revoke --dir orders --name app");
    install("crl.pem", "orders.crl");
    shop.await_put("first", false);
    shop.await_put("orders/client-other", true);
    assert!(!shop.put_as("orders/client-app"));
    shop.run("synod certs client --dir orders --name third");
    shop.run("synod certs revoke --dir orders --cert orders/client-third.pem");
    install("crl.pem", "orders.crl");
    shop.await_put("orders/client-third", false);
    shop.await_put("orders/client-other", true);
    assert!(!shop.put_as("first"), "an earlier revocation stays in the list");

    shop.run(&format!("synod keyspace limit orders --size-limit 1B {admin}"));
    until("the list shows the alarm", || {
        shop.put_as("orders/client-other");
        let list = shop.run(&format!("synod keyspace list {admin}"));
        list.contains("ALARM NOSPACE rejects puts").then_some(())
    });
}

#[test]
fn only_the_client_certificates_of_a_ca_can_be_revoked() {
    let shop = Shop::init("--base-port 9510", 1);
    shop.run("synod certs ca --dir orders --cluster orders");
    shop.run("synod certs client --dir orders --name app");
    for (flags, part) in [
        ("--name app", "has no certificate of the client"),
        ("--cert orders/client-app.pem", "is not a client certificate of the CA"),
        ("--cert shop/ca/ca.pem", "is not a client certificate of the CA"),
        ("--cert shop/n1/certificates/node.pem", "synod member revoke 1"),
        ("--cert shop/admin.token", "holds no PEM certificate"),
    ] {
        assert_fails(
            shop.dir.path(),
            &format!("synod certs revoke --dir shop {flags}"),
            1,
            part,
        );
    }
    assert!(!shop.dir.path().join("shop/ca/crl.pem").exists());
    // Writing the file again would drop the other CA's list.
    shop.run("synod certs client --dir shop --name app");
    for dir in ["orders", "shop"] {
        shop.run(&format!("synod certs revoke --dir {dir} --name app"));
    }
    // An older list of the same CA is merged, and a file may have several certificates to revoke.
    for name in ["b", "c"] {
        shop.run(&format!("synod certs client --dir shop --name {name}"));
    }
    shop.shell("cd shop/ca; mv crl.pem old.crl; cat client-b.pem ca.pem client-c.pem >both.pem");
    shop.run("synod certs revoke --dir shop --cert shop/ca/both.pem");
    shop.shell("cat shop/ca/old.crl >>shop/ca/crl.pem");
    shop.run("synod certs revoke --dir shop --name b");
    let content = std::fs::read(shop.dir.path().join("shop/ca/crl.pem")).expect("written");
    let lists = formats::pem::revocation_lists(&content).expect("a list");
    assert_eq!(Vec::from_iter(lists.iter().map(|list| list.revoked.len())), [3]);

    shop.shell("cat orders/crl.pem >>shop/ca/crl.pem");
    assert_fails(
        shop.dir.path(),
        "synod certs revoke --dir shop --name app",
        1,
        "exactly this CA's revocation list",
    );
}

#[test]
fn certs_status_names_a_member_that_lacks_a_revocation() {
    let shop = Shop::init("--tls --domain shop.example --base-port 9540", 2);
    shop.run("synod certs ca --dir orders --cluster orders");
    shop.run("synod certs client --dir orders --name app");
    shop.run("synod certs revoke --dir orders --name app");
    shop.shell("for node in n1 n2; do cp orders/ca.pem shop/$node/certificates/keyspaces/orders.pem; done");
    let install = |node: &str| {
        shop.shell(&format!(
            "cp orders/crl.pem shop/{node}/certificates/keyspaces/orders.crl"
        ))
    };
    install("n1");
    let [_first, second] = [0, 1].map(|index| shop.start(index, ""));
    shop.await_output(
        STATUS,
        1,
        "n2: client_tls.keyspace_ca_dir/orders.crl revokes 0 certificates, but 1",
    );
    install("n2");
    shop.await_output(STATUS, 0, "All members have loaded");

    // n2 trusts the CA only under another name.
    drop(second);
    shop.shell("cd shop/n2/certificates/keyspaces; mv orders.pem copy.pem; rm orders.crl");
    let _second = shop.start(1, "");
    shop.await_output(
        STATUS,
        1,
        "n2: client_tls.keyspace_ca_dir/copy.pem admits 1 certificate(s)",
    );
}

#[test]
fn a_revocation_holds_wherever_its_ca_is_trusted_and_an_unusable_list_is_reported() {
    let shop = Shop::init("--tls --domain shop.example --base-port 9560", 1);
    shop.run("synod certs ca --dir orders --cluster orders");
    for name in ["app", "leaked"] {
        shop.run(&format!("synod certs client --dir orders --name {name}"));
    }
    // Both files lack their final newline.
    shop.shell(
        "printf %s \"$(cat shop/ca/ca.pem)\" \"$(cat orders/ca.pem)\" >both.pem; \
         for name in orders copy; do cp both.pem shop/n1/certificates/keyspaces/$name.pem; done",
    );
    let settings = " --set http_tls.trusted_ca_file=both.pem --set http_tls.client_cert_auth=false";
    let node = shop.start(0, settings);
    shop.await_voters(0, 1);
    let endpoint = shop.field(0, "admin_endpoint");
    let admin = format!("--endpoints {endpoint} --cacert shop/ca/ca.pem --timeout 20s");
    for name in ["orders", "copy"] {
        shop.run(&format!(
            "synod keyspace create {name} --home eu --own-ca --token-file shop/admin.token {admin}"
        ));
    }
    // Whether the copy and the admin port accept a client.
    let accepts = |name: &str| {
        let files = format!("orders/client-{name}");
        let line = format!(
            "--silent --noproxy * --max-time 30 --cacert shop/ca/ca.pem --cert {files}.pem --key {files}.key \
             {endpoint}/readyz"
        );
        let mut curl = std::process::Command::new("curl");
        let output = curl.args(line.split(' ')).current_dir(shop.dir.path()).output();
        [
            shop.put_into("copy", &files),
            output.expect("curl is installed").status.success(),
        ]
    };
    until("the client is accepted", || {
        (accepts("leaked") == [true; 2]).then_some(())
    });

    shop.run("synod certs revoke --dir orders --name leaked");
    let install = "cp orders/crl.pem shop/n1/certificates/keyspaces/orders.crl";
    shop.shell(install);
    until("the client is rejected", || {
        (accepts("leaked") == [false; 2]).then_some(())
    });
    assert_eq!(accepts("app"), [true; 2]);

    shop.shell("head -c 100 orders/crl.pem >>shop/n1/certificates/keyspaces/orders.crl");
    let await_closed = |keyspaces: Value| {
        shop.await_verdict(0, "the closed replicas are known", |verdict| {
            let all = verdict["keyspaces"].as_array().expect("a list").iter();
            let closed = all.filter(|one| one["closed_on"] == json!(["n1"]));
            Value::from_iter(closed.map(|one| one["name"].clone())) == keyspaces
        });
    };
    await_closed(json!(["orders"]));
    shop.await_output(STATUS, 1, "orders.crl: line ");
    until("the CA is not trusted", || (accepts("app") == [false; 2]).then_some(()));
    assert_eq!(accepts("leaked"), [false; 2]);
    shop.await_verdict(0, "the file is named", |verdict| {
        let file = verdict["unusable_lists"][0]["file"].as_str();
        file.is_some_and(|file| file.ends_with("orders.crl"))
    });
    shop.shell("cp orders/ca.pem shop/n1/certificates/keyspaces/orders.crl");
    shop.await_output(STATUS, 1, "orders.crl: it holds no revocation list");
    assert!(!shop.put_into("copy", "orders/client-leaked"));

    // After a restart, the list's CA is not known. Of the two that `orders` trusts, the other one has a usable list.
    drop(node);
    for name in ["other", "gone"] {
        shop.run(&format!("synod certs client --dir shop --name {name} --offline"));
    }
    shop.run("synod certs revoke --dir shop --name gone --offline");
    shop.shell("cp shop/ca/crl.pem shop/n1/certificates/keyspaces/copy.crl");
    let _node = shop.start(0, settings);
    until("the client of the other CA is accepted", || {
        shop.put_into("copy", "shop/ca/client-other").then_some(())
    });
    assert_eq!([accepts("app"), accepts("leaked")], [[false; 2]; 2]);

    shop.shell(install);
    until("the client is accepted again", || {
        (accepts("app") == [true; 2]).then_some(())
    });
    await_closed(json!([]));
    shop.await_output(STATUS, 0, "All members have loaded");

    shop.shell("head -c 100 orders/crl.pem >shop/n1/certificates/keyspaces/deleted.crl");
    shop.await_page(0, "/v1/certificates", "the list is read", |text| {
        text.contains("deleted.crl")
    });
    shop.await_output(STATUS, 1, "deleted.crl: line 1");
}

#[test]
fn settings_check_names_the_unusable_files_of_tenants() {
    let shop = Shop::init("--tls --domain shop.example --base-port 9520", 1);
    let warnings = || run_json(shop.dir.path(), "synod settings check shop/n1/synod.toml", 0)["warnings"].clone();
    shop.shell("cp shop/ca/ca.pem shop/n1/certificates/keyspaces/good.pem");
    assert_eq!(warnings(), json!([]));
    shop.shell(
        "cd shop/n1/certificates/keyspaces; : >empty.pem; cp good.pem misnamed.crt; cp good.pem list.pem; : >list.crl",
    );
    let found = warnings();
    let same_ca = "good are rejected: the revocation list of its CA";
    let on_ports = "list.crl is unusable, so the clients of its CA are rejected";
    for (index, file) in ["empty.pem", same_ca, "list.crl", "misnamed.crt", on_ports]
        .into_iter()
        .enumerate()
    {
        assert!(
            found[index].as_str().is_some_and(|text| text.contains(file)),
            "{file}: {found}"
        );
    }
}
