//! Creates, moves, places, limits, deletes and undeletes keyspaces, and changes their quorums.

use crate::lifetime::command::CommandLine;
use crate::lifetime::intent::{KeyspaceIntent, MAJORITY};
use crate::lifetime::ledger::Ledger;
use crate::lifetime::writer::Access;
use crate::lifetime::{DrillResult, Lifetime};

impl Lifetime {
    /// Returns the flags for a new keyspace that must work now, even if nodes are lost.
    pub(in crate::lifetime) fn flags_for_present_nodes(&self) -> String {
        if self.intent.lost.is_empty() {
            return "--all-nodes --system majority".to_owned();
        }
        format!(
            "--regions {} --backup cluster --system majority",
            self.regions().join(",")
        )
    }

    pub(in crate::lifetime) async fn create_keyspace(
        &mut self,
        name: &str,
        access: Access,
        flags: &str,
    ) -> DrillResult<bool> {
        let protection = match access {
            Access::Open => " --no-auth",
            Access::Password => " --root-password-file password",
            Access::Certificate => {
                self.deployment.install_tenant(name)?;
                " --own-ca"
            }
        };
        let home = self.pick_home(&self.intent.present());
        let line = format!("keyspace create {name} --home {home}{protection} {flags}");
        let is_created = self.request(&line).await?;
        if is_created {
            let mut intent = KeyspaceIntent::new(access);
            intent.apply_flags(&CommandLine::parse(&line));
            self.intent.add_keyspace(name, intent);
        }
        Ok(is_created)
    }

    pub(in crate::lifetime) async fn create(&mut self) -> DrillResult<bool> {
        let name = self.new_name("keyspace");
        let access = *self.random.pick(&[Access::Open, Access::Password, Access::Certificate]);
        let flags = *self.random.pick(&["", "--system majority", "--survive zone"]);
        let is_created = self
            .create_keyspace(&name, access, &format!("--all-nodes {flags}"))
            .await?;
        if is_created {
            self.start_writer(&name, access, Ledger::default());
        }
        Ok(is_created)
    }

    pub(in crate::lifetime) async fn change_quorums(&mut self) -> DrillResult<bool> {
        let name = self.pick_keyspace();
        let replicas = self.intent.replicas(&name);
        let is_voter = |node: &&u64| self.intent.members[*node].is_voter == Some(true);
        let (voters, home) = (replicas.iter().filter(is_voter).count(), self.pick_home(&replicas));
        let apply = |system: &str| format!("quorum apply --keyspace {name} --system '{system}'");
        let mut lines = vec![
            apply(MAJORITY),
            format!("keyspace goal {name} --survive zone --home {home}"),
        ];
        if voters > 3 {
            lines.extend([(voters - 1, 2); 2].map(|(elect, commit)| apply(&format!("counts {elect}/{commit}"))));
        }
        if self.regions().len() > 2 {
            lines.push(format!("keyspace goal {name} --survive region --home {home}"));
        }
        let line = self.random.pick(&lines).clone();
        self.request(&line).await
    }

    pub(in crate::lifetime) async fn move_home(&mut self) -> DrillResult<bool> {
        let name = self.pick_keyspace();
        let home = self.pick_home(&self.intent.replicas(&name));
        self.request(&format!("keyspace move {name} --home {home}")).await
    }

    pub(in crate::lifetime) async fn place(&mut self) -> DrillResult<bool> {
        let mut names = self.intent.keyspace_names(false);
        names.retain(|name| name != "default");
        let name = self.random.pick(&names).clone();
        // A move waits for the nodes that are lost, so it leaves their regions out.
        let mut regions = self.regions();
        self.random.shuffle(&mut regions);
        let is_placed = !self.intent.keyspaces[&name].regions.is_empty();
        let placement = if self.intent.lost.is_empty() && is_placed && self.random.chance(500) {
            "--all-nodes".to_owned()
        } else {
            regions.truncate(if regions.len() > 2 || !self.intent.lost.is_empty() {
                2
            } else {
                1
            });
            format!("--regions {} --backup cluster", regions.join(","))
        };
        let nodes = self.intent.select(&Vec::from_iter(regions.iter().map(String::as_str)));
        if nodes.is_empty() {
            return Ok(false);
        }
        let home = self.pick_home(&nodes);
        self.request(&format!("keyspace place {name} {placement} --home {home}"))
            .await
    }

    pub(in crate::lifetime) async fn limit(&mut self) -> DrillResult<bool> {
        let name = self.pick_keyspace();
        let limit = match self.random.below(6) {
            0 => "--none".to_owned(),
            1 | 2 => format!("--size-limit {}", self.random.below(3) << 30),
            _ => format!("--writes {}", self.random.between(500, 5000)),
        };
        self.require(&format!("keyspace limit {name} {limit}"))
            .await
            .map(|_| true)
    }

    pub(in crate::lifetime) async fn delete(&mut self) -> DrillResult<bool> {
        // Deleted keyspaces count towards the drill's limit, so only the latest stays.
        for name in self.intent.keyspace_names(true) {
            self.require(&format!("keyspace purge {name}")).await?;
        }
        let name = self.random.pick(&self.tenant_keyspaces()).clone();
        self.require(&format!("keyspace delete {name}")).await.map(|_| true)
    }

    pub(in crate::lifetime) async fn undelete(&mut self) -> DrillResult<bool> {
        let name = self.random.pick(&self.intent.keyspace_names(true)).clone();
        self.require(&format!("keyspace undelete {name}")).await.map(|_| true)
    }
}
