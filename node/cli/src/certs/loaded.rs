//! Asks every member which certificates and CAs it has loaded.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin_api::certificates::{LoadedCertificate, LoadedCertificates, PATH};
use anyhow::{Result, anyhow};
use client::admin_http::{RequestError, get};
use client::survey::cluster_status::{ClusterStatus, DEFAULT_ENDPOINT};
use control::verdict::CertificateKind;
use layout::ClusterDirectory;
use quorum::NodeId;
use serde::de::DeserializeOwned;
use status::{KeyspaceStatus, NodeStatus};

use crate::init::freshness::OUTDATED;
use crate::init::membership::{DirectoryEndpoints, belongs_to, is_current, survey};

/// Why a node has not answered a query.
#[derive(Debug, thiserror::Error)]
pub(super) enum QueryError {
    #[error("it does not respond")]
    NoResponse,
    #[error("its response is invalid: {0}")]
    InvalidResponse(serde_json::Error),
    #[error(transparent)]
    Request(RequestError),
}

/// The response of one node.
pub(super) struct NodeReport {
    pub(super) name: String,
    /// What it has loaded, or why that is unknown.
    pub(super) loaded: Result<LoadedCertificates, QueryError>,
    /// Its admin port, if it has responded.
    pub(super) endpoint: Option<String>,
}

/// The responses of all members.
pub(super) struct ClusterReport {
    pub(super) nodes: BTreeMap<NodeId, NodeReport>,
    /// The errors of the endpoints that did not respond.
    pub(super) failures: Vec<String>,
    /// Each keyspace that still has removed nodes, with their names, or why that is unknown.
    pub(super) leaving: Result<BTreeMap<String, Vec<String>>, QueryError>,
}

impl ClusterReport {
    /// Asks the members, and records them in the directory. Without a quorum, also expects the nodes of the directory.
    pub(super) fn fetch(
        options: &DirectoryEndpoints,
        directory: Option<&mut ClusterDirectory>,
    ) -> Result<ClusterReport> {
        let mut endpoints = options.resolve(directory.as_deref());
        if endpoints.endpoints.is_empty() {
            endpoints.endpoints.push(DEFAULT_ENDPOINT.to_owned());
        }
        // The directory of `synod certs ca` does not know where its nodes run.
        let has_addresses = directory
            .as_ref()
            .is_some_and(|known| !known.peer_addresses().is_empty());
        let is_ours = |status: &NodeStatus| match directory.as_deref() {
            Some(directory) if has_addresses => belongs_to(status, directory),
            Some(directory) => status.cluster == directory.ca().cluster(),
            None => true,
        };
        let mut live = survey(&endpoints, is_ours);
        if let Ok(live) = &mut live {
            live.discover_members(endpoints.timeout);
        }
        let mut expected = BTreeSet::new();
        match (directory, &live) {
            (Some(directory), Ok(live)) if is_current(live) && has_addresses => {
                directory.record_members(live.newest())?
            }
            (_, Ok(live)) if is_current(live) => {}
            (Some(directory), _) => expected = &directory.find_members() | &directory.find_missing_nodes()?,
            (None, Ok(_)) => {}
            (None, Err(error)) => return Err(anyhow!("{error:#}")),
        }
        let mut report = match live {
            Ok(live) => ClusterReport::ask_members(&live, endpoints.timeout),
            Err(error) => ClusterReport {
                nodes: BTreeMap::new(),
                failures: vec![format!("{error:#}")],
                leaving: Ok(BTreeMap::new()),
            },
        };
        for node in expected {
            report.nodes.entry(node).or_insert_with(|| NodeReport {
                name: format!("n{node}"),
                loaded: Err(QueryError::NoResponse),
                endpoint: None,
            });
        }
        Ok(report)
    }

    /// Describes the members that do not trust the directory's CA, apart from those that `is_skipped` selects.
    pub(super) fn find_distrust(
        &self,
        directory: &ClusterDirectory,
        is_skipped: impl Fn(NodeId, &str) -> bool,
    ) -> Option<String> {
        let key_id = directory.ca().key_id();
        let trusts = |one: &LoadedCertificate| one.kind == CertificateKind::Ca && one.key_id == key_id;
        let distrusts = |(node, one): &(&NodeId, &NodeReport)| {
            let loaded = one.loaded.as_ref();
            !is_skipped(**node, &one.name) && loaded.is_ok_and(|loaded| !loaded.certificates.iter().any(trusts))
        };
        let names = Vec::from_iter(self.nodes.iter().filter(distrusts).map(|(_, one)| one.name.as_str()));
        (!names.is_empty()).then(|| format!("this directory's CA is not trusted by {}. {OUTDATED}", names.join(", ")))
    }

    fn ask_members(live: &ClusterStatus, timeout: Duration) -> ClusterReport {
        let nodes = live.newest().members().iter().map(|member| {
            let is_member = |status: &NodeStatus| status.node == member.node && !live.is_earlier_incarnation(status);
            let found = live.nodes.iter().find(|(_, status)| is_member(status));
            let endpoint = found.map(|(endpoint, _)| endpoint.clone());
            let loaded = match &endpoint {
                Some(endpoint) => fetch_json(endpoint, PATH, timeout),
                None => Err(QueryError::NoResponse),
            };
            let name = member.name.clone();
            (member.node, NodeReport { name, loaded, endpoint })
        });
        let newest = live.most_current().node;
        let endpoint = live.nodes.iter().find(|(_, status)| status.node == newest);
        let endpoint = &endpoint.unwrap_or(&live.nodes[0]).0;
        let keyspaces = fetch_json::<Vec<KeyspaceStatus>>(endpoint, admin_api::keyspaces::PATH, timeout);
        let leaving = keyspaces.map(|all| {
            let all = all.into_iter().filter(|keyspace| !keyspace.leaving.is_empty());
            all.map(|keyspace| (keyspace.name, keyspace.leaving)).collect()
        });
        ClusterReport {
            nodes: nodes.collect(),
            failures: live.failures.clone(),
            leaving,
        }
    }
}

fn fetch_json<T: DeserializeOwned>(endpoint: &str, path: &str, timeout: Duration) -> Result<T, QueryError> {
    let text = get(endpoint, path, timeout).map_err(QueryError::Request)?;
    serde_json::from_str(&text).map_err(QueryError::InvalidResponse)
}
