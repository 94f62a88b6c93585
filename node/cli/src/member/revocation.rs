//! `synod member revoke`, `allow` and `revoked`.

use std::path::{Path, PathBuf};

use admin_api::revocations::{RevocationRequest, RevokedNode};
use anyhow::{Context, Result, ensure};
use archive::Timestamp;
use clap::Args;
use client::admin::{AdminClient, calls};
use client::admin_http::AdminCredentials;
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use formats::pem;
use quorum::NodeId;
use serde_json::json;
use tabled::builder::Builder;
use tabled::settings::Style;
use transport::NodeCertificate;

use super::editor::MemberEditor;
use crate::node_names::NodeNames;
use crate::output::{is_json, print_json, print_result};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod member remove eu-3
  synod member revoke 6

  # a member whose key has leaked, once it runs with a new key and certificate
  synod member revoke eu-2 --issued-before certs/node-5.pem

Exit codes: 0 success; 1 the change was rejected, or no node responded.")]
pub(super) struct RevokeArgs {
    /// The node's number, or the name of a member
    node: String,
    /// Revokes only the certificates that are older than this one [default: all, including future ones]
    #[arg(long, value_name = "FILE")]
    issued_before: Option<PathBuf>,
    /// Disconnects the node even if a keyspace needs it
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # a removed node returns with an empty disk
  synod member allow 6

  # a new node gets the number of a revoked one
  synod member allow 6 --issued-since certs/node-6.pem")]
pub(super) struct AllowArgs {
    /// The node's number, or the name of a member
    node: String,
    /// Accepts only this certificate and newer ones [default: all, including those that were revoked]
    #[arg(long, value_name = "FILE")]
    issued_since: Option<PathBuf>,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Debug, Args)]
struct ChangeOptions {
    #[command(flatten)]
    credentials: AdminCredentials,
    #[command(flatten)]
    common: RevokedArgs,
}

#[derive(Debug, Args)]
pub(super) struct RevokedArgs {
    #[command(flatten)]
    admin: Endpoints,
}

pub(super) fn revoke(args: &RevokeArgs) -> Result<()> {
    let (node, force) = (find_node(&args.node, &args.options.common.admin)?, args.force);
    let issued_before = args
        .issued_before
        .as_ref()
        .map(|file| read_issue_time(file, node))
        .transpose()?;
    change(
        &args.options,
        node,
        RevocationRequest::Revoke {
            node,
            issued_before,
            force,
        },
    )
}

pub(super) fn allow(args: &AllowArgs) -> Result<()> {
    let node = find_node(&args.node, &args.options.common.admin)?;
    let issued_since = args
        .issued_since
        .as_ref()
        .map(|file| read_issue_time(file, node))
        .transpose()?;
    change(&args.options, node, RevocationRequest::Allow { node, issued_since })
}

pub(super) fn list(args: &RevokedArgs) -> Result<()> {
    let revoked = fetch_revoked(&args.admin)?;
    if is_json() {
        print_json(json!(revoked));
    } else if revoked.is_empty() {
        println!("no certificate is revoked");
    } else {
        let names = NodeNames::fetch(&args.admin);
        let mut table = Builder::default();
        table.push_record(["node", "revoked", "at"]);
        for entry in &revoked {
            table.push_record([
                names.by_number(entry.node),
                describe(entry),
                format_time(entry.revoked_at),
            ]);
        }
        println!("{}", table.build().with(Style::sharp()));
    }
    Ok(())
}

/// Returns the revocations, as the first node that responds knows them.
pub(super) fn fetch_revoked(admin: &Endpoints) -> Result<Vec<RevokedNode>> {
    Ok(AdminClient::anonymous(admin).send(&calls::list_revocations())?)
}

fn change(options: &ChangeOptions, node: NodeId, request: RevocationRequest) -> Result<()> {
    let revoked =
        AdminClient::new(&options.common.admin, &options.credentials).send(&calls::change_revocation(&request))?;
    let text = match revoked.iter().find(|entry| entry.node == node) {
        Some(entry) => format!("node {node}: {} are revoked", describe(entry)),
        None => format!("node {node}: no certificate is revoked, and it may join"),
    };
    print_result(text, json!(revoked));
    Ok(())
}

fn find_node(text: &str, admin: &Endpoints) -> Result<NodeId> {
    if let Ok(number) = text.trim().parse() {
        return Ok(NodeId(number));
    }
    let live = ClusterStatus::fetch(admin)?;
    let node = MemberEditor::new(live.newest()).find(text).map(|member| member.node);
    node.context("name a removed node by its number")
}

/// Returns the start of the validity period of the certificate in `file`, which must belong to `node`.
fn read_issue_time(file: &Path, node: NodeId) -> Result<i64> {
    let read = || -> Result<i64> {
        let certificate = NodeCertificate::from_chain(&pem::certificates("certificate", &std::fs::read(file)?)?)?;
        let owner = certificate.identity;
        ensure!(owner.node == node, "it belongs to {owner}, not to node {node}");
        Ok(certificate.issued_at)
    };
    read().with_context(|| format!("cannot use {}", file.display()))
}

fn describe(entry: &RevokedNode) -> String {
    match entry.issued_before {
        Some(time) => format!("certificates with notBefore earlier than {}", format_time(time)),
        None => "all certificates".to_owned(),
    }
}

fn format_time(seconds: i64) -> String {
    Timestamp(seconds.saturating_mul(1000)).to_string()
}
