//! The description of one call to the admin API.

use std::marker::PhantomData;
use std::time::Duration;

use serde::Serialize;

/// When a call is sent again. No policy repeats a call that the cluster has rejected permanently.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum RetryPolicy {
    /// For a call that is not idempotent: the next endpoint is tried only if the call certainly had no effect.
    AtMostOnce,
    /// For an idempotent call: each endpoint is tried once.
    EachEndpoint,
    /// For an idempotent call: the endpoints are tried in rounds, until this time has passed.
    For(Duration),
}

/// What a call is addressed to.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(super) enum Scope {
    /// The node, even if its endpoint names a keyspace.
    Node,
    /// The keyspace that the endpoint names.
    Keyspace,
    /// Like `Keyspace`, for a call with data that only a replica may receive.
    Replica,
}

/// A request whose response has the type `T`. [`calls`](super::calls) creates them.
#[must_use]
pub struct Call<T> {
    pub(super) method: &'static str,
    pub(super) path: String,
    pub(super) json: Option<String>,
    pub(super) scope: Scope,
    pub(super) retry: RetryPolicy,
    pub(super) needs_credentials: bool,
    timeout: Option<Duration>,
    processing_time: Duration,
    response: PhantomData<fn() -> T>,
}

impl<T> Call<T> {
    /// Creates a call that sends the client's credentials.
    pub(super) fn new(method: &'static str, path: &str, retry: RetryPolicy) -> Call<T> {
        Call {
            method,
            path: path.to_owned(),
            json: Some(String::new()),
            scope: Scope::Node,
            retry,
            needs_credentials: true,
            timeout: None,
            processing_time: Duration::ZERO,
            response: PhantomData,
        }
    }

    /// Creates a `GET` request without credentials.
    pub(super) fn public(path: &str) -> Call<T> {
        Call {
            json: None,
            needs_credentials: false,
            ..Call::new("GET", path, RetryPolicy::EachEndpoint)
        }
    }

    pub(super) fn with_body(mut self, body: &impl Serialize) -> Call<T> {
        self.json = Some(serde_json::to_string(body).expect("requests serialize to JSON"));
        self
    }

    pub(super) fn with_scope(self, scope: Scope) -> Call<T> {
        Call { scope, ..self }
    }

    /// Adds the time that a node may spend on the call to the client's timeout.
    pub(super) fn with_processing_time(self, processing_time: Duration) -> Call<T> {
        Call {
            processing_time,
            ..self
        }
    }

    /// Sets the timeout for each endpoint, in place of the client's.
    pub fn with_timeout(mut self, timeout: Duration) -> Call<T> {
        self.timeout = Some(timeout);
        self
    }

    pub(super) fn timeout(&self, of_client: Duration) -> Duration {
        self.timeout.unwrap_or(of_client.saturating_add(self.processing_time))
    }
}
