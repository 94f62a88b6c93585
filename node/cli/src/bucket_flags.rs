//! The options for object storage.

use anyhow::Result;
use archive::{ArchiveReader, Bucket, BucketOptions, BucketUrl, OutagePolicy};
use clap::Args;

use crate::encryption::IdentityFlags;

/// How a command waits for a store that has become unavailable.
const OUTAGE_POLICY: OutagePolicy = OutagePolicy {
    timeout: std::time::Duration::from_secs(120),
    report: |error, timeout| eprintln!("warning: {error}. Retrying for up to {} s", timeout.as_secs()),
};

/// How to reach a bucket, and to decrypt its objects.
#[derive(Clone, Debug, Args)]
pub(crate) struct BucketFlags {
    /// The URL of the object storage, if it is not the provider's own, such as that of a MinIO server
    #[arg(long, value_name = "URL", env = "SYNOD_BACKUP_ENDPOINT", hide_env_values = true)]
    pub(crate) bucket_endpoint: Option<String>,
    /// The region of an S3 bucket [default: AWS_REGION]
    #[arg(long, value_name = "REGION", env = "SYNOD_BACKUP_REGION")]
    pub(crate) bucket_region: Option<String>,
    #[command(flatten)]
    pub(crate) identities: IdentityFlags,
}

impl BucketFlags {
    /// Fills in the options that were not given.
    pub(crate) fn with_defaults(&self, endpoint: Option<String>, region: Option<String>) -> BucketFlags {
        let mut flags = self.clone();
        flags.bucket_endpoint = flags.bucket_endpoint.or(endpoint);
        flags.bucket_region = flags.bucket_region.or(region);
        flags
    }

    pub(crate) fn open(&self, url: &BucketUrl) -> Result<ArchiveReader> {
        let options = BucketOptions {
            endpoint: non_empty(self.bucket_endpoint.as_ref()),
            region: non_empty(self.bucket_region.as_ref()),
            outage: Some(OUTAGE_POLICY),
            ..BucketOptions::default()
        };
        let bucket = Bucket::open(url, &options)?.with_identities(self.identities.load()?.clone());
        Ok(ArchiveReader::new(bucket)?)
    }
}

pub(crate) fn non_empty(text: Option<&String>) -> Option<String> {
    text.filter(|text| !text.is_empty()).cloned()
}
