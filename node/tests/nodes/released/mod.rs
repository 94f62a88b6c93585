//! Every build must open the data of released builds: a cluster's data directories, and its backup.
//!
//! | file | written by | formats |
//! |---|---|---|
//! | `b2ec926.tar.xz` | build b2ec926: three nodes, of which the third was killed | journal 3, state 4, commands 1 and 2, backups 1 |
//! | `08cf655.tar.xz` | build 08cf655, likewise | state 5, commands 3 |
//! | `3a7ed714.tar.xz` | build 3a7ed714, likewise | the same |
//! | `3a7ed714-keyspaces.tar.xz` | build 3a7ed714, on those directories: a moved keyspace and a deleted one | state 6, commands 4, no roster |
//! | `82ca8084.tar.xz` | build 82ca8084: large values, a maintenance permit, and keyspaces that are rate-limited, have local reads, were restored or were deleted | journal 4, state 7, commands 5 |
//! | `b010ee19.tar.xz` | build b010ee19: likewise, with a survival goal, a placement, and the archive of a continuous backup | state 8, commands 6, archive 1 |
//! | `04ea1173.tar.xz` | build 04ea1173: likewise, with a rollback, tokens and a revoked certificate | state 9, state owner 5, commands 7 |
//! | `63a90444.tar.xz` | build 63a90444: likewise | up to state 10, commands 8 |
//! | `63a90444-recovered.tar.xz` | build 63a90444: 2+2 nodes, recovered without n3 (fenced) and n4 | `recovery.json` |
//! | `137e5712.tar.xz` | build 137e5712: like `63a90444.tar.xz` | up to state 10, commands 9 |
//! | `eb716fb0.tar.xz` | build eb716fb0: likewise | the same |
//! | `6ac03a3f.tar.xz` | build 6ac03a3f: likewise | the same |
//! | `empty-0.4.0.snap` | build 04ea1173: a backup of slot 0 | backups 1 |
//! | `orders-0.8.0.snap` | release 0.8.0: a backup with the keys `order/1` and `order/2` | backups 1 |
//!
//! The first log contains a change of the quorum system and a change of a role, and its store is compacted at revision 77.
//! The others contain leases, users, a role and a change of the quorum system. The `*.json` files are the responses
//! of those builds, with each long value replaced by its SHA-256. Never regenerate these files: a build that cannot
//! read them cannot read users' data.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{AuthUserListRequest, LeaseLeasesRequest, RangeRequest};
use quorum::goal::Survive;
use serde_json::Value;
use status::KeyspaceStatus;

use crate::backup::{json_output, keys};
use crate::support::admin::{run_ok, synod};
use crate::support::{Cluster, Member, free_port, grpc, put, run_synod};

type Keys = BTreeMap<Vec<u8>, (Vec<u8>, i64, i64, i64)>;

pub(crate) fn unpack(release: &str, directory: &Path) {
    let archive = format!("{}/tests/nodes/released/{release}.tar.xz", env!("CARGO_MANIFEST_DIR"));
    let unpacked = Command::new("tar")
        .args(["-xJf", &archive, "-C"])
        .arg(directory)
        .status();
    let unpacked = unpacked.expect("tar runs");
    assert!(
        unpacked.success(),
        "tar could not unpack {archive}; it needs Debian's xz-utils"
    );
}

fn from_base64(text: &str) -> Vec<u8> {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let (mut bytes, mut bits, mut count) = (Vec::new(), 0_u32, 0);
    for letter in text.bytes().filter(|letter| *letter != b'=') {
        let value = LETTERS.iter().position(|known| *known == letter).expect("base64");
        bits = bits << 6 | value as u32;
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    bytes
}

/// Reads the revision and the keys of a recorded response.
fn read_recorded_response(file: &Path) -> (i64, Keys) {
    let text = std::fs::read_to_string(file).expect("it is in the archive");
    let answer: Value = serde_json::from_str(&text).expect("JSON");
    let number = |kv: &Value, name: &str| kv[name].as_i64().unwrap_or(0);
    let read = |kv: &Value| {
        let value = match kv["sha256"].as_str() {
            Some(hash) => hash.as_bytes().to_vec(),
            None => from_base64(kv["value"].as_str().unwrap_or_default()),
        };
        let numbers = ["create_revision", "mod_revision", "version"].map(|name| number(kv, name));
        let key = from_base64(kv["key"].as_str().expect("a key"));
        (key, (value, numbers[0], numbers[1], numbers[2]))
    };
    let keys = answer["kvs"].as_array().expect("a list").iter().map(read).collect();
    (number(&answer["header"], "revision"), keys)
}

/// Replaces long values by their SHA-256, as in the recorded responses.
fn hash_long_values(mut keys: Keys) -> Keys {
    for (value, ..) in keys.values_mut().filter(|(value, ..)| value.len() > 1000) {
        let hash = ring::digest::digest(&ring::digest::SHA256, value);
        *value = hash
            .as_ref()
            .iter()
            .flat_map(|byte| format!("{byte:02x}").into_bytes())
            .collect();
    }
    keys
}

/// Starts nodes on a release's data directories, and returns the directory with the archive's other files.
fn open(release: &str, name: &str) -> (Cluster, PathBuf) {
    open_as(release, Cluster::prepare_as(name, 3, "majority"))
}

pub(crate) fn open_as(release: &str, mut cluster: Cluster) -> (Cluster, PathBuf) {
    unpack(release, cluster.directory.path());
    let released = cluster.directory.path().join(release);
    // The members' addresses in the log are out of date, so override them.
    let ports: Vec<(u64, u16)> = cluster
        .members
        .iter()
        .map(|member| (member.node, member.peers))
        .collect();
    for member in &mut cluster.members {
        std::fs::rename(released.join(format!("data-{}", member.node)), member.data()).expect("it is in the archive");
        // The certificates of this test name other regions.
        let founded = member.data().join("founded.toml");
        if let Ok(text) = std::fs::read_to_string(&founded) {
            std::fs::write(&founded, text.replace("region = \"r", "region = \"region-")).expect("it can be written");
        }
        for (node, port) in ports.iter().filter(|(node, _)| *node != member.node) {
            member.dial(*node, *port);
        }
        member.start(false);
    }
    (cluster, released)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn leases_and_users_of_a_release_are_there() {
    assert_leases_and_users("08cf655", [0x359d_c48a_8851_fcbc, 0x6849_16c2_19cc_3fac]).await;
    assert_leases_and_users("3a7ed714", [0x175b_186f_5873_0151, 0x6747_3a92_26df_bb2c]).await;
    assert_leases_and_users("82ca8084", [0x0470_f224_aa35_255e, 0x6f18_4bb6_f5f8_c2be]).await;
    assert_leases_and_users("b010ee19", [0x6291_5c15_b8a1_c78b, 0x7910_15b9_fa68_60d8]).await;
    assert_leases_and_users("04ea1173", [0x1ebc_aad1_36fa_d56f, 0x5ec9_9fc6_a6bc_aa19]).await;
    assert_leases_and_users("63a90444", [0x7164_eaf5_5e32_d960, 0x76a9_adb2_decc_84f0]).await;
    assert_leases_and_users("137e5712", [0x2758_8d71_0cbe_a617, 0x7fca_d068_0ede_1ba1]).await;
    assert_leases_and_users("eb716fb0", [0x4f0f_d8fc_38ef_c48e, 0x7f81_879d_2c5c_d5b2]).await;
    assert_leases_and_users("6ac03a3f", [0x0a11_9312_85c4_f31f, 0x233d_712e_97ed_d215]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_keyspaces_of_a_release_are_there() {
    let mut cluster = Cluster::prepare_as("kept", 3, "majority");
    let ports = [(); 3].map(|()| free_port());
    for (member, port) in cluster.members.iter_mut().zip(ports) {
        member.arguments = vec!["--set".to_owned(), format!("listen.keyspaces=orders=127.0.0.1:{port}")];
    }
    let (mut cluster, released) = open_as("3a7ed714-keyspaces", cluster);
    cluster.leader().await;
    let (revision, all) = read_recorded_response(&released.join("orders.json"));
    assert_eq!((revision, all.len()), (8, 4), "the archive is unchanged");
    // This command waits for the keyspace's leader.
    run_ok(&cluster, &["keyspace", "move", "orders", "--home", "r2"]).await;
    run_ok(&cluster, &["keyspace", "undelete", "gone"]).await;
    for (member, port) in cluster.members.iter_mut().zip(ports) {
        member.clients = port;
        assert_eq!(keys(member, 0).await, all, "node {}", member.node);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn keyspaces_of_a_release_keep_their_large_values_rate_limit_and_read_mode() {
    let listed = assert_keyspaces("82ca8084", ["orders", "flags", "restored"]).await;
    assert!(listed["orders"].write_limit.is_some());
    assert!(listed["flags"].read_everywhere);
    assert!(listed["gone"].deleted.is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn keyspaces_of_a_release_keep_their_goal_and_placement() {
    for release in ["b010ee19", "04ea1173", "63a90444", "137e5712", "eb716fb0", "6ac03a3f"] {
        let listed = assert_keyspaces(release, ["orders", "flags", "restored", "goal", "placed"]).await;
        assert!(listed["orders"].write_limit.is_some());
        assert!(listed["flags"].read_everywhere);
        let goal = listed["goal"].goal.as_ref().expect("it has a goal");
        assert_eq!((goal.survive, goal.adapt), (Survive::Region, true));
        let placement = listed["placed"].placement.as_ref().expect("it has a placement");
        assert_eq!(placement.regions, ["r1", "r2"]);
        assert_eq!(listed["placed"].members, ["n1", "n2"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_continuous_backup_of_a_release_is_verified_and_restored() {
    assert_archive_restores("b010ee19").await;
    assert_archive_restores("04ea1173").await;
    assert_archive_restores("63a90444").await;
    assert_archive_restores("137e5712").await;
    assert_archive_restores("eb716fb0").await;
    assert_archive_restores("6ac03a3f").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_archive_of_a_release_replaces_its_cluster() {
    let mut cluster = Cluster::prepare_in_regions(&["r1", "r2", "r3"], "majority");
    unpack("6ac03a3f", cluster.directory.path());
    let released = cluster.directory.path().join("6ac03a3f");
    let url = format!("file://{}", released.join("archive").display());
    crate::restored_cluster::bootstrap_from(&mut cluster, url.as_ref(), &[]).await;

    let (_, expected) = read_recorded_response(&released.join("all.json"));
    assert_eq!(hash_long_values(keys(&cluster.members[0], 0).await), expected);
    let list = run_ok(&cluster, &["keyspace", "list"]).await;
    assert!(
        ["orders", "flags", "restored", "goal"]
            .iter()
            .all(|name| list.contains(name)),
        "{list}"
    );
}

async fn assert_archive_restores(release: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    unpack(release, directory.path());
    let released = directory.path().join(release);
    let url = format!("file://{}/archive", released.display());
    // These archives have changes of quorums and members, a goal, and a base snapshot with large values.
    for (name, response) in [
        ("default", "all"),
        ("placed", "placed"),
        ("goal", "goal"),
        ("restored", "restored"),
    ] {
        let mut cluster = Cluster::prepare_as("restored", 1, "majority");
        let settings = cluster.members[0].settings().display().to_string();
        run_ok(&cluster, &["backup", "verify", name, "--url", &url]).await;
        run_ok(
            &cluster,
            &["backup", "restore", name, "--url", &url, "--out", "latest.snap"],
        )
        .await;
        run_ok(
            &cluster,
            &[
                "snapshot",
                "restore",
                "latest.snap",
                "--settings",
                &settings,
                "--all-nodes",
            ],
        )
        .await;
        cluster.members[0].start(false);
        cluster.leader().await;
        let (_, expected) = read_recorded_response(&released.join(format!("{response}.json")));
        assert_eq!(hash_long_values(keys(&cluster.members[0], 0).await), expected, "{name}");
    }
}

/// Asserts that every replica serves the recorded keys of these keyspaces. Returns the status of all keyspaces by name.
async fn assert_keyspaces<const N: usize>(release: &str, names: [&str; N]) -> BTreeMap<String, KeyspaceStatus> {
    let mut cluster = Cluster::prepare_as("kept", 3, "majority");
    let ports = [(); 3].map(|()| names.map(|_| free_port()));
    for (member, ports) in cluster.members.iter_mut().zip(ports) {
        let listeners = names
            .iter()
            .zip(ports)
            .map(|(name, port)| format!("{name}=127.0.0.1:{port}"));
        let listeners = listeners.collect::<Vec<_>>().join(",");
        member.arguments = vec!["--set".to_owned(), format!("listen.keyspaces={listeners}")];
    }
    let (mut cluster, released) = open_as(release, cluster);
    cluster.leader().await;
    for (keyspace, name) in names.into_iter().enumerate() {
        let (_, expected) = read_recorded_response(&released.join(format!("{name}.json")));
        assert!(!expected.is_empty(), "the archive has the keys of {name}");
        // Node 3 is outside the regions of `placed`.
        let replicas = if name == "placed" { 2 } else { 3 };
        for (index, ports) in ports.iter().enumerate().take(replicas) {
            cluster.members[index].clients = ports[keyspace];
            let member = &cluster.members[index];
            let what = format!("node {} serves {name}", member.node);
            cluster.until(&what, async || try_read(member).await).await;
            assert_eq!(hash_long_values(keys(member, 0).await), expected, "{what}");
        }
    }
    // No migration may make the replicas differ.
    let compare = async || {
        synod(&cluster, &["keyspace", "compare"])
            .await
            .status
            .success()
            .then_some(())
    };
    cluster.until("all replicas are equal", compare).await;
    let listed = run_ok(&cluster, &["keyspace", "list", "-o", "json"]).await;
    let listed: Vec<KeyspaceStatus> = serde_json::from_str(&listed).expect("a list of keyspaces");
    listed.into_iter().map(|status| (status.name.clone(), status)).collect()
}

/// Returns `Some` if a linearizable read succeeds.
async fn try_read(member: &Member) -> Option<()> {
    let request = RangeRequest {
        key: "any".into(),
        ..RangeRequest::default()
    };
    member.client().await?.range(request).await.ok().map(drop)
}

async fn assert_leases_and_users(release: &str, granted: [i64; 2]) {
    let (cluster, released) = open(release, "kept");
    let leader = cluster.leader().await;
    let (revision, all) = read_recorded_response(&released.join("all.json"));
    assert_eq!((revision, all.len()), (56, 23), "the archive is unchanged");
    for member in &cluster.members {
        assert_eq!(hash_long_values(keys(member, 0).await), all, "node {}", member.node);
    }
    let endpoint = format!("http://127.0.0.1:{}", cluster.members[leader].clients);
    let channel = grpc::connect(&endpoint).await;
    let leases = LeaseClient::new(channel.clone())
        .lease_leases(LeaseLeasesRequest {})
        .await;
    let mut leases: Vec<i64> = leases
        .expect("a leader")
        .into_inner()
        .leases
        .iter()
        .map(|lease| lease.id)
        .collect();
    leases.sort_unstable();
    assert_eq!(leases, granted);
    let users = AuthClient::new(channel).user_list(AuthUserListRequest {}).await;
    assert_eq!(users.expect("a leader").into_inner().users, ["ann", "root"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_data_directories_of_a_release_open_with_all_that_they_hold() {
    let (cluster, released) = open("b2ec926", "demo");
    let leader = cluster.leader().await;
    let (revision, all) = read_recorded_response(&released.join("all.json"));
    let (_, then) = read_recorded_response(&released.join("revision-80.json"));
    assert_eq!(
        (revision, all.len(), then.len()),
        (93, 72, 61),
        "the archive is unchanged"
    );
    for member in &cluster.members {
        assert_eq!(hash_long_values(keys(member, 0).await), all, "node {}", member.node);
        assert_eq!(
            hash_long_values(keys(member, 80).await),
            then,
            "node {} at revision 80",
            member.node
        );
    }
    let status = cluster.members[leader].status().await.expect("it answers");
    assert_eq!(status.compacted, 77);
    assert!(
        status.epoch > 1,
        "what was changed through the log is known: {}",
        status.epoch
    );
    let mut client = cluster.members[leader].client().await.expect("it listens");
    let header = client.put(put("new", "1")).await.expect("a leader").into_inner().header;
    assert_eq!(header.map(|header| header.revision), Some(revision + 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_backup_of_a_release_is_restored() {
    let mut cluster = Cluster::prepare_as("restored", 1, "majority");
    unpack("b2ec926", cluster.directory.path());
    let released = cluster.directory.path().join("b2ec926");
    let file = released.join("s.snap").display().to_string();
    let settings = cluster.members[0].settings().display().to_string();
    let restored = json_output(&run_synod(&[
        "snapshot",
        "restore",
        &file,
        "--settings",
        &settings,
        "--keep-revisions",
        "-o",
        "json",
    ]));
    assert_eq!(
        (&restored["cluster"], &restored["compacted"]),
        (&"demo".into(), &77.into())
    );
    cluster.members[0].start(false);
    cluster.leader().await;
    let (revision, mut all) = read_recorded_response(&released.join("all.json"));
    let saved = restored["revision"].as_i64().expect("a number");
    assert!((80..=revision).contains(&saved), "{saved}");
    // The backup was saved before the last writes.
    all.retain(|_, (_, _, changed, _)| *changed <= saved);
    assert_eq!(hash_long_values(keys(&cluster.members[0], 0).await), all);
    let (_, then) = read_recorded_response(&released.join("revision-80.json"));
    assert_eq!(hash_long_values(keys(&cluster.members[0], 80).await), then);
}
