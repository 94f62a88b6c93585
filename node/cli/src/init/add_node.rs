//! `synod init --add-node`: writes the directories of more nodes.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow, ensure};
use base::shell::{quote, quote_path};
use layout::{AddedNode, ClusterDirectory, NODE_DAYS, NewNode, Ports, SETTINGS_FILE};
use serde_json::json;
use settings::{Settings, SettingsErrors, SettingsLayers};

use super::node_spec::{Addition, NodeSpec, position_on_machine};
use super::report::{NodeReport, update_scrape_config};
use super::{Arguments, freshness, pods};
use crate::change::learners;
use crate::configuration::region_names;
use crate::output::{exit_code, fail, format_warnings, invalid_usage, print_result};

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let mut directory = match open(arguments) {
        Ok(directory) => directory,
        Err(error) => return fail("init", error),
    };
    let (mut specs, mut regions) = (Vec::new(), Vec::new());
    for addition in &arguments.add_node {
        match addition {
            Addition::Machine(spec) => specs.push(spec.clone()),
            Addition::Pod(region) => regions.push(region.as_str()),
        }
    }
    let mismatch = match directory.installation() {
        None if regions.is_empty() => return exit_code("init", add_machines(arguments, directory, &specs)),
        Some(_) if specs.is_empty() && arguments.base_port.is_none() => {
            return exit_code("init", pods::add(&arguments.membership, &mut directory, &regions));
        }
        None => "on machines: expected HOST,REGION or HOST,REGION,ZONE, such as --add-node 10.1.0.1,us-east-1",
        Some(_) => "in Kubernetes, which chooses hosts and ports: give only the region, such as --add-node us-east-1",
    };
    invalid_usage(
        "init",
        anyhow!("the cluster in {} runs {mismatch}", directory.root().display()),
    )
}

pub(super) fn open(arguments: &Arguments) -> Result<ClusterDirectory> {
    let directory = ClusterDirectory::open(arguments.directory())?;
    let cluster = directory.ca().cluster();
    // Without --dir, the argument is the path too, which may end in a slash or have been renamed.
    ensure!(
        arguments.dir.is_none() || cluster == arguments.cluster,
        "{} belongs to the cluster {cluster}, not to {}",
        arguments.directory().display(),
        arguments.cluster
    );
    Ok(directory)
}

fn add_machines(arguments: &Arguments, mut directory: ClusterDirectory, specs: &[NodeSpec]) -> Result<()> {
    let cluster = directory.ca().cluster().to_owned();
    let new = (0..specs.len()).map(|index| describe_node(specs, index, arguments.base_port));
    let new = new.collect::<Result<Vec<_>>>()?;
    let checked = freshness::check_and_record_members(&arguments.membership, &mut directory)?;
    let regions = directory.regions();
    let added = directory.add_nodes(&new, &checked.protections)?;

    let mut warnings = Vec::from_iter(checked.unverified.iter().map(|reason| {
        format!(
            "could not verify the present members and their addresses ({reason}), so the seeds, the settings and the \
             certificate names may come from removed nodes. {}",
            freshness::OUTDATED
        )
    }));
    warnings.extend(checked.warning);
    for (node, spec) in added.iter().zip(specs) {
        warnings.extend(list_warnings(node, spec, arguments.directory()));
    }
    let new_regions = specs.iter().map(|spec| spec.region.as_str());
    let is_affected = |region: &&str| specs.iter().any(|spec| spec.region.eq_ignore_ascii_case(region));
    let regions = regions.iter().map(String::as_str).filter(is_affected);
    warnings.extend(region_names::warnings(regions.chain(new_regions)));
    warnings.extend(directory.ca().expiry_warning(NODE_DAYS));
    warnings.extend(update_scrape_config(&directory));
    let mut seen = BTreeSet::new();
    warnings.retain(|warning| seen.insert(warning.clone()));

    let report = |node: &AddedNode| NodeReport::new(&node.layout, node.directory.clone());
    let nodes = Vec::from_iter(added.iter().map(report));
    let promote_command = learners::promote_command(added.iter().map(|node| &node.layout.member));
    let mut text = String::from_iter(added.iter().map(describe_files));
    text += "Repeat any changes that you made only on the machines.";
    text += &format_warnings(&warnings);
    text += match specs[0].loopback() {
        Some(_) => "\n\nStart each node in its own terminal:\n",
        None => "\n\nCopy each node's directory to its machine, and start the node there:\n",
    };
    text.extend(nodes.iter().map(|node| format!("{node}\n")));
    text +=
        "\nA node joins as a learner, and promotes itself if that alone adds no risk. When all have started, run:\n  ";
    print_result(
        text + &promote_command,
        json!({
            "cluster": cluster,
            "nodes": nodes,
            "members_verified": checked.unverified.is_none(),
            "promote_command": promote_command,
            "warnings": warnings,
        }),
    );
    Ok(())
}

fn describe_node(specs: &[NodeSpec], index: usize, base_port: Option<u16>) -> Result<NewNode<'_>> {
    let ports = base_port.map(|port| {
        let ports = Ports::starting_at(port).and_then(|first| first.for_position(position_on_machine(specs, index)));
        ports.context("the ports would exceed 65535: choose a lower --base-port")
    });
    let spec = &specs[index];
    Ok(NewNode {
        host: &spec.host,
        region: &spec.region,
        zone: &spec.zone,
        ports: ports.transpose()?,
    })
}

fn describe_files(node: &AddedNode) -> String {
    let (directory, template) = (node.directory.display(), node.template.display());
    let mut line = format!("Wrote {directory}, with the settings of {template}");
    if !node.shared_hosts.is_empty() {
        line += &format!(" and the shared certificate names {}", join(&node.shared_hosts));
    }
    line + ".\n"
}

fn list_warnings(node: &AddedNode, spec: &NodeSpec, root: &Path) -> Vec<String> {
    let (name, template) = (&node.layout.member.name, node.template.display());
    let mut warnings = check_settings(&node.directory.join(SETTINGS_FILE))
        .unwrap_or_else(|error| vec![format!("the copied settings do not work on this machine: {error:#}")]);
    for (key, others) in &node.differences {
        let others = join(&others.iter().map(|other| format!("n{other}")).collect());
        warnings.push(format!(
            "{name} has {key} as in {template}, but that setting differs in {others}"
        ));
    }
    if !node.omitted_hosts.is_empty() {
        let flags = String::from_iter(node.omitted_hosts.iter().map(|host| format!(" --host {}", quote(host))));
        warnings.push(format!(
            "the certificate of {template} also has {}. If clients reach {name} under such a name, run: \
             synod certs renew --dir {} --node {name}{flags}",
            join(&node.omitted_hosts),
            quote_path(root)
        ));
    }
    for duplicate in &node.duplicates {
        warnings.push(format!(
            "{name} has the same host and ports as {}, which was added earlier but is not a member. Start only one of \
             them, and delete the other's directory",
            duplicate.display()
        ));
    }
    if node.shares_machine {
        warnings.push(format!(
            "{name} shares the machine {} with another node, so they fail together",
            spec.machine()
        ));
    }
    warnings
}

fn join(names: &BTreeSet<String>) -> String {
    Vec::from_iter(names.iter().map(String::as_str)).join(", ")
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
