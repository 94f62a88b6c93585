//! An object store in memory that loses and delays requests, and has cold, immutable and slow objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, UNIX_EPOCH};

use archive::Bucket;
use async_trait::async_trait;
use base::random::Random;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::client::{HttpError, HttpErrorKind};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetRange, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use tokio::time::sleep;

use super::cluster::Log;
use super::{KEEP, TrueClock};

pub(super) const URL: &str = "s3://bucket";
/// A store with this URL dates each object by the clock of its writer, as a local directory does.
pub(super) const DIRECTORY_URL: &str = "file:///simulated";

#[derive(Clone, Debug)]
pub(super) struct FaultyStore {
    pub(super) clock: TrueClock,
    pub(super) url: &'static str,
    /// The node whose clock dates the objects, in place of the true one.
    writer: Option<(Weak<Mutex<Log>>, usize)>,
    /// The node that uses this client.
    node: Option<usize>,
    is_reliable: bool,
    objects: Arc<InMemory>,
    state: Arc<Mutex<StoreState>>,
}

#[derive(Debug, Default)]
pub(super) struct StoreState {
    /// The share of requests that are lost or delayed, or whose responses are lost.
    pub(super) fault_percent: u64,
    /// The time that a listing takes for each object.
    pub(super) listing_delay: Duration,
    /// Whether a conditional put overwrites an existing object.
    pub(super) ignores_conditions: bool,
    /// Whether no request arrives.
    pub(super) is_down: bool,
    /// Whether no request ends.
    pub(super) hangs: bool,
    /// Whether no object can be replaced, and none deleted within a quarter of `KEEP`.
    pub(super) is_immutable: bool,
    /// Whether the response to the next upload of a segment is lost, and the request after it, too.
    pub(super) loses_next_segment: bool,
    loses_next_request: bool,
    /// Whether the download of a segment is slower than any timeout, and breaks off once.
    pub(super) is_slow: bool,
    /// The objects in cold storage.
    pub(super) cold: BTreeSet<Path>,
    /// The objects whose encryption key is disabled or, for JSON objects, whose data the server has lost.
    pub(super) refused: BTreeSet<Path>,
    /// The objects whose downloads never begin.
    pub(super) hanging: BTreeSet<Path>,
    /// The nodes that have sent requests.
    pub(super) clients: BTreeSet<usize>,
    pub(super) refuses_reads: bool,
    pub(super) requests: u64,
    /// How many of those requests the second node has sent.
    pub(super) requests_of_second: u64,
    pub(super) listings: u64,
    /// The bases and segments that archivers have deleted, and when.
    pub(super) deleted: Vec<(Path, Duration)>,
    /// When each object was last written, including deleted ones.
    pub(super) written: BTreeMap<Path, Duration>,
    /// The same times, as the store reports them.
    modified: BTreeMap<Path, Duration>,
    /// The objects that were damaged after their last write.
    pub(super) damaged: BTreeSet<Path>,
    /// How many of the requests have read more than the first byte of a base or segment.
    pub(super) downloads: u64,
    random: Random,
}

impl FaultyStore {
    pub(super) fn new(seed: u64, url: &'static str) -> FaultyStore {
        let state = StoreState {
            random: Random::new(!seed),
            ..StoreState::default()
        };
        FaultyStore {
            clock: TrueClock::start(),
            url,
            writer: None,
            node: None,
            is_reliable: false,
            objects: Arc::default(),
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Returns an empty store with the same clock.
    pub(super) fn another(&self, url: &'static str) -> FaultyStore {
        FaultyStore {
            clock: self.clock,
            ..FaultyStore::new(0, url)
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, StoreState> {
        self.state.lock().unwrap()
    }

    /// Returns the client of a node.
    pub(super) fn bucket_of(&self, log: &Arc<Mutex<Log>>, node: usize) -> Bucket {
        let writer = (self.url == DIRECTORY_URL).then(|| (Arc::downgrade(log), node));
        FaultyStore {
            writer,
            node: Some(node),
            ..self.clone()
        }
        .bucket()
    }

    fn bucket(&self) -> Bucket {
        Bucket::with_store(&self.url.parse().unwrap(), Arc::new(self.clone()))
    }

    /// Returns a client without faults.
    pub(super) fn reliable_bucket(&self) -> Bucket {
        FaultyStore {
            is_reliable: true,
            ..self.clone()
        }
        .bucket()
    }

    /// Returns the keys that contain `part`, or end with it if it is an extension, in order.
    pub(super) async fn keys(&self, part: &str) -> Vec<Path> {
        let keys: Vec<Path> = self
            .objects
            .list(None)
            .map_ok(|object| object.location)
            .try_collect()
            .await
            .unwrap();
        let matches = |key: &str| key.contains(part) && (!part.starts_with('.') || key.ends_with(part));
        keys.into_iter().filter(|key| matches(key.as_ref())).collect()
    }

    pub(super) async fn lose(&self, keys: &[Path]) {
        for key in keys {
            self.objects.delete(key).await.unwrap();
        }
    }

    /// Changes one byte of an object, but neither its size nor its time.
    pub(super) async fn damage(&self, key: &Path) {
        self.damage_after(key, 0).await;
    }

    /// Like [`FaultyStore::damage`], but leaves the first `lines` lines intact.
    pub(super) async fn damage_after(&self, key: &Path, lines: usize) {
        let mut bytes = self.objects.get(key).await.unwrap().bytes().await.unwrap().to_vec();
        let intact: usize = bytes
            .split_inclusive(|byte| *byte == b'\n')
            .take(lines)
            .map(<[u8]>::len)
            .sum();
        let at = intact + self.state().random.index(bytes.len() - intact);
        bytes[at] = bytes[at].wrapping_add(101);
        self.objects.put(key, bytes.into()).await.unwrap();
        self.state().damaged.insert(key.clone());
    }

    /// Runs a request. It takes effect even if the client has given up or has crashed.
    async fn serve<T: Send + 'static>(&self, request: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
        if self.is_reliable {
            return request.await;
        }
        if self.state().hangs {
            std::future::pending::<()>().await;
        }
        let (fault, delay) = {
            let mut state = self.state();
            state.requests += 1;
            state.requests_of_second += u64::from(self.node == Some(1));
            state.clients.extend(self.node);
            if state.is_down || std::mem::take(&mut state.loses_next_request) {
                return Err(lost());
            }
            let fault = (state.random.below(100) < state.fault_percent).then(|| state.random.below(3));
            (fault, state.random.below(if fault == Some(0) { 40_000 } else { 30 }))
        };
        let served = tokio::spawn(async move {
            sleep(Duration::from_millis(delay)).await;
            match fault {
                Some(1) => Err(lost()),
                Some(2) => request.await.and(Err(lost())),
                _ => request.await,
            }
        });
        served.await.unwrap()
    }
}

fn lost() -> object_store::Error {
    let reset = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
    object_store::Error::Generic {
        store: "faulty",
        source: HttpError::new(HttpErrorKind::Interrupted, reset).into(),
    }
}

fn error_response(status: u16, code: &str) -> object_store::Error {
    object_store::Error::Generic {
        store: "faulty",
        source: format!("status code: {status} Error: <Code>{code}</Code>").into(),
    }
}

/// Sends a third of an object every ten seconds. A download from the first byte breaks off after one of them.
async fn slow_down(result: GetResult) -> Result<GetResult> {
    let (meta, range, attributes, extensions) = (
        result.meta.clone(),
        result.range.clone(),
        result.attributes.clone(),
        result.extensions.clone(),
    );
    let bytes = result.bytes().await?;
    let mut pieces: Vec<_> = bytes
        .chunks(meta.size.div_ceil(3) as usize)
        .map(|piece| Ok(bytes.slice_ref(piece)))
        .collect();
    if range.start == 0 && pieces.len() > 1 {
        pieces[1] = Err(lost());
    }
    let paced = stream::iter(pieces).then(|piece| async {
        sleep(Duration::from_secs(10)).await;
        piece
    });
    Ok(GetResult {
        payload: GetResultPayload::Stream(paced.boxed()),
        meta,
        range,
        attributes,
        extensions,
    })
}

impl std::fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.url)
    }
}

#[async_trait]
impl ObjectStore for FaultyStore {
    async fn put_opts(&self, key: &Path, payload: PutPayload, mut options: PutOptions) -> Result<PutResult> {
        if self.state().ignores_conditions {
            options.mode = object_store::PutMode::Overwrite;
        }
        let (store, key) = (self.clone(), key.clone());
        self.serve(async move {
            if store.objects.head(&key).await.is_ok() && store.state().is_immutable {
                return Err(error_response(403, "RetentionPolicyNotMet"));
            }
            let result = store.objects.put_opts(&key, payload, options).await?;
            let writer = store.writer.as_ref();
            let time = writer.and_then(|(log, node)| Some(log.upgrade()?.lock().unwrap().clocks(*node).wall));
            let mut state = store.state();
            state.damaged.remove(&key);
            state.cold.remove(&key);
            state.refused.remove(&key);
            state.hanging.remove(&key);
            state.modified.insert(key.clone(), time.unwrap_or(store.clock.now()));
            state.written.insert(key.clone(), store.clock.now());
            if key.extension() == Some("seg") && std::mem::take(&mut state.loses_next_segment) {
                state.loses_next_request = true;
                return Err(lost());
            }
            Ok(result)
        })
        .await
    }

    async fn put_multipart_opts(&self, key: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.objects.put_multipart_opts(key, options).await
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        let (is_head, is_probe) = (options.head, options.range == Some(GetRange::Bounded(0..1)));
        self.state().downloads += u64::from(!is_head && !is_probe && matches!(key.extension(), Some("snap" | "seg")));
        let (store, key) = (self.clone(), key.clone());
        self.serve(async move {
            if !is_head && store.state().hanging.contains(&key) {
                std::future::pending::<()>().await;
            }
            let mut result = store.objects.get_opts(&key, options).await?;
            result.meta.last_modified = (UNIX_EPOCH + store.state().modified[&key]).into();
            let is_slow = match &*store.state() {
                _ if is_head => false,
                state if state.cold.contains(&key) => return Err(error_response(403, "InvalidObjectState")),
                state if state.refused.contains(&key) && key.extension() == Some("json") => {
                    return Err(error_response(500, "InternalError"));
                }
                state if state.refuses_reads || state.refused.contains(&key) => {
                    return Err(error_response(403, "AccessDenied"));
                }
                state => state.is_slow && !store.is_reliable && key.extension() == Some("seg"),
            };
            if is_slow { slow_down(result).await } else { Ok(result) }
        })
        .await
    }

    fn delete_stream(&self, keys: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        let delete = move |key: Path| {
            let (client, store) = (store.clone(), store.clone());
            let request = async move {
                let is_young = store
                    .state()
                    .written
                    .get(&key)
                    .is_some_and(|at| *at + KEEP / 4 > store.clock.now());
                if is_young && store.state().is_immutable {
                    return Err(error_response(403, "RetentionPolicyNotMet"));
                }
                if matches!(key.extension(), Some("snap" | "seg")) {
                    store.state().deleted.push((key.clone(), store.clock.now()));
                }
                store.objects.delete(&key).await.map(|()| key)
            };
            async move { client.serve(request).await }
        };
        keys.and_then(delete).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.list_with_offset(prefix, &Path::default())
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, Result<ObjectMeta>> {
        self.state().listings += 1;
        let (store, delay) = (self.clone(), self.state().listing_delay);
        let listed = self
            .objects
            .list_with_offset(prefix, offset)
            .then(move |object| async move {
                if !delay.is_zero() {
                    sleep(delay).await;
                }
                object
            });
        stream::once(async move { store.serve(async { Ok(listed) }).await })
            .try_flatten()
            .boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.serve(std::future::ready(self.objects.list_with_delimiter(prefix).await))
            .await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, options).await
    }
}
