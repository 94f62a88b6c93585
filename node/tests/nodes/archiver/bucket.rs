//! A small S3 server on loopback that records requests, and fails on demand. It has no clock, and a multipart
//! upload can only be started and aborted.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use archive::{Bucket, BucketOptions};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::support::Cluster;

const URL: &str = "s3://bucket/synod";
pub(super) const ACCESS_KEY: &str = "access-key-of-the-test";
pub(super) const SECRET_KEY: &str = "secret-key-of-the-test";
/// The server rejects the writes of this access key.
pub(super) const READ_ONLY_KEY: &str = "read-only-key";

/// How the server responds.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Behaviour {
    Working,
    /// It responds only once the behaviour changes.
    Hanging,
    Throttling,
    /// It rejects the credentials, and quotes the access key as S3 does.
    Denying,
    RefusingDeletions,
}

#[derive(Default)]
struct Content {
    objects: BTreeMap<String, Vec<u8>>,
    requests: Vec<String>,
}

/// The server. Dropping it stops it.
pub(super) struct MockBucket {
    port: u16,
    behaviour: watch::Sender<Behaviour>,
    content: Arc<Mutex<Content>>,
    _server: JoinSet<()>,
}

impl MockBucket {
    pub(super) async fn start(behaviour: Behaviour) -> MockBucket {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let (behaviour, current) = watch::channel(behaviour);
        let content = Arc::<Mutex<Content>>::default();
        let (mut server, shared) = (JoinSet::new(), content.clone());
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(BufReader::new(stream), shared.clone(), current.clone()));
            }
        });
        MockBucket {
            port,
            behaviour,
            content,
            _server: server,
        }
    }

    /// Makes all nodes of `cluster` archive to this server.
    pub(super) fn attach(&self, cluster: &mut Cluster) {
        for member in &mut cluster.members {
            member.environment = credentials();
            member.environment.push(("SYNOD_BACKUP_URL".to_owned(), URL.to_owned()));
            member
                .environment
                .push(("SYNOD_BACKUP_ENDPOINT".to_owned(), self.endpoint()));
        }
    }

    pub(super) fn client(&self) -> Bucket {
        let options = BucketOptions {
            endpoint: Some(self.endpoint()),
            variables: Some(credentials()),
            ..BucketOptions::default()
        };
        Bucket::open(&URL.parse().expect("a URL"), &options).expect("a client")
    }

    pub(super) fn set(&self, behaviour: Behaviour) {
        self.behaviour.send_replace(behaviour);
    }

    /// Returns the requests since the last call.
    pub(super) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut lock(&self.content).requests)
    }

    /// Returns the number of objects whose keys contain all `parts`.
    pub(super) fn count(&self, parts: &[&str]) -> usize {
        let matches = |key: &&String| parts.iter().all(|part| key.contains(part));
        lock(&self.content).objects.keys().filter(matches).count()
    }

    fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}

fn credentials() -> Vec<(String, String)> {
    let variables = [("AWS_ACCESS_KEY_ID", ACCESS_KEY), ("AWS_SECRET_ACCESS_KEY", SECRET_KEY)];
    variables
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into()
}

fn lock(content: &Mutex<Content>) -> MutexGuard<'_, Content> {
    content.lock().expect("no panic")
}

/// Serves one connection until it closes.
async fn serve(
    mut stream: BufReader<TcpStream>,
    content: Arc<Mutex<Content>>,
    mut behaviour: watch::Receiver<Behaviour>,
) -> Option<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            stream.read_line(&mut head).await.ok().filter(|bytes| *bytes > 0)?;
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(Some(0), |length| length.parse().ok())?];
        stream.read_exact(&mut body).await.ok()?;
        let mut words = head.split(' ');
        let (method, target) = (words.next()?, words.next()?.replace("%2F", "/"));
        lock(&content).requests.push(format!("{method} {target}"));
        let now = *behaviour.wait_for(|now| *now != Behaviour::Hanging).await.ok()?;
        let may_send = head.contains(ACCESS_KEY) || (head.contains(READ_ONLY_KEY) && matches!(method, "GET" | "HEAD"));
        let now = if may_send { now } else { Behaviour::Denying };
        let (mut status, mut body) = respond(&mut lock(&content).objects, now, method, &target, body);
        let range = head
            .lines()
            .find_map(|line| line.strip_prefix("range: bytes=")?.split_once('-'));
        let mut content_range = String::new();
        if let Some((first, last)) = range.filter(|_| status == 200) {
            content_range = format!("Content-Range: bytes {first}-{last}/{}\r\n", body.len());
            (status, body) = (
                206,
                body.get(first.parse::<usize>().ok()?..=last.parse().ok()?)?.to_vec(),
            );
        }
        let head = format!(
            "HTTP/1.1 {status} -\r\n{content_range}Content-Length: {}\r\nETag: \"1\"\r\n\r\n",
            body.len()
        );
        let body = if method == "HEAD" { &[][..] } else { &body };
        stream.write_all(&[head.as_bytes(), body].concat()).await.ok()?;
    }
}

fn respond(
    objects: &mut BTreeMap<String, Vec<u8>>,
    behaviour: Behaviour,
    method: &str,
    target: &str,
    body: Vec<u8>,
) -> (u16, Vec<u8>) {
    let error = |status, code| {
        let text = format!("<Error><Code>{code}</Code><AWSAccessKeyId>{ACCESS_KEY}</AWSAccessKeyId></Error>");
        (status, text.into_bytes())
    };
    let key = target.trim_start_matches("/bucket/");
    match (behaviour, method, target.split_once('?')) {
        (Behaviour::Throttling, ..) => error(503, "SlowDown"),
        (Behaviour::Denying, ..) => error(403, "InvalidAccessKeyId"),
        (Behaviour::RefusingDeletions, "DELETE", _) => error(403, "AccessDenied"),
        (_, "GET", Some((_, query))) => (200, list(objects, query).into_bytes()),
        (_, "GET" | "HEAD", None) => objects
            .get(key)
            .map_or(error(404, "NoSuchKey"), |body| (200, body.clone())),
        (_, "PUT", None) => {
            objects.insert(key.to_owned(), body);
            (200, Vec::new())
        }
        (_, "DELETE", None) => {
            objects.remove(key);
            (204, Vec::new())
        }
        (_, "POST", Some((path, "uploads" | "uploads="))) => {
            objects.insert(format!("upload of {path}"), Vec::new());
            (200, b"<Result><UploadId>1</UploadId></Result>".to_vec())
        }
        (_, "DELETE", Some((path, _))) => {
            objects.remove(&format!("upload of {path}"));
            (204, Vec::new())
        }
        _ => error(501, "NotImplemented"),
    }
}

fn list(objects: &BTreeMap<String, Vec<u8>>, query: &str) -> String {
    let parameter = |name| query.split('&').find_map(|pair| pair.strip_prefix(name));
    let (prefix, after) = (parameter("prefix=").unwrap_or(""), parameter("start-after="));
    let listed = objects.iter().filter(|(key, _)| Some(key.as_str()) > after);
    let entries = listed.filter_map(|(key, body)| {
        Some(match (key.strip_prefix(prefix)?.split_once('/'), parameter("delimiter=")) {
            (Some((name, _)), Some(_)) => format!("<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>"),
            _ => format!(
                "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                body.len()
            ),
        })
    });
    // The client needs the entries of each kind to be adjacent.
    let entries: std::collections::BTreeSet<String> = entries.collect();
    format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(entries))
}
