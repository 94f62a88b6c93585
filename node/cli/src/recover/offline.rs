//! `synod recover --unsafe`: builds a snapshot from the remaining disks of a cluster that has lost too many disks.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow, bail};
use backup::recover::{LostCluster, RecoveryResult, recover};
use base::shell::quote_path;
use base::text::escape_line;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;
use settings::keyspace::{DEFAULT, KeyspaceRecord};
use settings::{Settings, SettingsLayers, permissions};
use storage::{DirectoryStatus, Store};

use crate::advice::Advice;
use crate::backup_summary::summary_json;
use crate::environment::environment;
use crate::output::{fail, invalid_usage, print_result};

/// The arguments of `synod recover --from`.
pub(super) struct Arguments {
    pub(super) accepted: bool,
    pub(super) settings: PathBuf,
    pub(super) from: Vec<PathBuf>,
    pub(super) keyspace: String,
    pub(super) to: PathBuf,
    pub(super) report: Option<PathBuf>,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    if !arguments.accepted {
        let error = anyhow!(
            "this decides about writes whose outcome is unknown, and may lose acknowledged ones. Use --unsafe to accept \
             that; `synod recover --help` names the alternatives."
        );
        return invalid_usage("recover", error);
    }
    let (keyspace, is_other_keyspace) = (&arguments.keyspace, arguments.keyspace != DEFAULT);
    eprintln!(
        "synod recover: UNSAFE. Writes may be lost if they exist only on disks that are not given with --from. No disk is changed."
    );
    if is_other_keyspace {
        eprintln!(
            "synod recover: No node may serve {keyspace}, now or later. If the cluster runs, this command makes its nodes close the directories: \
             synod keyspace delete {keyspace} --accept-risk lost-writes"
        );
    } else {
        eprintln!("synod recover: No node of this cluster may run, now or later.");
    }
    match recover_snapshot(arguments) {
        Ok((recovered, report)) => {
            let (slots, next) = (&recovered.report, next_steps(arguments, &report));
            let json = json!({
                "file": arguments.to.to_string_lossy(),
                "report": report.to_string_lossy(),
                "snapshot": summary_json(&recovered.facts),
                "slots": { "certain": slots.certain, "adopted": slots.adopted, "lost": slots.lost, "unknown": slots.unknown },
                "possible_loss_after_revision": slots.possible_loss_after,
                "next": Vec::from_iter(next.lines().map(str::trim)),
                // The rest of the text has keys.
                "advice": Advice::find_all(&next),
            });
            print_result(format!("{}{next}", slots.text()), json);
            ExitCode::SUCCESS
        }
        Err(reason) => {
            let code = fail("recover", reason);
            if let Some(others) = others(arguments).filter(|_| !is_other_keyspace) {
                eprintln!("synod recover: {others}");
            }
            code
        }
    }
}

fn recover_snapshot(arguments: &Arguments) -> Result<(RecoveryResult, PathBuf)> {
    // Apply the environment as the node does, because a pod's settings may come from variables.
    let layers = SettingsLayers::new()
        .with_file(&arguments.settings)?
        .with_environment(environment());
    let mut settings = Settings::resolve(&layers)?;
    if let Some(disk) = arguments.from.first() {
        settings.load_initial_configuration(disk)?;
    }
    let mut directories = arguments.from.clone();
    if arguments.keyspace != DEFAULT {
        let records = arguments.from.iter().map(|disk| record(disk, &arguments.keyspace));
        let records: Vec<KeyspaceRecord> = records.collect::<Result<_, _>>()?;
        check_same_keyspace(&arguments.from, &records)?;
        settings = settings.for_keyspace(&records[0])?;
        directories = arguments
            .from
            .iter()
            .zip(&records)
            .map(|(disk, record)| KeyspaceRecord::dir(disk, record.number()))
            .collect();
    }
    permissions::restrict_new_files(&arguments.to);
    let report = arguments.report.clone().unwrap_or_else(|| {
        let mut name = arguments.to.as_os_str().to_owned();
        name.push(".report");
        name.into()
    });
    if storage::files::exists(&report)? {
        bail!("{} exists already", report.display());
    }
    let lost = LostCluster {
        cluster: &settings.cluster,
        cluster_id: settings.cluster_id().0,
        genesis: &settings.genesis,
        directories: &directories,
        node_directories: &arguments.from,
        keyspace: Some(arguments.keyspace.as_str()).filter(|name| *name != DEFAULT),
    };
    let bar = std::io::stderr().is_terminal().then(|| {
        let style = ProgressStyle::with_template("{msg} {bar:24} {bytes} of about {total_bytes}");
        ProgressBar::new(0).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
    });
    let recovered = recover(&lost, &arguments.to, &mut |directory: &Path, looked| {
        if let Some(bar) = &bar {
            bar.set_message(escape_line(&format!("{}/{}", directory.display(), looked.part)));
            bar.set_length(looked.of.max(looked.bytes));
            bar.set_position(looked.bytes);
        }
    });
    if let Some(bar) = bar {
        bar.finish_and_clear();
    }
    let recovered = recovered?;
    std::fs::write(&report, recovered.report.text()).with_context(|| report.display().to_string())?;
    Ok((recovered, report))
}

fn next_steps(arguments: &Arguments, report: &Path) -> String {
    let (to, report, name) = (quote_path(&arguments.to), report.display(), &arguments.keyspace);
    if name != DEFAULT {
        return format!(
            "The report is in {report}. Next, while the cluster runs, recreate {name}. The second command erases what is left of the \
             old one; in a new cluster, only the third is needed:\n  \
             synod keyspace delete {name} --accept-risk lost-writes\n  \
             synod keyspace purge {name}\n  \
             synod snapshot restore {to} --keyspace {name} --home REGION"
        );
    }
    let others = others(arguments).map_or(String::new(), |others| format!("{others}\n"));
    format!(
        "{others}The report is in {report}. Next, start the nodes of a NEW cluster with empty disks, and run:\n  \
         synod bootstrap --from {to}"
    )
}

/// Returns the record of `keyspace` on `disk`, and fails if the keyspace's directory is missing there.
fn record(disk: &Path, keyspace: &str) -> Result<KeyspaceRecord> {
    let known: Vec<KeyspaceRecord> = KeyspaceRecord::load_all(disk).into_iter().flatten().collect();
    let shown = disk.display();
    let Some(record) = known.iter().rfind(|record| record.name() == keyspace) else {
        let names: Vec<&str> = [DEFAULT]
            .into_iter()
            .chain(known.iter().map(KeyspaceRecord::name))
            .collect();
        bail!(
            "{shown} has no keyspace \"{keyspace}\", only {}. --from takes the data directory of a node; leave out those without it, such as nodes outside its regions",
            names.join(", ")
        );
    };
    if Store::try_directory_status(&KeyspaceRecord::dir(disk, record.number()))? != DirectoryStatus::Something {
        bail!("{shown} has lost the directory of {keyspace}: leave it out");
    }
    Ok(record.clone())
}

/// Checks that the keyspace name refers to the same keyspace on all disks. A disk that was offline may still contain a
/// purged keyspace whose name has since been reused.
fn check_same_keyspace(disks: &[PathBuf], records: &[KeyspaceRecord]) -> Result<()> {
    let newest = records.iter().map(KeyspaceRecord::number).max();
    let mut all = disks.iter().zip(records);
    match all.find(|(_, record)| Some(record.number()) != newest) {
        None => Ok(()),
        Some((disk, record)) => Err(anyhow!(
            "{} has an earlier keyspace of the name {} than the other disks: leave it out",
            disk.display(),
            record.name()
        )),
    }
}

/// Returns a reminder about the other keyspaces on the disks, if there are any.
fn others(arguments: &Arguments) -> Option<String> {
    let records = arguments
        .from
        .iter()
        .flat_map(|disk| KeyspaceRecord::load_all(disk))
        .flatten();
    let names: BTreeSet<String> = records.map(|record| record.name().to_owned()).collect();
    let names: Vec<String> = names.into_iter().collect();
    (!names.is_empty()).then(|| {
        format!(
            "This covers only the keyspace default. These keyspaces have their own logs, and need the same command with --keyspace: {}",
            names.join(", ")
        )
    })
}
