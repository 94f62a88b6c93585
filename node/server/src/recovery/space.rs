//! Measures the disk space that a recovery needs, and explains a lack of space in a rejoin.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use base::space::{ByteSize, free_and_total, resume_threshold};
use control::recovery::{SlotSource, SpaceCheck, SupersededError, SurvivorSpace};
use engine::capacity::voting_minimum;
use quorum::NodeId;
use tokio::task::block_in_place;

use super::replicas::LocalReplica;
use super::survivor::PAGE_BYTES;
use super::{ExecutionError, RecoveryService, fenced_data};
use crate::calls::recovery_messages::{RecoveryCall, RecoveryReply};

impl RecoveryService {
    /// Returns the least space in the directories of these replicas, which may be on different volumes. Returns `None`
    /// if no file system reports it.
    pub(super) fn own_space(&self, replicas: &BTreeMap<u64, LocalReplica>) -> io::Result<Option<SurvivorSpace>> {
        let mut reported = Vec::new();
        for replica in replicas.values() {
            match free_and_total(replica.dir()) {
                Ok((free, total)) => reported.extend((total > 0).then_some(free)),
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {}
                Err(error) => return Err(error),
            }
        }
        let disk = self.logs.default.status().disk;
        Ok(reported.into_iter().min().map(|free| SurvivorSpace {
            free,
            voting_minimum: resume_threshold(voting_minimum(disk)),
            writing_minimum: resume_threshold(disk.reserve_bytes),
        }))
    }

    /// Has the survivors measure the values that the attempt copies. Returns those whose disks will be full.
    pub(super) async fn check_space(self: &Arc<Self>, check: &SpaceCheck) -> Result<Vec<NodeId>, ExecutionError> {
        let (mut sources, mut sizes) = (BTreeMap::<NodeId, Vec<_>>::new(), BTreeMap::new());
        for (log, slots) in check.sources() {
            sources.entry(slots.node).or_default().push((log, slots));
        }
        let calls = Vec::from_iter(
            sources
                .iter()
                .map(|(node, slots)| (*node, RecoveryCall::Sizes(slots.clone()))),
        );
        for (node, reply) in self.call_each(calls).await {
            match reply.map_err(|error| ExecutionError::NotStarted(error.into()))? {
                RecoveryReply::Sizes(bytes) => sizes.extend(sources[&node].iter().copied().zip(bytes)),
                _ => return Err(ExecutionError::UnexpectedResponse),
            }
        }
        Ok(check.evaluate(&sizes)?)
    }

    /// Returns the size of the values in each of these slots.
    pub(super) async fn measure(&self, sources: Vec<(u64, SlotSource)>) -> Result<Vec<u64>, ExecutionError> {
        let (guard, replicas, mut sizes) = (self.state.lock().await, self.local_replicas()?, Vec::new());
        for (log, SlotSource { mut from, to, .. }) in sources {
            let size = self.with_replica(&guard, replicas.get(&log).ok_or(SupersededError)?, |open| {
                let mut bytes = 0;
                while from <= to {
                    let values = open.journal.load(from, to, PAGE_BYTES)?;
                    from = from.plus(values.len() as u64);
                    bytes += values.iter().map(|value| value.size() as u64).sum::<u64>();
                }
                Ok(bytes)
            });
            sizes.push(size.await?);
        }
        Ok(sizes)
    }

    /// Returns what keeps this node from catching up in a keyspace, if it knows a cause.
    pub(super) fn catch_up_problem(&self, keyspace: &str) -> Option<String> {
        let cluster = self.logs.default.status();
        let problem = match self.admin_state(keyspace) {
            _ if !cluster.disk.enough => "its disk is full".to_owned(),
            Ok(log) => log.requests.status().snapshot_trouble.clone()?,
            Err(_) => match self.logs.directory.find(keyspace)? {
                Err(reason @ crate::directory::UnservedReason::Failed(_)) => reason.to_string(),
                _ => return None,
            },
        };
        let fenced = block_in_place(|| fenced_data::list(&self.settings.data_dir)).unwrap_or_default();
        let (size, name) = (ByteSize(fenced.bytes), &cluster.name);
        Some(
            match fenced.bytes > cluster.disk.free_bytes.saturating_sub(2 * cluster.disk.reserve_bytes) {
                true => format!("{problem}. To free {size} of space there: synod recover --delete-fenced {name}"),
                false => problem,
            },
        )
    }
}
