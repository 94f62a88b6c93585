//! Checks who has access: users, admin tokens, the tenant's clients, nodes and CAs.

use std::collections::BTreeMap;

use admin_api::revocations::RevokedNode;
use tonic::Code;

use super::{CheckResult, HEALTHY, expect, mismatch};
use crate::lifetime::Lifetime;
use crate::lifetime::deployment::CLUSTER;
use crate::lifetime::writer::{Access, can_read, log_in};

const ACCESS: &str = "just those have access to whom the administrator has given it";

impl Lifetime {
    pub(in crate::lifetime) async fn check_access(&self) -> CheckResult {
        self.check_keyspace_access().await?;
        self.check_logins().await?;
        self.check_tokens().await?;
        let revoked: Vec<RevokedNode> = self.fetch("member revoked").await?;
        let revoked = BTreeMap::from_iter(revoked.iter().map(|it| (it.node.0, it.issued_before.is_none())));
        expect(revoked == self.intent.revoked_nodes, ACCESS, || {
            format!(
                "the revoked nodes are {revoked:?} instead of {:?}",
                self.intent.revoked_nodes
            )
        })?;
        self.check_certificates().await
    }

    /// Returns one valid and one invalid credential, if there are any. Trying all would take too long.
    fn sample<T: Clone + Ord>(&self, credentials: &BTreeMap<T, bool>) -> Vec<(T, bool)> {
        let mut all = Vec::from_iter(credentials.clone());
        self.sampler().shuffle(&mut all);
        let first = |is_valid| all.iter().find(|(_, other)| *other == is_valid).cloned();
        [true, false].into_iter().filter_map(first).collect()
    }

    async fn check_keyspace_access(&self) -> CheckResult {
        for name in self.intent.keyspace_names(false) {
            let access = self.intent.keyspaces[&name].access;
            let mut clients = vec![(None, access == Access::Open)];
            if access == Access::Certificate {
                let sample = self.sample(&self.intent.tenant_clients);
                clients.extend(sample.into_iter().map(|(client, is_valid)| (Some(client), is_valid)));
            }
            let node = *self.sampler().pick(&self.intent.replicas(&name));
            for (client, expected) in clients {
                let reads = can_read(&self.deployment.connector, node, &name, client.as_deref()).await;
                expect(reads == expected, ACCESS, || {
                    format!("whether the client {client:?} can read {name} at n{node}: {reads}")
                })?;
            }
        }
        Ok(())
    }

    async fn check_logins(&self) -> CheckResult {
        let node = *self.sampler().pick(&self.intent.present());
        let channel = self.deployment.connector.share(node, "default", None).await;
        let channel = channel.map_err(|error| mismatch(HEALTHY, format!("cannot connect to n{node}: {error:#}")))?;
        for ((user, password), is_valid) in self.sample(&self.intent.logins) {
            let code = log_in(&channel, &user, &password)
                .await
                .map_or_else(|status| status.code(), |_| Code::Ok);
            let expected = if is_valid { Code::Ok } else { Code::InvalidArgument };
            expect(code == expected, ACCESS, || {
                format!("the login of {user} with {password} at n{node}: {code:?}")
            })?;
        }
        Ok(())
    }

    async fn check_tokens(&self) -> CheckResult {
        for (name, is_valid) in self.sample(&self.intent.tokens) {
            let reply = self.query(&format!("token list --token-file {name}.token")).await?;
            expect(reply.is_success() == is_valid, ACCESS, || {
                format!("the token {name}: {}", reply.describe())
            })?;
        }
        Ok(())
    }

    /// Checks that the members have loaded the directory's certificates, and that those have no retired CA.
    async fn check_certificates(&self) -> CheckResult {
        let report = self.query(&format!("certs status --dir {CLUSTER}")).await?.json();
        for node in self.intent.present() {
            let mut entries = report["nodes"].as_array().into_iter().flatten();
            let entry = entries.find(|entry| entry["node"] == node && entry["error"].is_null());
            let differences = entry.and_then(|entry| entry["differences"].as_array());
            expect(differences.is_some_and(Vec::is_empty), ACCESS, || {
                format!("the certificates of n{node} differ from the directory: {differences:?}")
            })?;
            let cas = self.deployment.count_cas(node);
            let expected = 1 + usize::from(self.intent.trusts_two_cas);
            expect(cas == expected, ACCESS, || {
                format!("n{node} trusts {cas} CAs instead of {expected}")
            })?;
        }
        Ok(())
    }
}
