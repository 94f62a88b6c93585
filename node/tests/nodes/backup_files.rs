//! What `synod snapshot save` guarantees: a backup is current, of the named cluster and private, and it replaces only
//! older backups of its own store.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorum::NodeId;

use crate::backup::json_output;
use crate::keyspaces::put_with_retry;
use crate::support::admin::{output_text, run_failing, run_ok, synod, words};
use crate::support::{Cluster, Signal, clean_command, put, synod_binary, synod_command, try_etcdctl};

async fn run(cluster: &Cluster, line: &str) -> String {
    run_ok(cluster, &words(line)).await
}

async fn assert_refused(cluster: &Cluster, line: &str, reason: &str) {
    let text = run_failing(cluster, &words(line)).await;
    assert!(text.contains(reason), "{line}: {text}");
}

async fn count_keys(cluster: &Cluster, backup: &str) -> serde_json::Value {
    json_output(&synod(cluster, &["snapshot", "status", backup, "-o", "json"]).await)["keys"].clone()
}

/// Returns all files and directories below `dir`.
fn list(dir: &Path) -> BTreeSet<PathBuf> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(list(&path));
        }
        found.insert(path);
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_quorum_gives_a_copy_only_on_request() {
    let mut cluster = Cluster::prepare(3, "majority");
    let ports = [0, 1, 2].map(|index| cluster.members[index].serve_keyspaces(["orders"])[0]);
    cluster.set("timing.request_timeout=2s");
    let relay = cluster.add_latency(&[], |_, _| Duration::from_millis(1));
    cluster.bootstrap().await;
    run(&cluster, "keyspace create orders --home region-2").await;
    let clients = [0, 1, 2].map(|index| cluster.members[index].clients);
    for port in [clients[0], ports[0]] {
        put_with_retry(&cluster, port, put("before", "v")).await;
    }
    for peer in [2, 3] {
        relay.cut(NodeId(1), NodeId(peer));
        relay.cut(NodeId(peer), NodeId(1));
    }
    for port in [clients[1], ports[1]] {
        put_with_retry(&cluster, port, put("after", "v")).await;
    }
    run(
        &cluster,
        &format!(
            "keyspace create late --home region-2 --endpoints 127.0.0.1:{}",
            cluster.members[1].http
        ),
    )
    .await;

    // The node that is cut off is the first endpoint, also in SYNOD_ENDPOINTS.
    for (file, [first, second, _]) in [("default.snap", clients), ("orders.snap", ports)] {
        let save = format!("snapshot save {file} --endpoints 127.0.0.1:{first}");
        assert_refused(&cluster, &save, "no quorum confirms").await;
        run(&cluster, &format!("{save},127.0.0.1:{second}")).await;
        assert_eq!(count_keys(&cluster, file).await, 2, "{file}");
    }
    let file = cluster.directory.path().join("etcd.db").display().to_string();
    let refusal = try_etcdctl(&cluster.members[0].endpoint(), &["snapshot", "save", &file]).expect_err("no quorum");
    assert!(refusal.contains("no quorum confirms"), "{refusal}");
    let dir = cluster.directory.path().join("all");
    fs::create_dir(&dir).expect("a directory");
    run(&cluster, "snapshot save --all-keyspaces --out all --keep 1").await;
    for (backup, keys) in [("all/default", 2), ("all/orders", 2), ("all/late", 0)] {
        assert_eq!(count_keys(&cluster, backup).await, keys, "{backup}");
    }

    let (current, cut_off) = (list(&dir), cluster.members[0].http);
    let save = format!("snapshot save --keyspace orders --out all/orders --endpoints 127.0.0.1:{cut_off}");
    assert_refused(&cluster, &format!("{save} --keep 1"), "--keyspace orders --allow-stale").await;
    let pruning = synod(&cluster, &words(&format!("{save} --allow-stale --keep 1"))).await;
    assert_eq!(pruning.status.code(), Some(2), "{pruning:?}");
    assert_eq!(list(&dir), current);
    let stale = synod(&cluster, &words(&format!("{save} --allow-stale -o json"))).await;
    assert_eq!(json_output(&stale)["keys"], 1);
    assert!(output_text(&stale).contains("may lack the newest writes"), "{stale:?}");
    assert!(list(&dir).is_superset(&current));
    assert_eq!(
        count_keys(&cluster, "all/orders").await,
        2,
        "the copy is not the newest backup"
    );
    run(&cluster, "snapshot save best.snap --keyspace orders --allow-stale").await;
    assert_eq!(count_keys(&cluster, "best.snap").await, 2, "a quorum is preferred");

    cluster.members[0].signal(Signal::STOP);
    let endpoints = format!("127.0.0.1:{},127.0.0.1:{}", clients[0], clients[1]);
    run(
        &cluster,
        &format!("snapshot save hung.snap --timeout 5s --endpoints {endpoints}"),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_keeps_the_backups_of_other_stores() {
    // Both clusters have the same name, and therefore the same cluster ID.
    let (first, mut second) = (Cluster::start(1, "majority").await, Cluster::start(1, "majority").await);
    let key = run(&first, "backup keygen --out backup.key").await;
    let (local, bucket) = (tempfile::tempdir().expect("made"), tempfile::tempdir().expect("made"));
    let (plain, url) = (
        local.path().display().to_string(),
        format!("file://{}", bucket.path().display()),
    );
    let targets = [
        (local.path(), plain.clone()),
        (bucket.path(), format!("{url} --recipient {}", key.trim())),
    ];
    // Saves a new store twice. Its second backup must replace its first one, and nothing else.
    let save = async |cluster: &Cluster, sources: [&str; 2]| {
        for (dir, target) in &targets {
            let others = list(dir);
            let mut own = BTreeSet::new();
            for source in sources {
                run(cluster, &format!("snapshot save {source} --keep 1 --out {target}")).await;
                let all = list(dir);
                assert!(all.is_superset(&others) && all.is_disjoint(&own), "{source}: {all:?}");
                own = &all - &others;
                assert_eq!(own.len(), 1, "{source}: {all:?}");
            }
        }
    };

    for cluster in [&first, &second] {
        let client_port = format!("--endpoints {}", cluster.members[0].endpoint());
        save(cluster, [&client_port, "--keyspace default"]).await;
    }
    for _ in 0..2 {
        run(&first, "keyspace create orders --home region-1").await;
        save(&first, ["--keyspace orders"; 2]).await;
        run(&first, "keyspace delete orders").await;
        run(&first, "keyspace purge orders").await;
    }
    for dir in [&plain, &url] {
        assert_refused(
            &first,
            &format!("snapshot restore {dir} --keyspace copy"),
            "several stores",
        )
        .await;
    }

    // A store keeps its ID after a restart, and a continuous backup can begin under that ID.
    let archive = format!("file://{}", second.directory.path().join("archive").display());
    second.members[0].stop();
    second.set(&format!("backup.url={archive}"));
    second.members[0].start(false);
    put_with_retry(&second, second.members[0].clients, put("k", "v")).await;
    run(&second, &format!("snapshot save --keep 1 --out {plain}")).await;
    assert_eq!(list(local.path()).len(), 4);
    let has_base = async || second.members[0].status().await?.backup?.last_base;
    second.until("a base is archived", has_base).await;
    run(&second, "backup drill").await;
    run(&second, "backup verify").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_of_earlier_releases_are_restored_and_pruned_with_their_own_store() {
    let cluster = Cluster::start(1, "majority").await;
    run(&cluster, "keyspace create orders --home region-1").await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    let [local, bucket] = ["local", "bucket"].map(|name| cluster.directory.path().join(name));
    let url = format!("file://{}", bucket.display());

    for (dir, target, copy) in [(&local, "local", "one"), (&bucket, url.as_str(), "two")] {
        fs::create_dir(dir).expect("a directory");
        let save_as_released = async |day: u8, keyspace: &str| {
            let file = dir.join(format!("backup-2020010{day}T000000Z.snap"));
            run(
                &cluster,
                &format!("snapshot save {} --keyspace {keyspace}", file.display()),
            )
            .await;
            file
        };
        let save = format!("snapshot save --keyspace default --keep 2 --out {target}");
        let own = [
            save_as_released(2, "default").await,
            save_as_released(3, "default").await,
        ];
        run(&cluster, &save).await;
        assert_eq!(own.each_ref().map(|file| file.exists()), [false, true], "{target}");
        run(&cluster, &format!("snapshot restore {target} --keyspace {copy}")).await;

        let other = save_as_released(1, "orders").await;
        let output = synod(&cluster, &words(&save)).await;
        assert!(output_text(&output).contains("may be of another store"), "{output:?}");
        assert!(
            other.exists() && !own[1].exists() && list(dir).len() == 3,
            "{:?}",
            list(dir)
        );
        let restore = format!("snapshot restore {target} --keyspace unknown");
        assert_refused(&cluster, &restore, "several stores").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_saved_cluster_is_the_one_that_the_environment_names() {
    let mut cluster = Cluster::prepare_as("named", 1, "majority");
    cluster.bootstrap().await;
    let save = |variable: &str, port: u16, options: &str| {
        let mut command = synod_command();
        command.args(words(&format!("snapshot save -o json {options}")));
        command.env(variable, format!("127.0.0.1:{port}"));
        command.current_dir(cluster.directory.path()).output().expect("it runs")
    };
    let (admin, clients) = (cluster.members[0].http, cluster.members[0].clients);
    assert_eq!(
        json_output(&save("SYNOD_ENDPOINTS", admin, "admin.snap"))["cluster"],
        "named"
    );
    for variable in ["SYNOD_CLIENT_ENDPOINTS", "ETCDCTL_ENDPOINTS"] {
        assert_eq!(json_output(&save(variable, clients, variable))["cluster"], "named");
        for options in ["other.snap --keyspace default", "--all-keyspaces --out ."] {
            let refused = save(variable, clients, options);
            assert!(output_text(&refused).contains("need admin addresses"), "{refused:?}");
            assert_eq!(refused.status.code(), Some(1));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_flag_of_a_backup_or_restore_is_dropped() {
    let mut cluster = Cluster::prepare_with(1, "majority", &[], "[backup]\ninterval = \"100ms\"\n");
    let archive = cluster.directory.path().join("archive");
    cluster.set(&format!("backup.url=file://{}", archive.display()));
    let [orders] = cluster.members[0].serve_keyspaces(["orders"]);
    cluster.bootstrap().await;
    fs::write(cluster.directory.path().join("password"), "secret").expect("written");
    run(
        &cluster,
        "keyspace create orders --home region-1 --root-password-file password",
    )
    .await;

    let save = "snapshot save orders.snap --user root:secret -o json";
    let mut command = synod_command();
    command.args(words(save)).current_dir(cluster.directory.path());
    command.env("SYNOD_ENDPOINTS", format!("127.0.0.1:{}", cluster.members[0].http));
    command.env("ETCDCTL_ENDPOINTS", format!("127.0.0.1:{orders}"));
    let attempt = async || Some(command.output().expect("it runs")).filter(|output| output.status.success());
    let saved = json_output(&cluster.until("the backup is saved", attempt).await);
    let default = json_output(&synod(&cluster, &words("snapshot save default.snap -o json")).await);
    assert_ne!(saved["cluster_id"], default["cluster_id"]);

    run(&cluster, "backup verify").await;
    for (line, reason) in [
        ("snapshot save x --user root:secret", "are for client ports"),
        ("snapshot save x --keyspace orders --password secret", "cannot be used"),
        ("snapshot save x --identity key", "--recipient"),
        (
            "snapshot restore default.snap --keyspace default --home mars",
            "omit --home",
        ),
        (
            "backup restore default --keyspace default --home region-1",
            "omit --home",
        ),
        ("backup restore --all --out all --skip odrers", "names no keyspace"),
    ] {
        let output = synod(&cluster, &words(line)).await;
        assert!(
            !output.status.success() && output_text(&output).contains(reason),
            "{line}: {output:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_files_are_private_whatever_the_umask() {
    let mut cluster = Cluster::prepare_with(3, "majority", &[], "[backup]\ninterval = \"100ms\"\n");
    let out = cluster.directory.path().join("out");
    fs::create_dir(&out).expect("a directory");
    let url = format!("file://{}", out.display());
    // A shell runs this before it starts the node.
    for member in &mut cluster.members {
        member.ulimit = Some("-c 0 && umask 0".into());
    }
    cluster.set(&format!("backup.url={url}/archive"));
    cluster.bootstrap().await;
    let revision = put_with_retry(&cluster, cluster.members[0].clients, put("k", "secret")).await;
    let is_archived =
        |backup: &status::BackupStatus| backup.last_base.is_some() && backup.archived_revision >= revision;
    let leader = cluster.leader().await;
    cluster
        .await_status(leader, "the write is archived", |status| {
            status.backup.as_ref().is_some_and(is_archived)
        })
        .await;
    let endpoint = format!("127.0.0.1:{}", cluster.members[0].http);
    let run = |line: &str| {
        let mut command = clean_command("sh");
        command
            .args(["-c", "umask 0 && exec \"$0\" \"$@\""])
            .arg(synod_binary());
        command.env("SYNOD_ENDPOINTS", &endpoint);
        let output = command.args(words(line)).current_dir(&out).output().expect("it runs");
        assert!(output.status.success(), "{line}: {}", output_text(&output));
    };

    run("snapshot save one.snap");
    run(&format!("snapshot save {url}/object.snap"));
    run("snapshot save --all-keyspaces --out .");
    run(&format!("snapshot save --all-keyspaces --out {url}/bucket/daily"));
    run("snapshot convert one.snap etcd.db --to etcd");
    run("snapshot convert etcd.db back.snap");
    run("backup restore default --out point.snap");
    run("backup restore --all --out points/all");
    let (settings, data) = (cluster.members[0].settings().display(), cluster.members[0].data());
    let recover = format!(
        "recover --unsafe --settings {settings} --from {} --out rescued/one.snap",
        data.display()
    );
    for member in &mut cluster.members {
        member.stop();
    }
    run(&recover);

    for path in list(&out) {
        let mode = fs::metadata(&path).expect("it exists").permissions().mode() & 0o777;
        assert_eq!(mode, if path.is_dir() { 0o700 } else { 0o600 }, "{}", path.display());
    }
}
