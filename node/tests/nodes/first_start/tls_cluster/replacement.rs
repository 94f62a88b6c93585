//! A cluster from `synod init --tls` is lost, and replaced from the same directory.

use super::*;

#[test]
fn a_lost_cluster_is_replaced_from_its_backup_and_never_by_a_repeated_bootstrap() {
    let mut shop = Shop::init("--tls --base-port 9500", 3);
    // The nodes wait for the command.
    shop.initial_nodes = 0;
    let start_all = || Vec::from_iter((0..3).map(|index| shop.start(index, "")));
    let endpoint = shop.field(0, "admin_endpoint");
    let access = format!("--endpoints {endpoint} --cacert shop/ca/ca.pem --token-file shop/admin.token");

    let processes = start_all();
    shop.run(&format!("synod bootstrap {access}"));
    shop.run(&format!(
        "synod keyspace create orders --home eu --system majority {access}"
    ));
    fs::create_dir(shop.dir.path().join("backups")).expect("created");
    shop.run(&format!("synod snapshot save --all-keyspaces --out backups {access}"));
    drop(processes);
    for node in 1..=3 {
        fs::remove_dir_all(shop.dir.path().join(format!("shop/n{node}/data"))).expect("it has run");
    }

    let _processes = start_all();
    assert_fails(
        shop.dir.path(),
        &format!("synod bootstrap {access}"),
        1,
        "was created before",
    );
    let restore = format!("synod bootstrap --from backups {access}");
    assert!(shop.run(&restore).contains("orders has 0 keys"));
    for line in [restore, format!("synod bootstrap {access}")] {
        assert!(shop.run(&line).contains("nothing has changed"));
    }
}

#[test]
fn the_new_cluster_rejects_the_older_certificates_of_its_members() {
    let mut shop = Shop::init("--tls --base-port 9550", 1);
    shop.initial_nodes = 0;
    let endpoint = shop.field(0, "admin_endpoint");
    let with = |token: &str, command: &str| {
        format!("synod {command} --endpoints {endpoint} --cacert shop/ca/ca.pem --token-file {token}")
    };
    let current = "shop/admin.token";
    let node = shop.start(0, "");
    shop.run(&with(current, "bootstrap"));
    shop.shell("cp -r shop old");
    shop.run(&with(current, "snapshot save saved.snap --keyspace default"));
    let with_old_key = with(
        "old/n1/certificates/admin.token",
        "snapshot save again.snap --keyspace default",
    );
    shop.run(&with_old_key);
    drop(node);

    // A certificate has the time of its issue in whole seconds.
    std::thread::sleep(Duration::from_secs(1));
    shop.run("synod certs renew --dir shop --node 1");
    shop.shell("rm -r shop/n1/data again.snap");
    let _node = shop.start(0, "");
    shop.run(&with(current, "bootstrap --from saved.snap"));
    assert_fails(shop.dir.path(), &with_old_key, 1, "revoked");
}

#[test]
fn a_rollback_takes_no_keys_out_of_their_regions() {
    let dir = tempfile::tempdir().expect("a directory");
    let host = private_host();
    let init = format!("synod init shop --tls --base-port 9580 --node {host},eu --node {host},us -o json");
    let report = run(dir.path(), &init, 0).read("stdout");
    let shop = Shop::new(dir, &report);
    let _nodes = [0, 1].map(|index| shop.start(index, ""));
    shop.await_voters(0, 2);
    let endpoint = shop.field(0, "admin_endpoint");
    let access = format!("--endpoints {endpoint} --cacert shop/ca/ca.pem --token-file shop/admin.token");

    let create = "synod keyspace create orders --home eu --regions eu --system majority";
    let risks = "--accept-risk one-disk --accept-risk one-region --accept-risk one-node-stops";
    shop.run(&format!("{create} {risks} {access}"));
    let rollback = format!("synod backup rollback default --from orders.snap --other-store --yes {access}");
    shop.await_page(0, "/keyspaces/orders/readyz", "orders serves", |_| true);
    shop.run(&format!("synod snapshot save orders.snap --keyspace orders {access}"));
    assert_fails(shop.dir.path(), &rollback, 1, "default has a replica in us");
}
