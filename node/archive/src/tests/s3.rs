//! Tests against a real S3 server, SeaweedFS, on loopback. `./dev test` installs it.
//!
//! Every client has an endpoint and static credentials, so none looks for a cloud's metadata service.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use paxos::Slot;
use tempfile::TempDir;

use super::keyspace::{Keyspace, history_id};
use crate::*;

const ACCESS_KEY: &str = "test-access-key";
const SECRET_KEY: &str = "test-secret-key";

/// The options with the ports of SeaweedFS. The first two are those of S3 and of the filer.
const PORT_OPTIONS: [&str; 8] = [
    "s3.port",
    "filer.port",
    "master.port",
    "volume.port",
    "s3.port.grpc",
    "filer.port.grpc",
    "master.port.grpc",
    "volume.port.grpc",
];

/// SeaweedFS with the bucket `backups`.
struct Server {
    process: Child,
    ports: [u16; 8],
    dir: TempDir,
}

/// Finds SeaweedFS where `./dev` installs it, or in `PATH`.
fn find_weed() -> Option<PathBuf> {
    let home = std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache"));
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or(home);
    let installed = cache.map(|cache| cache.join("synod-seaweedfs-4.18/bin"));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = installed.into_iter().chain(std::env::split_paths(&path));
    directories.map(|dir| dir.join("weed")).find(|file| file.exists())
}

impl Server {
    fn start(weed: PathBuf) -> Server {
        let dir = tempfile::tempdir().unwrap();
        let credentials = serde_json::json!([{ "accessKey": ACCESS_KEY, "secretKey": SECRET_KEY }]);
        let user =
            serde_json::json!({ "name": "synod", "credentials": credentials, "actions": ["Read", "Write", "List"] });
        std::fs::write(
            dir.path().join("s3.json"),
            serde_json::json!({ "identities": [user] }).to_string(),
        )
        .unwrap();
        // These ports are below those of outgoing connections, so that no connection takes one first.
        let candidates = (10_000 + (std::process::id() % 500) as u16 * 8..)
            .filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
        let ports: [u16; 8] = candidates.take(8).collect::<Vec<_>>().try_into().unwrap();
        let log = std::fs::File::create(dir.path().join("log")).unwrap();
        let process = Command::new("timeout")
            .arg("600")
            .arg(weed)
            .args([
                "-logtostderr",
                "server",
                "-dir=.",
                "-ip=127.0.0.1",
                "-ip.bind=127.0.0.1",
            ])
            .args([
                "-master.telemetry=false",
                "-master.peers=none",
                "-volume.preStopSeconds=0",
            ])
            .args(["-filer", "-filer.localSocket=filer.sock", "-volume.minFreeSpace=100MiB"])
            .args([
                "-s3",
                "-s3.localSocket=s3.sock",
                "-s3.config=s3.json",
                "-s3.port.iceberg=0",
            ])
            .args(
                PORT_OPTIONS
                    .iter()
                    .zip(ports)
                    .map(|(option, port)| format!("-{option}={port}")),
            )
            .current_dir(dir.path())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn();
        let process = process.unwrap();
        let mut server = Server { process, ports, dir };
        let deadline = Instant::now() + Duration::from_secs(120);
        while TcpStream::connect(("127.0.0.1", ports[0])).is_err() {
            let is_running = server.process.try_wait().unwrap().is_none();
            let log = std::fs::read_to_string(server.dir.path().join("log")).unwrap();
            assert!(
                is_running && Instant::now() < deadline,
                "SeaweedFS did not start\n{log}"
            );
            std::thread::sleep(Duration::from_millis(100));
        }
        let (mut filer, mut response) = (TcpStream::connect(("127.0.0.1", ports[1])).unwrap(), String::new());
        filer
            .write_all(b"POST /buckets/backups/ HTTP/1.0\r\nContent-Length: 0\r\n\r\n")
            .unwrap();
        filer.read_to_string(&mut response).unwrap();
        assert!(response.contains("201 Created"), "{response}");
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // `timeout` leads a process group.
        let group = format!("kill -KILL -{}", self.process.id());
        let _ = Command::new("sh").args(["-c", &group]).status();
        let _ = self.process.wait();
        for (option, port) in PORT_OPTIONS.iter().zip(self.ports).skip(4) {
            let _ = std::fs::remove_file(format!("/tmp/seaweedfs-{}-{port}.sock", option.replace(".port.", "-")));
        }
    }
}

fn open_with(url: &str, port: u16, variables: &[(&str, &str)]) -> ArchiveReader {
    let variables = variables
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_string()));
    let options = BucketOptions {
        endpoint: Some(format!("http://127.0.0.1:{port}")),
        region: None,
        max_retries: Some(2),
        variables: Some(variables.collect()),
        ..BucketOptions::default()
    };
    ArchiveReader::new(Bucket::open(&url.parse().unwrap(), &options).unwrap()).unwrap()
}

fn open(url: &str, port: u16, secret: &str) -> ArchiveReader {
    open_with(
        url,
        port,
        &[("AWS_ACCESS_KEY_ID", ACCESS_KEY), ("AWS_SECRET_ACCESS_KEY", secret)],
    )
}

/// Returns the port of a proxy that answers connections with `SlowDown` while `refusals` counts down to 0.
fn throttling_proxy(server: u16, refusals: Arc<AtomicUsize>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let forward = |mut from: TcpStream, mut to: TcpStream| {
        std::thread::spawn(move || std::io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Write)));
    };
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            if refusals.load(Ordering::SeqCst) == 0 {
                let upstream = TcpStream::connect(("127.0.0.1", server)).unwrap();
                forward(client.try_clone().unwrap(), upstream.try_clone().unwrap());
                forward(upstream, client);
                continue;
            }
            refusals.fetch_sub(1, Ordering::SeqCst);
            // S3's errors may repeat parts of the request.
            let body = format!("<Error><Code>SlowDown</Code><AWSAccessKeyId>{ACCESS_KEY}</AWSAccessKeyId></Error>");
            let head = format!(
                "HTTP/1.1 503 Slow Down\r\nConnection: close\r\nContent-Length: {}",
                body.len()
            );
            let _ = client.read(&mut [0; 4096]);
            let _ = client.write_all(format!("{head}\r\n\r\n{body}").as_bytes());
            let _ = client.read_to_end(&mut Vec::new());
        }
    });
    port
}

fn assert_fails(reader: &ArchiveReader, kind: BucketErrorKind) {
    let error = reader.histories().map(drop).unwrap_err();
    let text = format!("{error} {error:?}");
    assert!(error.kind == kind && text.contains("s3://"), "{text}");
    assert!(!text.contains(ACCESS_KEY) && !text.contains("-secret-"), "{text}");
}

/// All cases share one server, which takes seconds to start.
#[test]
fn a_real_s3_server_stores_archives_and_its_failures_are_told_apart() {
    let Some(server) = find_weed().map(Server::start) else {
        return eprintln!("LEFT OUT: SeaweedFS is not installed (`./dev setup` installs it with micromamba)");
    };
    let port = server.ports[0];
    an_archive_is_restored_unless_an_object_is_truncated(port);
    assert_fails(&open("s3://backups", port, "wrong-secret-key"), BucketErrorKind::Denied);
    assert_fails(
        &open("s3://missing/synod", port, SECRET_KEY),
        BucketErrorKind::NoSuchBucket,
    );
    credentials_are_read_from_the_shared_file(port);
    throttled_requests_are_retried_a_few_times(port);
    a_listing_has_more_than_one_page(port);
    a_large_object_appears_only_when_it_is_complete(port);
    let reader = open("s3://backups/partial", port, SECRET_KEY);
    reader.block_on(super::stores::assert_only_abandoned_uploads_are_removed(
        reader.bucket(),
    ));
    for is_new in [true, false] {
        assert_eq!(reader.block_on(reader.bucket().create("once", "v".into())), Ok(is_new));
    }
    drop(server);
    assert_fails(&open("s3://backups", port, SECRET_KEY), BucketErrorKind::Unreachable);
}

fn an_archive_is_restored_unless_an_object_is_truncated(port: u16) {
    let reader = open("s3://backups/synod", port, SECRET_KEY);
    let mut keyspace = Keyspace::with_reader(reader, tempfile::tempdir().unwrap());
    keyspace.archive_base();
    keyspace.count_up(3);
    let path = keyspace.archive(1, 3);
    assert_eq!(keyspace.content_at(Target::Revision(3)), ["k=2"]);

    let key = path.strip_prefix(keyspace.dir.path()).unwrap().to_str().unwrap();
    let (reader, bucket) = (&keyspace.reader, keyspace.reader.bucket());
    let bytes = reader.block_on(bucket.get(key)).unwrap();
    reader.block_on(bucket.put(key, bytes.slice(..40))).unwrap();
    let expected = format!("s3://backups/synod/{key} cannot be used: it is truncated after 40 bytes");
    assert_eq!(keyspace.refusal(Target::Latest).to_string(), expected);
    reader.block_on(bucket.delete(key)).unwrap();
    assert_eq!(
        reader.block_on(bucket.get(key)).unwrap_err().kind,
        BucketErrorKind::NotFound
    );
}

fn credentials_are_read_from_the_shared_file(port: u16) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let profile =
        |name, secret| format!("[{name}]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key={secret}\n");
    std::fs::write(
        &file,
        profile("backup", SECRET_KEY) + &profile("default", "wrong-secret-key"),
    )
    .unwrap();
    let path = ("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap());
    // If the file were ignored, the client would ask this server, and no metadata service.
    let endpoint = format!("http://127.0.0.1:{port}");
    let metadata = ("AWS_METADATA_ENDPOINT", endpoint.as_str());
    let reader = open_with("s3://backups/synod", port, &[path, metadata, ("AWS_PROFILE", "backup")]);
    assert_eq!(reader.histories().unwrap()[0].id(), &history_id());
    assert_fails(
        &open_with("s3://backups/synod", port, &[path, metadata]),
        BucketErrorKind::Denied,
    );
}

fn throttled_requests_are_retried_a_few_times(port: u16) {
    let refusals = Arc::new(AtomicUsize::new(5));
    let reader = open(
        "s3://backups/synod",
        throttling_proxy(port, Arc::clone(&refusals)),
        SECRET_KEY,
    );
    assert_fails(&reader, BucketErrorKind::Throttled);
    assert_eq!(refusals.load(Ordering::SeqCst), 2, "one attempt and two retries");
    assert_eq!(reader.histories().unwrap().len(), 1);
}

fn a_listing_has_more_than_one_page(port: u16) {
    let reader = open("s3://backups/many", port, SECRET_KEY);
    let history = History::new(reader.bucket().clone(), history_id());
    let name = |slot| SegmentName {
        first: Slot(slot),
        last: Slot(slot),
        point: None,
    };
    let puts = (1..=1_050).map(|slot| history.put_segment(name(slot), Bytes::new()));
    reader
        .block_on(stream::iter(puts).buffer_unordered(8).try_collect::<Vec<_>>())
        .unwrap();
    for after in [0, 20, 1_049, 1_050] {
        let listed = reader.block_on(history.segments_after(Slot(after))).unwrap();
        assert!(
            listed
                .iter()
                .map(|stored| stored.name)
                .eq((after + 1..=1_050).map(name)),
            "after {after}"
        );
    }
}

fn a_large_object_appears_only_when_it_is_complete(port: u16) {
    let reader = open("s3://backups/large", port, SECRET_KEY);
    let (bucket, piece) = (
        reader.bucket(),
        Bytes::from((0..=250).collect::<Vec<u8>>().repeat(24_000)),
    );
    reader.block_on(async {
        let mut upload = bucket.upload("object");
        for _ in 0..3 {
            upload.write(piece.clone()).await.unwrap();
        }
        assert_eq!(bucket.size("object").await, Ok(None));
        upload.finish().await.unwrap();
        let size = bucket.size("object").await.unwrap().unwrap();
        let ranges: Vec<Bytes> = bucket.download("object", size).try_collect().await.unwrap();
        assert!(ranges.concat() == piece.repeat(3));
    });
}

#[test]
fn invalid_variables_are_refused_before_any_request() {
    for (name, value) in [("AWS_ENDPOINT_URL", "127.0.0.1:1"), ("AWS_ACCESS_KEY_ID", "two\nlines")] {
        let variables = [
            (name, value),
            ("AWS_ENDPOINT_URL", "http://127.0.0.1:1"),
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
        ];
        let options = BucketOptions {
            variables: Some(
                variables
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .into(),
            ),
            ..BucketOptions::default()
        };
        let error = Bucket::open(&"s3://backups".parse().unwrap(), &options)
            .map(drop)
            .unwrap_err();
        assert!(
            error.kind == BucketErrorKind::Misconfigured && !error.to_string().contains(value),
            "{error}"
        );
    }
}
