//! Proposes copy steps to the log of a keyspace, for a restore or a migration.

use std::fmt;
use std::time::{Duration, Instant};

use client::survey::get::{Operator, fetch, in_keyspace, post};
use serde::de::DeserializeOwned;
use server::http::copy::{PATH, Proposed, Reached, Terms};
use storage::machine::{Copied, CopyChange, CopyStep, Objection};

use crate::keyspace::Whom;

/// Timeout for the response to one step. It is longer than the node's own timeout.
pub(crate) const ANSWER: Duration = Duration::from_secs(30);

/// How long a step is retried: a new keyspace must elect its first leader, and leaders may change.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// The delay between two attempts.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// An error during a restore or migration, classified by how the caller should react.
#[derive(Debug)]
pub(crate) enum Trouble {
    /// A retry may succeed. The step may already have taken effect.
    Passing(String),
    /// The keyspace's mirror rejected the step.
    Refused(Objection),
    /// Retrying will not help; the administrator must act.
    Final(String),
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trouble::Passing(reason) | Trouble::Final(reason) => reason.fmt(f),
            Trouble::Refused(objection) => objection.fmt(f),
        }
    }
}

/// Retries `attempt` after transient errors until `deadline`. The first attempt is always made.
pub(crate) fn until<A>(deadline: Instant, mut attempt: impl FnMut() -> Result<A, Trouble>) -> Result<A, Trouble> {
    loop {
        match attempt() {
            Err(Trouble::Passing(_)) if Instant::now() < deadline => std::thread::sleep(PAUSE),
            result => return result,
        }
    }
}

/// Returns the copy parameters of the first endpoint that supports copying.
pub(crate) fn terms(endpoints: &[String], timeout: Duration) -> Result<Terms, String> {
    let mut reasons = Vec::new();
    for node in endpoints {
        let reason = match fetch(node, PATH, timeout).map_err(String::from) {
            Ok((200, text)) => return serde_json::from_str(&text).map_err(|error| format!("{node}: {error}")),
            Ok((404, text)) if text.is_empty() => {
                format!("{node} runs an older version that cannot copy into a keyspace: upgrade every node first")
            }
            // Skip duplicates: every node reports the same error about the versions of the others.
            Ok((_, text)) if reasons.iter().any(|reason: &String| reason.ends_with(text.trim())) => continue,
            Ok((_, text)) => format!("{node}: {}", text.trim()),
            Err(reason) => reason,
        };
        reasons.push(reason);
    }
    Err(reasons.join("; "))
}

/// Sends copy requests to the nodes of one keyspace.
pub(crate) struct Sender<'s> {
    pub(crate) name: &'s str,
    /// The endpoints to try, starting with the one that responded last.
    pub(crate) endpoints: Vec<String>,
    operator: &'s Operator,
}

impl<'s> Sender<'s> {
    pub(crate) fn new(name: &'s str, whom: &'s Whom) -> Result<Sender<'s>, String> {
        let endpoints = whom.nodes.endpoints.iter().map(|endpoint| in_keyspace(endpoint, name));
        Ok(Sender {
            name,
            endpoints: endpoints.collect::<Result<_, _>>()?,
            operator: &whom.operator,
        })
    }

    /// Proposes a step.
    pub(crate) fn send(&mut self, source: u64, step: CopyStep, timeout: Duration) -> Result<Copied, Trouble> {
        let json = serde_json::to_string(&Proposed::of(CopyChange { source, step })).expect("a text is JSON");
        self.post::<Reached>(PATH, &json, timeout)?.map_err(Trouble::Refused)
    }

    /// Posts the request to each node in turn, until one returns a definite result.
    pub(crate) fn post<A: DeserializeOwned>(
        &mut self,
        path: &str,
        json: &str,
        timeout: Duration,
    ) -> Result<A, Trouble> {
        let (name, mut reasons) = (self.name, Vec::new());
        for _ in 0..self.endpoints.len() {
            let endpoint = &self.endpoints[0];
            reasons.push(
                match post(endpoint, path, json, self.operator, timeout).map_err(String::from) {
                    Ok((200, text)) => match serde_json::from_str(&text) {
                        Ok(answer) => return Ok(answer),
                        Err(error) => format!("{endpoint}: {error}"),
                    },
                    // A node may not have opened a new keyspace yet.
                    Ok((404 | 500.., text)) => format!("{endpoint}: {}", text.trim()),
                    Ok((_, text)) => {
                        return Err(Trouble::Final(format!("{name}: {}", text.trim().replace("NAME", name))));
                    }
                    Err(reason) => reason,
                },
            );
            self.endpoints.rotate_left(1);
        }
        Err(Trouble::Passing(reasons.join("; ")))
    }
}
