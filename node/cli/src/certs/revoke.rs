//! `synod certs revoke`: adds client certificates to the CA's revocation list.

use std::path::PathBuf;

use anyhow::{Context, Result};
use base::shell::quote_path;
use formats::pem;
use layout::ClusterDirectory;
use layout::inspect::CertificateSummary;
use serde_json::json;

use crate::init::freshness;
use crate::init::helm::{describe_upgrade, upgrade_commands};
use crate::init::membership::MembershipOptions;
use crate::output::{format_warnings, print_result};

#[derive(Debug, clap::Args)]
// --cert names the certificate to revoke.
#[command(mut_arg("cert", |flag| flag.long("client-cert")))]
#[command(group = clap::ArgGroup::new("client").required(true), after_help = "\
The command writes crl.pem beside the CA, and updates its copies in the nodes' directories. A node rejects the \
certificates, and closes their connections, once it has that file: as NAME.crl in \
client_tls.keyspace_ca_dir for the CA of the keyspace NAME, or else as client_crl_file. \
The list then applies to every keyspace and port of that node that trusts the CA. \
For the certificate of a node, use `synod member revoke`.

Examples:
  synod certs revoke --dir orders --name billing
  synod certs revoke --dir shop --cert leaked.pem")]
pub(super) struct RevokeArgs {
    /// The directory that `synod init` or `synod certs ca` wrote
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Revokes the client's present certificate, and those that `synod certs client --force` has replaced
    #[arg(long, value_name = "NAME", group = "client")]
    name: Option<String>,
    /// Revokes the client certificates in this file
    #[arg(id = "revoked", long = "cert", value_name = "FILE", group = "client")]
    cert: Option<PathBuf>,
    #[command(flatten)]
    membership: MembershipOptions,
}

pub(super) fn run(args: &RevokeArgs) -> Result<()> {
    let directory = ClusterDirectory::open(&args.dir)?;
    let mut warnings = freshness::check(&args.membership, &directory)?;
    let mut certificates = Vec::new();
    if let Some(name) = &args.name {
        certificates = directory.find_client_certificates(name)?;
    }
    if let Some(file) = &args.cert {
        let content = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
        let all =
            pem::certificates("certificate", &content).with_context(|| format!("cannot use {}", file.display()))?;
        let all = all
            .iter()
            .map(|der| CertificateSummary::from_der(der))
            .collect::<Option<Vec<_>>>();
        let all = all.with_context(|| format!("cannot parse a certificate in {}", file.display()))?;
        // A client's certificate may be followed by its CA.
        let is_client = |one: &&CertificateSummary| !all.iter().any(|other| other.is_issued_by(one));
        certificates.extend(all[..1].iter().chain(all[1..].iter().filter(is_client)).cloned());
    }
    let (file, copies) = directory.revoke(&certificates)?;
    let (mut text, mut revoked) = (format!("Wrote {}, which revokes:\n", file.display()), Vec::new());
    for one in &certificates {
        text += &format!("  {:?}, SHA-256 {}\n", one.name, one.fingerprint());
        revoked.push(json!({ "name": one.name, "fingerprint": one.fingerprint() }));
    }
    let commands = upgrade_commands(&directory);
    if !copies.is_empty() {
        let (dir, flags) = (quote_path(&args.dir), args.membership.nodes.format_flags());
        text += "Copy each node's list to its machine. The node then rejects these certificates within seconds:\n";
        text.extend(copies.iter().map(|copy| format!("  {}\n", copy.display())));
        text += &format!("To check that: synod certs status --dir {dir}{flags}");
    } else if commands.is_empty() {
        text += "Nodes accept these certificates until they have that file. For the CA of a keyspace, copy it to \
                 every\n\
                 node as NAME.crl, beside NAME.pem. Otherwise, make it the client_crl_file of the ports that trust \
                 it.\n\
                 Put it into the nodes' directories from `synod init` too, so that nodes that you add later get it.";
    } else {
        directory.update_secrets()?;
        warnings.extend(directory.enable_revocations()?.iter().map(|region| {
            format!("{region} admits clients without a certificate: set tls.requireClientCertificates in its values")
        }));
        text += "Nodes accept these certificates until they have that file. If their values did not name it yet, they \
                 restart once.\n";
        text += &describe_upgrade(&commands);
    }
    print_result(
        text + &format_warnings(&warnings),
        json!({
            "crl": file.to_string_lossy(), "copies": Vec::from_iter(copies.iter().map(|copy| copy.to_string_lossy())),
            "revoked": revoked, "upgrade_commands": commands, "warnings": warnings,
        }),
    );
    Ok(())
}
