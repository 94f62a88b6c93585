//! The keyspaces besides `default`, for pages about the whole node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::Names;
use engine::metrics::keyspaces::{MOST, add};
use engine::present::Present;
use prometheus::proto::MetricFamily;
use quorum::{Member, NodeId};
use storage::machine::Keyspace;

use super::{Directory, Entry, Pages, Unserved, gathered, is_called};

/// Time for computing survivable losses on one page. Large quorum systems take long; the next page continues with the next keyspaces.
const COUNTING: Duration = Duration::from_millis(500);

/// The other keyspaces of a node.
#[derive(Clone)]
pub struct Others {
    /// The keyspaces that run here.
    pub directory: Directory,
    /// The state of `default`, which has the catalogue.
    pub present: Arc<Present>,
    /// This node.
    pub node: NodeId,
    /// What host names mean.
    pub names: Arc<dyn Names>,
}

/// A keyspace as it is here.
pub(super) struct Other {
    /// None has a higher one if the catalogue does not know it.
    number: u64,
    pub(super) name: String,
    pub(super) entry: Entry,
    /// Whether this node is a member, as far as it knows.
    pub(super) is_member: bool,
}

/// The host name of a new keyspace belongs to a node.
#[derive(Debug, thiserror::Error)]
#[error("{0} is the host name of a node, and selects the keyspace default: choose another name")]
pub(super) struct HostNameError(String);

impl Others {
    /// Checks that the host name of a new keyspace is no node's: clients of `default` would land in it.
    pub(super) fn check_new_name(&self, name: &str) -> Result<(), HostNameError> {
        match self.names.domain().map(|domain| format!("{name}.{domain}")) {
            Some(host) if self.names.is_node(&host) => Err(HostNameError(host)),
            _ => Ok(()),
        }
    }

    /// The reverse: the reason if one of these members of the cluster would get the host name of a keyspace.
    pub(crate) fn namesake(&self, members: &[Member]) -> Option<String> {
        let domain = self.names.domain()?;
        self.directory.all().keys().find_map(|name| {
            let host = format!("{name}.{domain}");
            let member = members.iter().find(|member| is_called(member, &host, Some(domain)))?;
            (!self.names.is_node(&host)).then(|| {
                format!(
                    "{host} means the keyspace {name}, so clients of node {} would land there: give the node another name, address or URL",
                    member.node
                )
            })
        })
    }

    /// All that are not deleted, in the order of their numbers.
    pub(super) fn list(&self) -> Vec<Other> {
        let known = self.present.keyspaces().unwrap_or_default();
        let mut entries = self.directory.all();
        for name in known.catalogue.keys() {
            let entry = entries.entry(name.clone());
            entry.or_insert(Err(Unserved::Opening));
        }
        let others = entries.into_iter().filter_map(|(name, entry)| {
            let row = known.catalogue.get(&name);
            if row.is_some_and(|row| row.deleted.is_some()) {
                return None;
            }
            let has_this_node = |row: &Keyspace| row.newest().is_some_and(|newest| newest.member(self.node).is_some());
            Some(Other {
                number: row.map_or(u64::MAX, |row| row.number),
                is_member: entry.is_ok() || row.is_some_and(has_this_node),
                name,
                entry,
            })
        });
        let mut others: Vec<Other> = others.collect();
        others.sort_by_key(|other| other.number);
        others
    }

    /// Adds their metrics to those of `default`.
    pub(super) fn gather(&self, page: &mut Vec<MetricFamily>) {
        let begun = Instant::now();
        let mut others = self.list();
        others.retain(|other| other.is_member);
        let left_out = others.len().saturating_sub(MOST);
        let told = others.into_iter().take(MOST).map(|other| {
            let own = other.entry.ok();
            let own = own.map(|open| gathered(&open.shown, begun.elapsed() < COUNTING));
            (other.name, own)
        });
        add(page, told, left_out);
    }
}

impl Pages {
    /// The log's metrics, and at `default` those of the other keyspaces.
    pub(super) fn with_others(&self, mut own: Vec<MetricFamily>) -> Vec<MetricFamily> {
        if let Some(others) = &self.others {
            others.gather(&mut own);
        }
        own
    }
}
