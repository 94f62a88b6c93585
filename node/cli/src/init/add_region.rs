//! `synod init --add-region`: adds a region with its pods to the directory of `synod init --kubernetes`.

use anyhow::{Context, Result};
use layout::NODE_DAYS;
use layout::kubernetes::{Pod, Region, VALUES_FILE, region_file};
use serde_json::json;

use super::add_node::open;
use super::helm::{install_command, kubectl};
use super::report::update_scrape_config;
use super::{Arguments, freshness};
use crate::output::{format_warnings, print_result};

pub(super) fn run(arguments: &Arguments, region: &Region) -> Result<()> {
    let mut directory = open(arguments)?;
    let mut warnings = freshness::check(&arguments.membership, &directory)?;
    directory.add_region(region)?;
    let added = directory.add_pods(&vec![region.name.as_str(); region.nodes])?;
    let installation = directory
        .installation()
        .context("the directory is not for Kubernetes")?;
    warnings.extend(directory.ca().expiry_warning(NODE_DAYS));
    warnings.extend(update_scrape_config(&directory));

    let first = &installation.regions[0].name;
    let names = Vec::from_iter(added.iter().map(Pod::member_name)).join(" ");
    let install = install_command(installation, directory.root(), &region.name);
    let promote_command = format!(
        "{} exec synod-0 -- /usr/bin/synod member promote {names}",
        kubectl(installation, first)
    );
    let text = format!(
        "Added the region {}, with {names}.{}\n\n\
         {} is a copy of the values of {first}. Check that it has the image that runs now.\n\
         If it has peerRanges, add the new region's in every region, and upgrade those. Then install it:\n  \
         {install}\n\n\
         Its nodes join as learners. If the quorum system names regions, they get their votes from a new one \
         (docs/operating/change-quorums.md). Otherwise, when all have started, run:\n  \
         {promote_command}",
        region.name,
        format_warnings(&warnings),
        region_file(directory.root(), &region.name, VALUES_FILE).display()
    );
    let node = |pod: &Pod| json!({ "node": pod.node, "name": pod.member_name(), "region": pod.region });
    print_result(
        text,
        json!({
            "cluster": directory.ca().cluster(),
            "nodes": Vec::from_iter(added.iter().map(node)),
            "install_commands": [install],
            "promote_command": promote_command,
            "warnings": warnings,
        }),
    );
    Ok(())
}
