//! Three operators, whose steps come late or never, in worlds with deaths, partitions, drains and changing resources.
//!
//! `WORLDS=N` runs more of them, `SEED=N` one.

use plan::{Bytes, Ledger, Seen, Spec, State, Step, Synod, may_evict, plan};

use crate::world::{BROKEN, Dice, Set, World};
use crate::{REGIONS, configuration, spec};

/// Until then things happen; afterwards the world is left to the operators.
const STORM: u64 = 250;
const END: u64 = 2000;

/// Nodes and quorum system, before and afterwards. A region with no nodes afterwards is lost for good.
type Shape = ([u32; 3], &'static str);
const STORIES: [(Shape, Shape); 10] = [
    (([3, 3, 3], "zones 2x2/2x2"), ([3, 3, 3], "zones 2x2/2x2")),
    (
        ([3, 3, 3], "grid regions each-row/rows"),
        ([3, 3, 3], "grid regions each-row/rows"),
    ),
    (([3, 3, 3], "counts 9/1"), ([3, 3, 3], "majority")),
    (([3, 3, 3], "zones 2x2/2x2"), ([3, 4, 3], "majority")),
    (([3, 3, 3], "zones 2x2/2x2"), ([3, 3, 0], "majority")),
    (([3, 3, 3], "majority"), ([1, 1, 1], "majority")),
    (([2, 2, 1], "majority"), ([2, 2, 2], "counts 5/2")),
    (([2, 2, 2], "counts 5/2"), ([2, 1, 2], "majority")),
    (([1, 1, 1], "majority"), ([1, 1, 1], "majority")),
    (([1, 1, 1], "majority"), ([3, 2, 2], "majority")),
];

/// A flaw in what the operators see, which the worlds must notice.
#[derive(Copy, Clone, Debug, PartialEq)]
enum Blindness {
    Lock,
    Leaves,
    Deaths,
    Keyspaces,
    EarlierConfigurations,
}

/// Steps on their way, with what they were planned from.
struct Pending {
    steps: Vec<Step>,
    set: Set,
    seen: Seen,
    revision: u64,
}

struct Run {
    world: World,
    gives_leave: bool,
    blindness: Option<Blindness>,
    specs: [Spec; 3],
    /// When which region gets which resource.
    edits: Vec<(u64, usize, Spec)>,
    goal: Shape,
    /// Whether regions must get the image in their order: nobody names a broken one.
    in_order: bool,
    pending: [Option<Pending>; 3],
    at_rest: [bool; 3],
}

impl Run {
    fn new(seed: u64, blindness: Option<Blindness>) -> Run {
        let mut dice = Dice(seed);
        let (before, goal) = dice.pick(&STORIES);
        let mut configurations = vec![configuration(before.0, before.1)];
        let tight = format!("counts {}/2", before.0.iter().sum::<u32>() - 1);
        match dice.below(3) {
            0 => configurations.push(configuration(before.0, "majority")),
            1 if before.0 == goal.0 => configurations.push(configuration(before.0, &tight)),
            _ => {}
        }
        let (gives_leave, in_order) = (dice.below(2) == 0, dice.below(4) > 0);
        let mut wanted = spec(goal.0);
        (wanted.quorums.system, wanted.storage) = (Some(goal.1.to_owned()), Some(Bytes(2)));
        let mut edits = Vec::new();
        for region in 0..3 {
            let first = 20 + dice.below(100);
            for (image, when) in [
                (if in_order { "new" } else { BROKEN }, first),
                ("new", first + 1 + dice.below(100)),
            ] {
                wanted.image = Some(image.to_owned());
                edits.push((when + 1, region, wanted.clone()));
            }
        }
        Run {
            world: World::new(dice, before.0, configurations, gives_leave),
            gives_leave,
            blindness,
            specs: [before.0; 3].map(spec),
            edits,
            goal,
            in_order,
            pending: [None, None, None],
            at_rest: [false; 3],
        }
    }

    /// The first harm, or that the world does not end as its resources ask.
    fn play(mut self) -> Result<(), String> {
        while self.world.now < END {
            self.world.tick();
            for (_, region, spec) in self.edits.iter().filter(|(when, ..)| *when == self.world.now) {
                self.specs[*region] = spec.clone();
            }
            if self.world.now < STORM {
                self.storm();
            } else if let Some(lost) = self.goal.0.iter().position(|nodes| *nodes == 0) {
                self.world.sets[lost].cut_until = u64::MAX;
            }
            (0..3).for_each(|region| self.operate(region));
            if let Some(harm) = self.world.harm.first() {
                return Err(format!("tick {}: {harm}", self.world.now));
            }
            if self.world.now > STORM + 50 && self.is_done() {
                return Ok(());
            }
        }
        let notes = [0, 1, 2].map(|region| self.plan(region).notes);
        Err(format!(
            "it does not end at {:?}: {notes:?} {:?}",
            self.goal, self.world.ledger
        ))
    }

    fn storm(&mut self) {
        let (now, world) = (self.world.now, &mut self.world);
        let region = world.dice.below(3) as usize;
        let index = world.dice.below(world.sets[region].replicas.into()) as u32;
        let until = now + 1 + world.dice.below(25);
        match world.dice.below(60) {
            0..3 if let Some(pod) = world.sets[region].pods.get_mut(&index) => pod.runs_from = pod.runs_from.max(until),
            3 => world.sets[region].cut_until = until,
            4 => world.sets[region].template.1 += 1,
            5 => (0..3).for_each(|region| world.sets[region].template.1 += 1),
            // Without leaves, only disruption budgets keep evictions apart.
            6..16 if self.gives_leave => self.drain(region, index),
            _ => {}
        }
    }

    fn drain(&mut self, region: usize, index: u32) {
        let (seen, ledger) = (self.world.seen(region), self.world.ledger.clone());
        let runs = seen
            .pods
            .get(&index)
            .is_some_and(|pod| matches!(pod.state, State::Ready | State::Unready));
        if runs
            && self
                .synod(region)
                .is_some_and(|synod| may_evict(&seen, &synod, Some(&ledger), index).is_ok())
        {
            self.judge(region, index);
            self.world.stop_with_leave(region, index);
        }
    }

    fn synod(&self, region: usize) -> Option<Synod> {
        let mut synod = self.world.synod(region)?;
        match self.blindness {
            Some(Blindness::Leaves) => synod.leaves.clear(),
            Some(Blindness::Deaths) => synod.default.present = self.world.logs[0].present.clone(),
            Some(Blindness::Keyspaces) => synod.others.clear(),
            Some(Blindness::EarlierConfigurations) => synod.default.earlier.clear(),
            Some(Blindness::Lock) | None => {}
        }
        Some(synod)
    }

    fn plan(&self, region: usize) -> plan::Plan {
        let mut ledger: Ledger = self.world.ledger.clone();
        ledger
            .lock
            .take_if(|lock| self.blindness == Some(Blindness::Lock) && lock.region != REGIONS[region]);
        let synod = self.synod(region);
        let shared = synod.as_ref().map(|synod| (synod, &ledger)).ok_or("no quorum");
        plan(&self.specs[region], &self.world.seen(region), shared)
    }

    /// An operator plans, or takes one of its steps, or is slow, or ends and forgets the others.
    fn operate(&mut self, region: usize) {
        let Some(mut pending) = self.pending[region].take() else {
            let plan = self.plan(region);
            self.world.sets[region].ran = self.world.seen(region).runs().map(str::to_owned);
            self.at_rest[region] = plan.steps.is_empty() && plan.notes.is_empty();
            for step in &plan.steps {
                match step {
                    Step::Restart(index) => self.judge(region, *index),
                    Step::SetImage(image) if self.in_order => self.judge_order(region, image),
                    _ => {}
                }
            }
            self.pending[region] = (!plan.steps.is_empty()).then(|| Pending {
                steps: plan.steps,
                set: self.world.sets[region].clone(),
                seen: self.world.seen(region),
                revision: self.world.revision,
            });
            return;
        };
        match self.world.dice.below(12) {
            0 => return,
            1..7 => {}
            _ => self.world.take(
                region,
                pending.steps.remove(0),
                (&pending.set, &pending.seen, pending.revision),
            ),
        }
        self.pending[region] = Some(pending).filter(|pending| !pending.steps.is_empty());
    }

    /// At the moment of a decision, no log needs the node.
    fn judge(&mut self, region: usize, index: u32) {
        if let Some(log) = self.world.needs(region, index) {
            self.world.harm.push(format!("{log} needs {}-{index}", REGIONS[region]));
        }
    }

    fn judge_order(&mut self, region: usize, image: &str) {
        let mut pods = self.world.sets[..region].iter().flat_map(|set| set.pods.values());
        // A region that its operator has never seen whole does not wait.
        if self.world.sets[region].ran.is_some() && pods.any(|pod| pod.template.0 != image) {
            self.world
                .harm
                .push(format!("{} gets {image} too early", REGIONS[region]));
        }
    }

    fn is_done(&self) -> bool {
        let (world, wanted) = (&self.world, configuration(self.goal.0, self.goal.1));
        let voters = |log: &plan::Log| {
            let voters = log
                .configurations()
                .flat_map(|known| known.members())
                .filter(|member| member.role.votes());
            voters
                .map(|member| member.node)
                .eq(wanted.members().iter().map(|member| member.node))
        };
        let is_level = |region: usize| {
            let (set, nodes) = (&world.sets[region], self.goal.0[region]);
            let is_new = set.template.0 == "new"
                && set
                    .pods
                    .values()
                    .all(|pod| pod.template == set.template && pod.runs_from < world.now);
            let is_large = set.claims.range(..nodes).all(|(_, size)| *size == Bytes(2));
            nodes == 0 || self.at_rest[region] && set.pods.len() == nodes as usize && is_new && is_large
        };
        (0..3).all(is_level)
            && world.logs.iter().all(voters)
            && world.logs[0].newest.spec() == wanted.spec()
            && world.ledger.lock.is_none()
    }
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("a number"))
}

#[test]
fn no_log_loses_a_node_that_it_cannot_spare_and_every_world_ends_as_its_resources_ask() {
    for seed in number("SEED").map_or(0..number("WORLDS").unwrap_or(150), |seed| seed..seed + 1) {
        if let Err(fault) = Run::new(seed, None).play() {
            panic!("SEED={seed}: {fault}");
        }
    }
}

#[test]
fn the_worlds_notice_an_operator_that_overlooks_something() {
    use Blindness::{Deaths, EarlierConfigurations, Keyspaces, Leaves, Lock};
    for blindness in [Lock, Leaves, Deaths, Keyspaces, EarlierConfigurations] {
        let is_harmed = |seed| {
            Run::new(seed, Some(blindness))
                .play()
                .is_err_and(|fault| fault.starts_with("tick"))
        };
        assert!((0..300).any(is_harmed), "{blindness:?} does no harm");
    }
}
