//! Imports data into a keyspace, for a restore or a migration, by proposing a series of `CopyStep`s to the keyspace's
//! log.

use std::time::{Duration, Instant};

use admin_api::import::ImportInfo;
use base::failure::with_causes;
use serde::de::DeserializeOwned;
use storage::machine::{CopyChange, CopyProgress, CopyStep, MirrorRejection};

use super::{AdminClient, AdminError, Call, RETRY_DELAY, calls};
use crate::admin_http::{KeyspaceConflictError, in_keyspace};

/// How long a step is retried: a new keyspace must elect its first leader, and leaders may change.
pub const STEP_RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// An error during a restore or migration, classified by how the caller should react.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// A retry may succeed. The step may already have taken effect.
    #[error("{0}")]
    Transient(String),
    /// The keyspace's state machine rejected a migration step.
    #[error("{0}")]
    Rejected(MirrorRejection),
    /// Retrying will not help; the administrator must act.
    #[error("{0}")]
    Fatal(String),
}

impl CopyError {
    /// Wraps an error after which a retry may succeed.
    pub fn transient(error: impl std::error::Error) -> CopyError {
        CopyError::Transient(with_causes(&error))
    }

    /// Wraps an error that a retry would only repeat.
    pub fn fatal(error: impl std::error::Error) -> CopyError {
        CopyError::Fatal(with_causes(&error))
    }
}

/// Retries `attempt` after transient errors until `deadline`. The first attempt is always made.
pub fn retry_until<A>(deadline: Instant, mut attempt: impl FnMut() -> Result<A, CopyError>) -> Result<A, CopyError> {
    loop {
        match attempt() {
            Err(CopyError::Transient(_)) if Instant::now() < deadline => std::thread::sleep(RETRY_DELAY),
            result => return result,
        }
    }
}

/// Sends import requests to the replicas of one keyspace.
pub struct ImportStepSender<'s> {
    /// The name of the keyspace.
    pub name: &'s str,
    client: AdminClient,
}

impl<'s> ImportStepSender<'s> {
    /// Creates a sender for the keyspace `name` on the nodes of `client`.
    pub fn new(name: &'s str, client: &AdminClient) -> Result<ImportStepSender<'s>, KeyspaceConflictError> {
        let endpoints = client.endpoints.iter().map(|endpoint| in_keyspace(endpoint, name));
        let client = client.at(endpoints.collect::<Result<Vec<_>, _>>()?);
        Ok(ImportStepSender { name, client })
    }

    /// Returns a client for the keyspace, which starts with the replica that responded last.
    #[must_use]
    pub fn client(&self) -> AdminClient {
        self.client.clone()
    }

    /// Reads the limits and the progress of the import.
    pub fn read_info(&self) -> Result<ImportInfo, AdminError> {
        self.client().send(&calls::read_import_info())
    }

    /// Proposes one import step to the keyspace's log, and returns the import's progress after the step.
    pub fn send(&mut self, source: u64, step: CopyStep, timeout: Duration) -> Result<CopyProgress, CopyError> {
        let call = calls::propose_import_step(CopyChange { source, step }).with_timeout(timeout);
        self.call(&call)?.map_err(CopyError::Rejected)
    }

    /// Sends a call, and classifies its error.
    pub fn call<T: DeserializeOwned>(&mut self, call: &Call<T>) -> Result<T, CopyError> {
        let name = self.name;
        self.client.send(call).map_err(|error| {
            let reason = error.reason();
            if error.is_transient() {
                CopyError::Transient(reason)
            } else if error.is_placed_elsewhere() {
                CopyError::Fatal(format!(
                    "{reason}. Pass the admin address of a node with a replica of {name} with --endpoints"
                ))
            } else {
                CopyError::Fatal(format!("{name}: {}", reason.replace("NAME", name)))
            }
        })
    }
}
