//! The keyspaces other than `default`, for the routes that cover the whole node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::KeyspaceResolver;
use control::verdict::Verdict;
use engine::current_state::StateHandle;
use engine::metrics::{JournalSyncSum, keyspaces, placement, verdict};
use parking_lot::Mutex;
use prometheus::proto::MetricFamily;
use quorum::{Member, NodeId};
use storage::machine::Keyspace;

use super::{AdminState, KeyspaceDirectory, KeyspaceEntry, Observer, SettingsSurvey, UnservedReason, has_host_name};
use crate::address_warning::AddressWarning;

/// The time budget of one scrape for computing fault tolerance, which is slow for large quorum systems. Results are
/// cached, so the next scrape continues with the remaining keyspaces. The rest of the scrape does not count, because
/// with many keyspaces it would use up the budget every time.
const ANALYSIS_BUDGET: Duration = Duration::from_millis(500);

/// Access to the keyspaces of a node other than `default`.
#[derive(Clone)]
pub struct OtherKeyspaces {
    /// The keyspaces that run on this node.
    pub directory: KeyspaceDirectory,
    /// The state of `default`, which contains the keyspace catalogue.
    pub present: Arc<StateHandle>,
    /// This node.
    pub node: NodeId,
    /// Resolves host names to keyspaces and nodes.
    pub names: Arc<dyn KeyspaceResolver>,
    /// Collects the input of the verdict.
    pub(crate) observer: Arc<Observer>,
    /// Collects the members' settings; `None` in tests without a transport.
    pub(crate) settings: Option<Arc<SettingsSurvey>>,
    pub(crate) address_warning: AddressWarning,
    /// Why this node, as the leader, has last rejected the setting `initial_goal`.
    pub(crate) initial_goal_error: Arc<Mutex<Option<String>>>,
    /// The fsyncs of these keyspaces, for the node's metrics.
    pub(crate) journal_syncs: Arc<Mutex<JournalSyncSum>>,
}

/// The state of one keyspace on this node.
pub(crate) struct LocalKeyspace {
    /// The keyspace's number; `u64::MAX` if the catalogue does not have it, so that it sorts last.
    number: u64,
    pub(crate) name: String,
    pub(crate) entry: KeyspaceEntry,
    /// Whether this node is a member of the keyspace, as far as the node knows.
    pub(crate) is_member: bool,
}

/// The host name of a new keyspace belongs to a node.
#[derive(Debug, thiserror::Error)]
#[error("{0} is the host name of a node, and selects the keyspace default: choose another name")]
pub(crate) struct HostNameError(String);

impl OtherKeyspaces {
    /// Checks that the host name of a new keyspace is not already the host name of a node. Otherwise clients that use
    /// that name for `default` would be routed to the new keyspace.
    pub(crate) fn check_new_name(&self, name: &str) -> Result<(), HostNameError> {
        match self.names.domain().map(|domain| format!("{name}.{domain}")) {
            Some(host) if self.names.is_node(&host) => Err(HostNameError(host)),
            _ => Ok(()),
        }
    }

    /// Returns an error message if the host name of one of `members` is already the host name of a keyspace. This is
    /// the reverse of `check_new_name`.
    pub(crate) fn host_name_conflict(&self, members: &[Member]) -> Option<String> {
        let domain = self.names.domain()?;
        self.directory.all().keys().find_map(|name| {
            let host = format!("{name}.{domain}");
            let member = members.iter().find(|member| has_host_name(member, &host, Some(domain)))?;
            (!self.names.is_node(&host)).then(|| {
                format!(
                    "{host} is the host name of the keyspace {name}, so clients of node {} would be routed there: give the node another name, address or URL",
                    member.node
                )
            })
        })
    }

    /// Returns all keyspaces that are not deleted, ordered by number.
    pub(crate) fn list(&self) -> Vec<LocalKeyspace> {
        let known = self.present.keyspaces().unwrap_or_default();
        let mut entries = self.directory.all();
        for name in known.catalogue.keys() {
            let entry = entries.entry(name.clone());
            entry.or_insert(Err(UnservedReason::Opening));
        }
        let others = entries.into_iter().filter_map(|(name, entry)| {
            let row = known.catalogue.get(&name);
            if row.is_some_and(|row| row.deleted.is_some()) {
                return None;
            }
            let has_this_node = |row: &Keyspace| row.newest().is_some_and(|newest| newest.member(self.node).is_some());
            Some(LocalKeyspace {
                number: row.map_or(u64::MAX, |row| row.number),
                is_member: entry.is_ok() || row.is_some_and(has_this_node),
                name,
                entry,
            })
        });
        let mut others: Vec<LocalKeyspace> = others.collect();
        others.sort_by_key(|other| other.number);
        others
    }

    /// Adds the metrics of these keyspaces to `page`, the metrics of `default`.
    pub(crate) fn gather(&self, page: &mut Vec<MetricFamily>) {
        let mut analysis_time = Duration::ZERO;
        let members = self.list().into_iter().filter(|other| other.is_member);
        let gathered = members.map(|other| {
            let open = other.entry.ok();
            (
                other.name,
                open.map(|open| open.admin_state.gather_within_budget(&mut analysis_time)),
            )
        });
        // The metrics are gathered under the lock, so that concurrent scrapes add their counts in order.
        keyspaces::add(page, gathered, &mut self.journal_syncs.lock());
    }
}

impl AdminState {
    /// Gathers the log's own metrics.
    pub(crate) fn gather(&self) -> Vec<MetricFamily> {
        self.gather_within_budget(&mut Duration::default())
    }

    /// Gathers the log's own metrics, and adds the time for the quorum metrics to `analysis_time`. If that has reached
    /// [`ANALYSIS_BUDGET`], the quorum metrics keep their previous values.
    fn gather_within_budget(&self, analysis_time: &mut Duration) -> Vec<MetricFamily> {
        let status = self.requests.status();
        self.gauges.update(&status);
        if *analysis_time < ANALYSIS_BUDGET {
            let start = Instant::now();
            self.quorum_gauges.update(&status);
            *analysis_time += start.elapsed();
        }
        let mut families = self.registry.gather();
        families.extend(self.drill.gather(&status));
        families
    }

    /// Returns the log's own metrics, plus those of the other keyspaces if the log is `default`.
    pub(crate) fn with_others(&self, mut own: Vec<MetricFamily>, verdict: Option<&Verdict>) -> Vec<MetricFamily> {
        if let Some(verdict) = verdict {
            verdict::add(&mut own, verdict);
        }
        if let Some(others) = &self.others {
            others.gather(&mut own);
            let known = others.present.keyspaces().unwrap_or_default();
            placement::add(
                &mut own,
                known.catalogue.values(),
                &self.requests.status(),
                &self.fenced_reports(),
            );
        }
        own
    }
}
