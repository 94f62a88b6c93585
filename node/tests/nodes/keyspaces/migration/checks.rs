//! What the fence blocks, and what the command checks before it fences etcd.

use proto::etcdserverpb::AuthUserChangePasswordRequest;
use proto::etcdserverpb::auth_client::AuthClient;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::source::{SourceEtcd, etcdctl_in, free_address, is_installed, run};
use super::*;
use crate::support::admin::output_text;

/// Checks that both the dry run and the real migration fail with this reason.
async fn assert_refused(cluster: &Cluster, rest: &str, reason: &str) {
    for mode in ["--dry-run", "--switch --yes"] {
        refused(cluster, &format!("migrate {rest} {mode}"), reason).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fence_outlasts_a_full_quota_and_its_gaps_are_named() {
    if !is_installed() {
        return;
    }
    let cluster = start(1, "").await;
    let flags = "--quota-backend-bytes 1000000 --enable-v2";
    let etcd = SourceEtcd::start(&cluster, "old", "http", flags).await;
    let (address, old) = (&etcd.address, etcd.channel());
    retry_until_ok(&cluster, async || write(&old, put("job", "1")).await).await;
    let v2 = format!("ETCDCTL_API=2 etcdctl --endpoints http://{address} set /config 1");
    run(&cluster, "env", &v2).await.expect("written");
    let token = enable_auth(old.clone()).await;
    let rest = format!("{address} --keyspace orders --user root:secret");
    assert_refused(&cluster, &rest, "--accept-risk v2-data").await;
    let line = format!("migrate {rest} --accept-risk v2-data --switch --yes");
    let text = run_ok(&cluster, &words(&line)).await;
    assert!(
        text.contains("without a password") && text.contains("NOSPACE"),
        "{text}"
    );

    let mut client = KvClient::with_interceptor(old, move |mut request: tonic::Request<()>| {
        request.metadata_mut().insert("token", token.parse().expect("ASCII"));
        Ok(request)
    });
    let refusal = client.put(put("large", &"x".repeat(1_200_000))).await;
    assert_eq!(refusal.expect_err("over the quota").code(), Code::ResourceExhausted);
    let deletion = DeleteRangeRequest {
        key: "job".into(),
        ..DeleteRangeRequest::default()
    };
    let refusal = client.delete_range(deletion).await.expect_err("it is fenced");
    assert_eq!(refusal.code(), Code::DataLoss);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_etcd_without_authentication_needs_a_decision_where_default_requires_a_login() {
    if !is_installed() {
        return;
    }
    let cluster = start(1, "").await;
    enable_auth(cluster.members[0].channel()).await;
    let etcd = SourceEtcd::start(&cluster, "old", "http", "").await;
    let old = etcd.channel();
    retry_until_ok(&cluster, async || write(&old, put("job", "1")).await).await;

    let rest = format!("{} --keyspace orders", etcd.address);
    assert_refused(&cluster, &rest, "--accept-risk no-authentication").await;
    let line = format!("migrate {rest} --accept-risk no-authentication --switch --yes");
    run_ok(&cluster, &words(&line)).await;
}

/// Starts one cluster with a member from each of these backups.
async fn restore(cluster: &Cluster, backups: &[&str]) -> Vec<SourceEtcd> {
    let members: Vec<_> = backups.iter().map(|name| (*name, free_address())).collect();
    let all = members.iter().map(|(name, peer)| format!("{name}=http://{peer}"));
    let all = format!("--initial-cluster {}", all.collect::<Vec<_>>().join(","));
    let mut sources = Vec::new();
    for (name, peer) in &members {
        let own = format!("--name {name} --data-dir {name} --initial-advertise-peer-urls http://{peer}");
        etcdctl_in(
            cluster,
            &format!("snapshot restore {name}.db --skip-hash-check {own} {all}"),
        )
        .await;
        let address = free_address();
        let line = SourceEtcd::member_flags(name, &format!("http://{address}"), peer);
        sources.push(SourceEtcd::run(cluster, address, &format!("{line} {all}")).await);
    }
    for source in &sources {
        retry_until_ok(cluster, async || content(&source.channel(), 0).await).await;
    }
    sources
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dry_run_and_the_switch_refuse_the_same_before_any_fence() {
    if !is_installed() {
        return;
    }
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.members[0].serve_keyspaces(["orders"]);
    cluster.bootstrap().await;
    let etcd = SourceEtcd::start(&cluster, "old", "http", "").await;
    let (address, old) = (&etcd.address, etcd.channel());
    let save = async |name| etcdctl_in(&cluster, &format!("--endpoints {address} snapshot save {name}.db")).await;
    retry_until_ok(&cluster, async || write(&old, put("shop/a", "1")).await).await;
    save("behind").await;
    let (id, ttl) = (0x0123_4567_89ab, 3600);
    let mut leases = LeaseClient::new(old.clone());
    leases
        .lease_grant(LeaseGrantRequest { id, ttl })
        .await
        .expect("granted");
    let leased = PutRequest {
        lease: id,
        ..put("billing/a", "1")
    };
    write(&old, leased).await.expect("written");
    save("ahead").await;

    assert_refused(&cluster, &format!("{address} --keyspace order"), "listen.keyspaces").await;
    assert_refused(&cluster, &format!("{address} --keyspace orders --home moon"), "moon").await;
    for advertises in [true, false] {
        let proxy = free_address();
        let line = format!(
            "grpc-proxy start --endpoints {address} --listen-addr {proxy} --advertise-client-url={} --namespace shop/",
            if advertises { &proxy } else { "" }
        );
        let proxy = SourceEtcd::run(&cluster, proxy, &line).await;
        assert_refused(
            &cluster,
            &format!("{} --keyspace orders", proxy.address),
            "is a gRPC proxy",
        )
        .await;
    }
    write(&old, put("billing/b", "1")).await.expect("nothing is fenced");

    // Members differ in their revisions, or only in their hashes.
    let members = restore(&cluster, &["behind", "ahead"]).await;
    let rest = format!("{} --keyspace orders", members[0].address);
    assert_refused(&cluster, &rest, "different data").await;
    drop(members);
    let directory = cluster.directory.path();
    let backup = std::fs::read(directory.join("ahead.db")).expect("a file");
    let patched = |name: &str, from: &[u8], to: &[u8]| {
        let mut bytes = backup.clone();
        let places = backup
            .windows(from.len())
            .enumerate()
            .filter(|(_, found)| *found == from);
        places.for_each(|(at, _)| bytes[at..at + to.len()].copy_from_slice(to));
        assert!(bytes != backup);
        std::fs::write(directory.join(name), bytes).expect("written");
    };
    patched("one.db", b"shop/a", b"shop/b");
    patched("other.db", b"shop/a", b"shop/c");
    let members = restore(&cluster, &["one", "other"]).await;
    assert_refused(
        &cluster,
        &format!("{} --keyspace orders", members[0].address),
        "has hash",
    )
    .await;
    drop(members);

    // A lease's record is encoded like its grant request, but with the ID first. Change the ID in the record, so that
    // the key refers to a lease that does not exist.
    let record = |id: i64| prost::Message::encode_to_vec(&LeaseGrantRequest { ttl: id, id: ttl });
    patched("orphan.db", &record(id), &record(id + 1));
    let orphan = restore(&cluster, &["orphan"]).await;
    assert_refused(
        &cluster,
        &format!("{} --keyspace orders", orphan[0].address),
        "which does not exist",
    )
    .await;
    write(&orphan[0].channel(), put("k", "v"))
        .await
        .expect("nothing is fenced");
}

/// Forwards a connection, but changes a password before each request, and closes it at a request to the v2 API.
async fn forward_with_password_changes(client: TcpStream, server: TcpStream, etcd: Channel) -> std::io::Result<()> {
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.into_split(), server.into_split());
    tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
    let mut request = Vec::with_capacity(1 << 16);
    while from_client.read_buf(&mut request).await? > 0 && !request.starts_with(b"GET /v2") {
        let change = AuthUserChangePasswordRequest {
            name: "app".to_owned(),
            password: "new".to_owned(),
            ..AuthUserChangePasswordRequest::default()
        };
        let changed = AuthClient::new(etcd.clone()).user_change_password(change).await;
        changed.map_err(std::io::Error::other)?;
        to_server.write_all(&request).await?;
        request.clear();
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_password_cancels_the_switch_and_an_unchecked_v2_api_is_reported() {
    if !is_installed() {
        return;
    }
    let cluster = start(1, "").await;
    let etcd = SourceEtcd::start(&cluster, "old", "http", "").await;
    let (proxy, address, old) = (free_address(), etcd.address.clone(), etcd.channel());
    etcdctl_in(&cluster, &format!("--endpoints {address} user add app:old")).await;
    let listener = TcpListener::bind(&proxy).await.expect("a free port");
    tokio::spawn(async move {
        while let (Ok((client, _)), Ok(server)) = (listener.accept().await, TcpStream::connect(&address).await) {
            tokio::spawn(forward_with_password_changes(client, server, old.clone()));
        }
    });
    let switch = |source: &str| format!("migrate {source} --keyspace orders --switch --yes --timeout 30s");
    let text = output_text(&synod(&cluster, &words(&switch(&proxy))).await);
    for part in ["the old etcd's users or roles", "cannot check for keys in the v2 API"] {
        assert!(text.contains(part), "{text}");
    }
    run_ok(&cluster, &words(&switch(&etcd.address))).await;
}
