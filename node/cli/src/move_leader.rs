//! `synod move-leader`: transfers leadership to another node, through the admin port or the client port.

mod client_port;
mod endpoints;

use std::process::ExitCode;
use std::time::Duration;

use admin_api::leadership::{LeaderMoved, MoveLeaderRequest};
use anyhow::{Context, Result, ensure};
use clap::Args;
use clap::parser::ValueSource;
use client::admin::{AdminClient, AdminError, FailureKind, calls};
use client::admin_http::{AdminCredentials, keyspace_of, split_keyspace};
use client::connection;
use client::survey::cluster_status::{DEFAULT_ENDPOINT, ENDPOINTS_VARIABLE, Endpoints};
use settings::normalize::host_and_port;
use settings::parse_duration;
use status::NodeStatus;

use crate::connection_flags::endpoints_in;
use crate::output::{exit_code, print_result};
use client_port::{Leader, TransferOutcome, find_leader};
use endpoints::ClientEndpoints;

/// Transfers leadership to another node
///
/// The leader waits until its proposals are chosen, and the new leader takes over immediately. Writes pause for about
/// two round trips, and none is rejected.
///
/// Like other commands, it uses the admin ports in --endpoints or `SYNOD_ENDPOINTS`, where it needs the role maintainer.
/// It uses the client port if --endpoints or `SYNOD_CLIENT_ENDPOINTS` has client addresses, or if no address is given.
/// If one kind of port denies the request, it tries the other kind in the same cluster.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod move-leader
  synod move-leader --to euw1-a --endpoints 10.1.0.1:2379,10.2.0.1:2379
  synod move-leader --keyspace orders --endpoints 10.1.0.1:7480 --token-file oncall.token

Exit codes: 0 leadership was transferred; 1 the transfer failed, or no node responded.")]
pub(super) struct Arguments {
    /// The new leader, by name or number [default: the nearest eligible node with the lowest reluctance]
    #[arg(long, value_name = "NODE")]
    to: Option<String>,
    #[command(flatten)]
    endpoints: ClientEndpoints,
    /// Admin addresses (listen.http) of members, comma-separated; no other address is then used
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    admin_endpoints: Vec<String>,
    /// The keyspace; needs admin addresses [default: default]
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    #[command(flatten)]
    credentials: AdminCredentials,
    /// Timeout for the transfer
    #[arg(long, value_parser = parse_duration, default_value = "5s")]
    timeout: Duration,
    #[command(flatten)]
    trust: connection::TlsOptions,
    #[command(flatten)]
    login: connection::LoginOptions,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    arguments.trust.install();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime.context("cannot start the runtime").and_then(|runtime| {
        arguments.login.install()?;
        let moved = runtime.block_on(arguments.move_leader())?;
        let text = format!("leadership transferred from node {} to node {}", moved.from, moved.to);
        print_result(text, moved);
        Ok(())
    });
    exit_code("move-leader", result)
}

impl Arguments {
    async fn move_leader(&self) -> Result<LeaderMoved> {
        if !self.admin_endpoints.is_empty() {
            return Ok(self.move_in_named_keyspace(self.admin_endpoints.clone())?);
        }
        let ClientEndpoints { addresses, source } = &self.endpoints;
        match (source, &self.keyspace, endpoints_in(ENDPOINTS_VARIABLE)) {
            (ValueSource::CommandLine, Some(_), _) => Ok(self.move_in_named_keyspace(addresses.clone())?),
            (_, Some(_), _) => Ok(self.move_in_named_keyspace(default_admin_endpoints())?),
            (ValueSource::DefaultValue, None, Some(admin)) => self.try_admin_port_first(admin).await,
            _ => self.try_client_port_first().await,
        }
    }

    async fn try_admin_port_first(&self, admin: Vec<String>) -> Result<LeaderMoved> {
        let error = match self.move_in_named_keyspace(admin.clone()) {
            Ok(moved) => return Ok(moved),
            Err(error) => error,
        };
        if error.has(FailureKind::Denied)
            && !error.has(FailureKind::Unknown)
            && let Ok(leader) = find_leader(&self.endpoints.addresses, self.timeout).await
            && !self
                .select(admin, |status| status.cluster_id == leader.cluster_id)
                .is_empty()
            && let TransferOutcome::Moved(moved) = leader.transfer(self.to.as_deref(), self.timeout).await?
        {
            return Ok(moved);
        }
        Err(error.into())
    }

    async fn try_client_port_first(&self) -> Result<LeaderMoved> {
        let addresses = &self.endpoints.addresses;
        let error = match find_leader(addresses, self.timeout).await {
            Ok(leader) => return self.move_from(&leader).await,
            Err(error) => error,
        };
        let admin = match (self.endpoints.source, endpoints_in(ENDPOINTS_VARIABLE)) {
            (ValueSource::CommandLine, _) => self.select(addresses.clone(), |_| true),
            // The client ports may need a login. Their addresses may also be those of another cluster or keyspace.
            (_, Some(admin)) => self.select(without_keyspaces(&admin), |status| {
                has_client_address(status, addresses)
            }),
            (_, None) => Vec::new(),
        };
        if admin.is_empty() {
            return Err(error);
        }
        Ok(self.move_in_named_keyspace(admin)?)
    }

    /// Sends the request to the leader's client port, and if that denies it, to an admin port of the same cluster.
    async fn move_from(&self, leader: &Leader) -> Result<LeaderMoved> {
        let denial = match leader.transfer(self.to.as_deref(), self.timeout).await? {
            TransferOutcome::Moved(moved) => return Ok(moved),
            TransferOutcome::Denied(denial) => denial,
        };
        let admin = without_keyspaces(&default_admin_endpoints());
        let admin = self.select(admin, |status| status.cluster_id == leader.cluster_id);
        ensure!(
            !admin.is_empty(),
            "{denial}; --admin-endpoints sends the request to the admin port"
        );
        Ok(self.move_at_admin_port(admin, None)?)
    }

    /// Moves the leader of `--keyspace`, or else of the keyspace that the endpoints name.
    fn move_in_named_keyspace(&self, endpoints: Vec<String>) -> Result<LeaderMoved, AdminError> {
        let named = endpoints.first().and_then(|endpoint| keyspace_of(endpoint));
        let keyspace = self.keyspace.as_deref().or(named).map(str::to_owned);
        self.move_at_admin_port(endpoints, keyspace)
    }

    fn move_at_admin_port(&self, endpoints: Vec<String>, keyspace: Option<String>) -> Result<LeaderMoved, AdminError> {
        let to = self.to.clone();
        let call = calls::move_leader(&MoveLeaderRequest { keyspace, to });
        AdminClient::new(&self.nodes(endpoints), &self.credentials).send(&call)
    }

    /// Returns the endpoints at which an admin port responds with a status that `matches`.
    fn select(&self, endpoints: Vec<String>, matches: impl Fn(&NodeStatus) -> bool) -> Vec<String> {
        let nodes = self.nodes(endpoints);
        let selected = nodes.fetch_statuses().into_iter().filter_map(|(endpoint, response)| {
            let status = serde_json::from_str(&response.ok()?).ok()?;
            matches(&status).then(|| endpoint.to_owned())
        });
        selected.collect()
    }

    fn nodes(&self, endpoints: Vec<String>) -> Endpoints {
        Endpoints {
            endpoints,
            timeout: self.timeout,
            trust: self.trust.clone(),
        }
    }
}

fn default_admin_endpoints() -> Vec<String> {
    endpoints_in(ENDPOINTS_VARIABLE).unwrap_or_else(|| vec![DEFAULT_ENDPOINT.to_owned()])
}

fn without_keyspaces(endpoints: &[String]) -> Vec<String> {
    endpoints
        .iter()
        .map(|endpoint| split_keyspace(endpoint).0.to_owned())
        .collect()
}

/// Returns whether one of the addresses is the client URL of a member.
fn has_client_address(status: &NodeStatus, addresses: &[String]) -> bool {
    let mut urls = status.members.iter().map(|member| host_and_port(&member.client_url));
    urls.any(|url| addresses.iter().any(|address| host_and_port(address) == url))
}
