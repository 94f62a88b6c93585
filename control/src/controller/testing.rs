//! A keyspace and its catalogue on real state machines, with an executor that has no network.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use paxos::{Batch, CommandId, ConfigChange, Entry, MemberId, Value};
use quorum::latency::RoundTrips;
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Proposal, Role};
use storage::machine::{Command, GoalCommand, Keyspace, KeyspaceChange, PlacementCommand, PlacementRule, StateMachine};
use storage::tables::MemoryTables;

use super::{
    Action, Actions, CatalogueView, ControllerTimings, LeaderView, LogController, MemberSource, Outcome, Purpose,
};

/// Nodes 1 to 3 are in region `r0`, 4 to 6 in `r1`, and so on. Each is in a zone of its own.
pub(crate) fn configuration(epoch: u64, system: &str, nodes: u64) -> Configuration {
    let member = |node| Member {
        node: NodeId(node),
        incarnation: Incarnation(1),
        name: format!("n{node}"),
        region: format!("r{}", (node - 1) / 3),
        zone: format!("z{node}"),
        address: format!("h:{node}"),
        client_url: String::new(),
        role: Role::Voter,
    };
    let proposal = Proposal {
        epoch: Epoch(epoch),
        alpha: 16,
        system: system.parse().expect("a quorum system"),
        members: (1..=nodes).map(member).collect(),
    };
    Configuration::new(proposal).expect("safe")
}

pub(crate) struct TestLog {
    pub(crate) machine: StateMachine<MemoryTables>,
    pub(crate) newest: Configuration,
}

impl TestLog {
    fn new(newest: Configuration) -> TestLog {
        let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
        machine.set_genesis(newest.clone());
        TestLog { machine, newest }
    }

    fn apply(&mut self, value: impl FnOnce(CommandId) -> Value) {
        let slot = self.machine.progress().applied.next();
        let value = value(CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence: slot.0,
        });
        let entries = [Entry { slot, value }];
        let applied =
            (self.machine).apply_entries(&entries, |_| true, |_, answer| _ = answer.result.expect("accepted"));
        applied.expect("memory does not fail");
    }

    pub(crate) fn propose(&mut self, payload: Bytes) {
        self.apply(|id| Value::Commands(Batch::pack(&[paxos::Command { id, payload }])));
    }

    pub(crate) fn change(&mut self, change: KeyspaceChange) {
        self.propose(Command::Keyspace(change).encode());
    }

    pub(crate) fn reconfigure(&mut self, configuration: Configuration) {
        self.newest = configuration.clone();
        self.apply(|id| Value::Reconfigure(Box::new(ConfigChange { id, configuration })));
        for _ in 0..self.newest.alpha() {
            self.apply(|_| Value::Noop);
        }
        let applied = self.machine.configurations().expect("it has changed").newest();
        assert_eq!(*applied, self.newest, "the change is valid");
    }
}

/// The keyspace `orders`, led by node 1.
pub(crate) struct TestCluster {
    pub(crate) default: TestLog,
    pub(crate) own: TestLog,
    pub(crate) controller: LogController,
    /// The nodes that the leader knows to be down.
    pub(crate) down: Vec<u64>,
    /// The nodes that are down, although they still appear to vote.
    pub(crate) crashed: Vec<u64>,
    pub(crate) in_maintenance: Vec<u64>,
    pub(crate) failed_links: Vec<crate::links::FailedLink>,
    /// Whether proposals to `default` stay without an outcome.
    pub(crate) default_hangs: bool,
    pub(crate) changes: Vec<Purpose>,
    now: Duration,
}

impl TestCluster {
    pub(crate) fn new(system: &str, nodes: u64) -> TestCluster {
        let genesis = configuration(1, system, nodes);
        let mut default = TestLog::new(configuration(1, "majority", nodes));
        let row = Keyspace::new("orders".to_owned(), 7, "r0".to_owned(), genesis.clone());
        default.change(KeyspaceChange::Create(row));
        TestCluster {
            default,
            own: TestLog::new(genesis),
            controller: LogController::new(ControllerTimings::default()),
            down: Vec::new(),
            crashed: Vec::new(),
            in_maintenance: Vec::new(),
            failed_links: Vec::new(),
            default_hangs: false,
            changes: Vec::new(),
            now: Duration::ZERO,
        }
    }

    pub(crate) fn row(&self) -> Keyspace {
        self.default.machine.reader().keyspaces().catalogue["orders"].clone()
    }

    /// Gives the cluster this many nodes.
    pub(crate) fn resize(&mut self, nodes: u64) {
        let present = &self.default.newest;
        let mut proposal = configuration(1, "majority", nodes).proposal().clone();
        for member in &mut proposal.members {
            let known = present.member(member.node).map(|known| known.incarnation);
            member.incarnation = known.unwrap_or(present.next_incarnation(member.node));
        }
        let next = present.followed_by(proposal).expect("safe");
        self.default.reconfigure(next);
    }

    pub(crate) fn place(&mut self, regions: &[&str]) {
        let rule = PlacementRule {
            regions: regions.iter().map(ToString::to_string).collect(),
            ..PlacementRule::default()
        };
        self.default
            .propose(PlacementCommand::Place { number: 1, rule }.encode());
    }

    /// Advances the time by 100 ms, and returns the actions without performing them.
    pub(crate) fn step(&mut self) -> Actions {
        self.now += Duration::from_millis(100);
        let (reader, row) = (self.own.machine.reader(), self.row());
        let (goal, adopted) = (reader.goal(), reader.placement());
        let running = |log: &TestLog| -> BTreeSet<NodeId> {
            let nodes = log.newest.members().iter().map(|member| member.node);
            nodes.filter(|node| !self.down.contains(&node.0)).collect()
        };
        let view = LeaderView {
            node: NodeId(1),
            present: &self.own.newest,
            is_changing: false,
            voting: running(&self.own),
            in_maintenance: self.in_maintenance.iter().copied().map(NodeId).collect(),
            failed_links: self.failed_links.clone(),
            goal: goal.as_deref(),
            home: "r0",
            round_trips: RoundTrips::default(),
            unix_seconds: 0,
            members: MemberSource::Catalogue(CatalogueView {
                row: &row,
                adopted: adopted.as_deref(),
                is_sealed: reader.keyspaces().sealed,
                cluster: &self.default.newest,
                excluded_disks: [].into(),
                cluster_voting: running(&self.default),
                disk: MemberId {
                    node: NodeId(1),
                    incarnation: Incarnation(1),
                },
                may_stop: false,
            }),
        };
        self.controller.step(self.now, &view)
    }

    pub(crate) fn perform(&mut self, actions: Actions) {
        if let Some(command) = actions.catalogue.filter(|_| !self.default_hangs) {
            self.default.propose(command);
            self.controller.on_catalogue_outcome(Ok(()));
        }
        match actions.log {
            None => return,
            Some(Action::PollVoters(nodes)) => {
                let voting = nodes.into_iter().filter(|node| !self.crashed.contains(&node.0));
                return self.controller.on_outcome(Outcome::Voters(voting.collect()));
            }
            Some(Action::CatalogueBarrier) if self.default_hangs => return,
            Some(Action::ReadBarrier | Action::CatalogueBarrier) => {}
            Some(Action::Propose(command)) => self.own.propose(command),
            Some(Action::Report(report)) => self.own.propose(GoalCommand::Report(report).encode()),
            Some(Action::Reconfigure(change)) => {
                self.own.reconfigure(change.next);
                self.changes.push(change.purpose);
            }
        }
        self.controller.on_outcome(Outcome::Done);
    }

    pub(crate) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            let actions = self.step();
            self.perform(actions);
        }
    }

    /// Runs until an action `is_wanted`, and returns the actions of that step without performing them.
    pub(crate) fn run_until(&mut self, is_wanted: impl Fn(&Action) -> bool) -> Actions {
        for _ in 0..200 {
            let actions = self.step();
            if actions.log.as_ref().is_some_and(&is_wanted) {
                return actions;
            }
            self.perform(actions);
        }
        panic!("no such action; the blocker is {:?}", self.controller.blocker());
    }
}
