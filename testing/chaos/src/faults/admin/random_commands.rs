//! The keyspaces and the random commands of the verdict drill. The cluster may reject any of these commands.

use std::time::Duration;

use quorum::{Proposal, Role};
use status::KeyspaceStatus;

use super::{Administrator, POLL_INTERVAL};
use crate::cluster::split_arguments;
use crate::plan::{REGIONS, systems};

/// The options of `synod keyspace create`, and the quorum system unless a goal determines it.
const KEYSPACES: [(&str, Option<&str>); 10] = [
    ("accounts --home east --local-reads", Some("majority")),
    ("billing --home west", Some("counts 5/2")),
    ("carts --home south", Some("counts 4/3")),
    ("devices --home east", Some("grid 2x3 columns/rows")),
    ("events --home west --survive region", None),
    ("flags --home south --survive region --adapt", None),
    ("groups --home east --survive zone --adapt", None),
    ("hosts --home west --regions east,west --survive zone", None),
    ("invoices --home east --regions east,south --survive zone --adapt", None),
    ("jobs --home west --regions west,south", Some("majority")),
];

/// The risks that a command may accept. None of them allows a keyspace to stop while all nodes run.
const RISKS: [Option<&str>; 5] = [
    None,
    Some("one-region"),
    Some("one-zone"),
    Some("one-zone"),
    Some("one-disk"),
];

/// The timeout of a `synod keyspace` command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);

impl Administrator {
    pub(crate) async fn create_varied_keyspaces(&self) -> anyhow::Result<()> {
        for (options, system) in KEYSPACES {
            let mut arguments = split_arguments(&format!("keyspace create {options} --accept-risk one-disk --no-auth"));
            arguments.extend(system.map(|system| format!("--system={system}")));
            self.context.cluster.synod_at_startup(&arguments).await?;
        }
        Ok(())
    }

    /// Runs one random command, and starts or stops nodes to match its result. The caller enforces a timeout.
    pub(crate) async fn run_random_command(&mut self) -> anyhow::Result<()> {
        self.accepted_risk = *self.random.pick(&RISKS);
        let newest = self.await_settled().await;
        if self.random.chance(400) && !self.reconcile(&newest).await? {
            self.change_random_member(&newest).await?;
        } else {
            self.change_random_keyspace().await;
        }
        while self.repair().await? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let newest = self.await_settled().await;
        self.reconcile(&newest).await.map(drop)
    }

    async fn await_settled(&self) -> Proposal {
        loop {
            if let Some(newest) = self.settled().await {
                return newest;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn change_random_member(&mut self, newest: &Proposal) -> anyhow::Result<()> {
        let member = self.random.pick(&newest.members);
        let learner = newest.members.iter().find(|member| member.role == Role::Learner);
        let (name, zone) = (&member.name, self.random.between(1, 3));
        let (kind, command) = match (self.random.below(100), learner) {
            (0..20, _) => (
                "another zone",
                format!("member update {name} --zone {}-{zone}", member.region),
            ),
            (20..35, _) => {
                let region = self.random.pick(&REGIONS);
                (
                    "another region",
                    format!("member update {name} --region {region} --zone {region}-{zone}"),
                )
            }
            (35..50, _) => return self.lose_disk(member.node).await,
            (50..75, _) => {
                self.remove(member.node, newest.epoch.0).await;
                return Ok(());
            }
            (_, Some(learner)) => ("a learner promoted", format!("member promote {}", learner.name)),
            (_, None) => return self.add().await,
        };
        self.reconfigure(kind, split_arguments(&command)).await;
        Ok(())
    }

    async fn change_random_keyspace(&mut self) {
        let keyspaces = self.context.cluster.keyspaces().await;
        if keyspaces.is_empty() {
            return;
        }
        let deleted = keyspaces.iter().find(|keyspace| keyspace.deleted.is_some());
        let keyspace = deleted.filter(|_| self.random.chance(200));
        let keyspace = keyspace.unwrap_or_else(|| self.random.pick(&keyspaces));
        let name = &keyspace.name;
        let risk = self
            .accepted_risk
            .map_or(String::new(), |risk| format!("--accept-risk {risk}"));
        let (kind, command) = match self.random.below(100) {
            _ if keyspace.deleted.is_some() => ("a keyspace undeleted", format!("undelete {name}")),
            0..12 => ("a keyspace deleted", format!("delete {name}")),
            12..45 => (
                "another placement",
                format!("place {name} {} {risk}", self.draw_placement()),
            ),
            45..75 => {
                let survive = self.random.pick(&["zone", "zone --adapt", "region", "region --adapt"]);
                ("another goal", format!("goal {name} --survive {survive} {risk}"))
            }
            _ => return self.apply_random_system(keyspace).await,
        };
        let arguments = split_arguments(&format!("keyspace {command}"));
        self.context.command(kind, &arguments, COMMAND_TIMEOUT).await;
    }

    fn draw_placement(&mut self) -> String {
        let mut regions = REGIONS;
        self.random.shuffle(&mut regions);
        match *self.random.pick(&[0, 1, 2, 2, 3]) {
            0 => "--all-nodes".to_owned(),
            count => format!("--regions {} --home {}", regions[..count].join(","), regions[0]),
        }
    }

    async fn apply_random_system(&mut self, keyspace: &KeyspaceStatus) {
        let members = keyspace.members.len() as u64;
        let mut systems = systems(members);
        systems.extend([
            format!("counts {members}/1"),
            "zones 2x1/2x2".to_owned(),
            "majority".to_owned(),
        ]);
        let mut arguments = split_arguments(&format!("quorum apply --keyspace {}", keyspace.name));
        arguments.push(format!("--system={}", self.random.pick(&systems)));
        self.reconfigure("another quorum system", arguments).await;
    }
}
