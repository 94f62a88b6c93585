//! The typed client of the admin API. It sends a call to each endpoint in turn, until one decides it.
//!
//! * [`calls`]: the calls, each with its response type and its [`RetryPolicy`]
//! * `error`: what each response means, which is the same for all calls
//! * [`import`]: the steps of restores, rollbacks and migrations
//! * `usage`: scans and traffic samples, which stream their progress

mod call;
pub mod calls;
mod error;
pub mod import;
#[cfg(test)]
mod tests;
mod usage;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

pub use call::{Call, RetryPolicy};
pub use error::{AdminError, EndpointFailure, FailureKind};
use serde::de::DeserializeOwned;
use status::KeyspaceStatus;
pub use usage::ReportError;

use self::call::Scope;
use crate::admin_http::{AdminCredentials, exchange, fetch, keyspace_of, split_keyspace};
use crate::survey::cluster_status::Endpoints;

/// The delay before the endpoints are tried again.
pub const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A blocking client for the admin ports of one cluster.
#[derive(Clone, Debug)]
pub struct AdminClient {
    /// The endpoints, starting with the one that decided the last call.
    endpoints: Vec<String>,
    credentials: AdminCredentials,
    timeout: Duration,
    /// The endpoints that are known to have a replica of the keyspace that they name.
    replicas: BTreeSet<String>,
}

impl AdminClient {
    /// Creates a client for `nodes`. Their TLS options become those of the process, unless it already has some.
    #[must_use]
    pub fn new(nodes: &Endpoints, credentials: &AdminCredentials) -> AdminClient {
        nodes.trust.install();
        AdminClient {
            endpoints: nodes.endpoints.clone(),
            credentials: credentials.clone(),
            timeout: nodes.timeout,
            replicas: BTreeSet::new(),
        }
    }

    /// Creates a client for calls that need no token.
    #[must_use]
    pub fn anonymous(nodes: &Endpoints) -> AdminClient {
        AdminClient::new(nodes, &AdminCredentials::default())
    }

    /// Returns a client with the same options for other endpoints.
    #[must_use]
    pub fn at(&self, endpoints: impl IntoIterator<Item = impl Into<String>>) -> AdminClient {
        AdminClient {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            ..self.clone()
        }
    }

    /// Sends a call, and repeats it as far as its [`RetryPolicy`] allows.
    pub fn send<T: DeserializeOwned>(&mut self, call: &Call<T>) -> Result<T, AdminError> {
        let (started_at, mut may_have_effect) = (Instant::now(), false);
        loop {
            match (self.try_each_endpoint(call, &mut may_have_effect), call.retry) {
                (Err(error), RetryPolicy::For(limit)) if error.is_transient() && started_at.elapsed() < limit => {
                    std::thread::sleep(RETRY_DELAY);
                }
                (Err(error), _) if may_have_effect => return Err(error.after_unknown_outcome()),
                (result, _) => return result,
            }
        }
    }

    /// Returns the keyspaces that the node at `endpoint` knows.
    pub fn list_keyspaces_at(&self, endpoint: &str) -> Result<Vec<KeyspaceStatus>, AdminError> {
        self.at([endpoint]).send(&calls::list_keyspaces())
    }

    /// Sets `may_have_effect` if the outcome of a change is unknown at some endpoint.
    fn try_each_endpoint<T: DeserializeOwned>(
        &mut self,
        call: &Call<T>,
        may_have_effect: &mut bool,
    ) -> Result<T, AdminError> {
        let mut failures = Vec::new();
        for remaining in (0..self.endpoints.len()).rev() {
            let endpoint = match call.scope {
                Scope::Node => split_keyspace(&self.endpoints[0]).0.to_owned(),
                Scope::Keyspace | Scope::Replica => self.endpoints[0].clone(),
            };
            let checked = self.check_endpoint(&endpoint, call, remaining > 0);
            let failure = match checked.and_then(|()| self.send_to(&endpoint, call)) {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            *may_have_effect |= failure.kind == FailureKind::Unknown && call.method != "GET";
            match (failure.kind, call.retry) {
                (FailureKind::Rejected, _) => return Err(AdminError::Rejected(failure.reason)),
                (FailureKind::Unknown, RetryPolicy::AtMostOnce) => return Err(AdminError::NotRepeated(failure.reason)),
                _ => failures.push(failure),
            }
            self.endpoints.rotate_left(1);
        }
        Err(AdminError::AllFailed(failures))
    }

    /// Checks that `endpoint` may receive the call, with a request that has no effect.
    fn check_endpoint<T>(
        &mut self,
        endpoint: &str,
        call: &Call<T>,
        has_alternative: bool,
    ) -> Result<(), EndpointFailure> {
        // A node that hangs still accepts connections, and would use up the only attempt.
        if call.retry == RetryPolicy::AtMostOnce && has_alternative {
            match fetch(endpoint, "/version", self.timeout) {
                Ok((..500, _)) => {}
                Ok((code, _)) => return Err(EndpointFailure::unavailable(format!("{endpoint}: HTTP status {code}"))),
                Err(error) => return Err(EndpointFailure::unavailable(error.to_string())),
            }
        }
        // A node outside a keyspace's regions must not receive its data, even to reject it.
        if call.scope == Scope::Replica && keyspace_of(endpoint).is_some() && !self.replicas.contains(endpoint) {
            let status = calls::read_status::<serde::de::IgnoredAny>();
            self.send_to(endpoint, &status.with_timeout(call.timeout(self.timeout)))?;
            self.replicas.insert(endpoint.to_owned());
        }
        Ok(())
    }

    fn send_to<T: DeserializeOwned>(&self, endpoint: &str, call: &Call<T>) -> Result<T, EndpointFailure> {
        let credentials = call.needs_credentials.then_some(&self.credentials);
        let timeout = call.timeout(self.timeout);
        let response = exchange(
            call.method,
            endpoint,
            &call.path,
            call.json.as_deref(),
            credentials,
            timeout,
        )?;
        error::parse_response(endpoint, &response)
    }
}
