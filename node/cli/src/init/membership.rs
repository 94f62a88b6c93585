//! Asks a running cluster for its members, for the commands that work on the directory of `synod init`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use base::shell::{quote, quote_path};
use clap::Args;
use client::admin_http::split_keyspace;
use client::connection::TlsOptions;
use client::survey::cluster_status::{ClusterStatus, ENDPOINTS_VARIABLE, Endpoints};
use layout::ClusterDirectory;
use quorum::Configuration;
use settings::parse_duration;
use status::NodeStatus;

use super::helm::port_forwards;

/// How a command compares the directory with its cluster.
#[derive(Debug, Args)]
#[command(next_help_heading = "Comparison with the cluster")]
pub(crate) struct MembershipOptions {
    /// Contacts no node, and relies on the directory, even if it is an outdated copy
    #[arg(long)]
    pub(super) offline: bool,
    #[command(flatten)]
    pub(crate) nodes: DirectoryEndpoints,
}

/// How a command reaches the nodes of a directory.
#[derive(Debug, Args)]
pub(crate) struct DirectoryEndpoints {
    /// Admin addresses to ask, in addition to those of the nodes in the directory
    #[arg(long, value_name = "HOST:PORT", env = ENDPOINTS_VARIABLE, value_delimiter = ',')]
    endpoints: Vec<String>,
    /// Timeout for each node
    #[arg(long, value_parser = parse_duration, default_value = "3s")]
    pub(crate) timeout: Duration,
    #[command(flatten)]
    trust: TlsOptions,
}

impl MembershipOptions {
    /// Records the present members in the directory. Returns the reason if they could not be verified.
    pub(super) fn update(&self, directory: &mut ClusterDirectory) -> Result<Option<String>> {
        match self.fetch(directory) {
            Ok(present) => Ok(directory.record_members(&present).map(|()| None)?),
            Err(error) => Ok(Some(format!("{error:#}"))),
        }
    }

    fn fetch(&self, directory: &ClusterDirectory) -> Result<Configuration> {
        ensure!(!self.offline, "--offline");
        let nodes = self.nodes.resolve(Some(directory));
        let mut live = survey(&nodes, |status| belongs_to(status, directory))?;
        if !is_current(&live) {
            live.discover_members(nodes.timeout);
        }
        ensure!(is_current(&live), "no responding member has a leader with a quorum");
        Ok(live.newest().clone())
    }
}

impl DirectoryEndpoints {
    /// Fails, with the commands that provide them, if `synod certs SUBCOMMAND` has no endpoints for a cluster in
    /// Kubernetes. The names of its pods usually do not resolve outside.
    pub(crate) fn check_given(&self, directory: &ClusterDirectory, subcommand: &str) -> Result<()> {
        if directory.installation().is_none() || self.endpoints.iter().any(|endpoint| !endpoint.is_empty()) {
            return Ok(());
        }
        let (commands, endpoints) = port_forwards(directory)?;
        Err(anyhow!(
            "the command asks every pod what it has loaded, so forward their admin ports first:\n  {}\n\
             Then run:\n  synod certs {subcommand} --dir {} --endpoints {}",
            commands.join("\n  "),
            quote_path(directory.root()),
            endpoints.join(",")
        ))
    }

    /// Returns the given endpoints and TLS options as flags to append to a command.
    pub(crate) fn format_flags(&self) -> String {
        let (trust, endpoints) = (&self.trust, self.endpoints.join(","));
        let file = |path: &Option<PathBuf>| path.as_ref().map(quote_path);
        let switch = |value: Option<bool>| value.map(|value| value.to_string());
        let flags = [
            ("--endpoints ", (!endpoints.is_empty()).then(|| quote(&endpoints))),
            ("--cacert ", file(&trust.cacert)),
            ("--cert ", file(&trust.cert)),
            ("--key ", file(&trust.key)),
            ("--insecure-skip-tls-verify=", switch(trust.insecure_skip_tls_verify)),
            ("--insecure-transport=", switch(trust.insecure_transport)),
        ];
        let given = flags.into_iter();
        String::from_iter(given.filter_map(|(flag, value)| Some(format!(" {flag}{}", value?))))
    }

    /// Combines the given endpoints and TLS options with those of the directory.
    pub(crate) fn resolve(&self, directory: Option<&ClusterDirectory>) -> Endpoints {
        let access = directory.map(ClusterDirectory::admin_access).unwrap_or_default();
        let mut trust = self.trust.clone().or_environment();
        trust.cacert = trust.cacert.or(access.ca_file);
        let given = self.endpoints.iter().filter(|endpoint| !endpoint.is_empty());
        let given = given.map(|endpoint| split_keyspace(endpoint).0.to_owned());
        Endpoints {
            endpoints: access.endpoints.into_iter().chain(given).collect(),
            timeout: self.timeout,
            trust,
        }
    }
}

/// Returns the statuses of the responding nodes that `is_ours` accepts.
pub(crate) fn survey(nodes: &Endpoints, is_ours: impl Fn(&NodeStatus) -> bool) -> Result<ClusterStatus> {
    let (mut statuses, mut failures) = (Vec::new(), Vec::new());
    for (endpoint, response) in nodes.fetch_statuses() {
        match response.map(|text| serde_json::from_str::<NodeStatus>(&text)) {
            Ok(Ok(status)) if is_ours(&status) => statuses.push((endpoint.to_owned(), status)),
            Ok(_) => failures.push(format!("{endpoint} is not a node of this cluster")),
            Err(error) => failures.push(error.to_string()),
        }
    }
    if statuses.is_empty() {
        let first = failures.first().map_or("the directory names none", String::as_str);
        return Err(anyhow!("no node responded: {first}"));
    }
    Ok(ClusterStatus::from_statuses(statuses, failures)?)
}

/// Returns whether the members are known. A node that is cut off, or was removed, may have missed changes.
pub(crate) fn is_current(live: &ClusterStatus) -> bool {
    let mut statuses = live.nodes.iter().map(|(_, status)| status);
    statuses.any(|status| status.is_current() && status.healthy)
}

/// Returns whether a node is of the directory's cluster. Another cluster may have the same name, but not its addresses.
pub(crate) fn belongs_to(status: &NodeStatus, directory: &ClusterDirectory) -> bool {
    let addresses = directory.peer_addresses();
    let newest = status.newest().map(|newest| &newest.configuration);
    let mut members = status.genesis.iter().chain(newest).flat_map(|known| &known.members);
    status.cluster == directory.ca().cluster()
        && members.any(|member| addresses.get(&member.node) == Some(&member.address))
}
