//! `synod certs rotate-ca`: takes the next step of a CA rotation, if the nodes have completed the last one.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use base::shell::{option, quote_path};
use client::admin_http::AdminCredentials;
use layout::{ClusterDirectory, Rotation, RotationStep, TOKEN_FILE};
use quorum::NodeId;
use serde_json::json;

use super::abbreviate;
use super::loaded::ClusterReport;
use super::old_clients::ClientSurvey;
use super::readiness::RotationKeys;
use crate::init::freshness::{self, OUTDATED};
use crate::init::helm::{describe_upgrade, upgrade_commands};
use crate::init::membership::DirectoryEndpoints;
use crate::output::{format_warnings, print_result_with_advice};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run the command four times, and copy the changed files to the nodes in between:
  1. The nodes trust the old CA and a new one.
  2. The new CA issues the certificates of the nodes, and of the clients in the directory.
  3. The nodes no longer trust the old CA.
  4. The command confirms that, and ends the rotation.
It refuses a step until every member has loaded the previous one. If it is interrupted, repeat it. A fifth \
run begins another rotation; `synod certs status` shows the present step. For a cluster in Kubernetes, it prints the \
commands that forward the admin ports, and those that apply each step. The third run names the clients that still have \
an old certificate; for that, it uses --token-file, or else the directory's admin.token.

Examples:
  synod certs rotate-ca --dir shop
  synod certs rotate-ca --dir shop --skip-node n3

Exit codes: 0 the step was taken; 1 it was refused, or failed; 2 invalid usage.")]
pub(super) struct RotateArgs {
    /// The directory that `synod init` or `synod certs ca` wrote
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Does not wait for this node, by its name or number. It may be cut off until it gets its files; may be repeated
    #[arg(long, value_name = "NODE")]
    skip_node: Vec<String>,
    /// Removes the old CA although clients have recently used its certificates, or a restarted node cannot tell
    #[arg(long)]
    skip_clients: bool,
    #[command(flatten)]
    credentials: AdminCredentials,
    #[command(flatten)]
    nodes: DirectoryEndpoints,
}

pub(super) fn run(args: &RotateArgs) -> Result<()> {
    let mut directory = ClusterDirectory::open(&args.dir)?;
    args.nodes.check_given(&directory, "rotate-ca")?;
    let report = ClusterReport::fetch(&args.nodes, Some(&mut directory))?;
    if let Some(reason) = report.find_distrust(&directory, |node, name| args.is_skipped(node, name)) {
        bail!("nothing is changed, because {reason}");
    }
    let awaited = report
        .nodes
        .iter()
        .filter(|(node, one)| !args.is_skipped(**node, &one.name));
    let members = awaited.filter_map(|(node, one)| Some((*node, one.name.as_str(), one.loaded.as_ref().ok()?)));
    freshness::check_members(&directory, members, "--skip-node")?;
    let Some(rotation) = directory.rotation()? else {
        args.check_reached(&report)?;
        let rotation = directory.begin_rotation()?;
        let changed = directory.apply_rotation(&rotation)?;
        args.print_step(&directory, &rotation, &changed, &[]);
        return Ok(());
    };
    let changed = directory.apply_rotation(&rotation)?;
    if !changed.is_empty() {
        let warning = "the directory had not completed this step, so the command has repeated it".to_owned();
        args.print_step(&directory, &rotation, &changed, &[warning]);
        return Ok(());
    }
    let warnings = args.check_nodes(&directory, &rotation, &report)?;
    let next = match rotation.step {
        RotationStep::TrustBoth => RotationStep::Reissue,
        RotationStep::Reissue => RotationStep::RemoveOld,
        RotationStep::RemoveOld => {
            directory.finish_rotation()?;
            print_completion(&directory, &warnings);
            return Ok(());
        }
    };
    let rotation = directory.record_step(rotation, next)?;
    let changed = directory.apply_rotation(&rotation)?;
    args.print_step(&directory, &rotation, &changed, &warnings);
    Ok(())
}

/// Returns the command for the next step. It skips no node or client, because each step needs that decision anew.
pub(super) fn next_command(dir: &Path, nodes: &DirectoryEndpoints) -> String {
    let (dir, flags) = (quote_path(dir), nodes.format_flags());
    format!("synod certs rotate-ca --dir {dir}{flags}")
}

impl RotateArgs {
    fn is_skipped(&self, node: NodeId, name: &str) -> bool {
        let mut given = self.skip_node.iter();
        given.any(|given| given == name || super::parse_node(given) == Ok(node))
    }

    /// Fails unless a member has confirmed the directory's CA, or all members are skipped.
    fn check_reached(&self, report: &ClusterReport) -> Result<()> {
        ensure!(
            !report.nodes.is_empty(),
            "the directory has no nodes. For the CA of a tenant, see docs/operating/tenants.md"
        );
        let mut awaited = report
            .nodes
            .iter()
            .filter(|(node, one)| !self.is_skipped(**node, &one.name));
        let first = awaited.clone().find_map(|(_, one)| one.loaded.as_ref().err());
        match first {
            Some(reason) if awaited.all(|(_, one)| one.loaded.is_err()) => bail!(
                "nothing is changed, because no member has told what it has loaded ({}). {OUTDATED}",
                report.failures.first().cloned().unwrap_or_else(|| reason.to_string())
            ),
            _ => Ok(()),
        }
    }

    /// Fails unless every node has completed the present step, or is skipped. Returns warnings about the skipped ones.
    fn check_nodes(
        &self,
        directory: &ClusterDirectory,
        rotation: &Rotation,
        report: &ClusterReport,
    ) -> Result<Vec<String>> {
        let (keys, step) = (RotationKeys::of(rotation), rotation.step);
        let (mut obstacles, mut warnings) = (Vec::new(), Vec::new());
        let mut add = |is_skipped: bool, text: String, flag: &str| {
            if is_skipped {
                warnings.push(format!("skipped: {text}"));
            } else {
                obstacles.push(format!("  {text} ({flag} overrides this)"));
            }
        };
        for (node, one) in &report.nodes {
            let name = &one.name;
            let missing = match &one.loaded {
                Ok(loaded) => keys.find_missing(step, loaded).map(|text| format!("{name} {text}")),
                Err(reason) => Some(format!("it is unknown what {name} has loaded: {reason}")),
            };
            let is_skipped = self.is_skipped(*node, name);
            missing
                .into_iter()
                .for_each(|text| add(is_skipped, text, &format!("--skip-node {name}")));
        }
        if step == RotationStep::Reissue {
            let survey = ClientSurvey {
                report,
                keys: &keys,
                credentials: self.credentials(directory),
                timeout: self.nodes.timeout,
            };
            let issued = directory.list_client_names(&rotation.old)?;
            for text in survey.find_obstacles(&issued, |node, name| self.is_skipped(node, name)) {
                add(self.skip_clients, text, "--skip-clients");
            }
        }
        for (keyspace, names) in report.leaving.iter().flatten() {
            for name in names {
                let text = format!("the removed node {name} is still a member of the keyspace {keyspace}");
                add(self.skip_node.contains(name), text, &format!("--skip-node {name}"));
            }
        }
        if let Err(reason) = &report.leaving {
            obstacles.push(format!(
                "  cannot list the keyspaces, which may need removed nodes: {reason}"
            ));
        }
        ensure!(
            !report.nodes.is_empty(),
            "no member is known: give their admin ports with --endpoints"
        );
        if obstacles.is_empty() {
            return Ok(warnings);
        }
        if report.nodes.values().any(|one| one.loaded.is_err()) {
            obstacles.extend(report.failures.iter().map(|failure| format!("  {failure}")));
        }
        let remedy = match &upgrade_commands(directory)[..] {
            [] => format!(
                "If a node lacks its files, copy its ca.pem, node.pem and node.key from {} to its machine. Repeat the \
                 command after a few seconds",
                self.dir.display()
            ),
            commands => format!("{}\nThen repeat the command", describe_upgrade(commands)),
        };
        bail!(
            "step {} of the rotation is not complete, so nothing is changed:\n{}\n{remedy}: {}",
            step as u8,
            obstacles.join("\n"),
            self.same_command()
        )
    }

    /// Returns the given token, or else the directory's.
    fn credentials(&self, directory: &ClusterDirectory) -> AdminCredentials {
        let mut credentials = self.credentials.clone();
        let own = Some(directory.root().join(TOKEN_FILE)).filter(|file| file.exists());
        credentials.token_file = credentials.token_file.or(own);
        credentials
    }

    /// Returns this command with the flags that it needs to get as far as it has.
    fn same_command(&self) -> String {
        let nodes = self
            .skip_node
            .iter()
            .map(|node| format!(" {}", option("--skip-node", node)));
        let clients = if self.skip_clients { " --skip-clients" } else { "" };
        let token = self.credentials.token_file.iter();
        let token = token.map(|file| format!(" --token-file {}", quote_path(file)));
        next_command(&self.dir, &self.nodes) + &String::from_iter(nodes.chain(token)) + clients
    }

    fn print_step(
        &self,
        directory: &ClusterDirectory,
        rotation: &Rotation,
        changed: &BTreeSet<PathBuf>,
        warnings: &[String],
    ) {
        let (ca_file, number) = (directory.ca_file(), rotation.step as u8);
        let ca_file = ca_file.display();
        let (done, files, clients) = match rotation.step {
            RotationStep::TrustBoth => (
                "the nodes are to trust both CAs",
                "ca.pem",
                format!("Give {ca_file} to every client that uses TLS. A client without it fails after the next step."),
            ),
            RotationStep::Reissue => (
                "the new CA has issued the certificates",
                "certificate and key",
                "Give every client that has a certificate of the old CA a new one, and reconnect it.".to_owned(),
            ),
            RotationStep::RemoveOld => (
                "the nodes are to trust only the new CA",
                "ca.pem",
                format!("Give {ca_file} to the clients again, so that the old key cannot pose as a node."),
            ),
        };
        let changed = Vec::from_iter(changed.iter().map(|path| path.to_string_lossy()));
        let next = next_command(&self.dir, &self.nodes);
        let key_id = rotation.new.key_id();
        let commands = upgrade_commands(directory);
        let delivery = if commands.is_empty() {
            format!("Copy each node's {files} to its machine.")
        } else {
            describe_upgrade(&commands)
        };
        let text = format!(
            "Step {number} of 3: {done}. The new CA has the key {}. Wrote:\n  {}\n\
             {delivery}\n{clients}\nThen run the command again: {next}",
            abbreviate(&key_id),
            changed.join("\n  ")
        );
        let json = json!({
            "step": number, "complete": false, "key_id": key_id, "files": changed, "next": next,
            "upgrade_commands": commands, "warnings": warnings,
        });
        print_result_with_advice(text + &format_warnings(warnings), json);
    }
}

fn print_completion(directory: &ClusterDirectory, warnings: &[String]) {
    let nodes = if warnings.is_empty() {
        "No member"
    } else {
        "No member but the skipped ones"
    };
    let text = format!(
        "The rotation is complete. {nodes} trusts the old CA, and {} has only the new one.\n\
         If the old key has leaked, check the members, and replace the admin tokens (docs/operating/certificates.md).",
        directory.ca_file().display()
    );
    print_result_with_advice(
        text + &format_warnings(warnings),
        json!({ "step": RotationStep::RemoveOld as u8, "complete": true, "files": [], "warnings": warnings }),
    );
}
