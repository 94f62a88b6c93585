//! Nodes with several keyspaces: a [`Cluster`] for each log, on the same machines, with one time.
//!
//! The first log is that of `default`, whose state has the catalogue and whose members are those of the cluster. Between the logs runs the
//! same code as on a real node: whether it begins in a keyspace (S1 to S3), and how members follow (S4).
//!
//! | file | content |
//! |---|---|
//! | `keeper` | what each node does between its logs |
//! | `operator` | members that leave, and come back with another disk |
//! | `machines` | what befalls a whole machine, or the folder of one keyspace |

mod keeper;
mod machines;
mod operator;

use std::collections::BTreeMap;
use std::time::Duration;

use paxos::MemberId;
use quorum::{Configuration, NodeSet};

use crate::judge::checker::keyspaces::Followed;
use crate::judge::checker::{Verdict, Violation};
use crate::judge::coverage::Tally;
use crate::judge::trace::Trace;
use crate::plan::swarm::Plan;
use crate::random::{Concern, Random};
use crate::seat::Seat;
use crate::world::clock::Moment;
use crate::world::cluster::{Cluster, Summary};

use keeper::Step;
use machines::MachineCopy;
use operator::Asked;

/// The log of `default` among the others.
const DEFAULT: usize = 0;

/// Most events of the calm.
const EVENTS: u64 = 600_000;

/// The whole world.
pub(crate) struct World {
    plan: Plan,
    logs: Vec<Cluster>,
    /// S2: as which member each node has begun in each log, by its roster. `default` is not on it.
    records: Vec<Vec<Option<MemberId>>>,
    /// What leaders of keyspaces wait for.
    steps: BTreeMap<(usize, Seat), Step>,
    /// The process of each node in the log of `default`, and the configuration that it has published last.
    published: BTreeMap<Seat, (u64, Configuration)>,
    followed: Vec<Followed>,
    /// The nodes that are to be members.
    wanted: NodeSet,
    /// What operators wait for, by log.
    asked: BTreeMap<usize, Asked>,
    copies: BTreeMap<Seat, MachineCopy>,
    /// Numbers what is asked of the logs.
    numbers: u64,
    random: Random,
    now: Moment,
    /// When nodes and operators look at the logs again.
    round: Moment,
    calm: bool,
    /// The log whose event was told last.
    told: usize,
    trace: Trace,
    tally: Tally,
}

impl World {
    /// The world of a plan, whose trace keeps lines from that event on.
    pub(crate) fn new(plan: &Plan, lines_from: u64) -> World {
        let logs = 0..=plan.keyspaces;
        let cluster = |log| Cluster::new(plan.of_log(log), u64::MAX);
        World {
            logs: logs.clone().map(cluster).collect(),
            records: vec![vec![None; plan.nodes()]; logs.clone().count()],
            steps: BTreeMap::new(),
            published: BTreeMap::new(),
            followed: logs.map(|_| Followed::default()).collect(),
            wanted: NodeSet::first(plan.nodes() as u8),
            asked: BTreeMap::new(),
            copies: BTreeMap::new(),
            numbers: 0,
            random: Random::new(!plan.seed, Concern::Faults),
            now: Moment::START,
            round: Moment::START,
            calm: false,
            told: usize::MAX,
            trace: Trace::new(lines_from),
            tally: Tally::default(),
            plan: plan.clone(),
        }
    }

    /// The whole run: a phase in which anything may go wrong, then a calm in which every log must go on with the same members.
    pub(crate) fn run(&mut self) -> Result<Summary, Violation> {
        for log in 0..self.logs.len() {
            self.at(log, |cluster| cluster.begin_run(log == DEFAULT))?;
        }
        // The first copies are from before any keyspace.
        self.seats().for_each(|seat| self.copy(seat));
        while self.trace.events() < self.plan.events {
            self.next()?;
        }
        self.calm_down()?;
        Ok(self.summary())
    }

    fn calm_down(&mut self) -> Verdict {
        (self.calm, self.wanted) = (true, NodeSet::first(self.plan.nodes() as u8));
        let mut patience = Duration::ZERO;
        for log in 0..self.logs.len() {
            patience += self.at(log, Cluster::heal)?;
        }
        self.until("every keyspace has the members of its cluster, and rests", patience)?;
        for log in 0..self.logs.len() {
            self.at(log, Cluster::probe);
        }
        self.until("every node has served a fresh write and a fresh read", patience)?;
        for log in 0..self.logs.len() {
            self.at(log, Cluster::conclude)?;
        }
        Ok(())
    }

    fn until(&mut self, what: &str, patience: Duration) -> Verdict {
        let limit = (self.now + patience, self.trace.events() + EVENTS);
        loop {
            let restless = (0..self.logs.len()).find(|log| !self.is_at_rest(*log));
            let Some(log) = restless else { return Ok(()) };
            if self.now > limit.0 || self.trace.events() > limit.1 {
                let name = self.name(log);
                return self.logs[log].complain(&format!("{what}, also {name}"));
            }
            for _ in 0..16 {
                self.next()?;
            }
        }
    }

    /// Whether a log has the members that it is to have, and nothing is open there.
    fn is_at_rest(&self, log: usize) -> bool {
        let members = self.logs[log].ledger().newest().members();
        let nodes = members.iter().map(|member| Seat::of(member.node).0);
        nodes.collect::<NodeSet>() == self.wanted && !self.has_strangers(log) && self.logs[log].is_settled()
    }

    /// Lets the next event happen, in whichever log.
    fn next(&mut self) -> Verdict {
        let next = |log: usize| (self.logs[log].next_at(), log);
        let (at, log) = (0..self.logs.len()).map(next).min().expect("there is a log");
        if self.round <= at {
            self.now = self.round;
            self.round = self.now + self.plan.tuning.heartbeat_interval * 2;
            self.trace.event();
            self.trace.mix(self.now.0);
            return self.keep();
        }
        self.now = at;
        self.at(log, Cluster::next)
    }

    /// Does something in a log, at this moment, which goes into the one trace.
    fn at<T>(&mut self, log: usize, act: impl FnOnce(&mut Cluster) -> T) -> T {
        if self.told != log {
            self.told = log;
            let name = self.name(log);
            self.trace.line(|| format!("in {name}:"));
        }
        let now = self.now;
        let cluster = &mut self.logs[log];
        std::mem::swap(&mut self.trace, &mut cluster.trace);
        cluster.pass_to(now);
        let done = act(cluster);
        std::mem::swap(&mut self.trace, &mut cluster.trace);
        done
    }

    /// The name of a log's keyspace.
    fn name(&self, log: usize) -> String {
        match log {
            DEFAULT => "default".to_owned(),
            log => format!("k{log}"),
        }
    }

    fn seats(&self) -> impl Iterator<Item = Seat> + use<> {
        Seat::all(self.plan.nodes())
    }

    fn summary(&self) -> Summary {
        let mut tally = self.tally.clone();
        let (mut chosen, mut ops) = (0, (0, 0));
        for cluster in &self.logs {
            tally.merge(&cluster.tally);
            chosen += cluster.ledger().chosen_prefix().0;
            let (begun, done) = cluster.ops();
            ops = (ops.0 + begun, ops.1 + done);
        }
        Summary {
            hash: self.trace.hash(),
            events: self.trace.events(),
            simulated: self.now.since(Moment::START),
            chosen,
            ops,
            system: self.plan.system(),
            tally,
        }
    }

    /// How many strikes fell in the log with the most.
    pub(crate) fn strikes(&self) -> u64 {
        self.logs.iter().map(Cluster::strikes).max().unwrap_or_default()
    }

    /// The trace; after a panic it is where that happened.
    pub(crate) fn into_trace(self) -> Trace {
        let traces = self.logs.into_iter().map(|cluster| cluster.trace);
        traces
            .chain([self.trace])
            .max_by_key(Trace::events)
            .expect("there is one")
    }
}
