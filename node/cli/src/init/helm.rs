//! The `helm` and `kubectl` commands for the directory of `synod init --kubernetes`.

use std::path::Path;

use anyhow::Result;
use base::shell::{quote, quote_path};
use layout::ClusterDirectory;
use layout::Ports;
use layout::kubernetes::{Installation, Pod, SECRETS_FILE, VALUES_FILE, region_file};

/// The local port for the admin port of the first pod. Those of the others follow it.
const FIRST_FORWARDED_PORT: usize = 17481;

/// Returns the command that installs a region's release.
pub(super) fn install_command(installation: &Installation, root: &Path, region: &str) -> String {
    format_upgrade(installation, root, region, " --create-namespace")
}

/// Returns the commands that give all regions their present files; none for a cluster on machines.
pub(crate) fn upgrade_commands(directory: &ClusterDirectory) -> Vec<String> {
    upgrade_commands_of(directory, |_| true)
}

/// Like [`upgrade_commands`], for the regions whose names `selects` accepts.
pub(super) fn upgrade_commands_of(directory: &ClusterDirectory, selects: impl Fn(&str) -> bool) -> Vec<String> {
    let Some(installation) = directory.installation() else {
        return Vec::new();
    };
    let regions = installation.present_regions().filter(|region| selects(&region.name));
    Vec::from_iter(regions.map(|region| format_upgrade(installation, directory.root(), &region.name, "")))
}

/// Returns the instructions to run these commands.
pub(crate) fn describe_upgrade(commands: &[String]) -> String {
    format!(
        "Give each region its new secrets. The pods load them within two minutes, without a restart:\n  {}",
        commands.join("\n  ")
    )
}

/// Returns the start of a `kubectl` command for a region.
pub(super) fn kubectl(installation: &Installation, region: &str) -> String {
    format!(
        "kubectl --context {} -n {}",
        context(installation, region),
        installation.namespace
    )
}

/// Returns the start of a `helm` command for a region.
pub(super) fn helm(installation: &Installation, region: &str) -> String {
    format!(
        "helm --kube-context {} -n {}",
        context(installation, region),
        installation.namespace
    )
}

/// Returns the start of a `synod` command in a pod of the first region, or of the next if that is `avoided`.
pub(super) fn synod_in_pod(installation: &Installation, avoided: Option<&str>) -> String {
    let mut regions = installation.present_regions().map(|region| region.name.as_str());
    let region = regions.find(|name| Some(*name) != avoided).unwrap_or_default();
    format!("{} exec synod-0 -- synod", kubectl(installation, region))
}

/// Returns the commands that forward the admin ports of all pods to this machine, and the resulting endpoints.
pub(crate) fn port_forwards(directory: &ClusterDirectory) -> Result<(Vec<String>, Vec<String>)> {
    let (mut commands, mut endpoints) = (Vec::new(), Vec::new());
    if let Some(installation) = directory.installation() {
        for (Pod { region, index, .. }, port) in directory.pods()?.iter().zip(FIRST_FORWARDED_PORT..) {
            let (kubectl, admin) = (kubectl(installation, region), Ports::DEFAULT.http);
            commands.push(format!(
                "{kubectl} port-forward pod/synod-{index} {port}:{admin} >/dev/null &"
            ));
            endpoints.push(format!("https://127.0.0.1:{port}"));
        }
    }
    Ok((commands, endpoints))
}

fn format_upgrade(installation: &Installation, root: &Path, region: &str, flags: &str) -> String {
    let [values, secrets] = [VALUES_FILE, SECRETS_FILE].map(|name| quote_path(region_file(root, region, name)));
    let (helm, release, chart) = (
        helm(installation, region),
        &installation.release,
        quote_path(&installation.chart),
    );
    format!("{helm} upgrade --install {release} {chart}{flags} -f {values} -f {secrets}")
}

fn context(installation: &Installation, region: &str) -> String {
    let known = installation.regions.iter().find(|known| known.name == region);
    quote(known.and_then(|known| known.context.as_deref()).unwrap_or(region))
}
