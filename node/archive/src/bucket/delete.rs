//! Deletes objects, and succeeds only if they are gone (H17).
//!
//! The library can delete from Azure only in a batch. It repeats no failure inside one, and takes a response without a
//! result for a success. At any provider, the status 404 may come from a server or proxy that lacks the request.

use std::time::Duration;

use object_store::ObjectStoreExt;

use super::error::batch_status;
use super::url::Provider;
use super::{Bucket, BucketError, BucketErrorKind};

/// The delay before a deletion that has failed inside a batch is repeated. It doubles with each failure.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(100);

impl Bucket {
    /// Deletes an object, if it exists.
    pub async fn delete(&self, key: &str) -> Result<(), BucketError> {
        let response = match self.send_deletion(key).await {
            Ok(()) if self.url.provider != Provider::Azure => return Ok(()),
            Ok(()) => "has confirmed no deletion",
            Err(error) if error.kind == BucketErrorKind::NotFound => "responds to a deletion with 404",
            Err(error) => return Err(error),
        };
        if trusts_response() || self.size(key).await?.is_none() {
            return Ok(());
        }
        let cause = format!("the server {response}, and still has the object");
        Err(BucketError::new(BucketErrorKind::Unsupported, self.url_of(key), cause))
    }

    async fn send_deletion(&self, key: &str) -> Result<(), BucketError> {
        let path = self.path(key)?;
        let (mut retries, mut delay) = (self.client.max_retries, FIRST_RETRY_DELAY);
        loop {
            let request = self.client.store.delete(&path);
            let Err(cause) = self.run_until_stalled(key, self.stall_timeout, request).await? else {
                return Ok(());
            };
            let is_in_batch = batch_status(&cause.to_string()).is_some();
            let error = self.failure(key)(cause);
            if !is_in_batch || !error.kind.is_transient() || retries == 0 {
                return Err(error);
            }
            tokio::time::sleep(delay).await;
            (retries, delay) = (retries - 1, delay * 2);
        }
    }
}

/// The mutant of this rule: the response to a deletion is believed.
#[cfg(test)]
fn trusts_response() -> bool {
    crate::tests::deletions::IS_MUTATED.get()
}

#[cfg(not(test))]
const fn trusts_response() -> bool {
    false
}
