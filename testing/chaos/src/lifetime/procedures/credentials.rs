//! Renews certificates, rotates the CA, and grants and revokes access.

use std::collections::BTreeMap;

use crate::lifetime::deployment::{CLUSTER, TENANT};
use crate::lifetime::writer::Access;
use crate::lifetime::{DrillResult, Lifetime};

fn valid<T: Clone>(credentials: &BTreeMap<T, bool>) -> Vec<T> {
    let valid = credentials.iter().filter(|(_, is_valid)| **is_valid);
    valid.map(|(credential, _)| credential.clone()).collect()
}

impl Lifetime {
    /// Copies all certificates and revocation lists to the machines.
    pub(in crate::lifetime) fn install_certificates(&self) -> anyhow::Result<()> {
        let keyspaces = self.intent.keyspaces.iter();
        let mut with_ca = keyspaces.filter(|(_, keyspace)| keyspace.access == Access::Certificate);
        with_ca.try_for_each(|(name, _)| self.deployment.install_tenant(name))?;
        self.deployment.copy_certificates()
    }

    pub(in crate::lifetime) async fn renew(&mut self) -> DrillResult<bool> {
        match self.random.below(3) {
            0 => self.require(&format!("certs renew --dir {CLUSTER}")).await?,
            1 => self.require(&format!("certs renew --dir {TENANT} --ca")).await?,
            // This may be refused during a rotation.
            _ => return self.request(&format!("certs renew --dir {CLUSTER} --ca")).await,
        };
        Ok(true)
    }

    /// Takes some steps of a rotation, so that other procedures meet an unfinished one.
    pub(in crate::lifetime) async fn rotate(&mut self) -> DrillResult<bool> {
        let skipped = String::from_iter(self.intent.lost.iter().map(|node| format!(" --skip-node n{node}")));
        for _ in 0..self.random.between(2, 4) {
            self.require(&format!("certs rotate-ca --dir {CLUSTER}{skipped}"))
                .await?;
            self.earlier.remove("certs rotate-ca");

            // Clients must trust the new CA before the next step.
            if self.intent.trusts_two_cas {
                self.pause_application().await?;
                self.resume_application().await?;
            }
        }
        Ok(true)
    }

    /// Adds a user, an admin token and a client of the tenant.
    pub(in crate::lifetime) async fn grant(&mut self) -> DrillResult<bool> {
        let (name, password) = (self.new_name("person"), self.new_name("password"));
        self.require_etcdctl(&format!("user add {name}:{password}"), Some("already exists"))
            .await?;
        self.intent.logins.insert((name.clone(), password), true);
        self.require(&format!("certs client --dir {TENANT} --name {name} --force"))
            .await?;
        self.intent.tenant_clients.insert(name.clone(), true);
        self.require(&format!("token create {name} --role admin"))
            .await
            .map(|_| true)
    }

    /// Revokes a person's access, and the certificates of a removed node or the earlier ones of a member.
    pub(in crate::lifetime) async fn revoke(&mut self) -> DrillResult<bool> {
        if let Some(login) = self.pick(valid(&self.intent.logins)) {
            let name = login.0.clone();
            self.require_etcdctl(&format!("user delete {name}"), Some("not found"))
                .await?;
            self.intent.logins.insert(login, false);
            self.require(&format!("certs revoke --dir {TENANT} --name {name}"))
                .await?;
            self.require(&format!("token revoke {name}")).await?;
        }
        let mut removed = self.intent.removed.clone();
        removed.retain(|node| self.intent.revoked_nodes.get(node) != Some(&true));
        if let Some(node) = self.pick(removed).filter(|_| self.random.chance(500)) {
            return self.require(&format!("member revoke {node}")).await.map(|_| true);
        }
        let node = self.pick_running();
        self.require(&format!("certs renew --dir {CLUSTER} --node n{node}"))
            .await?;
        let certificate = format!("{CLUSTER}/n{node}/certificates/node.pem");
        self.require(&format!("member revoke {node} --issued-before {certificate}"))
            .await?;
        Ok(true)
    }
}
