//! Finds the clients that the removal of the old CA may cut off, from the records of all members together.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use admin_api::certificates::{CLIENT_HISTORY_SECONDS, CLIENTS_PATH, RecentClient};
use anyhow::{Context, Result, ensure};
use client::admin_http::{AdminCredentials, request};
use quorum::NodeId;

use super::loaded::ClusterReport;
use super::readiness::RotationKeys;

/// A certificate that one member has seen.
struct Sighting {
    node: String,
    client: RecentClient,
    /// How long before the first response it was last seen, in milliseconds; negative if it was later.
    age_ms: i128,
}

impl Sighting {
    /// Returns whether this shows that the client of `old` has since connected with another certificate.
    fn supersedes(&self, old: &Sighting) -> bool {
        let (own, other) = (&self.client, &old.client);
        let is_same_client = (&own.name, &own.port, &own.keyspace) == (&other.name, &other.port, &other.keyspace);
        is_same_client && other.idle_ms.is_some() && (own.idle_ms.is_none() || self.age_ms <= old.age_ms)
    }

    fn describe(&self) -> String {
        let client = &self.client;
        let keyspace = client.keyspace.as_ref().map(|name| format!(" of the keyspace {name}"));
        let seen = match client.idle_ms {
            Some(idle) => format!("last seen {} ago", format_age(idle / 1000)),
            None => "connected now".to_owned(),
        };
        format!(
            "the client {:?}{} has a certificate of the old CA (from {} to {}, {seen}): give it a new one, and \
             reconnect it",
            client.name,
            keyspace.unwrap_or_default(),
            client.address,
            self.node
        )
    }
}

/// What the members know about their clients.
pub(super) struct ClientSurvey<'a> {
    pub(super) report: &'a ClusterReport,
    pub(super) keys: &'a RotationKeys,
    pub(super) credentials: AdminCredentials,
    pub(super) timeout: Duration,
}

impl ClientSurvey<'_> {
    /// Describes each client that still has an old certificate, and each member that cannot rule out others. `issued`
    /// has the names of the directory's clients. The record of a skipped member need not be complete.
    pub(super) fn find_obstacles(
        &self,
        issued: &BTreeSet<String>,
        is_skipped: impl Fn(NodeId, &str) -> bool,
    ) -> Vec<String> {
        let (mut sightings, mut obstacles, mut has_gap) = (Vec::new(), Vec::new(), false);
        let begun = Instant::now();
        for (node, one) in &self.report.nodes {
            let (Ok(loaded), Some(endpoint)) = (&one.loaded, &one.endpoint) else {
                continue;
            };
            let (name, count) = (&one.name, self.keys.count_old_clients(loaded));
            let accepts_old = self.keys.accepts_old_clients(loaded);
            if count == 0 && !accepts_old {
                continue;
            }

            match self.fetch_clients(endpoint) {
                Ok(clients) => {
                    let delay = begun.elapsed().as_millis().cast_signed();
                    sightings.extend(clients.into_iter().map(|client| Sighting {
                        node: name.clone(),
                        age_ms: i128::from(client.idle_ms.unwrap_or(0)) - delay,
                        client,
                    }));
                }
                Err(reason) if count > 0 => obstacles.push(format!(
                    "{name} has seen {count} client certificate(s) of the old CA in the last 25 hours, and does not \
                     name them, because {reason:#}"
                )),
                Err(_) => {}
            }

            let history = loaded.client_history_seconds;
            if accepts_old && history < CLIENT_HISTORY_SECONDS && !is_skipped(*node, name) {
                has_gap = true;
                obstacles.push(format!(
                    "{name} knows only its clients of the last {}, as after a restart, so earlier ones may still have \
                     a certificate of the old CA: check that yourself, or wait {}",
                    format_age(history),
                    format_age(CLIENT_HISTORY_SECONDS - history)
                ));
            }
        }

        let old = find_old(&sightings, |client| self.keys.is_old(client.issuer_key_id.as_ref()));
        let unseen = issued
            .iter()
            .filter(|name| has_gap && sightings.iter().all(|one| one.client.name != **name));
        let unseen =
            unseen.map(|name| format!("the directory's client {name:?} has not been seen with a new certificate"));
        old.map(Sighting::describe).chain(obstacles).chain(unseen).collect()
    }

    fn fetch_clients(&self, endpoint: &str) -> Result<Vec<RecentClient>> {
        let (code, body) = request("GET", endpoint, CLIENTS_PATH, "", &self.credentials, self.timeout)?;
        ensure!(!matches!(code, 401 | 403), "it needs a valid --token-file");
        ensure!(code == 200, "it responds with HTTP status {code}");
        serde_json::from_str(&body).context("its response is invalid")
    }
}

/// Returns the old certificates that are connected, or whose client no member has seen with another one since.
fn find_old(all: &[Sighting], is_old: impl Fn(&RecentClient) -> bool) -> impl Iterator<Item = &Sighting> {
    let (old, new): (Vec<_>, Vec<_>) = all.iter().partition(|one| is_old(&one.client));
    old.into_iter()
        .filter(move |old| !new.iter().any(|new| new.supersedes(old)))
}

fn format_age(seconds: u64) -> String {
    match seconds {
        ..60 => format!("{seconds} s"),
        60..3600 => format!("{} min", seconds / 60),
        _ => format!("{} h {} min", seconds / 3600, seconds % 3600 / 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sighting(node: &str, name: &str, issuer: &str, idle_ms: Option<u64>) -> Sighting {
        let client = RecentClient {
            name: name.to_owned(),
            port: "client_tls".to_owned(),
            keyspace: None,
            issuer_key_id: Some(issuer.to_owned()),
            address: ([127, 0, 0, 1], 4000).into(),
            idle_ms,
        };
        let (node, age_ms) = (node.to_owned(), idle_ms.unwrap_or(0).into());
        Sighting { node, client, age_ms }
    }

    #[test]
    fn only_a_later_connection_of_the_same_client_supersedes_an_old_certificate() {
        let new = |name, idle_ms| sighting("n2", name, "new", idle_ms);
        let mut of_tenant = new("app", None);
        of_tenant.client.keyspace = Some("orders".to_owned());
        for (case, old_idle_ms, other, remaining) in [
            ("reconnected", Some(9), new("app", Some(5)), 0),
            ("connected", Some(9), new("app", None), 0),
            ("returned to the old one", Some(5), new("app", Some(9)), 1),
            ("both are connected", None, new("app", None), 1),
            ("another name", Some(9), new("job", None), 1),
            ("another tenant", Some(9), of_tenant, 1),
            ("old at both nodes", Some(9), sighting("n2", "app", "old", None), 2),
        ] {
            let all = [sighting("n1", "app", "old", old_idle_ms), other];
            let old = find_old(&all, |client| client.issuer_key_id.as_deref() == Some("old"));
            assert_eq!(old.count(), remaining, "{case}");
        }
    }
}
