//! `synod certs client`: issues a client certificate, as files or as a Kubernetes Secret.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use layout::certs::{CertificateAuthority, CertificateFiles, IssuedCertificate};
use layout::{CA_DIR, ClusterDirectory, ignore_secrets};
use serde_json::json;

use super::print_written;
use super::secret::{Secret, TLS_TYPE};
use crate::init::freshness;
use crate::init::membership::MembershipOptions;
use crate::output::write_json;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  synod certs client --dir certs --cluster orders --name billing
  etcdctl --endpoints https://db1.example.com:2379 --cacert certs/ca.pem \\
      --cert certs/client-billing.pem --key certs/client-billing.key get /
  synod certs client --dir shop --name billing --secret synod-client | kubectl -n billing apply -f -")]
pub(super) struct ClientArgs {
    /// The directory with ca.pem and ca.key, which is also the output directory
    #[arg(long, value_name = "DIR", required_unless_present = "ca_secret")]
    dir: Option<PathBuf>,
    /// Reads the CA from the output of `kubectl get secret synod-ca -o json` instead; - is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "dir", requires = "secret")]
    ca_secret: Option<PathBuf>,
    /// Name of the cluster, as given to `synod certs ca` [default: that of the CA]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Name of the client, the certificate's common name
    #[arg(long, value_name = "NAME")]
    name: String,
    /// Prints a Kubernetes Secret of this name with tls.crt, tls.key and ca.crt, and writes no key
    #[arg(long, value_name = "NAME", value_parser = parse_secret_name)]
    secret: Option<String>,
    /// Days until the certificate expires
    #[arg(long, default_value_t = 730, value_parser = clap::value_parser!(u32).range(1..=36500))]
    days: u32,
    /// Replaces an existing certificate
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    membership: MembershipOptions,
}

pub(super) fn run(args: &ClientArgs) -> Result<()> {
    let cluster = args.cluster.as_deref();
    let Some(mut dir) = args.dir.clone() else {
        let source = args.ca_secret.as_deref().context("give --dir or --ca-secret")?;
        let authority = read_secret(source)?.read_ca(cluster)?;
        let issued = authority.issue_client(&args.name, args.days)?;
        print_secret(args, &authority, &issued, Vec::new());
        return Ok(());
    };

    let has_ca = |dir: &Path| CertificateFiles::for_ca(dir).key.exists();
    if !has_ca(&dir) && has_ca(&dir.join(CA_DIR)) {
        dir.push(CA_DIR);
    }
    let mut warnings = compare_with_cluster(args, &dir)?;
    let authority = match cluster {
        Some(cluster) => CertificateAuthority::load(&dir, cluster)?,
        None => CertificateAuthority::load_any(&dir)?,
    };
    let issued = authority.issue_client(&args.name, args.days)?;

    ignore_secrets(&dir)?;
    if args.secret.is_some() {
        issued.record_client(&dir)?;
        print_secret(args, &authority, &issued, warnings);
    } else {
        let files = issued.write_client(&dir, &args.name, args.force)?;
        warnings.extend(authority.expiry_warning(args.days));
        print_written(&files, &format!(" for client {}", args.name), &warnings);
    }
    Ok(())
}

/// Pods are rarely reachable from outside, and a client's Secret undoes nothing in the cluster. So for such a Secret,
/// only `--endpoints` asks for the comparison.
fn compare_with_cluster(args: &ClientArgs, dir: &Path) -> Result<Vec<String>> {
    let is_in_kubernetes = || ClusterDirectory::open(dir).is_ok_and(|directory| directory.installation().is_some());
    if args.secret.is_some() && args.membership.nodes.resolve(None).endpoints.is_empty() && is_in_kubernetes() {
        return Ok(Vec::new());
    }
    freshness::check_path(&args.membership, dir)
}

fn read_secret(source: &Path) -> Result<Secret> {
    let text = if source == Path::new("-") {
        io::read_to_string(io::stdin())
    } else {
        formats::text::read(source)
    };
    let text = text.with_context(|| format!("cannot read --ca-secret {}", source.display()))?;
    // serde's message may quote the input, which has the CA's key.
    let secret = serde_json::from_str(&text).ok();
    secret.context("--ca-secret needs one Secret as JSON: the output of `kubectl get secret synod-ca -o json`")
}

fn print_secret(
    args: &ClientArgs,
    authority: &CertificateAuthority,
    issued: &IssuedCertificate,
    warnings: Vec<String>,
) {
    for warning in warnings.into_iter().chain(authority.expiry_warning(args.days)) {
        base::eprintln!("warning: {warning}");
    }
    let mut secret = Secret::new(args.secret.as_deref().unwrap_or_default(), TLS_TYPE);
    secret.write_tls(issued, &authority.to_pem().0);
    // kubectl rejects a manifest with further fields, so the warnings cannot be added to it.
    write_json(format_args!("{:#}", json!(secret.to_manifest())));
}

fn parse_secret_name(name: &str) -> Result<String> {
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        !label.is_empty() && label.bytes().all(is_allowed) && !label.starts_with('-') && !label.ends_with('-')
    };
    ensure!(
        name.len() <= 253 && name.split('.').all(is_label),
        "a Secret's name has lowercase letters and digits, with hyphens or dots between them"
    );
    Ok(name.to_owned())
}
