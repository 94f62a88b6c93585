//! `synod certs renew`: replaces the certificates of a cluster's nodes.

use std::path::{Path, PathBuf};

use anyhow::Result;
use base::shell::quote_path;
use layout::inspect::CertificateSummary;
use layout::{ClusterDirectory, NODE_DAYS, RenewalRequest};
use quorum::NodeId;
use serde_json::json;

use super::{abbreviate, parse_node};
use crate::init::freshness::{self, OUTDATED};
use crate::init::helm::{describe_upgrade, upgrade_commands};
use crate::init::membership::MembershipOptions;
use crate::output::{format_warnings, print_result_with_advice};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each node gets a new key, and a certificate with the same names, even if the old one has expired. Without --node, the \
command asks the cluster for its members, skips removed nodes, and renews the client root of `synod init` too. It \
refuses a directory that is older than the cluster; without a response, it warns and relies on it. If \
it is interrupted, repeat it. For a cluster in Kubernetes, it rewrites each region's secrets.yaml, and prints the \
commands that apply them.

Examples:
  synod certs renew --dir shop
  synod certs renew --dir shop --node n2 --host db2.example.com")]
pub(super) struct RenewArgs {
    /// The directory that `synod init` or `synod certs ca` wrote
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Renews only this node, such as n2 or 2; may be repeated
    #[arg(long, value_name = "NODE", value_parser = parse_node)]
    node: Vec<NodeId>,
    /// Adds a DNS name or IP address to each renewed certificate; may be repeated
    #[arg(long, value_name = "HOST")]
    host: Vec<String>,
    /// Days until the certificates expire
    #[arg(long, default_value_t = NODE_DAYS, value_parser = clap::value_parser!(u32).range(1..=36500))]
    days: u32,
    /// Also renews the CA's certificate for ten years, with the same key. Clients need the new ca.pem before the old one
    /// expires
    #[arg(long, conflicts_with = "node")]
    ca: bool,
    #[command(flatten)]
    membership: MembershipOptions,
}

pub(super) fn run(args: RenewArgs) -> Result<()> {
    let mut directory = ClusterDirectory::open(&args.dir)?;
    let (mut warnings, mut removed) = (Vec::new(), Vec::new());
    // Only the directory of a cluster on machines knows where its nodes run.
    if args.node.is_empty() && !directory.peer_addresses().is_empty() {
        warnings.extend(check_members(&args.membership, &mut directory)?);
    } else {
        warnings.extend(freshness::check(&args.membership, &directory)?);
    }
    if args.node.is_empty() {
        warnings.extend(directory.find_missing_nodes()?.iter().map(|node| {
            format!(
                "n{node} is not in {}, and was not renewed. If it is still a member, copy its directory back, \
                 without data/",
                args.dir.display()
            )
        }));
        removed.extend(directory.find_removed_nodes());
    }
    let remaining_days = directory.ca().remaining_days();
    let renews_all = args.node.is_empty();
    let renewed = directory.renew(&RenewalRequest {
        nodes: args.node.into_iter().collect(),
        hosts: args.host,
        days: args.days,
        extends_ca: args.ca,
    })?;
    directory.update_secrets()?;
    let client = if renews_all {
        directory.renew_root_client(args.days)?
    } else {
        None
    };
    let client = client.map(|files| files.certificate.to_string_lossy().into_owned());
    warnings.extend(directory.ca().expiry_warning(args.days));
    if args.ca {
        let needed_by = if renewed.is_empty() {
            "install the new ca.pem wherever this CA is trusted, for a keyspace as NAME.pem on each node"
        } else {
            "give every client the new ca.pem"
        };
        warnings.push(format!(
            "{needed_by}: the previous one is valid for {remaining_days} more days"
        ));
    }
    if renewed.is_empty() {
        let (file, days) = (directory.ca_file(), directory.ca().remaining_days());
        let text = format!(
            "Renewed {} for {days} days, with the same key. The directory has no certificates of nodes.",
            file.display()
        );
        print_result_with_advice(
            text + &format_warnings(&warnings),
            json!({ "nodes": [], "days": args.days, "removed": removed, "warnings": warnings }),
        );
        return Ok(());
    }
    warnings.extend(describe_other_cas(&directory, &args.dir, &args.membership));
    let (mut text, mut nodes) = (format!("Renewed for {} days, with new keys:\n", args.days), Vec::new());
    for one in &renewed {
        let (certificate, key) = (one.files.certificate.to_string_lossy(), one.files.key.to_string_lossy());
        text += &format!("  {certificate}  {}\n", one.hosts.join(", "));
        nodes.push(json!({ "node": one.node, "certificate": certificate, "key": key, "hosts": one.hosts }));
    }
    text.extend(client.iter().map(|file| format!("  {file}  the client root\n")));
    // A removed pod is gone, and no region's secrets have its key.
    if !removed.is_empty() && directory.installation().is_none() {
        let names = Vec::from_iter(removed.iter().map(|node| format!("n{node}")));
        text += &format!(
            "Skipped the removed nodes: {}. If a keyspace still needs one, renew it with --node.\n",
            names.join(", ")
        );
    }
    let commands = upgrade_commands(&directory);
    if commands.is_empty() {
        text +=
            "Copy each node's certificate, key and ca.pem to its machine. A running node loads them within seconds.";
    } else {
        text += "The certificates of their client ports and admin ports were renewed too.\n";
        text += &describe_upgrade(&commands);
    }
    let (dir, flags) = (quote_path(&args.dir), args.membership.nodes.format_flags());
    text += &format!("\nTo check that: synod certs status --dir {dir}{flags}");
    print_result_with_advice(
        text + &format_warnings(&warnings),
        json!({
            "nodes": nodes, "days": args.days, "removed": removed, "upgrade_commands": commands, "warnings": warnings,
            "client_certificate": client,
        }),
    );
    Ok(())
}

/// Records the present members. Returns warnings if they are unknown, or some have not responded.
fn check_members(options: &MembershipOptions, directory: &mut ClusterDirectory) -> Result<Vec<String>> {
    let checked = freshness::check_and_record_members(options, directory)?;
    let unverified = checked.unverified.map(|reason| {
        format!(
            "could not verify the present members ({reason}), so removed nodes may have been renewed too. {OUTDATED}"
        )
    });
    Ok(unverified.into_iter().chain(checked.warning).collect())
}

/// Warns of the CAs that the nodes trust once they get these files. An administrator may have removed them there.
fn describe_other_cas(directory: &ClusterDirectory, dir: &Path, options: &MembershipOptions) -> Vec<String> {
    if !matches!(directory.rotation(), Ok(None)) {
        let next = super::rotate::next_command(dir, &options.nodes);
        return vec![format!("a CA rotation is unfinished: {next}")];
    }
    let others = match directory.find_other_cas() {
        Ok(others) => others,
        Err(error) => return vec![format!("cannot check which other CAs are trusted: {error}")],
    };
    let describe = |(ca, files): (CertificateSummary, Vec<PathBuf>)| {
        let files = Vec::from_iter(files.iter().map(|file| file.to_string_lossy()));
        format!(
            "a second CA, {:?} with the key {}, is in {}. If the nodes must not trust it, remove it before \
             you copy these files",
            ca.name,
            abbreviate(&ca.key_id()),
            files.join(", ")
        )
    };
    others.into_iter().map(describe).collect()
}
