//! Compares `backup.recipients` with the keys to which an archive is encrypted.

use archive::{History, Timeline};
use settings::keyspace::DEFAULT;

use super::destination::Destination;
use super::error::ArchiverError;
use super::mutant::{ArchiverMutant, mutated};
use super::source::LogSource;

/// Returns whether a new base is needed so that each of this node's recipients can restore the newest state.
///
/// # Errors
/// H8: if the archive is encrypted and this node lacks the setting, which is more likely an omission than a decision.
pub(super) async fn have_recipients_changed(
    source: &LogSource,
    destination: &Destination,
    history: &History,
    recent: &Timeline,
) -> Result<bool, ArchiverError> {
    let mut found = history.newest_recipients(recent).await?;
    if let Some(recipients) = &destination.settings.recipients {
        let wanted = (!recipients.is_empty()).then(|| recipients.key_ids());
        return Ok(found.iter().any(|ids| *ids != wanted));
    }
    if found.is_empty() && history.id().keyspace != DEFAULT && !destination.is_own() {
        found = recipients_of_default(source, history).await?;
    }
    if found.iter().any(Option::is_some) && !mutated(ArchiverMutant::PlaintextUploaded) {
        return Err(ArchiverError::RecipientsMissing);
    }
    Ok(false)
}

/// A new keyspace has no objects yet, so the newest base of `default` shows whether the cluster encrypts.
async fn recipients_of_default(source: &LogSource, own: &History) -> Result<Vec<Option<Vec<String>>>, ArchiverError> {
    let ids = History::list_cluster(own.bucket(), &own.id().cluster, own.id().cluster_id).await?;
    let Some(default) = ids.into_iter().find(|id| id.keyspace == DEFAULT) else {
        return Ok(Vec::new());
    };
    let default = source.default.locate(own.bucket().clone(), default).await?;
    let bases = Timeline::new(default.bases().await?, Vec::new());
    Ok(default.newest_recipients(&bases).await?)
}
