//! No revision names two values after a recovery, a deletion or a restore (R20).

use testkit::try_etcdctl;

use super::*;

const BUMP: &str = "--bump-revision 1000000000 --mark-compacted";

fn mod_revision(cluster: &Cluster, key: &str) -> i64 {
    let output = try_etcdctl(&cluster.members[0].endpoint(), &["get", key, "-w", "json"]).expect("a read");
    let response: Value = serde_json::from_str(&output).expect("JSON");
    response["kvs"][0]["mod_revision"].as_i64().expect("the key exists")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_does_not_get_the_revision_of_a_lost_write() {
    let mut cluster = Cluster::start(3, "majority").await;
    let clients = cluster.members[0].clients;
    put_with_retry(&cluster, clients, put("owner", "nobody")).await;
    cluster.await_agreement().await;
    move_leader(&cluster, 1).await;
    let mut client = cluster.members[0].client().await.expect("it listens");
    // The leader does not notice frozen followers at once, so it votes for this write. It is large enough for the value log.
    let voted = "a".repeat(100_000);
    cluster.members[1..]
        .iter()
        .for_each(|member| member.signal(rustix::process::Signal::STOP));
    client.put(put("owner", &voted)).await.expect_err("there is no quorum");
    cluster.members.iter_mut().for_each(|member| member.kill());
    cluster.members[1..].iter_mut().for_each(|member| member.start(false));
    let lost = put_with_retry(&cluster, cluster.members[1].clients, put("owner", "b")).await;
    cluster.members[1..].iter_mut().for_each(|member| member.kill());

    let mut restored = Cluster::prepare_as("restored", 1, "majority");
    let file = restored.directory.path().join("rescued.snap");
    run(
        &cluster,
        &format!(
            "recover --unsafe --settings n1.toml --from data-1 --out {}",
            file.display()
        ),
    )
    .await;
    run(
        &restored,
        &format!("snapshot restore rescued.snap --settings n1.toml {BUMP}"),
    )
    .await;
    restored.members[0].start(false);

    cluster.members[0].start(false);
    cluster
        .await_status(0, "it has started", |status| status.recovered)
        .await;
    recover(&cluster, "--lost n2,n3 --yes --accept-risk lost-writes").await;
    cluster.members[0].kill();
    cluster.members[0].start(false);
    for cluster in [&cluster, &restored] {
        assert!(get_with_retry(cluster, cluster.members[0].clients, "owner").await == voted);
        assert!(mod_revision(cluster, "owner") > lost);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_that_was_lost_with_its_region_is_restored_above_its_bumps() {
    let mut cluster = Cluster::prepare_in_regions(&["dc1", "dc2", "dc3"], "majority");
    let [[first], [second]] = [0, 1].map(|index| cluster.members[index].serve_keyspaces(["orders"]));
    cluster.bootstrap().await;
    let restore = |region: &str| {
        format!(
            "snapshot restore seed.snap --keyspace orders --home {region} --regions {region} --system majority \
             --accept-risk one-disk --accept-risk one-node-stops {BUMP}"
        )
    };
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    run(&cluster, "snapshot save seed.snap --keyspace default").await;
    run(&cluster, &restore("dc1")).await;
    let served = put_with_retry(&cluster, first, put("k", "lost")).await;
    cluster.members[0].kill();
    put_with_retry(&cluster, cluster.members[1].clients, put("k", "v")).await;
    run(&cluster, "keyspace delete orders --accept-risk lost-writes").await;
    run(&cluster, "keyspace purge orders").await;
    run(&cluster, &restore("dc2")).await;
    assert!(put_with_retry(&cluster, second, put("k", "new")).await > served);
}

/// Writes a key, and waits until it is archived. Returns its revision and the cluster's ID in the archive.
pub(super) async fn put_archived(cluster: &Cluster) -> (i64, String) {
    let revision = put_with_retry(cluster, cluster.members[0].clients, put("k", "v")).await;
    let archived = async || {
        let status: Value = serde_json::from_str(&cluster.members[0].get("/v1/status").await?).ok()?;
        let backup = &status["backup"];
        let is_archived = backup["archived_revision"].as_i64()? >= revision && backup["last_base"].is_u64();
        backup["history"].as_str().filter(|_| is_archived).map(str::to_owned)
    };
    (revision, cluster.until("the revision is archived", archived).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_history_is_restored_above_the_later_ones_in_the_bucket() {
    let archive = tempfile::tempdir().expect("a directory");
    let settings = format!(
        "[backup]\nurl = \"file://{}\"\ninterval = \"100ms\"\n",
        archive.path().display()
    );
    let mut cluster = Cluster::prepare_with(3, "majority", &[], &settings);
    cluster.bootstrap().await;
    move_leader(&cluster, 1).await;
    let (_, old) = put_archived(&cluster).await;
    cluster.members.truncate(1);
    recover(&cluster, "--lost n2,n3 --yes --accept-risk lost-writes").await;
    let (mut served, _) = put_archived(&cluster).await;
    drop(cluster);

    // Each restore must also pass the earlier ones.
    for (selection, flags) in [("--all", BUMP), ("--all", ""), ("default --keyspace default", BUMP)] {
        let mut new = Cluster::prepare_with(1, "majority", &[], &settings);
        new.bootstrap().await;
        run(
            &new,
            format!("backup restore {selection} --cluster {old} {flags}").trim_end(),
        )
        .await;
        let (next, _) = put_archived(&new).await;
        assert!(next > served + 500_000_000, "{next} follows {served}");
        served = next;
    }
}
