//! The result of a command that changes the directory of `synod init --kubernetes`: the steps that apply the change.

use std::collections::BTreeMap;

use anyhow::Result;
use base::shell::quote;
use layout::kubernetes::{Installation, InstallationError, Pod};
use layout::{ClusterDirectory, NODE_DAYS};
use serde_json::{Value, json};

use super::helm::{kubectl, synod_in_pod};
use super::report::update_scrape_config;
use super::system::nested_system;
use crate::output::{format_warnings, print_result};

/// The name of each region's StatefulSet.
const STATEFUL_SET: &str = "synod";

/// The steps, in the order in which the user must take them.
pub(super) struct Procedure<'a> {
    directory: &'a ClusterDirectory,
    pub(super) installation: &'a Installation,
    /// Whether the operator changes the members, and would undo a `synod member` command.
    pub(super) has_operator: bool,
    pub(super) warnings: Vec<String>,
    text: String,
    commands: Vec<String>,
    fields: Value,
}

impl<'a> Procedure<'a> {
    /// Also brings the scrape configuration up to date.
    pub(super) fn new(directory: &'a ClusterDirectory, mut warnings: Vec<String>) -> Result<Procedure<'a>> {
        let installation = directory.installation().ok_or(InstallationError::OnMachines)?;
        warnings.extend(directory.ca().expiry_warning(NODE_DAYS));
        warnings.extend(update_scrape_config(directory));
        let mut values = installation
            .present_regions()
            .flat_map(|region| directory.read_values(region));
        Ok(Procedure {
            directory,
            installation,
            has_operator: values.any(|values| values.has_operator()),
            warnings,
            text: String::new(),
            commands: Vec::new(),
            fields: json!({ "cluster": directory.ca().cluster() }),
        })
    }

    /// Adds a field to the JSON result.
    pub(super) fn set(&mut self, field: &str, value: impl Into<Value>) {
        self.fields[field] = value.into();
    }

    /// Adds a paragraph that has no command.
    pub(super) fn note(&mut self, text: &str) {
        self.text += &format!("\n\n{text}");
    }

    /// Adds a step, unless it has no commands.
    pub(super) fn step(&mut self, text: &str, commands: &[String]) {
        if !commands.is_empty() {
            self.note(&format!("{text}\n  {}", commands.join("\n  ")));
            self.commands.extend_from_slice(commands);
        }
    }

    /// Adds the step that admits those of the new pods whose numbers were removed before.
    pub(super) fn allow(&mut self, added: &[Pod], avoided: Option<&str>) {
        let (synod, initial) = (
            synod_in_pod(self.installation, avoided),
            self.installation.initial_pods(),
        );
        let returning = added
            .iter()
            .filter(|pod| initial.iter().any(|one| one.node == pod.node));
        self.step(
            "Make sure that the claims of the removed pods are deleted, and let their numbers join again:",
            &Vec::from_iter(returning.map(|pod| format!("{synod} member allow {}", pod.node))),
        );
    }

    /// Adds the step that makes the new pods voters.
    pub(super) fn promote(&mut self, added: &[Pod], avoided: Option<&str>) {
        let node = |pod: &Pod| json!({ "node": pod.node, "name": pod.member_name(), "region": pod.region });
        self.set("nodes", Vec::from_iter(added.iter().map(node)));
        if self.has_operator {
            return self.ask_operator("Then");
        }

        let names = Vec::from_iter(added.iter().map(Pod::member_name)).join(" ");
        let promote = format!("{} member promote {names}", synod_in_pod(self.installation, avoided));
        self.set("promote_command", promote.as_str());
        let wait = |pod: &Pod| {
            let kubectl = kubectl(self.installation, &pod.region);
            format!("{kubectl} rollout status statefulset {STATEFUL_SET} --timeout 10m")
        };
        let mut commands = Vec::from_iter(added.iter().map(wait));
        commands.dedup();
        commands.push(promote);
        self.step(
            "The nodes join as learners. When all have started, give them their votes:",
            &commands,
        );
    }

    /// Adds the step that takes these members out of the cluster.
    pub(super) fn remove(&mut self, names: &[String]) {
        self.set("removed", names);
        if self.has_operator {
            self.ask_operator("First");
            return self.note("Continue only when the resource is neither Reconciling nor Stalled.");
        }
        let remove = format!(
            "{} member remove {}",
            synod_in_pod(self.installation, None),
            names.join(" ")
        );
        self.set("remove_command", remove.as_str());
        self.step(
            "First remove the members. Continue only when each may be switched off, or is no member any more:",
            &[remove],
        );
    }

    /// Adds the advice for a quorum system that the change of the regions makes unfit.
    pub(super) fn suggest_system(&mut self, condition: &str) -> Result<()> {
        let sizes = self.count_pods()?;
        let system = nested_system(&sizes).unwrap_or_else(|| "majority".to_owned());
        let way = if self.has_operator {
            format!("set quorums.system in the same change, such as {}", quote(&system))
        } else {
            format!("that command needs another one, such as --system {}", quote(&system))
        };
        self.text += &format!("\nIf the quorum system {condition}, {way}");
        self.set("suggested_system", system);
        Ok(())
    }

    /// Prints what the command has done, and the steps.
    pub(super) fn print(mut self, summary: &str) {
        self.fields["commands"] = json!(self.commands);
        self.fields["warnings"] = json!(self.warnings);
        print_result(
            format!("{summary}{}{}", format_warnings(&self.warnings), self.text),
            self.fields,
        );
    }

    fn ask_operator(&mut self, order: &str) {
        let sizes = self.count_pods().unwrap_or_default();
        let sizes = Vec::from_iter(sizes.iter().map(|(region, nodes)| format!("{nodes} in {region}")));
        self.note(&format!(
            "{order} let the operator change the members: make the SynodCluster list only these nodes, and apply it in \
             every Kubernetes cluster (docs/operating/operator.md): {}.",
            sizes.join(", ")
        ));
    }

    fn count_pods(&self) -> Result<Vec<(&'a str, usize)>> {
        let mut counts = BTreeMap::<String, usize>::new();
        for pod in self.directory.pods()? {
            *counts.entry(pod.region).or_default() += 1;
        }
        let names = self.installation.present_regions().map(|region| region.name.as_str());
        Ok(Vec::from_iter(
            names.filter_map(|name| Some((name, *counts.get(name)?))),
        ))
    }
}
