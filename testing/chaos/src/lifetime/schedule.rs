//! The order of the procedures, and what disturbs them.
//!
//! The procedures run in a shuffled order, which is drawn again when none of the remaining ones is possible. So each
//! runs about equally often.

use clap::ValueEnum;

use super::{DrillResult, Lifetime, LifetimePlan};

const MIN_MEMBERS: usize = 4;
const MAX_MEMBERS: usize = 6;
/// Including `default`, those of the workload and the application, and deleted ones.
const MAX_KEYSPACES: usize = 7;

/// A procedure of the manual.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Procedure {
    Grow,
    Shrink,
    Exchange,
    ReplaceMachine,
    ReplaceDisk,
    ChangeAddress,
    ChangeRole,
    ChangeQuorums,
    Create,
    Move,
    Place,
    Limit,
    Delete,
    Undelete,
    Restore,
    RollBack,
    Renew,
    Rotate,
    Revoke,
    Grant,
    FillDisk,
    DamageReplica,
    LoseSite,
    Rejoin,
    AbandonRecovery,
    Restart,
    Upgrade,
}

impl Procedure {
    pub(super) fn name(self) -> &'static str {
        match self {
            Procedure::Grow => "grow",
            Procedure::Shrink => "shrink",
            Procedure::Exchange => "exchange",
            Procedure::ReplaceMachine => "replace-machine",
            Procedure::ReplaceDisk => "replace-disk",
            Procedure::ChangeAddress => "change-address",
            Procedure::ChangeRole => "change-role",
            Procedure::ChangeQuorums => "change-quorums",
            Procedure::Create => "create",
            Procedure::Move => "move",
            Procedure::Place => "place",
            Procedure::Limit => "limit",
            Procedure::Delete => "delete",
            Procedure::Undelete => "undelete",
            Procedure::Restore => "restore",
            Procedure::RollBack => "roll-back",
            Procedure::Renew => "renew",
            Procedure::Rotate => "rotate",
            Procedure::Revoke => "revoke",
            Procedure::Grant => "grant",
            Procedure::FillDisk => "fill-disk",
            Procedure::DamageReplica => "damage-replica",
            Procedure::LoseSite => "lose-site",
            Procedure::Rejoin => "rejoin",
            Procedure::AbandonRecovery => "abandon-recovery",
            Procedure::Restart => "restart",
            Procedure::Upgrade => "upgrade",
        }
    }
}

/// What a procedure meets.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Disturbance {
    /// One of its commands is killed.
    Kill,
    NodeDown(u64),
    FullDisk(u64),
}

impl Lifetime {
    pub(super) async fn run_procedures(&mut self, plan: &LifetimePlan) -> DrillResult {
        self.create_cluster().await?;
        let mut remaining = Vec::new();
        for number in 1..=plan.procedures {
            let procedure = self.next_procedure(plan, &mut remaining)?;
            self.log(&format!("procedure {number}: {}", procedure.name()));
            let repeats_later = self.disturb(procedure)?;
            let is_done = self.run_procedure(procedure).await?;
            self.disturbance.take_if(|it| *it == Disturbance::Kill);
            self.converge().await?;
            self.counters.count_change(procedure.name(), is_done);
            if repeats_later {
                self.repeat_earlier_commands().await?;
            }
        }
        self.log("final checks");
        self.run_final_checks().await
    }

    fn next_procedure(&mut self, plan: &LifetimePlan, remaining: &mut Vec<Procedure>) -> anyhow::Result<Procedure> {
        let is_allowed = |this: &Lifetime, procedure| this.is_possible(procedure) && plan.includes(procedure);
        // These end a state in which many others are impossible.
        for (procedure, per_mille) in [(Procedure::Upgrade, 500), (Procedure::Rejoin, 300)] {
            if is_allowed(self, procedure) && self.random.chance(per_mille) {
                return Ok(procedure);
            }
        }
        for _ in 0..2 {
            if let Some(index) = remaining.iter().position(|procedure| is_allowed(self, *procedure)) {
                return Ok(remaining.remove(index));
            }
            // The procedures with the longest consequences run twice as often.
            let twice = [Procedure::Exchange, Procedure::LoseSite, Procedure::ChangeQuorums];
            *remaining = [Procedure::value_variants(), &twice].concat();
            self.random.shuffle(remaining);
        }
        anyhow::bail!("no procedure is possible")
    }

    fn is_possible(&self, procedure: Procedure) -> bool {
        let (members, keyspaces) = (self.intent.present().len(), self.intent.keyspaces.len());
        let is_complete = self.intent.lost.is_empty();
        match procedure {
            Procedure::Upgrade => !self.deployment.outdated().is_empty(),
            // The earlier release lacks these features, or has known faults in them.
            Procedure::Rotate
            | Procedure::Revoke
            | Procedure::DamageReplica
            | Procedure::LoseSite
            | Procedure::AbandonRecovery
                if !self.deployment.outdated().is_empty() =>
            {
                false
            }
            Procedure::Grow | Procedure::Exchange if self.intent.members.len() > MAX_MEMBERS => false,
            Procedure::Grow => members < MAX_MEMBERS,
            Procedure::Shrink => members >= MIN_MEMBERS,
            // These take a disk or an address away.
            Procedure::ReplaceMachine | Procedure::ReplaceDisk | Procedure::ChangeAddress => self.tolerates_a_node,
            Procedure::Create => keyspaces < MAX_KEYSPACES,
            Procedure::Delete => !self.tenant_keyspaces().is_empty(),
            Procedure::Undelete => !self.intent.keyspace_names(true).is_empty(),
            Procedure::DamageReplica => is_complete,
            Procedure::LoseSite => is_complete && self.regions().len() > 1,
            Procedure::Rejoin => !is_complete,
            Procedure::AbandonRecovery => is_complete && self.tolerates_a_node,
            _ => true,
        }
    }

    pub(super) fn has_room_for_keyspace(&self) -> bool {
        self.intent.keyspaces.len() < MAX_KEYSPACES
    }

    /// Disturbs every other procedure. Returns whether earlier commands are to be repeated after it.
    fn disturb(&mut self, procedure: Procedure) -> DrillResult<bool> {
        let node = *self.random.pick(&self.intent.present());
        // These bring their own failures.
        let may_fail = self.tolerates_a_node
            && !matches!(
                procedure,
                Procedure::FillDisk | Procedure::Upgrade | Procedure::AbandonRecovery
            );
        match self.random.below(14) {
            0..=2 => self.disturbance = Some(Disturbance::Kill),
            3 | 4 if may_fail && procedure != Procedure::LoseSite => {
                self.log(&format!("  n{node} is killed"));
                self.counters.count_fault("node down during a procedure");
                self.deployment.kill(node);
                self.disturbance = Some(Disturbance::NodeDown(node));
            }
            3 | 4 if may_fail => {
                self.log(&format!("  the disk of n{node} is full"));
                self.counters.count_fault("full disk during a recovery");
                self.deployment.set_full(node, true)?;
                self.disturbance = Some(Disturbance::FullDisk(node));
            }
            5 | 6 => return Ok(true),
            _ => {}
        }
        Ok(false)
    }

    /// Starts the node that is down, or enlarges the full disk. Returns whether there was one.
    pub(super) fn repair_disturbance(&mut self) -> DrillResult<bool> {
        match self.disturbance.take_if(|it| *it != Disturbance::Kill) {
            Some(Disturbance::NodeDown(node)) if self.deployment.machines.contains_key(&node) => {
                self.log(&format!("  n{node} starts again"));
                self.deployment.start(node, None)?;
            }
            Some(Disturbance::FullDisk(node)) => {
                self.log(&format!("  the disk of n{node} is enlarged"));
                self.deployment.set_full(node, false)?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns false if the cluster has refused the procedure.
    async fn run_procedure(&mut self, procedure: Procedure) -> DrillResult<bool> {
        match procedure {
            Procedure::Grow => self.grow().await,
            Procedure::Shrink => self.shrink().await,
            Procedure::Exchange => self.exchange().await,
            Procedure::ReplaceMachine => self.replace_machine().await,
            Procedure::ReplaceDisk => self.replace_disk().await,
            Procedure::ChangeAddress => self.change_address().await,
            Procedure::ChangeRole => self.change_role().await,
            Procedure::ChangeQuorums => self.change_quorums().await,
            Procedure::Create => self.create().await,
            Procedure::Move => self.move_home().await,
            Procedure::Place => self.place().await,
            Procedure::Limit => self.limit().await,
            Procedure::Delete => self.delete().await,
            Procedure::Undelete => self.undelete().await,
            Procedure::Restore => self.restore().await,
            Procedure::RollBack => self.roll_back().await,
            Procedure::Renew => self.renew().await,
            Procedure::Rotate => self.rotate().await,
            Procedure::Revoke => self.revoke().await,
            Procedure::Grant => self.grant().await,
            Procedure::FillDisk => self.fill_disk().await,
            Procedure::DamageReplica => self.damage_replica().await,
            Procedure::LoseSite => self.lose_site().await,
            Procedure::Rejoin => self.rejoin().await,
            Procedure::AbandonRecovery => self.abandon_recovery().await,
            Procedure::Restart => self.restart(false).await,
            Procedure::Upgrade => self.restart(true).await,
        }
    }
}
