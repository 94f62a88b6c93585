//! Waits for states of a cluster, and reads its metrics.

use std::time::{Duration, Instant};

use status::{NodeStatus, Role};

use super::{Cluster, Member, TIMEOUT};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Cluster {
    /// Polls until `ask` returns a value; panics with `what` and the logs after the timeout.
    pub(crate) async fn until<T>(&self, what: &str, mut ask: impl AsyncFnMut() -> Option<T>) -> T {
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
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The index of the leader, once all running members are connected to each other and follow its ballot. No node is still
    /// starting then, and no earlier election is still in progress.
    pub(crate) async fn leader(&self) -> usize {
        let running = (0..self.members.len()).filter(|index| self.members[*index].is_running());
        self.leader_among(&running.collect::<Vec<_>>()).await
    }

    /// Like [`Cluster::leader`], for a cluster whose other members are paused, partitioned away or rejected.
    pub(crate) async fn leader_among(&self, indexes: &[usize]) -> usize {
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
            .map(|(index, status)| (self.members[*index].node, status));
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
    pub(crate) async fn await_status(
        &self,
        index: usize,
        what: &str,
        holds: impl Fn(&NodeStatus) -> bool,
    ) -> NodeStatus {
        self.until(what, async || self.members[index].status().await.filter(&holds))
            .await
    }

    /// Waits until a node logs a message that contains `part`. Use this only to test the message itself: read a node's
    /// state from its status and metrics.
    pub(crate) async fn await_message(&self, index: usize, part: &str) {
        let what = format!("node {} logs {part:?}", self.members[index].node);
        self.until(&what, async || {
            self.members[index].read_log().contains(part).then_some(())
        })
        .await;
    }
}

impl Member {
    /// Returns the sum of the series on `/metrics` that begin with `prefix`.
    pub(crate) async fn metric_sum(&self, prefix: &str) -> f64 {
        sum_of_series(
            &self.get("/metrics").await.expect("the node serves its metrics"),
            prefix,
        )
    }
}

/// Returns the sum of the series in `page` that begin with `prefix`, or 0 for a counter that was never incremented.
pub(crate) fn sum_of_series(page: &str, prefix: &str) -> f64 {
    let series = page.lines().filter(|line| line.starts_with(prefix));
    let values = series.map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
    values.sum::<Option<f64>>().expect("a series ends with a number")
}
