//! Waits for states of a cluster, and reads its metrics.

use std::time::{Duration, Instant};

use quorum::NodeId;
use status::{NodeStatus, Role};

use crate::{Cluster, Member, TIMEOUT};

/// The bounds of the pause between two polls. It grows with the wait, because polling takes CPU time from other tests.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Cluster {
    /// Polls until `ask` returns a value; panics with `what` and the logs after the timeout.
    pub async fn until<T>(&self, what: &str, mut ask: impl AsyncFnMut() -> Option<T>) -> T {
        let begin = Instant::now();
        loop {
            if let Some(found) = ask().await {
                return found;
            }
            assert!(
                begin.elapsed() < TIMEOUT,
                "not within {TIMEOUT:?}: {what}; logs:\n{}",
                self.logs()
            );
            tokio::time::sleep((begin.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
        }
    }

    /// The index of the leader, once all running members are connected to each other and follow its ballot. No node is still
    /// starting then, and no earlier election is still in progress.
    pub async fn leader(&self) -> usize {
        let running = (0..self.members.len()).filter(|index| self.members[*index].is_running());
        self.leader_among(&running.collect::<Vec<_>>()).await
    }

    /// Like [`Cluster::leader`], for a cluster whose other members are paused, partitioned away or rejected.
    pub async fn leader_among(&self, indexes: &[usize]) -> usize {
        let what = format!("the members at {indexes:?} follow one leader");
        self.until(&what, async || {
            let mut statuses = Vec::new();
            for index in indexes {
                statuses.push((*index, self.members[*index].status().await));
            }
            self.common_leader(&statuses)
        })
        .await
    }

    fn common_leader(&self, statuses: &[(usize, Option<NodeStatus>)]) -> Option<usize> {
        let answers = statuses
            .iter()
            .filter_map(|(index, status)| Some((*index, status.as_ref()?)));
        let leaders = answers.filter(|(_, status)| status.role == Role::Leader);
        let (index, leader) = leaders.max_by_key(|(_, status)| (status.ballot_round, status.node))?;
        // A removed node may still run.
        let members = statuses
            .iter()
            .map(|(index, status)| (NodeId(self.members[*index].node), status));
        let members: Vec<_> = members.filter(|(node, _)| leader.member(*node).is_some()).collect();
        let follows = |status: &NodeStatus| {
            let is_connected = |node| status.member(node).is_none_or(|member| member.connected);
            status.has_healthy_leader()
                && status.ballot == leader.ballot
                && members.iter().all(|(node, _)| is_connected(*node))
        };
        let is_settled = members.iter().all(|(_, status)| status.as_ref().is_some_and(follows));
        is_settled.then_some(index)
    }

    /// Waits until the status of a member meets a condition, and returns that status.
    pub async fn await_status(&self, index: usize, what: &str, holds: impl Fn(&NodeStatus) -> bool) -> NodeStatus {
        self.until(what, async || self.members[index].status().await.filter(&holds))
            .await
    }

    /// Waits until all nodes have applied the same slots, and returns their common content.
    pub async fn await_agreement(&self) -> Vec<(Vec<u8>, Vec<u8>, i64)> {
        let begin = Instant::now();
        loop {
            let mut applied = Vec::new();
            for member in &self.members {
                applied.extend(member.status().await.map(|status| (status.applied, status.lag())));
            }
            let equal = applied.len() == self.members.len() && applied.iter().all(|one| *one == (applied[0].0, 0));
            let mut differences = Vec::new();
            if equal && let Some(first) = self.members[0].content().await {
                for member in &self.members[1..] {
                    let Some(other) = member.content().await else {
                        differences.push(format!("node {} does not serve reads", member.node));
                        continue;
                    };
                    if other != first {
                        let pair = first.iter().zip(&other).find(|(one, another)| one != another);
                        differences.push(format!("{pair:?}, {} keys and {}", first.len(), other.len()));
                    }
                }
                if differences.is_empty() {
                    return first;
                }
            }
            // The last write may arrive between these reads, so retry. A real difference would persist.
            assert!(
                begin.elapsed() < TIMEOUT,
                "no agreement within {TIMEOUT:?}: applied and lag {applied:?}, differences {differences:?}; logs:\n{}",
                self.logs()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until a node logs a message that contains `part`. Use this only to test the message itself: read a node's
    /// state from its status and metrics.
    pub async fn await_message(&self, index: usize, part: &str) {
        let what = format!("node {} logs {part:?}", self.members[index].node);
        self.until(&what, async || {
            self.members[index].read_log().contains(part).then_some(())
        })
        .await;
    }
}

impl Member {
    /// Returns the value of one series on `/metrics`, if the node serves it.
    pub async fn metric(&self, series: &str) -> Option<f64> {
        let page = self.get("/metrics").await?;
        let value = page
            .lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value?.parse().ok()
    }

    /// Returns the sum of the series on `/metrics` that begin with `prefix`.
    pub async fn metric_sum(&self, prefix: &str) -> f64 {
        sum_of_series(
            &self.get("/metrics").await.expect("the node serves its metrics"),
            prefix,
        )
    }
}

/// Returns the sum of the series in `page` that begin with `prefix`, or 0 for a counter that was never incremented.
pub fn sum_of_series(page: &str, prefix: &str) -> f64 {
    let series = page.lines().filter(|line| line.starts_with(prefix));
    let values = series.map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
    values.sum::<Option<f64>>().expect("a series ends with a number")
}

/// Like [`Cluster::until`], for a condition.
pub async fn eventually(cluster: &Cluster, what: &str, mut holds: impl AsyncFnMut() -> bool) {
    cluster.until(what, async || holds().await.then_some(())).await;
}
