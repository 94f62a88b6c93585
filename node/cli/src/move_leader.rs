//! `synod move-leader`: transfers leadership to another node.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use clap::Args;
use client::connection;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{MemberListRequest, MoveLeaderRequest, StatusRequest};
use settings::parse_duration;
use tonic::Request;

use crate::output::exit_code;

/// Transfers leadership to another node
///
/// The leader waits until its proposals are chosen, and the new leader takes over immediately. Writes pause for about
/// two round trips, and none is rejected.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod move-leader
  synod move-leader --to euw1-a --endpoints 10.1.0.1:2379,10.2.0.1:2379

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
        println!("leadership transferred from node {from} to node {to}");
        Ok(())
    });
    exit_code("move-leader", result)
}

/// Transfers leadership, and returns the old and the new leader.
async fn move_leader(arguments: &Arguments) -> Result<(u64, u64)> {
    let mut reasons = Vec::new();
    for endpoint in &arguments.endpoints {
        match find_leader(endpoint, arguments.timeout).await {
            Ok((leader, at)) => return request_transfer(leader, &at, arguments).await,
            Err(reason) => reasons.push(format!("{reason:#}")),
        }
    }
    Err(anyhow!(reasons.join("; ")))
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
    client
        .move_leader(request)
        .await
        .map_err(|status| named(&status.message()))?;
    let status = client.status(StatusRequest {}).await;
    let now = status.map_err(|status| named(&status.message()))?.into_inner().leader;
    Ok((leader, now))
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
