//! A cluster from `synod init` for machines admits only the clients that have one of its certificates.

use super::rotation::{ROTATE, STATUS};
use super::*;
use crate::support::admin::output_text;
use crate::support::try_etcdctl;

const ROOT: Option<&str> = Some("shop/ca/client-root");

/// Writes the directory for a machine, and moves its addresses to loopback. Returns the output of `init` with them.
fn init_on_loopback(dir: &Path, flags: &str) -> String {
    let host = private_host();
    let report = run(dir, &format!("synod init shop {flags} --node db.example,eu"), 0).read("stdout");

    let file = dir.join("shop/n1/synod.toml");
    let settings = fs::read_to_string(&file).expect("text");
    fs::write(file, settings.replace("db.example", &host).replace("0.0.0.0", &host)).expect("written");
    let renew = format!("synod certs renew --dir shop --offline --node n1 --host {host}");
    run(dir, &renew, 0);
    report.replace("db.example", &host)
}

impl Shop {
    /// Writes the directory for a machine, and copies it to `machines`.
    fn init_for_machine(flags: &str) -> Shop {
        let dir = tempfile::tempdir().expect("a directory");
        let report = init_on_loopback(dir.path(), &format!("{flags} -o json"));
        let shop = Shop::new(dir, &report.replace("--settings shop/", "--settings machines/"));
        shop.shell("cp -r shop machines");
        shop
    }

    /// Runs `etcdctl` with the certificate and the key that have this path before their extensions.
    fn etcdctl_as(&self, index: usize, client: Option<&str>, line: &str) -> bool {
        let flag = |name: &str, file: &str| format!("--{name}={}", self.dir.path().join(file).display());
        let mut words = vec![flag("cacert", "shop/ca/ca.pem")];
        words.extend(client.map(|files| flag("cert", &format!("{files}.pem"))));
        words.extend(client.map(|files| flag("key", &format!("{files}.key"))));
        let words = Vec::from_iter(words.iter().map(String::as_str).chain(line.split(' ')));
        try_etcdctl(self.field(index, "client_endpoint"), &words).is_ok()
    }

    fn await_success(&self, index: usize, client: Option<&str>, line: &str) {
        until(line, || self.etcdctl_as(index, client, line).then_some(()));
    }

    /// The accepted client shows that the node works.
    fn assert_rejects(&self, index: usize, client: Option<&str>) {
        self.await_success(index, ROOT, "put k v");
        // etcdctl repeats a rejected handshake until its timeout.
        let put = "--dial-timeout=5s --command-timeout=5s put k v";
        assert!(!self.etcdctl_as(index, client, put), "{client:?}");
    }

    fn add_and_start_node(&mut self) -> Process {
        let line = format!("synod init shop --timeout 20s --add-node {},eu", private_host());
        self.nodes.push(run_json(self.dir.path(), &line, 0)["nodes"][0].take());
        let node = self.start(1, "");
        self.await_page(1, "/readyz", "the added node is ready", |_| true);
        node
    }
}

#[test]
fn the_printed_commands_create_and_use_a_cluster_that_rejects_a_stranger() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let report = init_on_loopback(dir, "--base-port 8780").replace("NAME", "app");
    let programs = ["  synod ", "  export ", "  etcdctl "];
    let is_command = |line: &&str| programs.iter().any(|program| line.starts_with(program));
    let commands = Vec::from_iter(report.lines().filter(is_command).map(str::trim));
    let _node = Process::start(dir, commands[0]);

    let put = commands.iter().find(|line| line.contains(" put ")).expect("a write");
    let script = format!(
        "synod() {{ \"$0\" \"$@\"; }}
         {}
         if env -u ETCDCTL_CERT -u ETCDCTL_KEY {put}; then exit 1; fi
         ETCDCTL_CERT=shop/ca/client-app.pem ETCDCTL_KEY=shop/ca/client-app.key {put}",
        commands[1..].join("\n")
    );
    let mut shell = clean_command("sh");
    shell.args(["-exc", &script]).arg(synod_binary()).current_dir(dir);
    let output = shell.output().expect("a shell");
    assert!(output.status.success(), "{}", output_text(&output));
}

#[test]
fn strangers_and_revoked_clients_are_rejected_by_initial_and_added_nodes() {
    let mut shop = Shop::init_for_machine("--base-port 8800");
    let _first = shop.start(0, "");
    shop.await_voters(0, 1);
    shop.assert_rejects(0, None);

    let app = Some("shop/ca/client-app");
    shop.run("synod certs client --dir shop --name app --timeout 20s");
    shop.await_success(0, app, "put k v");
    shop.run("synod certs revoke --dir shop --name app --timeout 20s");
    shop.await_output(STATUS, 1, "n1: client_tls.client_crl_file lacks revocations");
    shop.copy_to_machines(&[1]);
    shop.await_output(STATUS, 0, "All members have loaded");
    shop.assert_rejects(0, app);

    let _second = shop.add_and_start_node();
    shop.assert_rejects(1, None);
    shop.assert_rejects(1, app);
}

#[test]
fn the_first_client_survives_authentication_a_renewal_and_a_rotation() {
    let shop = Shop::init_for_machine("--base-port 8830");
    let _node = shop.start(0, "");
    shop.await_voters(0, 1);
    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        assert!(shop.etcdctl_as(0, ROOT, line), "{line}");
    }

    shop.shell("cp -r shop/ca before");
    shop.run("synod certs renew --dir shop --timeout 20s");
    shop.shell("! cmp -s before/client-root.pem shop/ca/client-root.pem");
    shop.run("synod certs revoke --dir shop --cert before/client-root.pem --timeout 20s");
    shop.copy_to_machines(&[1]);
    shop.await_output(STATUS, 0, "All members have loaded");
    for step in ["Step 1 of 3", "Step 2 of 3", "Step 3 of 3", "The rotation is complete"] {
        shop.await_output(ROTATE, 0, step);
        shop.copy_to_machines(&[1]);
        shop.await_output(STATUS, 0, "All members have loaded");
        shop.await_success(0, ROOT, "user list");
    }

    // The new CA signs the next list.
    shop.run("synod certs client --dir shop --name app --timeout 20s");
    shop.run("synod certs revoke --dir shop --name app --timeout 20s");
    shop.await_output(STATUS, 1, "lacks revocations");
    shop.copy_to_machines(&[1]);
    shop.await_output(STATUS, 0, "All members have loaded");
    assert!(!shop.etcdctl_as(0, Some("shop/ca/client-app"), "endpoint status"));
}

#[test]
fn passwords_replace_certificates_without_a_moment_of_open_access() {
    let shop = Shop::init_for_machine("--base-port 8850");
    let node = shop.start(0, "");
    shop.await_voters(0, 1);
    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        assert!(shop.etcdctl_as(0, ROOT, line), "{line}");
    }

    drop(node);
    let _node = shop.start(0, " --set client_tls.client_cert_auth=false");
    shop.await_success(0, None, "--user root:secret put k v");
    shop.assert_rejects(0, None);
}

#[test]
fn an_open_cluster_stays_open_and_one_closed_on_its_machines_gets_no_open_node() {
    let mut shop = Shop::init_for_machine("--insecure --tls --base-port 8870");
    let closed = shop.start(0, " --set client_tls.trusted_ca_file=shop/ca/ca.pem");
    shop.await_voters(0, 1);
    let add = format!("synod init shop --timeout 20s --add-node {},eu", private_host());
    assert_fails(shop.dir.path(), &add, 1, "n1 runs with client_tls.trusted_ca_file");
    assert!(!shop.dir.path().join("shop/n2").exists());

    drop(closed);
    let _first = shop.start(0, "");
    shop.await_voters(0, 1);
    let _second = shop.add_and_start_node();
    (0..2).for_each(|index| shop.await_success(index, None, "put k v"));
}
