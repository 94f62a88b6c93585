//! `synod move-leader`: transfers leadership to another node.

use std::process::ExitCode;
use std::time::Duration;

use admin_api::leadership::{self, LeaderMoved};
use anyhow::{Context, Result, anyhow};
use clap::Args;
use client::admin::{AdminClient, calls};
use client::connection;
use client::survey::admin::{AdminCredentials, get, split_keyspace};
use client::survey::cluster_status::Endpoints;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{MemberListRequest, MoveLeaderRequest, StatusRequest};
use settings::parse_duration;
use status::NodeStatus;
use tonic::{Code, Request};

use crate::output::{exit_code, print_result};

/// Transfers leadership to another node
///
/// The leader waits until its proposals are chosen, and the new leader takes over immediately. Writes pause for about
/// two round trips, and none is rejected.
///
/// With --admin-endpoints, the request goes to the admin port, where it needs the role maintainer. Otherwise it goes to
/// the client port. If that denies it, the command tries the admin ports in `SYNOD_ENDPOINTS`, or 127.0.0.1:7480.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod move-leader
  synod move-leader --to euw1-a --endpoints 10.1.0.1:2379,10.2.0.1:2379
  synod move-leader --keyspace orders --admin-endpoints 10.1.0.1:7480 --token-file oncall.token

Exit codes: 0 leadership was transferred; 1 the transfer failed, or no node responded.")]
pub(super) struct Arguments {
    /// The new leader, by name or number [default: the nearest eligible node with the lowest reluctance]
    #[arg(long, value_name = "NODE")]
    to: Option<String>,
    /// Client addresses (listen.clients) of members, comma-separated; one is enough
    #[arg(
        long,
        alias = "endpoint",
        value_name = "HOST:PORT",
        value_delimiter = ',',
        env = "SYNOD_CLIENT_ENDPOINTS",
        default_value = "127.0.0.1:2379"
    )]
    endpoints: Vec<String>,
    /// Admin addresses (listen.http) of members, comma-separated, to use instead of the client addresses
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    admin_endpoints: Vec<String>,
    /// The keyspace, with --admin-endpoints [default: default]
    #[arg(long, value_name = "NAME", requires = "admin_endpoints")]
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
        let (from, to) = runtime.block_on(move_leader(arguments))?;
        let text = format!("leadership transferred from node {from} to node {to}");
        print_result(text, LeaderMoved { from, to });
        Ok(())
    });
    exit_code("move-leader", result)
}

/// Transfers leadership, and returns the old and the new leader.
async fn move_leader(arguments: &Arguments) -> Result<(u64, u64)> {
    if !arguments.admin_endpoints.is_empty() {
        return move_at_admin_port(arguments, arguments.admin_endpoints.clone());
    }
    let mut reasons = Vec::new();
    for endpoint in &arguments.endpoints {
        match find_leader(endpoint, arguments.timeout).await {
            Ok((leader, at)) => return request_transfer(leader, &at, arguments).await,
            Err(reason) => reasons.push(format!("{reason:#}")),
        }
    }
    Err(anyhow!(reasons.join("; ")))
}

fn move_at_admin_port(arguments: &Arguments, endpoints: Vec<String>) -> Result<(u64, u64)> {
    let (keyspace, to) = (arguments.keyspace.clone(), arguments.to.clone());
    let call = calls::move_leader(&leadership::MoveLeaderRequest { keyspace, to });
    let nodes = Endpoints {
        endpoints,
        timeout: arguments.timeout,
        trust: arguments.trust.clone(),
    };
    let LeaderMoved { from, to } = AdminClient::new(&nodes, &arguments.credentials).send(&call)?;
    Ok((from, to))
}

/// Returns the first default admin endpoint that belongs to the log with this ID, and not to some other cluster.
fn find_admin_endpoint(cluster_id: u64, timeout: Duration) -> Option<String> {
    let endpoints = std::env::var("SYNOD_ENDPOINTS").unwrap_or_else(|_| "127.0.0.1:7480".to_owned());
    let mut nodes = endpoints
        .split(',')
        .map(|endpoint| split_keyspace(endpoint).0.to_owned());
    nodes.find(|node| {
        let status = get(node, "/v1/status", timeout).unwrap_or_default();
        serde_json::from_str(&status).is_ok_and(|status: NodeStatus| status.cluster_id == cluster_id)
    })
}

/// Returns the leader known to the member at `endpoint`, and that leader's client endpoint.
async fn find_leader(endpoint: &str, timeout: Duration) -> Result<(u64, String)> {
    let named = |error: &dyn std::fmt::Display| anyhow!("{endpoint}: {error}");
    let channel = connection::channel(endpoint, timeout).await?;
    let status = MaintenanceClient::new(channel.clone()).status(StatusRequest {}).await;
    let status = status.map_err(|status| named(&status.message()))?.into_inner();
    let me = status.header.map_or(0, |header| header.member_id);
    match status.leader {
        0 => Err(named(&"the node has no leader")),
        leader if leader == me => Ok((leader, endpoint.to_owned())),
        leader => {
            let asked = MemberListRequest { linearizable: false };
            let members = ClusterClient::new(channel).member_list(asked).await;
            let members = members.map_err(|status| named(&status.message()))?.into_inner().members;
            let urls = members.into_iter().filter(|member| member.id == leader);
            let url = urls.flat_map(|member| member.client_ur_ls).find(|url| !url.is_empty());
            let url = url.ok_or_else(|| {
                named(&format!(
                    "node {leader} is the leader, but has no client URL in the member list: add its address to --endpoints"
                ))
            })?;
            Ok((leader, url))
        }
    }
}

async fn request_transfer(leader: u64, endpoint: &str, arguments: &Arguments) -> Result<(u64, u64)> {
    let named = |error: &dyn std::fmt::Display| anyhow!("{endpoint}: {error}");
    let channel = connection::channel(endpoint, arguments.timeout).await?;
    let target_id = match &arguments.to {
        Some(node) => resolve_member(node, channel.clone())
            .await
            .map_err(|error| named(&error))?,
        None => 0,
    };
    let mut client = MaintenanceClient::new(channel);
    let mut request = Request::new(MoveLeaderRequest { target_id });
    request.set_timeout(arguments.timeout);
    let denial = match client.move_leader(request).await {
        Ok(_) => None,
        Err(status) if status.code() == Code::PermissionDenied => Some(named(&status.message())),
        Err(status) => return Err(named(&status.message())),
    };
    let status = client.status(StatusRequest {}).await;
    let status = status.map_err(|status| named(&status.message()))?.into_inner();
    let Some(denial) = denial else {
        return Ok((leader, status.leader));
    };
    let admin = status
        .header
        .and_then(|header| find_admin_endpoint(header.cluster_id, arguments.timeout));
    let admin = admin.with_context(|| format!("{denial}; --admin-endpoints sends the request to the admin port"))?;
    move_at_admin_port(arguments, vec![admin])
}

/// Resolves a member's name or number to its number.
async fn resolve_member(node: &str, channel: connection::AuthenticatedChannel) -> Result<u64> {
    if let Ok(number) = node.parse() {
        return Ok(number);
    }
    let asked = MemberListRequest { linearizable: false };
    let members = ClusterClient::new(channel).member_list(asked).await;
    let members = members
        .map_err(|status| anyhow!("{}", status.message()))?
        .into_inner()
        .members;
    if let Some(member) = members.iter().find(|member| member.name == node) {
        return Ok(member.id);
    }
    let known: Vec<String> = members
        .iter()
        .map(|member| format!("{} ({})", member.name, member.id))
        .collect();
    Err(anyhow!("{node} is not a member; the members are {}", known.join(", ")))
}
