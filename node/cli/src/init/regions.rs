//! `synod init --add-region` and `--remove-region`, for the directory of `synod init --kubernetes`.

use anyhow::{Result, ensure};
use base::shell::quote_path;
use layout::ClusterDirectory;
use layout::kubernetes::{InstallationError, Pod, Region, ValuesFile};

use super::Arguments;
use super::add_node::open;
use super::freshness::{self, RunningMember};
use super::helm::{helm, install_command, kubectl, upgrade_commands_of};
use super::procedure::Procedure;

pub(super) fn add(arguments: &Arguments, region: &Region) -> Result<()> {
    let (mut directory, mut region) = (open(arguments)?, region.clone());
    arguments
        .kubernetes
        .assign_contexts(std::slice::from_mut(&mut region))?;
    let (warnings, running) = freshness::check_and_list_members(&arguments.membership, &directory)?;
    check_values(&directory, &running)?;
    let added = directory.add_region(&region, &arguments.kubernetes.peer_ranges)?;

    let (name, source) = (region.name.as_str(), &added.source);
    let mut procedure = Procedure::new(&directory, warnings)?;
    if !added.differences.is_empty() {
        let keys = Vec::from_iter(added.differences).join(", ");
        let warning = format!("the regions' values differ in {keys}. Check that those of {source} suit {name}");
        procedure.warnings.push(warning);
    }
    let upgrades = upgrade_commands_of(&directory, |other| added.extended.iter().any(|one| one == other));
    procedure.step("First let the other regions admit its addresses:", &upgrades);
    procedure.set("upgrade_commands", upgrades);
    procedure.allow(&added.pods, Some(name));
    let install = [install_command(procedure.installation, directory.root(), name)];
    procedure.step(
        "Install it, and create any Secrets of your own that the values name:",
        &install,
    );
    procedure.set("install_commands", install.as_slice());
    if procedure.has_operator {
        procedure.note("Its values must have the image of the SynodCluster. Install the operator there too.");
    }
    procedure.promote(&added.pods, Some(name));
    procedure.suggest_system("names regions, or has fixed counts")?;

    let names = Vec::from_iter(added.pods.iter().map(Pod::member_name)).join(", ");
    procedure.print(&format!(
        "Added the region {name}, with {names} and a copy of the values of {source}."
    ));
    Ok(())
}

pub(super) fn remove(arguments: &Arguments, name: &str) -> Result<()> {
    let mut directory = open(arguments)?;
    let (pods, was_removed) = directory.remove_region(name)?;

    let mut procedure = Procedure::new(&directory, Vec::new())?;
    procedure.note(&format!(
        "No keyspace may need {name}: move those whose home it is, and change each placement and quorum system that \
         names it (docs/operating/kubernetes.md)."
    ));
    procedure.remove(&Vec::from_iter(pods.iter().map(Pod::member_name)));
    procedure.suggest_system(&format!("names {name}, or has fixed counts"))?;

    let (installation, dir) = (procedure.installation, directory.root().join(name));
    let kubectl = kubectl(installation, name);
    let claims = String::from_iter(pods.iter().map(|pod| format!(" data-synod-{}", pod.index)));
    let commands = [
        format!(
            "{} uninstall {} --cascade foreground",
            helm(installation, name),
            installation.release
        ),
        format!("{kubectl} delete pvc{claims}"),
        format!("{kubectl} delete secret synod-certificates synod-tls synod-operators --ignore-not-found"),
        format!("rm -r {}", quote_path(&dir)),
    ];
    procedure.step(
        "Then uninstall the region, and delete its disks, its keys and its files:",
        &commands,
    );
    if procedure.has_operator {
        procedure.note("Uninstall its operator too.");
    }
    procedure.note("If the other regions have its addresses in peerRanges, take them out.");

    procedure.print(&if was_removed {
        format!("An earlier run has removed the region {name} from the directory. Take the remaining steps.")
    } else {
        format!("Removed the region {name} from the directory.")
    });
    Ok(())
}

/// Fails unless the files can stand for the running regions.
fn check_values(directory: &ClusterDirectory, running: &[RunningMember]) -> Result<()> {
    let installation = directory.installation().ok_or(InstallationError::OnMachines)?;
    let Some(first) = installation.present_regions().next() else {
        return Ok(());
    };
    let values = directory.read_values(first)?;
    let lines = running.iter().flat_map(|member| {
        let lacking = find_lacking(&values, member).into_iter();
        lacking.map(|setting| format!("\n  {} runs with {setting}", member.name))
    });
    let lines = String::from_iter(lines);
    ensure!(
        lines.is_empty(),
        "nothing is changed, because the values of {} lack settings of the running members:{lines}\n\
         Add them to the values of all regions, or take over those of each release with --import-values",
        first.name
    );
    Ok(())
}

/// Returns the protections of a running member that a region with these values would not have.
fn find_lacking(values: &ValuesFile, member: &RunningMember) -> Vec<String> {
    let is_lacking = |setting: &&String| match setting.as_str() {
        "client_tls.cert_file" | "http_tls.cert_file" => !values.has_tls(),
        "client_tls.trusted_ca_file" => !values.verifies_clients(),
        other => !values.has_setting(other),
    };
    let mut lacking = Vec::from_iter(member.protections.iter().filter(is_lacking).cloned());

    let url = values.backup("url").unwrap_or_default();
    if let Some(backup) = member.backup.as_ref().filter(|backup| !backup.url.is_empty()) {
        if backup.url.trim_end_matches('/') != url.trim_end_matches('/') {
            lacking.push(format!("backup.url {}", backup.url));
        }
        if !backup.recipients.is_empty() && values.backup("recipients").is_none() {
            lacking.push("backup.recipients".to_owned());
        }
    }
    lacking
}
