//! Formats the commented settings file of a node.

use std::path::Path;

use quorum::Role;
use toml::Value;

use super::{ClusterLayout, NodeLayout};

pub(super) const HEADER: &str = "\
# The settings of one Synod node. Relative paths start from the directory of this file.
# docs/reference/settings.md lists all keys, and `synod settings check FILE` validates your changes.
";

/// One key of a settings file.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    pub(super) key: &'static str,
    value: Value,
    comment: &'static str,
}

impl Setting {
    pub(super) fn new(key: &'static str, value: impl Into<Value>, comment: &'static str) -> Setting {
        Setting {
            key,
            value: value.into(),
            comment,
        }
    }

    /// Returns the table, which is empty for a top-level key, and the name within it.
    fn split_key(&self) -> (&'static str, &'static str) {
        self.key.split_once('.').unwrap_or(("", self.key))
    }
}

impl ClusterLayout {
    /// Returns the text of a node's settings file. If the node is not an initial member, the file leaves out what a
    /// join document provides.
    #[must_use]
    pub fn format_settings(&self, node: &NodeLayout) -> String {
        let mut settings = self.list_settings(node);
        let is_initial = self.nodes.iter().any(|other| other.member.node == node.member.node);
        settings.retain(|setting| is_initial || !matches!(setting.key, "cluster" | "node" | "system"));
        // TOML needs the top-level keys first, and the keys of a table together.
        settings.sort_by_key(|setting| setting.split_key().0);
        let (mut lines, mut current) = (vec![HEADER.to_owned()], "");
        for setting in settings {
            let (table, name) = setting.split_key();
            if table != current {
                lines.push(format!("\n[{table}]"));
                current = table;
            }
            lines.extend(setting.comment.lines().map(|line| format!("# {line}")));
            lines.push(format!("{name} = {}", setting.value));
        }
        if is_initial {
            lines.push(
                "\n# The initial members, the same on all nodes. `synod member` changes those of a running cluster."
                    .to_owned(),
            );
            lines.push(self.format_members());
        }
        for (peer, address) in &node.dial {
            lines.push(format!("[[dial]]\nnode = {peer}\naddress = \"{address}\"\n"));
        }
        lines.join("\n")
    }

    /// Returns the `[[member]]` tables.
    pub(super) fn format_members(&self) -> String {
        let tables = self.nodes.iter().map(|NodeLayout { member, .. }| {
            let mut table = format!("[[member]]\nnode = {}\n", member.node);
            for (key, value) in [
                ("name", &member.name),
                ("region", &member.region),
                ("zone", &member.zone),
                ("address", &member.address),
                ("client_url", &member.client_url),
            ] {
                table += &format!("{key} = {}\n", Value::from(value.as_str()));
            }
            if member.role != Role::Voter {
                table += &format!("role = {}\n", Value::try_from(member.role).expect("a role is a string"));
            }
            table
        });
        tables.collect::<Vec<_>>().join("\n")
    }

    fn list_settings(&self, node: &NodeLayout) -> Vec<Setting> {
        let path = |path: &Path| path.to_string_lossy().into_owned();
        let (listen, files) = (node.listen, &node.certificates);
        let common = [
            (
                "cluster",
                self.name.clone(),
                "The name of the cluster, as in its certificates.",
            ),
            ("node", node.member.name.clone(), "This node, among the members below."),
            (
                "data_dir",
                path(&node.data_dir),
                "The data directory. Never run a node from an older copy of it.",
            ),
            (
                "system",
                self.system.clone(),
                "The initial quorum system. `synod quorum apply` changes that of a running cluster.",
            ),
            (
                "listen.peers",
                listen.peers.to_string(),
                "The peer port (UDP), always with mutual TLS. Firewalls should also admit TCP to it, for host probes.",
            ),
            (
                "listen.clients",
                listen.clients.to_string(),
                "The etcd v3 API (TCP), in plaintext unless [client_tls] is set.",
            ),
            (
                "listen.http",
                listen.http.to_string(),
                "The admin port (TCP): console, status, metrics and probes, in plaintext unless [http_tls] is set.",
            ),
            (
                "certificates.ca_file",
                path(&files.ca),
                "The CA that peers are verified against.",
            ),
            (
                "certificates.cert_file",
                path(&files.certificate),
                "This node's certificate. It names the host, so [client_tls] and [http_tls] can use it too.",
            ),
            (
                "certificates.key_file",
                path(&files.key),
                "The private key of that certificate.",
            ),
        ];
        let token = node.token_file.as_deref().map(|file| {
            (
                "admin.token_file",
                path(file),
                "The hash of the admin token. Changes need that token, or one from `synod token create`.",
            )
        });
        let common = common.into_iter().chain(token);
        common
            .map(|(key, value, comment)| Setting::new(key, value, comment))
            .chain(node.settings.iter().cloned())
            .collect()
    }
}
