//! `synod init --add-node`: writes the directory of one more node.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use layout::{ClusterDirectory, NODE_DAYS, NewNode, Ports, SETTINGS_FILE};
use serde_json::json;
use settings::{Settings, SettingsErrors, SettingsLayers};

use super::Arguments;
use super::node_spec::NodeSpec;
use super::report::NodeReport;
use crate::output::{format_warnings, print_result};

pub(super) fn run(arguments: &Arguments, spec: &NodeSpec) -> Result<()> {
    let directory = ClusterDirectory::open(arguments.directory())?;
    let cluster = directory.ca().cluster();
    // Without --dir, the argument is the path too, which may end in a slash or have been renamed.
    ensure!(
        arguments.dir.is_none() || cluster == arguments.cluster,
        "{} belongs to the cluster {cluster}, not to {}",
        arguments.directory().display(),
        arguments.cluster
    );
    let ports = arguments
        .base_port
        .map(|port| Ports::starting_at(port).context("the ports would exceed 65535: choose a lower --base-port"));
    let added = directory.add_node(&NewNode {
        host: &spec.host,
        region: &spec.region,
        zone: &spec.zone,
        ports: ports.transpose()?,
    })?;
    let name = &added.layout.member.name;
    let mut warnings = check_settings(&added.directory.join(SETTINGS_FILE))
        .unwrap_or_else(|error| vec![format!("the copied settings do not work on this machine: {error:#}")]);
    warnings.extend(directory.ca().expiry_warning(NODE_DAYS));
    if added.shares_machine {
        warnings.push(format!(
            "{name} shares the machine {} with another node, so they fail together",
            spec.machine()
        ));
    }
    let node = NodeReport::new(&added.layout, added.directory.clone(), "");
    let instruction = match spec.loopback() {
        Some(_) => "Start the node",
        None => "Copy the directory to its machine, and start the node there",
    };
    let text = format!(
        "Wrote {}, with the settings of {}. Repeat any changes that you made only on the machines.{}\n\n{instruction}:\n{node}\n\
         It joins as a learner, and becomes a voter once it has caught up. If that would add a risk, it stays a learner,\n\
         and `synod member promote {name}` explains why.",
        added.directory.display(),
        added.template.display(),
        format_warnings(&warnings)
    );
    print_result(
        text,
        json!({ "cluster": cluster, "nodes": [node], "warnings": warnings }),
    );
    Ok(())
}

/// Returns the warnings of `synod settings check`. Edited settings may name files that the new node lacks.
fn check_settings(file: &Path) -> Result<Vec<String>> {
    let settings = Settings::resolve(&SettingsLayers::new().with_file(file)?)?;
    let errors = server::check_certificates(&settings);
    if !errors.is_empty() {
        return Err(SettingsErrors(errors).into());
    }
    Ok([settings.warnings(), server::certificate_warnings(&settings)].concat())
}
