//! `synod init --add-node` for the directory of `synod init --kubernetes`: adds pods to regions.

use anyhow::{Context, Result};
use layout::kubernetes::{Pod, SECRETS_FILE, VALUES_FILE};
use layout::{ClusterDirectory, NODE_DAYS};
use serde_json::json;

use super::freshness;
use super::helm::{kubectl, upgrade_command};
use super::membership::MembershipOptions;
use super::report::update_scrape_config;
use crate::output::{format_warnings, print_result};

pub(super) fn run(options: &MembershipOptions, directory: &mut ClusterDirectory, regions: &[&str]) -> Result<()> {
    let mut warnings = freshness::check(options, directory)?;
    let added = directory.add_pods(regions)?;
    let pods = directory.pods()?;
    let installation = directory
        .installation()
        .context("the directory is not for Kubernetes")?;
    warnings.extend(directory.ca().expiry_warning(NODE_DAYS));
    warnings.extend(update_scrape_config(directory));

    let mut commands = Vec::new();
    for region in installation
        .regions
        .iter()
        .filter(|one| regions.contains(&one.name.as_str()))
    {
        let own = pods
            .iter()
            .filter(|pod| pod.region == region.name && pod.index >= region.nodes);
        let numbers = Vec::from_iter(own.map(|pod| pod.node.to_string())).join(",");
        let upgrade = upgrade_command(installation, directory.root(), &region.name);
        commands.push(format!("{upgrade} --set 'addedNodes={{{numbers}}}'"));
    }
    let promote_command = format!(
        "{} exec synod-0 -- /usr/bin/synod member promote {}",
        kubectl(installation, &installation.regions[0].name),
        Vec::from_iter(added.iter().map(Pod::member_name)).join(" ")
    );

    let describe = |pod: &Pod| {
        let (name, dir) = (pod.member_name(), directory.root().join(&pod.region));
        let (node, dir) = (pod.node, dir.display());
        format!("Added {name}, the node {node}, to {VALUES_FILE} and {SECRETS_FILE} in {dir}.")
    };
    let text = format!(
        "{}{}\n\nStart the new pods:\n  {}\n\n\
         A node joins as a learner, and promotes itself if that alone adds no risk. When all have started, run:\n  \
         {promote_command}",
        Vec::from_iter(added.iter().map(describe)).join("\n"),
        format_warnings(&warnings),
        commands.join("\n  ")
    );
    let node = |pod: &Pod| json!({ "node": pod.node, "name": pod.member_name(), "region": pod.region });
    print_result(
        text,
        json!({
            "cluster": directory.ca().cluster(),
            "nodes": Vec::from_iter(added.iter().map(node)),
            "upgrade_commands": commands,
            "promote_command": promote_command,
            "warnings": warnings,
        }),
    );
    Ok(())
}
