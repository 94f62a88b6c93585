//! `synod certs status`: shows what each node has loaded, and how that differs from the directory.

use std::collections::BTreeSet;
use std::path::PathBuf;

use admin_api::certificates::{LoadedCertificate, LoadedCertificates};
use anyhow::{Result, ensure};
use control::verdict::CertificateKind;
use layout::ClusterDirectory;
use layout::certs::CertsError;
use quorum::NodeId;
use serde_json::json;
use tabled::builder::Builder;
use tabled::settings::Style;
use time::OffsetDateTime;

use super::abbreviate;
use super::loaded::ClusterReport;
use crate::init::membership::DirectoryEndpoints;
use crate::node_names::node_cell;
use crate::output::print_result_with_advice;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Certificates are identified by the beginning of the SHA-256 digest of their public key.

Examples:
  synod certs status --dir shop
  synod certs status --endpoints https://db1.example.com:7480 --cacert ca.pem

Exit codes: 0 every member has responded, has the files of the directory, has rejected no file, and lacks no \
revocation that another one has; 1 otherwise; 2 invalid usage.")]
pub(super) struct StatusArgs {
    /// The directory that `synod init` or `synod certs ca` wrote, to compare the nodes with
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    nodes: DirectoryEndpoints,
}

pub(super) fn run(args: &StatusArgs) -> Result<()> {
    let mut directory = args.dir.as_deref().map(ClusterDirectory::open).transpose()?;
    if let Some(directory) = &directory {
        args.nodes.check_given(directory, "status")?;
    }
    let report = ClusterReport::fetch(&args.nodes, directory.as_mut())?;
    let (mut table, mut nodes, mut notes) = (Builder::default(), Vec::new(), Vec::new());
    table.push_record(["node", "use", "name", "key", "issuer", "expires"]);
    for (node, one) in &report.nodes {
        let mut differences = Vec::new();
        match &one.loaded {
            Ok(loaded) => {
                list_rows(&node_cell(&one.name, *node), loaded)
                    .into_iter()
                    .for_each(|row| table.push_record(row));
                if let Some(directory) = &directory {
                    differences = compare(directory, *node, loaded).unwrap_or_else(|error| vec![error.to_string()]);
                }
                differences.extend(loaded.errors.iter().cloned());
                differences.extend(find_missing_revocations(loaded, &report));
            }
            Err(reason) => notes.push(format!("{}: {reason}", one.name)),
        }
        notes.extend(differences.iter().map(|text| format!("{}: {text}", one.name)));
        let (loaded, error) = (
            one.loaded.as_ref().ok(),
            one.loaded.as_ref().err().map(ToString::to_string),
        );
        nodes.push(
            json!({ "node": node, "name": one.name, "loaded": loaded, "error": error, "differences": differences }),
        );
    }
    let is_current = notes.is_empty() && !nodes.is_empty();
    if report.nodes.values().any(|one| one.loaded.is_err()) || nodes.is_empty() {
        notes.extend(report.failures.iter().cloned());
    }
    let rotation = directory
        .as_ref()
        .map(ClusterDirectory::rotation)
        .transpose()?
        .flatten();
    let step = rotation.map(|rotation| rotation.step as u8);
    if let Some(dir) = &args.dir {
        let (next, dir) = (super::rotate::next_command(dir, &args.nodes), dir.display());
        notes.extend(is_current.then(|| format!("All members have loaded the peer certificates and CAs of {dir}.")));
        notes.extend(step.map(|step| format!("A CA rotation is at step {step} of 3: {next}")));
    }
    print_result_with_advice(
        format!("{}\n{}", table.build().with(Style::sharp()), notes.join("\n")),
        json!({ "nodes": nodes, "failures": report.failures, "rotation_step": step, "notes": notes }),
    );
    ensure!(is_current, "not every member is known to have the present files");
    Ok(())
}

/// Describes the revocation lists that are shorter on this node than on another member, or else its CAs for which
/// another member has more revocations.
fn find_missing_revocations(loaded: &LoadedCertificates, report: &ClusterReport) -> Vec<String> {
    let describe = |(setting, count): (&String, &usize)| {
        let all = report.nodes.values().flat_map(|one| &one.loaded);
        let most = all.filter_map(|other| other.revoked.get(setting)).max()?;
        (count < most).then(|| format!("{setting} revokes {count} certificates, but {most} on another member"))
    };
    let shorter = Vec::from_iter(loaded.revoked.iter().filter_map(describe));
    if !shorter.is_empty() {
        return shorter;
    }

    let cas = loaded.certificates.iter();
    let cas = cas.filter(|one| one.is_trusted_ca() && one.kind != CertificateKind::Ca);
    cas.filter_map(|ca| describe_missing_serials(ca, loaded, report))
        .collect()
}

/// Compares the revocations of a client CA, whose list another member may have under the name of another keyspace.
fn describe_missing_serials(
    ca: &LoadedCertificate,
    loaded: &LoadedCertificates,
    report: &ClusterReport,
) -> Option<String> {
    // During a rotation, either key may have signed a revocation.
    let own = BTreeSet::from_iter(loaded.revoked_serials.values().flatten());
    let members = report.nodes.values().flat_map(|one| &one.loaded);
    let lists = members.filter_map(|other| other.revoked_serials.get(&ca.key_id));
    let missing = BTreeSet::from_iter(lists.flatten()).difference(&own).count();
    (missing > 0).then(|| {
        format!(
            "{} admits {missing} certificate(s) that another member revokes: install the revocation list of {:?}",
            ca.setting(),
            ca.name
        )
    })
}

/// Returns one row for each certificate, with all its uses.
fn list_rows(node: &str, loaded: &LoadedCertificates) -> Vec<[String; 6]> {
    let mut groups: Vec<(&LoadedCertificate, Vec<String>)> = Vec::new();
    for one in &loaded.certificates {
        let kind = one.kind.name();
        let usage = one
            .keyspace
            .as_ref()
            .map_or(kind.to_owned(), |name| format!("{kind} {name}"));
        match groups
            .iter_mut()
            .find(|(first, _)| first.fingerprint == one.fingerprint)
        {
            Some((_, uses)) => uses.push(usage),
            None => groups.push((one, vec![usage])),
        }
    }
    let row = |(one, uses): (&LoadedCertificate, Vec<String>)| {
        [
            node.to_owned(),
            uses.join(", "),
            one.name.escape_debug().to_string(),
            abbreviate(&one.key_id).to_owned(),
            abbreviate(one.issuer_key_id.as_deref().unwrap_or("-")).to_owned(),
            format_expiry(one.not_after),
        ]
    };
    groups.into_iter().map(row).collect()
}

fn format_expiry(timestamp: i64) -> String {
    match OffsetDateTime::from_unix_timestamp(timestamp) {
        Ok(at) if at < OffsetDateTime::now_utc() => format!("{} (EXPIRED)", at.date()),
        Ok(at) => at.date().to_string(),
        Err(_) => timestamp.to_string(),
    }
}

/// Describes how a node's certificates and trusted CAs differ from its files in the directory.
fn compare(directory: &ClusterDirectory, node: NodeId, loaded: &LoadedCertificates) -> Result<Vec<String>, CertsError> {
    let (certificates, cas) = (directory.read_node_certificates(node)?, directory.read_node_cas(node)?);
    let mut differences = Vec::new();
    let of_kind = |kind| loaded.certificates.iter().filter(move |one| one.kind == kind);
    if certificates.is_empty() {
        differences.push("the directory has no certificate of this node".to_owned());
    }
    // The certificate of a TCP port comes from the directory if it has the name of the node's.
    let is_from_directory = |one: &&LoadedCertificate| {
        let has_name = |own: &layout::inspect::CertificateSummary| own.name == one.name;
        !one.is_trusted_ca() && (one.kind == CertificateKind::Node || certificates.iter().any(has_name))
    };
    for one in loaded.certificates.iter().filter(is_from_directory) {
        if !certificates.is_empty() && certificates.iter().all(|own| own.fingerprint() != one.fingerprint) {
            differences.push(format!("{} differs from the directory", one.setting()));
        }
    }
    let describe = |name: &str, key_id: &str| format!("{name:?} with the key {}", abbreviate(key_id));
    for ca in &cas {
        if of_kind(CertificateKind::Ca).all(|one| one.fingerprint != ca.fingerprint()) {
            let ca = describe(&ca.name, &ca.key_id());
            differences.push(format!("it has not loaded the directory's certificate of the CA {ca}"));
        }
    }
    let retired = directory.retired_cas()?;
    for one in loaded.certificates.iter().filter(|one| one.is_trusted_ca()) {
        let (ca, setting) = (describe(&one.name, &one.key_id), one.setting());
        if retired.iter().any(|old| old.key_id() == one.key_id) {
            differences.push(format!("{setting} has the CA {ca}, which a rotation has removed"));
        } else if one.kind == CertificateKind::Ca && cas.iter().all(|own| own.key_id() != one.key_id) {
            differences.push(format!("{setting} has the CA {ca}, which the directory lacks"));
        }
    }
    differences.extend(find_uninstalled_list(directory, loaded)?);
    Ok(differences)
}

/// Describes a client port that trusts the directory's CA, but lacks some of its revocations.
fn find_uninstalled_list(
    directory: &ClusterDirectory,
    loaded: &LoadedCertificates,
) -> Result<Option<String>, CertsError> {
    let key_id = directory.ca().key_id();
    let is_own = |one: &&LoadedCertificate| one.kind == CertificateKind::ClientTlsCa && one.key_id == key_id;
    let Some(list) = loaded
        .certificates
        .iter()
        .find(is_own)
        .and_then(LoadedCertificate::list_setting)
    else {
        return Ok(None);
    };

    let revoked = directory.revoked_serials()?;
    let (cas, by_ca) = (directory.known_cas(), &loaded.revoked_serials);
    let is_installed = if cas.iter().any(|ca| by_ca.contains_key(&ca.key_id())) {
        revoked
            .iter()
            .all(|serial| by_ca.values().any(|serials| serials.contains(serial)))
    } else {
        // A node tells only the length of a list that a retired CA has signed.
        loaded.revoked.get(&list).copied().unwrap_or(0) >= revoked.len()
    };
    Ok((!is_installed).then(|| format!("{list} lacks revocations of the directory: copy crl.pem to the node")))
}
