//! Access to object storage.

mod client;
mod connector;
mod delete;
mod download;
mod error;
mod local_listing;
mod mount;
mod multipart;
mod outage;
mod previous;
mod stall;
mod stalled_objects;
mod upload;
mod url;
mod write;
mod write_test;

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::sync::Arc;
use std::time::Duration;

use backup::encryption::{Encryptor, Identities};
use bytes::Bytes;
use futures_util::{TryFutureExt, TryStreamExt};
use object_store::path::Path;
use object_store::{ObjectStore, PutPayload};
use settings::recipients::Recipients;

pub use client::BucketOptions;
pub use error::{BucketError, BucketErrorKind};
pub use outage::OutagePolicy;
pub use upload::Upload;
pub use url::{BucketUrl, UrlError};
pub use write_test::WriteTest;

use crate::{HistoryId, StoredObject};
use client::Client;
use previous::PreviousBucket;
use stall::StallTimer;
use stalled_objects::StalledObjects;

/// How long a request may make no progress, unless [`Bucket::with_stall_timeout`] changes that.
const DEFAULT_STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a page of a listing may make no progress.
const PAGE_TIMEOUT: Duration = Duration::from_secs(25);

/// The objects below a URL. Keys are relative to that URL. An object appears atomically, and is durable once its write
/// has returned.
#[derive(Clone)]
pub struct Bucket {
    client: Arc<Client>,
    url: Arc<BucketUrl>,
    recipients: Arc<Recipients>,
    identities: Arc<Identities>,
    stall_timeout: Duration,
    previous: Option<Arc<PreviousBucket>>,
    /// At a previous URL: the directory in the keys of callers, and the one that has those objects.
    renamed: Option<Arc<(String, HistoryId)>>,
    pub(crate) stalled: Arc<StalledObjects>,
}

impl Bucket {
    /// Creates a client, without sending a request.
    pub fn open(url: &BucketUrl, options: &BucketOptions) -> Result<Bucket, BucketError> {
        Ok(Bucket::new(url, client::create(url, options)?))
    }

    /// Returns the objects below the path of `url` in any store.
    #[must_use]
    pub fn with_store(url: &BucketUrl, store: Arc<dyn ObjectStore>) -> Bucket {
        Bucket::new(url, Client::new(store))
    }

    fn new(url: &BucketUrl, client: Client) -> Bucket {
        Bucket {
            client: Arc::new(client),
            url: Arc::new(url.clone()),
            recipients: Arc::default(),
            identities: Arc::default(),
            stall_timeout: DEFAULT_STALL_TIMEOUT,
            stalled: Arc::default(),
            previous: None,
            renamed: None,
        }
    }

    /// Sets how long a request may make no progress. Its total duration has no limit.
    #[must_use]
    pub fn with_stall_timeout(mut self, timeout: Duration) -> Bucket {
        self.stall_timeout = timeout;
        self
    }

    /// Adds the objects at the archive's previous URL to those that are listed and read.
    #[must_use]
    pub fn with_previous(mut self, previous: Bucket) -> Bucket {
        self.previous = Some(Arc::new(PreviousBucket::new(previous)));
        self
    }

    /// Returns the objects at this URL alone, if there is a previous one.
    pub(crate) fn without_previous(&self) -> Option<Bucket> {
        self.has_previous().then(|| Bucket {
            previous: None,
            ..self.clone()
        })
    }

    /// Returns whether reads include the objects at a previous URL.
    pub(crate) fn has_previous(&self) -> bool {
        self.previous.is_some()
    }

    /// Sets the public keys to which uploads are encrypted.
    #[must_use]
    pub fn with_recipients(mut self, recipients: Recipients) -> Bucket {
        self.recipients = Arc::new(recipients);
        self
    }

    /// Returns the public keys to which uploads are encrypted.
    #[must_use]
    pub fn recipients(&self) -> &Recipients {
        &self.recipients
    }

    /// Sets the private keys with which a restore decrypts objects.
    #[must_use]
    pub fn with_identities(mut self, identities: Identities) -> Bucket {
        self.identities = Arc::new(identities);
        self
    }

    pub(crate) fn identities(&self) -> &Identities {
        &self.identities
    }

    /// Applies the [`OutagePolicy`] from the first request on, and not only once the store has responded.
    pub fn wait_for_first_response(&self) {
        self.client.retry.enable();
    }

    /// Returns the URL.
    #[must_use]
    pub fn url(&self) -> &BucketUrl {
        &self.url
    }

    /// Returns the URL of an object.
    #[must_use]
    pub fn url_of(&self, key: &str) -> String {
        format!("{}/{}", self.url.location(), self.stored_key(key))
            .trim_end_matches('/')
            .to_owned()
    }

    /// Returns the content to store and, if the bucket has recipients, the CRC-32C of that ciphertext.
    pub(crate) fn encrypt(&self, plaintext: Bytes) -> (PutPayload, Option<u32>) {
        let mut encryptor = Encryptor::new(&self.recipients);
        let pieces = [encryptor.update(plaintext), encryptor.finish()];
        let payload: PutPayload = pieces.into_iter().filter(|piece| !piece.is_empty()).collect();
        let checksum = (!self.recipients.is_empty())
            .then(|| payload.iter().fold(0, |sum, piece| crc32c::crc32c_append(sum, piece)));
        (payload, checksum)
    }

    /// Begins to write a large object, which is encrypted if the bucket has recipients.
    #[must_use]
    pub fn upload(&self, key: &str) -> Upload {
        Upload::new(self.clone(), key)
    }

    /// Returns the names of the directories in `directory`.
    pub async fn list_directories(&self, directory: &str) -> Result<Vec<String>, BucketError> {
        let mut names = self.list_own_directories(directory).await?;
        if let Some(previous) = &self.previous {
            names.extend(previous.bucket.list_own_directories(directory).await?);
            names.sort_unstable();
            names.dedup();
        }
        Ok(names)
    }

    async fn list_own_directories(&self, directory: &str) -> Result<Vec<String>, BucketError> {
        if let Some(entries) = self.list_locally(directory, "").await? {
            let directories = entries.into_iter().filter(|(_, metadata)| metadata.is_dir());
            return Ok(directories.map(|(name, _)| name).collect());
        }
        let prefix = self.path(directory)?;
        let list = || {
            self.wait_for_page(
                directory,
                self.client
                    .store
                    .list_with_delimiter(Some(&prefix))
                    .map_err(self.failure(directory)),
            )
        };
        let prefixes = self.client.retry.run(list).await?.common_prefixes;
        Ok(prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    /// Returns the objects in `directory` whose names sort after `after`, and which `parse` accepts, in no order.
    pub async fn list<N>(
        &self,
        directory: &str,
        after: &str,
        parse: fn(&str) -> Option<N>,
    ) -> Result<Vec<StoredObject<N>>, BucketError> {
        let Some(previous) = &self.previous else {
            return self.list_own(directory, after, parse).await;
        };
        let any = |name: &str| Some(name.to_owned());
        let own = self.list_own(directory, after, any).await?;
        let mut sizes: BTreeMap<_, _> = own.into_iter().map(|object| (object.name, object.bytes)).collect();
        for object in previous.bucket.list_own(directory, after, any).await? {
            sizes.entry(object.name).or_insert_with_key(|name| {
                previous.keys().insert(format!("{directory}/{name}"));
                object.bytes
            });
        }
        let object = |(name, bytes): (String, u64)| parse(&name).map(|name| StoredObject { name, bytes });
        Ok(sizes.into_iter().filter_map(object).collect())
    }

    async fn list_own<N>(
        &self,
        directory: &str,
        after: &str,
        parse: fn(&str) -> Option<N>,
    ) -> Result<Vec<StoredObject<N>>, BucketError> {
        if let Some(entries) = self.list_locally(directory, after).await? {
            let files = entries.iter().filter(|(_, metadata)| metadata.is_file());
            let object = |(name, metadata): &(String, Metadata)| {
                let (name, bytes) = (parse(name)?, metadata.len());
                Some(StoredObject { name, bytes })
            };
            return Ok(files.filter_map(object).collect());
        }
        self.client.retry.run(|| self.list_once(directory, after, parse)).await
    }

    /// Returns `None` unless the URL is a `file://` URL.
    async fn list_locally(&self, directory: &str, after: &str) -> Result<Option<Vec<(String, Metadata)>>, BucketError> {
        let Some(mount) = &self.client.mount else {
            return Ok(None);
        };
        let list = || {
            let path = self.url.local_path().join(self.stored_key(directory));
            let (mount, after) = (mount.clone(), after.to_owned());
            self.run_locally(move |timer| mount.run().and_then(|()| local_listing::list(&path, &after, timer)))
        };
        self.client.retry.run(list).await.map(Some)
    }

    async fn list_once<N>(
        &self,
        directory: &str,
        after: &str,
        parse: fn(&str) -> Option<N>,
    ) -> Result<Vec<StoredObject<N>>, BucketError> {
        let prefix = self.path(directory)?;
        let mut objects = match after {
            "" => self.client.store.list(Some(&prefix)),
            _ => self
                .client
                .store
                .list_with_offset(Some(&prefix), &prefix.clone().join(after)),
        };
        let mut found = Vec::new();
        while let Some(object) = self
            .wait_for_page(directory, objects.try_next().map_err(self.failure(directory)))
            .await?
        {
            let is_child = object.location.parts_count() == prefix.parts_count() + 1;
            let name = object.location.filename().filter(|_| is_child).and_then(parse);
            let bytes = object.size;
            found.extend(name.map(|name| StoredObject { name, bytes }));
        }
        Ok(found)
    }

    async fn wait_for_page<T>(
        &self,
        directory: &str,
        page: impl Future<Output = Result<T, BucketError>>,
    ) -> Result<T, BucketError> {
        self.run_until_stalled(directory, PAGE_TIMEOUT, page).await?
    }

    /// Creates the directory of a `file://` URL, which the library would make readable for everyone.
    async fn prepare_directory(&self) -> Result<(), BucketError> {
        let Some(mount) = self.client.mount.clone() else {
            return Ok(());
        };
        let path = self.url.local_path();
        self.run_locally(move |_| mount.run().and_then(|()| client::create_private_directory(&path)))
            .await
    }

    async fn check_mount(&self) -> Result<(), BucketError> {
        match self.client.mount.clone() {
            Some(mount) => self.run_locally(move |_| mount.run()).await,
            None => Ok(()),
        }
    }

    /// Runs blocking work on the directory of a `file://` URL.
    async fn run_locally<T: Send + 'static>(
        &self,
        work: impl FnOnce(&StallTimer) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, BucketError> {
        let blocking = async {
            let timer = StallTimer::current();
            tokio::task::spawn_blocking(move || work(&timer)).await
        };
        let finished = self
            .run_until_stalled("", self.stall_timeout.max(PAGE_TIMEOUT), blocking)
            .await?;
        finished.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
            let kind = match error.kind() {
                std::io::ErrorKind::PermissionDenied => BucketErrorKind::Denied,
                _ => BucketErrorKind::Other,
            };
            BucketError::new(kind, self.url.to_string(), error.to_string())
        })
    }

    fn path(&self, key: &str) -> Result<Path, BucketError> {
        let path = Path::parse(format!("{}/{}", self.url.path, self.stored_key(key)));
        path.map_err(|_| BucketError::new(BucketErrorKind::Other, self.url_of(key), "invalid name".to_owned()))
    }

    fn failure<'b>(&'b self, key: &'b str) -> impl Fn(object_store::Error) -> BucketError + 'b {
        move |error| BucketError::of_request(self.url_of(key), &error, &self.client.secrets)
    }
}

/// Runs a request as a task of its own, so that it does not time out while a slow consumer is not polling it.
pub(crate) async fn in_background<T: Send + 'static>(request: impl Future<Output = T> + Send + 'static) -> T {
    let finished = tokio::spawn(request).await;
    finished.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}
