//! A test's cluster in a temporary directory.

use std::time::Duration;

use layout::ClusterLayout;
use quorum::{NodeId, Role};
use relay::Relay;

use crate::layout::{describe_node, start_relay, write_cluster};
use crate::{Member, synod_binary};

/// The processes of one cluster. Dropping it kills them, and then deletes their files.
pub struct Cluster {
    /// The nodes, at first in the order of their numbers, which begin at 1.
    pub members: Vec<Member>,
    /// The directory with [all files](crate::layout), in which commands run.
    pub directory: tempfile::TempDir,
}

impl Cluster {
    /// Starts `count` nodes, each in a region of its own, and waits until they have a leader.
    pub async fn start(count: u64, system: &str) -> Cluster {
        let mut cluster = Cluster::prepare(count, system);
        cluster.bootstrap().await;
        cluster
    }

    /// Writes certificates and settings without starting any node.
    pub fn prepare(count: u64, system: &str) -> Cluster {
        Cluster::prepare_with(count, system, &[], "")
    }

    /// Prepares a cluster with the given name.
    pub fn prepare_as(name: &str, count: u64, system: &str) -> Cluster {
        Cluster::prepare_all(name, count, system, &[], "", &[])
    }

    /// Prepares a cluster with the given learners and additional settings.
    pub fn prepare_with(count: u64, system: &str, learners: &[u64], settings: &str) -> Cluster {
        Cluster::prepare_all("test", count, system, learners, settings, &[])
    }

    /// Prepares a cluster with one node for each entry of `regions`, each in a zone of its own.
    pub fn prepare_in_regions(regions: &[&str], system: &str) -> Cluster {
        Cluster::prepare_all("test", regions.len() as u64, system, &[], "", regions)
    }

    /// Prepares a cluster with the options of all other constructors.
    pub fn prepare_all(
        name: &str,
        count: u64,
        system: &str,
        learners: &[u64],
        settings: &str,
        regions: &[&str],
    ) -> Cluster {
        let mut layout = ClusterLayout::new(name, Vec::new());
        layout.system = system.to_owned();
        for number in 1..=count {
            let mut node = describe_node(NodeId(number), &format!("region-{number}")).expect("ports");
            if let Some(region) = regions.get(number as usize - 1) {
                (node.member.region, node.member.zone) = ((*region).to_owned(), format!("zone-{number}"));
            }
            if learners.contains(&number) {
                node.member.role = Role::Learner;
            }
            layout.nodes.push(node);
        }
        let directory = tempfile::tempdir().expect("a temporary directory");
        let members = write_cluster(&layout, &[], directory.path(), &synod_binary()).expect("written");
        members.iter().for_each(|member| member.configure(settings));
        Cluster { members, directory }
    }

    /// Overrides a setting of all nodes, as [`Member::set`] does.
    pub fn set(&mut self, setting: &str) {
        self.members.iter_mut().for_each(|member| member.set(setting));
    }

    /// Starts all nodes for the first time, and returns the index of their [leader](Cluster::leader).
    pub async fn bootstrap(&mut self) -> usize {
        self.members.iter_mut().for_each(|member| member.start(true));
        self.leader().await
    }

    /// Adds a node that is not an initial member and has no member list in its settings, without starting it. Returns
    /// its peer address.
    pub fn add_joining_node(&mut self, node: u64) -> String {
        let node = describe_node(NodeId(node), &format!("region-{node}")).expect("ports");
        let layout = ClusterLayout::new("test", Vec::new());
        let member = Member::create(&layout, &node, self.directory.path(), &synod_binary());
        self.members.push(member.expect("written"));
        node.member.address
    }

    /// Routes the traffic between the cluster's nodes and `more` through a relay that adds latency. Must be called
    /// before any node starts. The links work until the returned relay is dropped.
    pub fn add_latency(&self, more: &[&Member], round_trip: impl Fn(u64, u64) -> Duration) -> Relay {
        let all: Vec<&Member> = self.members.iter().chain(more.iter().copied()).collect();
        start_relay(&all, |from, to| round_trip(from.0, to.0)).expect("a relay")
    }

    /// Returns the end of each node's log, for the message of a failing test.
    pub fn logs(&self) -> String {
        let tail = |member: &Member| format!("--- node {}\n{}\n", member.node, member.log_tail());
        self.members.iter().map(tail).collect()
    }
}
