//! `synod support-bundle`: collects what a bug report needs into one archive.

mod node_files;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use base::clock::unix_time;
use base::format::pluralize;
use clap::Args;
use client::survey::cluster_status::ClusterStatus;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;
use server::diagnostics::Redactor;
use tempfile::NamedTempFile;

use crate::keyspace_client::AdminTarget;
use crate::output::{exit_code, format_warnings, print_result};
use node_files::{NodeFiles, format_json};

/// The directory in the archive that has all files.
const ROOT: &str = "synod-support";

/// Collects the status, verdict, settings, version, metrics and recent warnings of all nodes into one archive
///
/// The command needs no quorum, and lists the nodes that did not respond. The archive has no keys, values, tokens,
/// passwords or private keys. It does have addresses, paths, and the names of nodes, keyspaces and clients. The
/// settings and warnings of a node on another machine need a token, with any role.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod support-bundle --out support.tar.gz
  synod support-bundle --out support.tar.gz --endpoints 10.1.0.1:7480 --token-file viewer.token

Exit codes: 0 the archive was written, even if it is incomplete; 1 no node responded, or the file cannot be written; 2 \
invalid usage.")]
pub(super) struct Arguments {
    /// The archive to create, a .tar.gz file
    #[arg(long = "out", value_name = "FILE")]
    to: PathBuf,
    #[command(flatten)]
    admin: AdminTarget,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    exit_code("support-bundle", arguments.run())
}

impl Arguments {
    fn run(&self) -> Result<()> {
        let path = self.to.display();
        ensure!(!self.to.exists(), "{path} exists: remove it, or choose another name");
        let directory = self.to.parent().unwrap_or(Path::new("."));
        let file = NamedTempFile::new_in(directory).with_context(|| format!("cannot create {path}"))?;
        let redactor = Redactor::for_process(self.admin.credentials.token_file.as_deref());
        let (live, unreached) = self.survey()?;
        let nodes = Vec::from_iter(live.iter().flat_map(|live| self.collect(live, &redactor)));

        let missing = live.iter().flat_map(ClusterStatus::missing_members);
        let missing = Vec::from_iter(missing.map(|member| member.name.as_str()));
        let failures = unreached.iter().chain(nodes.iter().flat_map(|node| &node.failures));
        let failures = Vec::from_iter(failures.map(|failure| redactor.redact(failure)));
        let mut manifest = json!({
            "cluster": live.as_ref().map(|live| &live.nodes[0].1.cluster),
            "created_unix_seconds": unix_time().as_secs(),
            "command_version": env!("CARGO_PKG_VERSION"),
            "nodes": Vec::from_iter(nodes.iter().map(|node| json!({ "name": node.name, "directory": node.directory }))),
            "missing_nodes": missing,
            "failures": failures,
        });
        let written = write_archive(file, &self.to, &format_json(manifest.clone(), &redactor), &nodes);
        written.with_context(|| format!("cannot write {path}"))?;

        let mut warnings = Vec::from_iter(missing.iter().map(|name| format!("{name} did not respond")));
        warnings.extend(failures);
        let count = pluralize(nodes.len() as u64, "node");
        manifest["file"] = json!(path.to_string());
        print_result(
            format!("wrote {path} with {count}{}", format_warnings(&warnings)),
            manifest,
        );
        Ok(())
    }

    /// Returns the statuses, and the errors of the endpoints that gave none. A node that waits to bootstrap or to join
    /// has no status, but its error says what it waits for.
    fn survey(&self) -> Result<(Option<ClusterStatus>, Vec<String>)> {
        let endpoints = &self.admin.nodes().admin;
        match ClusterStatus::fetch_all(endpoints) {
            Ok(live) => {
                let failures = live.failures.clone();
                Ok((Some(live), failures))
            }
            Err(error) => {
                let errors = Vec::from_iter(
                    endpoints
                        .fetch_statuses()
                        .into_iter()
                        .filter_map(|(_, result)| result.err()),
                );
                if errors.iter().all(|error| error.unavailable_reason().is_none()) {
                    return Err(error.into());
                }
                Ok((None, errors.iter().map(ToString::to_string).collect()))
            }
        }
    }

    /// Reads all nodes at the same time.
    fn collect(&self, live: &ClusterStatus, redactor: &Redactor) -> Vec<NodeFiles> {
        // Two endpoints may lead to the same node.
        let nodes = BTreeMap::from_iter(live.nodes.iter().map(|node| (node.1.node, node)));
        std::thread::scope(|scope| {
            let threads = nodes.into_values().map(|(endpoint, status)| {
                scope.spawn(move || NodeFiles::collect(endpoint, status, &self.admin, redactor))
            });
            let threads = Vec::from_iter(threads).into_iter();
            Vec::from_iter(threads.map(|thread| thread.join().expect("a request does not panic")))
        })
    }
}

/// Fills `file`, which only its owner can read, and moves it to `path`.
fn write_archive(file: NamedTempFile, path: &Path, manifest: &str, nodes: &[NodeFiles]) -> std::io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    let unix_seconds = unix_time().as_secs();
    let mut append = |name: &str, content: &str| {
        let mut header = tar::Header::new_ustar();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(unix_seconds);
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, format!("{ROOT}/{name}"), content.as_bytes())
    };

    append("manifest.json", manifest)?;
    for node in nodes {
        for (name, content) in &node.files {
            append(&format!("{}/{name}", node.directory), content)?;
        }
    }

    archive.into_inner()?.finish()?.persist_noclobber(path)?;
    Ok(())
}
