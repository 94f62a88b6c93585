//! The `helm` and `kubectl` commands for the directory of `synod init --kubernetes`.

use std::path::Path;

use anyhow::Result;
use layout::ClusterDirectory;
use layout::Ports;
use layout::kubernetes::{Installation, Pod, SECRETS_FILE, VALUES_FILE, region_file};

use super::report::quote;

/// The name of the Helm release in each region.
const RELEASE: &str = "synod";

/// The local port for the admin port of the first pod. Those of the others follow it.
const FIRST_FORWARDED_PORT: usize = 17481;

/// Returns the command that installs a region's release.
pub(super) fn install_command(installation: &Installation, root: &Path, region: &str) -> String {
    let [values, secrets] = [VALUES_FILE, SECRETS_FILE].map(|name| quote(&region_file(root, region, name)));
    let helm = helm(installation, region, "install");
    format!("{helm} --create-namespace -f {values} -f {secrets}")
}

/// Returns the command that gives a region its present secrets. It leaves out the values file, which would undo a later
/// `--set`, such as that of a newer image.
pub(super) fn upgrade_command(installation: &Installation, root: &Path, region: &str) -> String {
    let secrets = quote(&region_file(root, region, SECRETS_FILE));
    format!("{} --reuse-values -f {secrets}", helm(installation, region, "upgrade"))
}

/// Returns the commands that give all regions their present secrets; none for a cluster on machines.
pub(crate) fn upgrade_commands(directory: &ClusterDirectory) -> Vec<String> {
    let Some(installation) = directory.installation() else {
        return Vec::new();
    };
    let regions = installation.regions.iter();
    Vec::from_iter(regions.map(|region| upgrade_command(installation, directory.root(), &region.name)))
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
    format!("kubectl --context {region} -n {}", installation.namespace)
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

fn helm(installation: &Installation, region: &str, verb: &str) -> String {
    let (namespace, chart) = (&installation.namespace, quote(&installation.chart));
    format!("helm --kube-context {region} -n {namespace} {verb} {RELEASE} {chart}")
}
