//! What a machine's files allow on the admin port, before and after its removal, and the replacement of the token.

use super::*;

const TOKEN: &str = "--token-file shop/admin.token";

impl Shop {
    /// Returns a command for the admin port of one node.
    fn at(&self, index: usize, command: &str) -> String {
        let endpoint = self.field(index, "admin_endpoint");
        format!("synod {command} --endpoints {endpoint} --cacert shop/ca/ca.pem --timeout 20s")
    }

    fn assert_denied(&self, index: usize, command: &str, reason: &str) {
        self.await_output(&self.at(index, command), 1, reason);
    }

    /// Starts a command with these variables.
    fn start_with(&self, variables: &str, line: &str) -> Process {
        let line = line.replacen("synod", &format!("env {variables} {}", synod_binary().display()), 1);
        Process::start_binary(Path::new("env"), self.dir.path(), &line)
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir.path().join(file)).expect(file)
    }
}

fn list_files(dir: &Path) -> Vec<std::path::PathBuf> {
    let paths = fs::read_dir(dir).expect("a directory").flatten().map(|it| it.path());
    let expand = |path: std::path::PathBuf| if path.is_dir() { list_files(&path) } else { vec![path] };
    paths.flat_map(expand).collect()
}

#[test]
fn a_machine_administers_with_its_own_key_until_it_is_removed() {
    let mut shop = Shop::init("--tls --base-port 9060", 3);
    shop.initial_nodes = 0;
    let _members = [0, 1].map(|index| shop.start(index, ""));
    let removed = shop.start_with("AWS_SECRET_ACCESS_KEY=dummy", &shop.command(2, ""));

    // As in a pod, only variables lead to the node's key. There is no cluster yet.
    shop.shell("cp shop/n1/certificates/admin.token hash");
    let pod = "SYNOD_ADMIN_TOKEN_FILE=hash SYNOD_CERTIFICATES_CERT_FILE=shop/n1/certificates/node.pem \
               SYNOD_CERTIFICATES_KEY_FILE=shop/n1/certificates/node.key";
    let mut bootstrap = shop.start_with(pod, &shop.at(0, "bootstrap --wait 60s"));
    assert!(bootstrap.child.wait().expect("a child").success());
    (0..3).for_each(|index| shop.await_voters(index, 3));
    shop.assert_denied(0, "token list --token-file hash", "only the hash");

    let save = "snapshot save all.snap --keyspace default --token-file shop/n3/certificates/admin.token";
    shop.await_output(&shop.at(0, save), 0, "keys");
    shop.shell("rm all.snap");

    let remove = shop.at(0, &format!("member remove n3 --accept-risk one-node-stops {TOKEN}"));
    let advice = run(shop.dir.path(), &remove, 0).read("stderr");
    let is_exact = advice.contains("backup bucket") && !advice.contains("token replace");
    assert!(is_exact, "{advice}");
    shop.assert_denied(0, save, "node 3 is not a member");
    shop.await_page(2, "/v1/status", "n3 knows of its removal", |text| {
        !serde_json::from_str::<Value>(text).expect("JSON")["may_stop"].is_null()
    });
    shop.assert_denied(2, save, "has the role maintainer");
    shop.run("synod drain --force --linger 0s --settings shop/n3/synod.toml");
    drop(removed);

    let token = shop.read("shop/admin.token");
    for file in list_files(&shop.dir.path().join("shop/n3")) {
        let content = fs::read(&file).expect("readable");
        assert!(
            !String::from_utf8_lossy(&content).contains(token.trim()),
            "{}",
            file.display()
        );
    }
    for file in list_files(&shop.dir.path().join("shop/n3/certificates")) {
        let line = shop.at(1, &format!("member allow 3 --token-file {}", file.display()));
        run(shop.dir.path(), &line, 1);
    }
    shop.shell("cut -d: -f2 hash >digits");
    shop.assert_denied(1, "token list --token-file digits", "only with its admin token");
}

#[test]
fn a_replaced_token_stays_invalid_through_interruptions_an_outage_and_a_recovery() {
    let shop = Shop::init("--tls --base-port 9100", 3);
    // The machines have the token itself, as after `synod init` of 0.8.0, and never get the new files.
    shop.shell("for n in 1 2 3; do cp shop/admin.token shop/n$n/certificates/; done");
    shop.shell("cp -r shop machines; cp shop/admin.token old");
    let start = |index| {
        let line = shop
            .command(index, "")
            .replace("--settings shop/", "--settings machines/");
        Process::start(shop.dir.path(), &line)
    };
    let (replace, with_new, with_old) = (
        format!("token replace {TOKEN}"),
        format!("log-level {TOKEN}"),
        "log-level --token-file old",
    );

    shop.assert_denied(0, &replace, "repeat the command");
    let new = shop.read("shop/admin.token.new");
    let [first, second, third] = [0, 1, 2].map(start);
    (0..3).for_each(|index| shop.await_voters(index, 3));
    drop(third);
    shop.assert_denied(0, &replace, "may still accept the old one: n3");
    shop.assert_denied(0, with_old, "has been replaced");

    // This is the state after a kill between the cluster's response and the writing of the files.
    shop.shell("cp old shop/admin.token; cp old shop/n2/certificates/admin.token");
    let _third = start(2);
    shop.await_output(&shop.at(1, &replace), 0, "every member rejects the old one");
    assert_eq!(shop.read("shop/admin.token"), new);
    assert!(!shop.dir.path().join("shop/admin.token.new").exists());
    let hash = shop.run("synod token hash shop/admin.token");
    for node in 1..=3 {
        assert_eq!(shop.read(&format!("shop/n{node}/certificates/admin.token")), hash);
    }
    let status = shop.run(&shop.at(0, "status"));
    assert!(status.contains("lists a replaced token"), "{status}");
    assert!(!status.contains("without a maintenance permit"), "{status}");
    let named = shop.run(&shop.at(0, &format!("token list {TOKEN}")));
    assert!(named.contains("no named tokens"), "{named}");

    shop.shell("cp shop/admin.token second");
    shop.await_output(&shop.at(2, &replace), 0, "every member rejects the old one");
    let assert_access = || {
        shop.run(&shop.at(2, &with_new));
        shop.run(&shop.at(2, "log-level --token-file machines/n3/certificates/admin.token"));
        shop.assert_denied(2, with_old, "has been replaced");
        shop.assert_denied(2, "log-level --token-file second", "has been replaced");
    };
    drop((first, second));
    shop.await_page(2, "/v1/status", "n3 has no quorum", |text| {
        serde_json::from_str::<Value>(text).expect("JSON")["healthy"] == false
    });
    assert_access();
    let other_key = "log-level --token-file machines/n1/certificates/admin.token";
    shop.assert_denied(2, other_key, "cannot confirm that node 1 is still a member");
    let recover = format!("recover --lost n1,n2 --yes --accept-risk lost-writes {TOKEN}");
    shop.await_output(&shop.at(2, &recover), 0, "");
    assert_access();
}
