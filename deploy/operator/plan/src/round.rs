//! One round of an operator: from what it sees to its next steps.

use quorum::Configuration;

use crate::{Bytes, Entry, Ledger, Lock, Seen, Spec, Synod, disks, members, restarts};

/// The next steps, and what to tell people.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// None needs the result of another.
    pub steps: Vec<Step>,
    /// What is not as the resource asks, the most telling first. Empty when all is done.
    pub notes: Vec<Note>,
}

/// All that an operator ever does to a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The StatefulSet leaves restarts to the operator. No pod restarts for it.
    TakeOver,
    /// The StatefulSet gets this image, for the pods that are made from now on.
    SetImage(String),
    /// The StatefulSet gets this many pods.
    Scale(u32),
    /// The claim of this pod asks for this size.
    Enlarge(u32, Bytes),
    /// The node asks for leave, and its pod is deleted unless leave is refused.
    Restart(u32),
    /// This pod, whose node does not run, is deleted if it has not changed since it was seen.
    Renew(u32),
    /// The cluster gets these members and quorums.
    Reconfigure(Configuration),
    /// The ledger is replaced if it has not changed since it was read.
    Record(Ledger),
}

/// Something that is under way, or in the way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// For programs.
    pub reason: Reason,
    /// For people.
    pub message: String,
}

/// The reasons of the conditions `Reconciling` and `Stalled`, by their names.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// Nothing but a person's decision helps. The message ends with the remedy.
    NeedsDecision,
    /// A step has failed, and is tried again.
    Retrying,
    /// The cluster does not answer, or cannot decide.
    WaitsForSynod,
    /// The quorums cannot spare a node now.
    WaitsForLeave,
    /// Pods get another image or other settings.
    Upgrading,
    /// New nodes join.
    Growing,
    /// Members or quorums change.
    Reconfiguring,
    /// A keyspace is created, moved or deleted.
    Changing,
    /// Disks grow.
    Enlarging,
    /// Another region comes first, is lost, or has another resource.
    WaitsForRegion,
    /// A pod is not ready.
    WaitsForPod,
}

impl Note {
    /// A note.
    pub fn new(reason: Reason, message: impl Into<String>) -> Note {
        let message = message.into();
        Note { reason, message }
    }

    pub(crate) fn without_token() -> Note {
        let message = "the nodes have no token for operators, and take no changes from here: upgrade their chart with --set operator=true";
        Note::new(Reason::NeedsDecision, message)
    }
}

/// What the parts of a plan share while the cluster can decide.
pub(crate) struct Round<'a> {
    pub(crate) spec: &'a Spec,
    pub(crate) seen: &'a Seen,
    pub(crate) synod: &'a Synod,
    /// As it was read.
    pub(crate) ledger: &'a Ledger,
    /// As it is to be.
    pub(crate) next: Ledger,
    pub(crate) plan: &'a mut Plan,
}

/// The next steps of a region's operator. `shared` is the reason if the cluster or its ledger cannot be read.
#[must_use]
pub fn plan(spec: &Spec, seen: &Seen, shared: Result<(&Synod, &Ledger), &str>) -> Plan {
    let mut plan = Plan::default();
    if spec.paused {
        return plan;
    }
    if !seen.on_delete {
        plan.steps.push(Step::TakeOver);
    }
    if !seen.on_delete || !seen.observed {
        plan.note(
            Reason::WaitsForPod,
            "Kubernetes has not read the StatefulSet's last change",
        );
        return plan;
    }
    disks::plan(spec, seen, &mut plan);
    restarts::renew_dead(seen, &mut plan);
    let gets_image = restarts::set_image(spec, seen, shared.ok().map(|(_, ledger)| ledger), &mut plan);
    match shared {
        Ok((synod, ledger)) => Round {
            spec,
            seen,
            synod,
            ledger,
            next: ledger.clone(),
            plan: &mut plan,
        }
        .play(gets_image),
        Err(reason) => plan.note(Reason::WaitsForSynod, reason),
    }
    if let Some(index) = seen.unready().next().filter(|_| plan.notes.is_empty()) {
        plan.note(Reason::WaitsForPod, format!("synod-{index} is not ready"));
    }
    plan.notes.sort_by_key(|note| note.reason);
    plan
}

impl Plan {
    pub(crate) fn note(&mut self, reason: Reason, message: impl Into<String>) {
        self.notes.push(Note::new(reason, message));
    }
}

impl Round<'_> {
    fn play(mut self, gets_image: bool) {
        let (spec, synod, here) = (self.spec, self.synod, &self.seen.region);
        let (shape, runs) = (spec.shape(), self.seen.runs().map(str::to_owned));
        self.next.regions.insert(here.clone(), Entry { shape, runs });
        // A region that is given up and lost cannot clear its own entries. Its own operator keeps its lock only by using it.
        let is_gone = |region: &String| region != here && spec.nodes(region).is_none() && !synod.hears(region);
        self.next
            .lock
            .take_if(|lock| lock.region == *here || is_gone(&lock.region));
        let has_members = |region: &String| {
            synod
                .default
                .newest
                .members()
                .iter()
                .any(|member| member.region == *region)
        };
        self.next
            .regions
            .retain(|region, _| has_members(region) || !is_gone(region));

        if spec.nodes(here).is_some() {
            members::plan(&mut self);
            restarts::plan(&mut self, gets_image);
        } else {
            let message = format!(
                "{here} is not in regions, so its nodes leave the quorums: list it, or uninstall it when they have left"
            );
            self.plan.note(Reason::NeedsDecision, message);
        }
        if self.next != *self.ledger {
            self.plan.steps.push(Step::Record(self.next));
        }
    }

    /// The lock, if this operator has it.
    pub(crate) fn own_lock(&self) -> Option<&Lock> {
        self.ledger.lock.as_ref().filter(|lock| lock.region == self.seen.region)
    }

    /// Keeps the lock for this purpose, or asks for it if nobody has it; whether it may be used in this round.
    pub(crate) fn take_lock(&mut self, pod: Option<u32>) -> bool {
        let region = self.seen.region.clone();
        let wanted = Lock { region, pod };
        match &self.ledger.lock {
            Some(lock) if *lock == wanted => {
                self.next.lock = Some(wanted);
                return true;
            }
            Some(lock) if lock.region != wanted.region => self.plan.note(Reason::WaitsForRegion, lock.to_string()),
            Some(_) => {}
            None => drop(self.next.lock.get_or_insert(wanted)),
        }
        false
    }
}
