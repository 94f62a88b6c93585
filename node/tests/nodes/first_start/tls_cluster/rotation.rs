//! `synod certs rotate-ca` on a running cluster, whose machines have their own copies of the directory.

use prost::Message;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use proto::mvccpb::Event;
use tokio_stream::StreamExt;

use super::*;
use crate::support::try_etcdctl;

pub(super) const ROTATE: &str = "synod certs rotate-ca --dir shop --timeout 20s";
pub(super) const STATUS: &str = "synod certs status --dir shop --timeout 20s";

impl Shop {
    pub(super) fn shell(&self, script: &str) {
        let mut command = std::process::Command::new("sh");
        let status = command.args(["-ec", script]).current_dir(self.dir.path()).status();
        assert!(status.expect("a shell").success(), "{script}");
    }

    pub(super) fn copy_to_machines(&self, nodes: &[usize]) {
        for node in nodes {
            self.shell(&format!(
                "cp shop/n{node}/certificates/* machines/n{node}/certificates/"
            ));
        }
    }

    /// Clients may present a certificate of the cluster's CA. The third node never leads, so it can be killed.
    fn start_machine(&self, index: usize) -> Process {
        let flags = format!(
            " --set client_tls.trusted_ca_file=machines/n{}/certificates/ca.pem \
             --set client_tls.client_cert_auth=false --set reluctance={}",
            index + 1,
            if index == 2 { 6 } else { 0 }
        );
        let line = self
            .command(index, &flags)
            .replace("--settings shop/", "--settings machines/");
        Process::start(self.dir.path(), &line)
    }

    /// Repeats a command until it exits with `code` and prints `part`. It must not succeed otherwise.
    pub(super) fn await_output(&self, line: &str, code: i32, part: &str) {
        until(&format!("{line}: {part}"), || {
            let mut process = Process::start(self.dir.path(), line);
            let status = process.child.wait().expect("a child");
            let text = process.read("stdout") + &process.read("stderr");
            let is_expected = status.code() == Some(code) && text.contains(part);
            assert!(is_expected || !status.success(), "{line}: {text}");
            eprintln!("{text}");
            is_expected.then_some(())
        });
    }

    /// Returns whether the first node accepts the certificate of the client `app` in this directory.
    fn accepts_client(&self, ca_dir: &str) -> bool {
        let files = [
            ("cacert", "shop/ca/ca.pem".to_owned()),
            ("cert", format!("{ca_dir}/client-app.pem")),
            ("key", format!("{ca_dir}/client-app.key")),
        ];
        let [ca, certificate, key] =
            files.map(|(flag, file)| format!("--{flag}={}", self.dir.path().join(file).display()));
        try_etcdctl(self.field(0, "client_endpoint"), &[&ca, &certificate, &key, "get", "k"]).is_ok()
    }

    /// Watches the writers' key, and fails if it misses a revision. Returns the number of events so far.
    pub(super) fn start_watcher(&self, index: usize) -> (JoinHandle<()>, Arc<AtomicU64>) {
        let (connector, stop, events) = (self.connector(index), self.stop.clone(), Arc::new(AtomicU64::new(0)));
        let counter = events.clone();
        let task = self.runtime.spawn(async move {
            let create = WatchCreateRequest {
                key: b"k"[..].into(),
                start_revision: 2,
                ..WatchCreateRequest::default()
            };
            let request_union = Some(RequestUnion::CreateRequest(create));
            let requests = tokio_stream::once(WatchRequest { request_union }).chain(tokio_stream::pending());
            let mut client = WatchClient::new(connector.channel().expect("a channel"));
            let mut responses = client.watch(requests).await.expect("a watch").into_inner();
            while !stop.load(Ordering::Relaxed) {
                let Ok(response) = tokio::time::timeout(Duration::from_millis(200), responses.message()).await else {
                    continue;
                };
                for event in response
                    .expect("the watch does not fail")
                    .expect("it does not end")
                    .events
                {
                    let event = Event::decode(event).expect("an event");
                    let revision = event.kv.expect("a key").mod_revision.cast_unsigned();
                    assert_eq!(revision, counter.fetch_add(1, Ordering::Relaxed) + 2);
                }
            }
        });
        (task, events)
    }
}

#[test]
fn the_ca_is_rotated_without_a_failed_request_while_a_node_is_down_and_returns() {
    let shop = Shop::init("--tls --base-port 9400", 3);
    shop.run("synod certs client --dir shop --name app");
    shop.shell("cp -r shop machines");
    let [_first, _second, third] = [0, 1, 2].map(|index| shop.start_machine(index));
    (0..3).for_each(|index| shop.await_voters(index, 3));
    shop.await_page(0, "/v1/status", "a preferred node leads", |text| {
        let status: Value = serde_json::from_str(text).expect("JSON");
        status["leader"] == 1 || status["leader"] == 2
    });
    let clients = [
        shop.start_writer(0),
        shop.start_writer(1),
        shop.start_watcher(0),
        shop.start_watcher(1),
    ];
    until("the client connects", || shop.accepts_client("shop/ca").then_some(()));
    shop.await_output(STATUS, 0, "All members have loaded");

    drop(third);
    shop.await_output(ROTATE, 0, "Step 1 of 3");
    shop.await_output(
        ROTATE,
        1,
        "n1 has not loaded the new CA in certificates.ca_file, client_tls.trusted_ca_file",
    );
    shop.await_output(STATUS, 1, "n1: it has not loaded the directory's certificate of the CA");
    shop.copy_to_machines(&[1, 2]);
    shop.await_output(ROTATE, 1, "so nothing is changed:\n  it is unknown what n3 has loaded");
    let third = shop.start_machine(2);
    shop.await_output(ROTATE, 1, "n3 has not loaded the new CA");
    shop.copy_to_machines(&[3]);
    shop.await_output(ROTATE, 0, "Step 2 of 3");

    drop(third);
    let without_third = format!("{ROTATE} --skip-node n3");
    shop.await_output(&without_third, 1, "n2 has not loaded a certificate of the new CA");
    shop.copy_to_machines(&[1, 2]);
    shop.await_output(
        &without_third,
        1,
        "so nothing is changed:\n  the client \"app\" has a certificate of the old CA",
    );
    until("the client reconnects", || shop.accepts_client("shop/ca").then_some(()));
    shop.await_output(&without_third, 0, "Step 3 of 3");
    shop.await_output(&without_third, 1, "n1 still trusts the old CA");
    shop.shell("cp machines/n1/certificates/ca.pem both.pem");
    shop.copy_to_machines(&[1, 2, 3]);
    let _third = shop.start_machine(2);
    shop.await_output(ROTATE, 0, "The rotation is complete. No member trusts");
    shop.await_voters(2, 3);

    // An outdated file that was copied back does not return the old CA to a node.
    shop.shell("cp both.pem shop/n1/certificates/ca.pem");
    assert!(
        !shop
            .run("synod certs renew --dir shop --timeout 20s")
            .contains("WARNING")
    );
    shop.copy_to_machines(&[1, 2, 3]);
    shop.await_output(STATUS, 0, "All members have loaded");
    assert!(!shop.accepts_client("machines/ca"));
    until("the new certificate works", || {
        shop.accepts_client("shop/ca").then_some(())
    });

    // The machines' directory is a copy from before the rotation.
    let outdated = "synod certs rotate-ca --dir machines --timeout 20s";
    shop.await_output(
        &format!("{outdated} --cacert shop/ca/ca.pem"),
        1,
        "CA is not trusted by n1, n2, n3",
    );
    shop.await_output(
        &format!("{outdated} --cacert machines/ca/ca.pem"),
        1,
        "would bring the old CA back",
    );
    shop.stop_clients(clients);
}

#[test]
fn an_interrupted_step_is_completed_before_the_next_one() {
    let shop = Shop::init("--base-port 9440", 2);
    let rotate = "synod certs rotate-ca --dir shop --skip-node n1 --skip-node 2";
    let read = |file: &str| fs::read(shop.dir.path().join(file)).expect(file);
    for name in ["app", "leaver"] {
        shop.run(&format!("synod certs client --dir shop/ca --name {name}"));
    }
    shop.run("synod certs revoke --dir shop --name leaver");
    shop.shell("cp -r shop original");
    for step in 1..=3 {
        shop.shell("rm -rf before; cp -r shop before");
        assert_eq!(run_json(shop.dir.path(), rotate, 0)["step"], step);
        // The command is killed just after it has recorded the step.
        shop.shell("cp shop/ca/rotation.toml before/ca/; rm -r shop; mv before shop");
        assert_eq!(run_json(shop.dir.path(), rotate, 0)["step"], step);
        assert_fails(shop.dir.path(), ROTATE, 1, "it is unknown what n2 has loaded");
        assert!(
            shop.run("synod certs renew --dir shop --offline")
                .contains("a CA rotation is unfinished")
        );
        assert!(!shop.run("synod settings check shop/n2/synod.toml").contains("WARNING"));
    }
    assert_eq!(run_json(shop.dir.path(), rotate, 0)["complete"], true);
    assert_eq!(read("shop/n2/certificates/ca.pem"), read("shop/ca/ca.pem"));
    let old = "synod settings check shop/n1/synod.toml --set certificates.ca_file=original/ca/ca.pem";
    assert_fails(shop.dir.path(), old, 1, "cannot be verified with the CA file");
    assert_ne!(read("shop/ca/client-app.pem"), read("original/ca/client-app.pem"));
    assert_eq!(read("shop/ca/client-leaver.pem"), read("original/ca/client-leaver.pem"));
}

#[test]
fn a_renewal_warns_of_a_ca_that_was_added_by_hand() {
    let shop = Shop::init("--base-port 9470", 1);
    shop.run("synod certs ca --dir old --cluster shop");
    shop.shell("cat old/ca.pem >>shop/n1/certificates/ca.pem");
    let output = shop.run("synod certs renew --dir shop --offline");
    assert!(output.contains("WARNING: a second CA"), "{output}");
    for _ in 0..4 {
        shop.run("synod certs rotate-ca --dir shop --skip-node n1");
    }
    shop.shell("cmp shop/ca/ca.pem shop/n1/certificates/ca.pem");
}
