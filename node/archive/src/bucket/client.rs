//! Creates the client of a provider from options and environment variables.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::multipart::MultipartStore;
use object_store::{ClientOptions, ObjectStore, RetryConfig};

use super::connector::ProgressConnector;
use super::error::{BucketError, BucketErrorKind, root_cause};
use super::mount::MountCheck;
use super::outage::{OutagePolicy, OutageRetry};
use super::url::{BucketUrl, Provider};

/// No retry starts later than this after the first attempt.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const DEFAULT_RETRIES: usize = 5;

/// How to reach a bucket.
#[derive(Clone, Default)]
pub struct BucketOptions {
    /// The address of the server, such as `http://127.0.0.1:9000`, if it is not the provider's.
    pub endpoint: Option<String>,
    /// The region of an S3 bucket.
    pub region: Option<String>,
    /// How often a failed request is repeated; 5 by default.
    pub max_retries: Option<usize>,
    /// The environment variables to use instead of those of the process.
    pub variables: Option<Vec<(String, String)>>,
    /// How long reads are repeated after those retries. By default, they are not.
    pub outage: Option<OutagePolicy>,
    /// A local directory in which the client remembers the mount of a `file://` URL.
    pub state_dir: Option<PathBuf>,
}

/// The connection to a store.
pub(super) struct Client {
    pub(super) store: Arc<dyn ObjectStore>,
    /// The same store, if it can repeat a part of an upload, and abort an upload by its ID.
    pub(super) multipart: Option<Arc<dyn MultipartStore>>,
    /// Set if the store is a directory.
    pub(super) mount: Option<Arc<MountCheck>>,
    pub(super) retry: OutageRetry,
    /// How often a failed request is repeated at once.
    pub(super) max_retries: usize,
    /// The credentials, which no error may repeat.
    pub(super) secrets: Vec<String>,
}

impl Client {
    pub(super) fn new(store: Arc<dyn ObjectStore>) -> Client {
        Client {
            store,
            multipart: None,
            mount: None,
            retry: OutageRetry::default(),
            max_retries: DEFAULT_RETRIES,
            secrets: Vec::new(),
        }
    }

    fn with_upload_ids(store: impl ObjectStore + MultipartStore) -> Client {
        let store = Arc::new(store);
        Client {
            multipart: Some(store.clone()),
            ..Client::new(store)
        }
    }
}

/// Omits the variables, which contain credentials.
impl std::fmt::Debug for BucketOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = f.debug_struct("BucketOptions");
        fields.field("endpoint", &self.endpoint).field("region", &self.region);
        fields.finish_non_exhaustive()
    }
}

/// Creates the client. It sends no request.
pub(super) fn create(url: &BucketUrl, options: &BucketOptions) -> Result<Client, BucketError> {
    let misconfigured = |cause| BucketError::new(BucketErrorKind::Misconfigured, url.to_string(), cause);
    let variables = Variables::new(options);
    let endpoint = options.endpoint.as_deref();
    let endpoint = endpoint.or_else(|| variables.endpoint().filter(|_| url.provider == Provider::S3));
    if !endpoint.is_none_or(is_endpoint) {
        let cause = "the endpoint must be a URL such as https://storage.example.com, without credentials";
        return Err(misconfigured(cause.to_owned()));
    }
    if let Some(name) = variables.invalid_header().filter(|_| url.provider == Provider::S3) {
        return Err(misconfigured(format!(
            "{name} contains a line break or another control character"
        )));
    }
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange, but it is the only provider in the binary"
    )]
    let provider = rustls::crypto::ring::default_provider();
    // An error means that a provider is installed already.
    let _ = provider.install_default();
    let plain = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
    let client = ClientOptions::new().with_timeout_disabled().with_allow_http(plain);
    let mut store = build(url, options, &variables, client.clone());
    // An image without CA certificates can still reach a server that has no TLS.
    if store.is_err() && plain {
        store = build(url, options, &variables, client.with_no_system_certificates(true));
    }
    Ok(Client {
        retry: OutageRetry::new(options.outage),
        max_retries: options.max_retries.unwrap_or(DEFAULT_RETRIES),
        secrets: variables.secrets(),
        ..store.map_err(|error| misconfigured(root_cause(&error)))?
    })
}

/// The library panics on an endpoint that it cannot turn into a request.
fn is_endpoint(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:/[]".contains(&byte);
    let has_scheme = text.starts_with("http://") || text.starts_with("https://");
    has_scheme && text.bytes().all(is_plain) && reqwest::Url::parse(text).is_ok()
}

fn build(
    url: &BucketUrl,
    options: &BucketOptions,
    variables: &Variables,
    client: ClientOptions,
) -> object_store::Result<Client> {
    let retry = RetryConfig {
        max_retries: options.max_retries.unwrap_or(DEFAULT_RETRIES),
        retry_timeout: RETRY_TIMEOUT,
        ..RetryConfig::default()
    };
    Ok(match url.provider {
        Provider::File => Client {
            mount: Some(Arc::new(MountCheck::new(
                url.local_path(),
                options.state_dir.as_deref(),
            ))),
            ..Client::new(Arc::new(LocalFileSystem::new().with_fsync(true)))
        },
        Provider::S3 => {
            // Not every S3 server can delete in bulk.
            let mut builder = AmazonS3Builder::new().with_disable_bulk_delete(true);
            // Object Lock requires a checksum. SHA-256 costs nothing, because the signature needs it anyway.
            let checksums = variables.get("AWS_REQUEST_CHECKSUM_CALCULATION");
            if !checksums.is_some_and(|when| when.eq_ignore_ascii_case("when_required")) {
                builder = builder.with_checksum_algorithm(Checksum::SHA256);
            }
            let builder = builder
                .with_client_options(client)
                .with_retry(retry)
                .with_http_connector(ProgressConnector);
            let config = variables.aws_profile().into_iter().chain(variables.config("AWS_"));
            let mut builder = config.fold(builder, |builder, (key, value)| builder.with_config(key, value));
            if let Some(endpoint) = &options.endpoint {
                builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint);
            }
            if let Some(region) = url.region.as_ref().or(options.region.as_ref()) {
                builder = builder.with_region(region);
            }
            Client::with_upload_ids(builder.with_bucket_name(&url.bucket).build()?)
        }
        Provider::Google => {
            // The library repeats no deletion that fails inside a batch, and not every server has batches.
            let builder = GoogleCloudStorageBuilder::new().with_disable_bulk_delete(true);
            let builder = builder
                .with_client_options(client)
                .with_retry(retry)
                .with_http_connector(ProgressConnector);
            let config = variables.config("GOOGLE_");
            let mut builder = config.fold(builder, |builder, (key, value)| builder.with_config(key, value));
            if let Some(endpoint) = &options.endpoint {
                builder = builder.with_base_url(endpoint);
            }
            Client::with_upload_ids(builder.with_bucket_name(&url.bucket).build()?)
        }
        Provider::Azure => {
            let builder = MicrosoftAzureBuilder::new();
            let builder = builder
                .with_client_options(client)
                .with_retry(retry)
                .with_http_connector(ProgressConnector);
            let config = variables.config("AZURE_");
            let mut builder = config.fold(builder, |builder, (key, value)| builder.with_config(key, value));
            if let Some(endpoint) = variables.get("IDENTITY_ENDPOINT") {
                builder = builder.with_msi_endpoint(endpoint);
            }
            if let Some(endpoint) = &options.endpoint {
                builder = builder.with_endpoint(endpoint.clone());
            }
            Client::with_upload_ids(builder.with_container_name(&url.bucket).build()?)
        }
    })
}

/// Creates the directory of a `file://` URL so that only its owner can read it, and makes that durable.
pub(super) fn create_private_directory(path: &std::path::Path) -> std::io::Result<()> {
    let existing = base::space::nearest_existing(path);
    if existing == path {
        return Ok(());
    }
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    let mut changed = path.ancestors().take_while(|dir| dir.starts_with(existing));
    changed.try_for_each(|dir| std::fs::File::open(dir)?.sync_all())
}

/// The environment variables that are not empty.
struct Variables(Vec<(String, String)>);

impl Variables {
    fn new(options: &BucketOptions) -> Variables {
        let mut all = options.variables.clone().unwrap_or_else(|| {
            let variables = std::env::vars_os();
            let text =
                variables.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
            text.collect()
        });
        // A value that was read from a file often ends with a newline, which no header may contain.
        all.iter_mut().for_each(|(_, value)| *value = value.trim().to_owned());
        all.retain(|(_, value)| !value.is_empty());
        Variables(all)
    }

    fn get(&self, name: &str) -> Option<&str> {
        let found = self.0.iter().find(|(key, _)| key == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Returns the values that may be credentials.
    fn secrets(&self) -> Vec<String> {
        let profile = self.aws_profile().into_iter();
        let all = profile
            .map(|(key, value)| (key.as_ref().to_uppercase(), value))
            .chain(self.0.clone());
        let is_secret = |name: &str| {
            ["AWS_", "AZURE_", "GOOGLE_"]
                .iter()
                .any(|start| name.starts_with(start))
                && ["_KEY", "_KEY_ID", "_SECRET", "_TOKEN"]
                    .iter()
                    .any(|end| name.ends_with(end))
        };
        all.filter(|(name, _)| is_secret(name))
            .map(|(_, value)| value)
            .collect()
    }

    fn endpoint(&self) -> Option<&str> {
        let names = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
        names.into_iter().find_map(|name| self.get(name))
    }

    /// Returns the name of a variable that cannot be sent in a header, on which the library would panic.
    fn invalid_header(&self) -> Option<&'static str> {
        let names = [
            "AWS_ACCESS_KEY_ID",
            "AWS_SESSION_TOKEN",
            "AWS_REGION",
            "AWS_DEFAULT_REGION",
        ];
        names
            .into_iter()
            .find(|name| self.get(name).is_some_and(|value| value.contains(char::is_control)))
    }

    /// Returns the variables with this prefix that the provider's client knows.
    fn config<'v, K: FromStr>(&'v self, prefix: &'v str) -> impl Iterator<Item = (K, String)> + 'v {
        let own = self.0.iter().filter(move |(name, _)| name.starts_with(prefix));
        own.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value.clone())))
    }

    /// Reads the keys in AWS's shared credentials file, unless variables provide credentials.
    fn aws_profile(&self) -> Vec<(AmazonS3ConfigKey, String)> {
        if self
            .get("AWS_ACCESS_KEY_ID")
            .or(self.get("AWS_WEB_IDENTITY_TOKEN_FILE"))
            .is_some()
        {
            return Vec::new();
        }
        let path = self.get("AWS_SHARED_CREDENTIALS_FILE").map(str::to_owned);
        let path = path.or_else(|| Some(format!("{}/.aws/credentials", self.get("HOME")?)));
        let text = path.and_then(|path| formats::text::read(path).ok());
        let heading = format!("[{}]", self.get("AWS_PROFILE").unwrap_or("default"));
        let lines = text.iter().flat_map(|text| text.lines()).map(str::trim);
        let section = lines.skip_while(|line| *line != heading).skip(1);
        let pairs = section.take_while(|line| !line.starts_with('['));
        let pairs = pairs.filter_map(|line| line.split_once('='));
        let known = pairs.filter_map(|(key, value)| Some((key.trim().parse().ok()?, value.trim().to_owned())));
        known.collect()
    }
}
