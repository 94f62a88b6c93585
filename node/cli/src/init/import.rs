//! `synod init --import-values`: brings a directory up to date with Helm's releases, or rebuilds a lost one.

use std::io;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use base::shell::quote_path;
use layout::kubernetes::{Installation, InstallationError, VALUES_FILE, ValuesFile, region_file};
use layout::{ClusterDirectory, LayoutError};
use serde_json::json;

use super::Arguments;
use super::helm::upgrade_commands;
use super::procedure::Procedure;
use crate::output::print_result;

pub(super) fn run(arguments: &Arguments) -> Result<()> {
    let releases = arguments
        .import_values
        .iter()
        .map(|path| read(path))
        .collect::<Result<Vec<_>>>()?;
    match ClusterDirectory::open(arguments.directory()) {
        Err(LayoutError::NoCluster(_)) => rebuild(arguments, &releases),
        opened => update(arguments, opened?, &releases),
    }
}

fn read(path: &Path) -> Result<ValuesFile> {
    let (name, text) = if path.as_os_str() == "-" {
        ("the standard input".into(), io::read_to_string(io::stdin()))
    } else {
        (path.to_owned(), formats::text::read(path))
    };
    let text = text.with_context(|| format!("cannot read {}", name.display()))?;
    Ok(ValuesFile::parse(name, text)?)
}

fn update(arguments: &Arguments, mut directory: ClusterDirectory, releases: &[ValuesFile]) -> Result<()> {
    let known = directory.installation().ok_or(InstallationError::OnMachines)?;
    let mut installation = known.clone();
    arguments.kubernetes.assign_names(&mut installation)?;
    ensure!(
        installation.namespace == known.namespace,
        "the directory's certificates are for the namespace {}",
        known.namespace
    );

    let (mut lines, mut regions) = (Vec::new(), Vec::new());
    for release in releases {
        let (region, changed) = directory.import_values(release)?;
        let file = region_file(directory.root(), &region, VALUES_FILE);
        lines.push(match changed.as_slice() {
            [] => format!("{} has these values already.", file.display()),
            keys => format!("Changed {} in {}.", keys.join(", "), file.display()),
        });
        regions.push(json!({ "name": region, "values_file": file, "changed": changed }));
    }
    directory.save_installation(installation)?;
    print_result(
        lines.join("\n"),
        json!({ "cluster": directory.ca().cluster(), "regions": regions }),
    );
    Ok(())
}

fn rebuild(arguments: &Arguments, releases: &[ValuesFile]) -> Result<()> {
    let root = arguments.directory();
    let mut installation = Installation::of_releases(root, releases, &arguments.without_region)?;
    arguments.kubernetes.assign_names(&mut installation)?;
    let directory = installation.rebuild(root, releases)?;

    let mut procedure = Procedure::new(&directory, Vec::new())?;
    let upgrades = upgrade_commands(&directory);
    procedure.step(
        "Make the nodes trust both CAs. That is step 1 of a rotation:",
        &upgrades,
    );
    procedure.set("upgrade_commands", upgrades);
    procedure.note(&format!(
        "Give {} to every client, and take the other steps with `synod certs rotate-ca --dir {}`. Before step 3, issue \
         each application a new certificate with `synod certs client`.",
        directory.ca_file().display(),
        quote_path(root)
    ));
    procedure.print(&format!(
        "Rebuilt {}, with the nodes' certificates and a new CA.",
        root.display()
    ));
    Ok(())
}
