//! Network faults: partitions of every shape, clogged links, connection resets and degraded links.

use std::time::Duration;

use test_common::random::Random;

use crate::node_index::NodeIndex;
use crate::plan::fault_scheduler::FaultKind;
use crate::verification::coverage::Fault;

use super::event::{Event, LinkChange};
use super::{Cluster, RunPhase};

/// Directed links.
type Links = Vec<(NodeIndex, NodeIndex)>;

impl Cluster {
    pub(super) fn inject_network_fault(&mut self, kind: FaultKind, target: NodeIndex, random: &mut Random) {
        let lasting = self.fault_duration(random);
        let outward = random.chance(500);
        let towards = |from: NodeIndex, to: NodeIndex| if outward { from == target } else { to == target };
        match kind {
            FaultKind::Isolate => self.cut(Fault::Isolation, lasting, |from, to| from == target || to == target),
            FaultKind::OneWay => self.cut(Fault::OneWay, lasting, towards),
            FaultKind::Split => {
                let side = random.next_u64();
                let on = |host: NodeIndex| side >> host.0 & 1;
                self.cut(Fault::Split, lasting, |from, to| on(from) != on(to));
            }
            FaultKind::Bridge => {
                let side = random.next_u64();
                let on = |host: NodeIndex| side >> host.0 & 1;
                let apart = |from: NodeIndex, to: NodeIndex| from != target && to != target && on(from) != on(to);
                self.cut(Fault::Bridge, lasting, apart);
            }
            FaultKind::Ring => self.cut_to_ring(lasting, random),
            FaultKind::Region => {
                let members = self.plan.configuration.members();
                let region = &members[target.index()].region;
                let inside: Vec<bool> = members.iter().map(|member| member.region == *region).collect();
                let one_way = random.chance(300);
                self.cut(Fault::RegionCut, lasting, |from, to| {
                    let (from, to) = (inside[from.index()], inside[to.index()]);
                    from != to && (!one_way || from == outward)
                });
            }
            FaultKind::Scramble => {
                let word = random.next_u64();
                let is_cut = |from: NodeIndex, to: NodeIndex| word >> (from.0 * 8 + to.0) & 1 == 1;
                self.cut(Fault::Scramble, lasting, is_cut);
            }
            FaultKind::Flap => self.flap(target, lasting, random),
            FaultKind::Swizzle => self.swizzle(lasting, random),
            FaultKind::Reset => {
                self.tally.faults.hit(Fault::Reset);
                for peer in NodeIndex::all(self.nodes.len()) {
                    self.network.reset(target, peer);
                    self.network.reset(peer, target);
                    if peer != target {
                        self.report_loss(target, peer);
                    }
                }
            }
            FaultKind::Degrade => {
                self.tally.faults.hit(Fault::Degraded);
                let links = self.links(|from, to| from == target || to == target);
                self.change_links(&LinkChange::Degrade(links.clone()));
                self.schedule_in(lasting, Event::Links(LinkChange::Improve(links)));
            }
            _ => unreachable!("{kind:?} is not a network fault"),
        }
    }

    fn links(&self, which: impl Fn(NodeIndex, NodeIndex) -> bool) -> Links {
        NodeIndex::all(self.nodes.len())
            .flat_map(|from| NodeIndex::all(self.nodes.len()).map(move |to| (from, to)))
            .filter(|(from, to)| from != to && which(*from, *to))
            .collect()
    }

    fn cut(&mut self, fault: Fault, lasting: Duration, which: impl Fn(NodeIndex, NodeIndex) -> bool) {
        self.tally.faults.hit(fault);
        let links = self.links(which);
        self.change_links(&LinkChange::Cut(links.clone()));
        self.schedule_in(lasting, Event::Links(LinkChange::Heal(links)));
    }

    /// Arranges the nodes in a ring, and cuts links so that each node reaches just enough neighbours to form a majority
    /// with them.
    fn cut_to_ring(&mut self, lasting: Duration, random: &mut Random) {
        let count = self.nodes.len();
        let mut order: Vec<usize> = (0..count).collect();
        random.shuffle(&mut order);
        let reach = (count / 2).div_ceil(2);
        let apart = |from: NodeIndex, to: NodeIndex| {
            let distance = order[from.index()].abs_diff(order[to.index()]);
            distance.min(count - distance) > reach
        };
        self.cut(Fault::Ring, lasting, apart);
    }

    /// Repeatedly cuts and heals the link between two nodes, in one or both directions.
    fn flap(&mut self, target: NodeIndex, lasting: Duration, random: &mut Random) {
        self.tally.faults.hit(Fault::Flap);
        let other = NodeIndex(((target.index() + 1 + random.index(self.nodes.len() - 1)) % self.nodes.len()) as u8);
        let both = random.chance(500);
        let links = self.links(|from, to| (from, to) == (target, other) || (both && (from, to) == (other, target)));
        let times = random.between(2, 12) as u32;
        let beat = lasting / times;
        for time in 0..times {
            let down = beat * time + random.exponential(beat / 4);
            let up = down + random.exponential(beat / 2);
            self.schedule_in(down, Event::Links(LinkChange::Cut(links.clone())));
            self.schedule_in(up, Event::Links(LinkChange::Heal(links.clone())));
        }
    }

    /// Blocks the links of some nodes one by one in a random order, and then unblocks them in a different order.
    fn swizzle(&mut self, lasting: Duration, random: &mut Random) {
        self.tally.faults.hit(Fault::Swizzle);
        let side = random.next_u64();
        let mut links = self.links(|from, to| side >> from.0 & 1 == 1 || side >> to.0 & 1 == 1);
        random.shuffle(&mut links);
        let count = links.len().max(1) as u32;
        for (turn, link) in (0u32..).zip(links) {
            let begins = lasting / 2 * turn / count;
            let ends = lasting / 2 + random.duration_between(Duration::ZERO, lasting / 2);
            let until = self.now + ends;
            self.schedule_in(begins, Event::Links(LinkChange::Clog(link, until)));
        }
    }

    /// Opens or closes the path from one node to another, after the fault phase.
    pub(crate) fn set_path(&mut self, from: NodeIndex, to: NodeIndex, is_open: bool) {
        match (self.network.is_open(from, to), is_open) {
            (true, false) => self.network.cut(from, to),
            (false, true) => self.network.heal(from, to),
            _ => return,
        }
        self.report_loss(from, to);
    }

    /// Starts or ends a fault on some links.
    pub(super) fn change_links(&mut self, change: &LinkChange) {
        if self.phase != RunPhase::Faults {
            return;
        }
        match change {
            LinkChange::Cut(links) => links.iter().for_each(|(from, to)| self.network.cut(*from, *to)),
            LinkChange::Heal(links) => links.iter().for_each(|(from, to)| self.network.heal(*from, *to)),
            LinkChange::Degrade(links) => links
                .iter()
                .for_each(|(from, to)| self.network.degrade(*from, *to, true)),
            LinkChange::Improve(links) => links
                .iter()
                .for_each(|(from, to)| self.network.degrade(*from, *to, false)),
            LinkChange::Clog((from, to), until) => self.network.clog(*from, *to, *until),
        }
    }
}
