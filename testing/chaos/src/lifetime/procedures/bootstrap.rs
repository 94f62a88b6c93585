//! Creates the cluster, with TLS, logins, keyspaces and a continuous backup.

use std::fs;

use anyhow::{Context, anyhow};
use layout::Ports;

use crate::lifetime::advice::TIMEOUT;
use crate::lifetime::command::CommandLine;
use crate::lifetime::connector::APPLICATION;
use crate::lifetime::deployment::{CLUSTER, TENANT};
use crate::lifetime::intent::{KeyspaceIntent, MAJORITY};
use crate::lifetime::ledger::Ledger;
use crate::lifetime::writer::{Access, ROOT_PASSWORD};
use crate::lifetime::{DrillResult, Lifetime};
use crate::plan::{DOMAIN, REGIONS};

/// The number of initial members in each region.
const TOPOLOGIES: [&[usize]; 5] = [&[1, 1, 1], &[2, 2], &[1, 2], &[2, 1, 1], &[2, 2, 1]];

impl Lifetime {
    /// Runs a command of the set-up, which is not disturbed.
    pub(super) async fn write_files(&mut self, line: &str) -> DrillResult<serde_json::Value> {
        let reply = self.execute(&CommandLine::parse(line), TIMEOUT).await?;
        if !reply.is_success() {
            return Err(anyhow!("synod {line}: {}", reply.describe()).into());
        }
        Ok(reply.json())
    }

    pub(in crate::lifetime) async fn create_cluster(&mut self) -> DrillResult {
        let counts = REGIONS.iter().zip(*self.random.pick(&TOPOLOGIES));
        let regions = counts.flat_map(|(region, count)| std::iter::repeat_n(*region, *count));
        let nodes = Vec::from_iter(regions.map(|region| (self.deployment.new_host(), region)));
        let flags = nodes
            .iter()
            .map(|(host, region)| format!(" --node {},{region},z{}", host.name(), host.0));
        // Each keyspace chooses between logins, a tenant's CA and open access, so the port requires no certificate.
        let init = format!("init {CLUSTER} --insecure --tls --domain {DOMAIN}");
        self.write_files(&(init + &String::from_iter(flags))).await?;
        let old = self.deployment.old.clone();
        for (node, (host, region)) in (1..).zip(nodes) {
            self.deployment.configure(node)?;
            let machine = self.deployment.add_machine(node, host)?;
            machine.is_endpoint = true;
            if let Some(old) = &old {
                machine.member.binary.clone_from(old);
                machine.bootstraps = true;
            }
            self.deployment.start(node, None)?;
            self.intent
                .add_member(node, region, format!("{}:{}", host.name(), Ports::DEFAULT.peers));
            (self.intent.members.entry(node)).and_modify(|member| member.is_voter = Some(true));
        }
        if old.is_none() {
            self.write_files("bootstrap").await?;
        }
        self.await_check(async |this| this.check_incarnation(1, 0).await)
            .await?;
        self.await_votes().await?;

        let exists = Some("already exists");
        self.require_etcdctl(&format!("user add root:{ROOT_PASSWORD}"), exists)
            .await?;
        self.require_etcdctl("user grant-role root root", None).await?;
        self.require_etcdctl("auth enable", None).await?;
        let mut default = KeyspaceIntent::new(Access::Password);
        default.system = Some(MAJORITY.to_owned());
        self.intent.keyspaces.insert("default".to_owned(), default);
        self.start_writer("default", Access::Password, Ledger::default());

        fs::write(self.deployment.directory.join("password"), ROOT_PASSWORD).context("cannot write the password")?;
        self.write_files(&format!("certs ca --dir {TENANT} --cluster {TENANT}"))
            .await?;
        self.write_files(&format!("certs client --dir {TENANT} --name {APPLICATION}"))
            .await?;
        self.start_workload().await?;
        self.create_application_keyspace().await?;
        self.create().await?;
        self.create().await?;
        self.converge().await
    }
}
