//! Sends keyspace queries and changes to the admin ports given on the command line.

use std::time::{Duration, Instant};

use admin_api::keyspaces::{DeletionRisk, KeyspaceRequest, no_quorum_advice};
use anyhow::{Result, bail};
use clap::Args;
use client::admin::{AdminClient, FailureKind, RetryPolicy, calls};
use client::admin_http::{AdminCredentials, in_keyspace, keyspace_of, split_keyspace};
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use serde_json::Value;
use settings::keyspace::DEFAULT;
use status::KeyspaceStatus;

/// How long [`KeyspaceClient::send_with_retries`] repeats a request.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// How often to check whether a keyspace has a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a new keyspace may take to elect a leader.
const FIRST_LEADER_TIMEOUT: Duration = Duration::from_secs(20);

/// The timeout of the second attempt to list the keyspaces.
const SLOW_LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// A client for the keyspace routes of the admin API.
pub(crate) struct KeyspaceClient<'a> {
    pub(crate) admin: Endpoints,
    pub(crate) credentials: &'a AdminCredentials,
}

impl<'a> KeyspaceClient<'a> {
    pub(crate) fn new(named: &Endpoints, credentials: &'a AdminCredentials) -> KeyspaceClient<'a> {
        let mut admin = named.clone();
        // An endpoint may name a keyspace, but these routes belong to the node as a whole.
        for endpoint in &mut admin.endpoints {
            *endpoint = split_keyspace(endpoint).0.to_owned();
        }
        KeyspaceClient { admin, credentials }
    }

    /// Sends the request to each node in turn, until one accepts it or rejects it permanently. Returns the
    /// informational message in the response, if there is one.
    pub(crate) fn send(&self, request: &KeyspaceRequest) -> Result<Option<String>> {
        let call = calls::change_keyspace(request, RetryPolicy::EachEndpoint);
        Ok(remark(&self.client().send(&call)?))
    }

    /// Deletes a keyspace. Returns a warning, if there is one.
    pub(crate) fn delete(&self, name: &str, accept: &[DeletionRisk]) -> Result<Option<String>> {
        KeyspaceRemoval::look_up(self.client(), name)?.delete(accept)
    }

    /// Purges a deleted keyspace. Returns a remark if there was none.
    pub(crate) fn purge(&self, name: &str) -> Result<Option<String>> {
        KeyspaceRemoval::look_up(self.client(), name)?.purge()
    }

    /// Deletes and purges a keyspace.
    pub(crate) fn delete_and_purge(&self, name: &str) -> Result<()> {
        let mut removal = KeyspaceRemoval::look_up(self.client(), name)?;
        removal.delete(&[])?;
        removal.purge().map(drop)
    }

    /// Like [`KeyspaceClient::send`], but repeats an idempotent request for a while after temporary failures.
    pub(crate) fn send_with_retries(&self, request: &KeyspaceRequest) -> Result<Option<String>> {
        Ok(remark(&self.request_with_retries(request)?))
    }

    /// Like [`KeyspaceClient::send_with_retries`], but returns the whole response.
    pub(crate) fn request_with_retries(&self, request: &KeyspaceRequest) -> Result<Value> {
        let call = calls::change_keyspace(request, RetryPolicy::For(RETRY_TIMEOUT));
        Ok(self.client().send(&call)?)
    }

    /// Returns a client for the nodes, whichever keyspace the command line names.
    pub(crate) fn client(&self) -> AdminClient {
        AdminClient::new(&self.admin, self.credentials)
    }

    /// Returns the keyspace's status at every member that can be reached.
    pub(crate) fn live(&self, name: &str) -> Result<ClusterStatus> {
        Ok(ClusterStatus::fetch_all(&self.endpoints_of(name)?)?)
    }

    /// Returns the endpoints of the keyspace on the nodes of the command line.
    pub(crate) fn endpoints_of(&self, name: &str) -> Result<Endpoints> {
        let mut admin = self.admin.clone();
        for endpoint in &mut admin.endpoints {
            *endpoint = in_keyspace(endpoint, name)?;
        }
        Ok(admin)
    }

    /// Returns the keyspace's status from each node that responds, or `None` for a node that does not know the
    /// keyspace.
    pub(crate) fn views(&self, name: &str) -> impl Iterator<Item = Option<KeyspaceStatus>> {
        let (client, endpoints) = (self.client(), self.admin.endpoints.iter());
        let lists = endpoints.filter_map(move |endpoint| client.list_keyspaces_at(endpoint).ok());
        lists.map(move |list| list.into_iter().find(|shown| shown.name == name))
    }

    /// Returns the keyspace's status from the first node that responds, or `None` if that node does not know it.
    pub(crate) fn look_up(&self, name: &str) -> Result<Option<KeyspaceStatus>> {
        let listed = list_keyspaces(&mut self.client())?;
        Ok(listed.into_iter().find(|shown| shown.name == name))
    }

    /// Like [`KeyspaceClient::look_up`], for polls and remarks. `None` also means that no node has responded, so it
    /// must decide nothing.
    pub(crate) fn find(&self, name: &str) -> Option<KeyspaceStatus> {
        self.views(name).next().flatten()
    }

    /// Waits for a leader in `home` (by default the current home region), and returns a message that names the leader
    /// and its region. The leader is in another region if no node in the home region can lead.
    pub(crate) fn wait_for_leader(&self, name: &str, home: Option<&str>) -> Result<String> {
        let started_at = Instant::now();
        let is_at_home = |shown: &KeyspaceStatus| shown.led_from.as_deref() == Some(home.unwrap_or(&shown.home));
        let led = loop {
            if started_at.elapsed() > FIRST_LEADER_TIMEOUT {
                break self.views(name).flatten().find(KeyspaceStatus::has_working_leader);
            }
            match self.find(name) {
                Some(shown) if shown.has_working_leader() && is_at_home(&shown) => break Some(shown),
                _ => std::thread::sleep(POLL_INTERVAL),
            }
        };
        let leader = led.as_ref().and_then(|led| led.led_from.as_ref().zip(led.leader));
        let Some((region, leader)) = leader else {
            let unserved = self.find(name).and_then(|shown| shown.unserved);
            let unserved = unserved.map_or(String::new(), |reason| format!(" ({reason})"));
            bail!(
                "{name} exists, but has no leader yet{unserved}. {}",
                no_quorum_advice(name)
            );
        };
        let mut text = format!("{name} is led from {region}, by node {leader}");
        if !led.as_ref().is_some_and(is_at_home) {
            text += "\nno node in the home region can lead now; leadership moves there as soon as one can";
        }
        Ok(text)
    }
}

/// Deletes or purges the keyspace that has a name now. The requests require its ID, because an attempt that has timed
/// out can arrive after the name was used again.
struct KeyspaceRemoval {
    /// All calls share this client, which begins with the endpoint that has responded last.
    client: AdminClient,
    name: String,
    /// `None` if the node reports no ID for this name.
    id: Option<u64>,
}

impl KeyspaceRemoval {
    fn look_up(mut client: AdminClient, name: &str) -> Result<KeyspaceRemoval> {
        let listed = list_keyspaces(&mut client)?;
        let current = listed.into_iter().find(|shown| shown.name == name);
        Ok(KeyspaceRemoval {
            client,
            name: name.to_owned(),
            id: current.and_then(|shown| shown.id),
        })
    }

    fn delete(&mut self, accept: &[DeletionRisk]) -> Result<Option<String>> {
        let (name, id, accept) = (self.name.clone(), self.id, accept.to_vec());
        self.send(&KeyspaceRequest::Delete { name, id, accept })
    }

    fn purge(&mut self) -> Result<Option<String>> {
        let (name, id) = (self.name.clone(), self.id);
        self.send(&KeyspaceRequest::Purge { name, id })
    }

    fn send(&mut self, request: &KeyspaceRequest) -> Result<Option<String>> {
        let call = calls::change_keyspace(request, RetryPolicy::EachEndpoint);
        Ok(remark(&self.client.send(&call)?))
    }
}

/// Lists the keyspaces. A node that waits for unreachable replicas does so slowly, which must not fail a command.
pub(crate) fn list_keyspaces(client: &mut AdminClient) -> Result<Vec<KeyspaceStatus>> {
    match client.send(&calls::list_keyspaces()) {
        Err(error) if error.has(FailureKind::Unknown) => {
            Ok(client.send(&calls::list_keyspaces().with_timeout(SLOW_LIST_TIMEOUT))?)
        }
        listed => Ok(listed?),
    }
}

fn remark(response: &Value) -> Option<String> {
    response["remark"].as_str().map(str::to_owned)
}

/// The nodes to send a change to, and the admin credentials.
#[derive(Clone, Debug, Args)]
pub(crate) struct AdminTarget {
    #[command(flatten)]
    pub(crate) credentials: AdminCredentials,
    #[command(flatten)]
    pub(crate) nodes: Endpoints,
}

impl AdminTarget {
    pub(crate) fn client(&self) -> AdminClient {
        AdminClient::new(&self.nodes, &self.credentials)
    }

    pub(crate) fn nodes(&self) -> KeyspaceClient<'_> {
        KeyspaceClient::new(&self.nodes, &self.credentials)
    }
}

/// Ends the goal of the keyspace that the endpoints name.
pub(crate) fn end_goal(endpoints: &Endpoints, credentials: &AdminCredentials) -> Result<()> {
    let name = endpoints.endpoints.first().and_then(|endpoint| keyspace_of(endpoint));
    let request = end_goal_request(name.unwrap_or(DEFAULT), false);
    KeyspaceClient::new(endpoints, credentials).send(&request).map(drop)
}

/// Returns the request that ends the goal of the keyspace `name`.
pub(crate) fn end_goal_request(name: &str, dry_run: bool) -> KeyspaceRequest {
    KeyspaceRequest::Goal {
        name: name.to_owned(),
        survive: None,
        home: None,
        adapt: false,
        accept: Vec::new(),
        dry_run,
    }
}
