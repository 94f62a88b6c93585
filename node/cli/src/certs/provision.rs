//! `synod certs provision`: the chart's Job, which creates and renews the Secrets of its namespace.
//!
//! Each write changes one Secret, and only if that is still as it was read. The next one is decided from what is
//! stored, so the command can be interrupted, repeated, or run twice at once.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use client::kubernetes::{KubernetesApi, KubernetesError, SERVICE_ACCOUNT_DIR};
use settings::token::{format_hash, hash};

use super::provision_plan::{Part, Secrets, Wanted};
use super::secret::Secret;
use crate::output::print_step;

const TOKEN_SECRET: &str = "synod-operators";
/// Four Secrets need one write each. The others are for conflicts.
const MAX_WRITES: usize = 12;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  synod certs provision --cluster orders --region local --nodes 1,2,3 --create ca,nodes,token

The Helm chart runs this in a Job. It never replaces a CA or a token.")]
pub(super) struct ProvisionArgs {
    #[command(flatten)]
    wanted: Wanted,
    /// The directory with the token, ca.crt and namespace of the service account
    #[arg(long, value_name = "DIR", default_value = SERVICE_ACCOUNT_DIR)]
    service_account_dir: PathBuf,
}

pub(super) fn run(args: &ProvisionArgs) -> Result<()> {
    let api = KubernetesApi::new(&args.service_account_dir)?;
    let path = format!("/api/v1/namespaces/{}/secrets", api.read_namespace()?);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the runtime")?;
    runtime.block_on(provision(&SecretStore { api, path }, &args.wanted))
}

async fn provision(store: &SecretStore, wanted: &Wanted) -> Result<()> {
    // An existing token makes this write fail, so the Job needs no permission to read it.
    if wanted.creates(Part::Token) {
        let token = layout::generate_token().context("cannot generate the admin token")?;
        let mut secret = Secret::new(TOKEN_SECRET, "Opaque");
        secret.write("token", token.trim());
        secret.write("token-hash", &format_hash(hash(token.trim())));
        store.write(&secret).await?;
    }

    for _ in 0..MAX_WRITES {
        let secrets = store.read(&wanted.list_inputs()).await?;
        let Some(step) = wanted.find_step(&secrets)? else {
            print_step("done", "The Secrets are up to date.");
            return Ok(());
        };
        store.write(&wanted.build_secret(&step, &secrets)?).await?;
    }
    bail!("the Secrets keep changing: stop whatever else writes them, such as a secret store")
}

/// The Secrets of one namespace.
struct SecretStore {
    api: KubernetesApi,
    path: String,
}

impl SecretStore {
    async fn read(&self, names: &[&'static str]) -> Result<Secrets> {
        let mut secrets = Secrets::new();
        for name in names {
            let object = match self.api.send("GET", &format!("{}/{name}", self.path), None).await {
                Err(KubernetesError::Status(404, _)) => continue,
                other => other.with_context(|| format!("cannot read the Secret {name}"))?,
            };
            secrets.insert(*name, serde_json::from_value(object).map_err(KubernetesError::Json)?);
        }
        Ok(secrets)
    }

    /// Does nothing if the Secret has been created or changed since it was read.
    async fn write(&self, secret: &Secret) -> Result<()> {
        let name = &secret.metadata.name;
        let (method, path, verb) = match secret.metadata.resource_version {
            Some(_) => ("PATCH", format!("{}/{name}", self.path), "Updated"),
            None => ("POST", self.path.clone(), "Created"),
        };
        match self.api.send(method, &path, Some(&secret.to_manifest())).await {
            Ok(_) => print_step("written", &format!("{verb} the Secret {name}.")),
            Err(KubernetesError::Status(409, _)) => {}
            Err(error) => return Err(error).with_context(|| format!("cannot write the Secret {name}")),
        }
        Ok(())
    }
}
