//! Questions and requests about keyspaces to the nodes that an operator has named.

use std::time::{Duration, Instant};

use client::survey::get::{Operator, fetch, in_keyspace, parted, post};
use client::survey::live::{Endpoints, Live};
use serde_json::Value;
use server::http::keyspaces::{KeyspaceRequest, without_quorum};
use status::KeyspaceStatus;

/// Extra time for a node's answer, beyond the node's own timeout.
const ANSWER: Duration = Duration::from_secs(30);

/// Interval of checks whether a keyspace has a leader.
const POLL: Duration = Duration::from_millis(100);

/// How long a new keyspace may take until it has one.
const FIRST_LEADER: Duration = Duration::from_secs(20);

/// The nodes to ask for a change, and the operator's credentials.
pub(super) struct Nodes<'a> {
    pub(super) whom: Endpoints,
    operator: &'a Operator,
}

impl<'a> Nodes<'a> {
    pub(super) fn new(named: &Endpoints, operator: &'a Operator) -> Nodes<'a> {
        let mut whom = named.clone();
        // An endpoint may name a keyspace, and these commands are about all.
        for endpoint in &mut whom.endpoints {
            *endpoint = parted(endpoint).0.to_owned();
        }
        Nodes { whom, operator }
    }

    /// Asks the nodes one after the other, until one says yes or no. A yes may come with a remark.
    pub(super) fn ask(&self, wish: &KeyspaceRequest) -> Result<Option<String>, String> {
        self.whom.trust.rule();
        let json = serde_json::to_string(wish).map_err(|error| error.to_string())?;
        let mut reasons = Vec::new();
        for endpoint in &self.whom.endpoints {
            let reason = match post(endpoint, "/v1/keyspaces", &json, self.operator, ANSWER).map_err(String::from) {
                Err(reason) => reason,
                Ok((404 | 422, _)) => older(endpoint),
                Ok((code, body)) => {
                    let answer: Value = serde_json::from_str(&body).unwrap_or_default();
                    let text = |key: &str| answer[key].as_str().map(str::to_owned);
                    if code == 200 {
                        return Ok(text("remark"));
                    }
                    let reason = text("reason").unwrap_or_else(|| format!("{endpoint}: {}", body.trim()));
                    if answer["again"] != true {
                        return Err(reason);
                    }
                    reason
                }
            };
            if !reasons.contains(&reason) {
                reasons.push(reason);
            }
        }
        Err(reasons.join("\n"))
    }

    /// The status of a keyspace at all its members that are found.
    pub(super) fn live(&self, name: &str) -> Result<Live, String> {
        let mut whom = self.whom.clone();
        for endpoint in &mut whom.endpoints {
            *endpoint = in_keyspace(endpoint, name)?;
        }
        Live::ask_all(&whom).map_err(String::from)
    }

    /// A keyspace as each node that answers sees it; nothing from one that does not know it.
    fn views(&self, name: &str) -> impl Iterator<Item = Option<KeyspaceStatus>> {
        self.whom.trust.rule();
        let endpoints = self.whom.endpoints.iter();
        let lists = endpoints.filter_map(|endpoint| seen_by(endpoint, self.whom.timeout).ok());
        lists.map(move |list| list.into_iter().find(|shown| shown.name == name))
    }

    /// A keyspace as the first node that answers sees it.
    pub(super) fn find(&self, name: &str) -> Option<KeyspaceStatus> {
        self.views(name).next().flatten()
    }

    /// Waits for a leader at `home`, or at the present home, and names its node and region. The region is another one if no node
    /// at home can lead.
    pub(super) fn wait_for_leader(&self, name: &str, home: Option<&str>) -> Result<String, String> {
        let begun = Instant::now();
        let is_at_home = |shown: &KeyspaceStatus| shown.led_from.as_deref() == Some(home.unwrap_or(&shown.home));
        let led = loop {
            if begun.elapsed() > FIRST_LEADER {
                break self.views(name).flatten().find(KeyspaceStatus::is_led);
            }
            match self.find(name) {
                Some(shown) if shown.is_led() && is_at_home(&shown) => break Some(shown),
                _ => std::thread::sleep(POLL),
            }
        };
        let leader = led.as_ref().and_then(|led| led.led_from.as_ref().zip(led.leader));
        let Some((region, leader)) = leader else {
            let unserved = self.find(name).and_then(|shown| shown.unserved);
            let unserved = unserved.map_or(String::new(), |reason| format!(" ({reason})"));
            return Err(format!(
                "{name} is there, and has no leader yet{unserved}. {}",
                without_quorum(name)
            ));
        };
        let mut text = format!("{name} is led from {region}, by node {leader}");
        if !led.as_ref().is_some_and(is_at_home) {
            text += "\nno node at home can lead it now; one takes over when it can";
        }
        Ok(text)
    }
}

/// All keyspaces, as a node sees them; one of an older build has none, not even `default`.
pub(crate) fn seen_by(endpoint: &str, timeout: Duration) -> Result<Vec<KeyspaceStatus>, String> {
    match fetch(parted(endpoint).0, "/v1/keyspaces", timeout)? {
        (200, text) => {
            serde_json::from_str(&text).map_err(|_| format!("{endpoint}: the answer is no list of keyspaces"))
        }
        (404, _) => Ok(Vec::new()),
        (code, text) => Err(format!("{endpoint}: HTTP status {code}: {}", text.trim())),
    }
}

/// A node does not know the request.
pub(super) fn older(endpoint: &str) -> String {
    format!(
        "{endpoint} is of an older build, which does not know this command: upgrade it, or ask another node (--endpoint)"
    )
}
