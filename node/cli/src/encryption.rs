//! The options with the keys of encrypted backups, and `synod backup keygen`.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, anyhow, bail};
use backup::encryption::{Identities, KeyPair, read_key_file};
use clap::Args;
use serde_json::json;
use settings::recipients::Recipients;

use crate::output::print_result;

/// The private keys with which a command reads backups.
#[derive(Clone, Debug, Args)]
pub(crate) struct IdentityFlags {
    /// A file with age private keys, for an encrypted backup; may be repeated
    #[arg(
        long,
        value_name = "FILE",
        env = "SYNOD_BACKUP_IDENTITY_FILE",
        hide_env_values = true
    )]
    identity: Vec<std::ffi::OsString>,
    /// A file may be a pipe, which can be read only once.
    #[arg(skip)]
    loaded: Arc<OnceLock<Identities>>,
}

impl IdentityFlags {
    pub(crate) fn load(&self) -> Result<&Identities> {
        if let Some(identities) = self.loaded.get() {
            return Ok(identities);
        }
        let mut identities = Identities::default();
        for name in self.identity.iter().filter(|name| !name.is_empty()) {
            let path = Path::new(if name == "-" {
                "/dev/stdin".as_ref()
            } else {
                name.as_os_str()
            });
            if name.to_string_lossy().contains("AGE-SECRET-KEY-") {
                bail!("--identity takes the name of a file, not the key itself");
            }
            let added = read_key_file(path).and_then(|text| identities.add(&text));
            added.map_err(|error| anyhow!("the identity file {} {error}", path.display()))?;
        }
        Ok(self.loaded.get_or_init(|| identities))
    }
}

/// The public keys to which a command encrypts backups.
#[derive(Debug, Args)]
pub(crate) struct RecipientFlags {
    /// Encrypts the backup to this age public key; may be repeated
    #[arg(long, value_name = "KEY", env = "SYNOD_BACKUP_RECIPIENTS", hide_env_values = true)]
    recipient: Vec<String>,
    /// Encrypts the backup to the public keys in this file; may be repeated
    #[arg(long, value_name = "FILE")]
    recipients_file: Vec<PathBuf>,
}

impl RecipientFlags {
    /// An empty value is an error, so that an unset variable in a script does not disable encryption.
    pub(crate) fn load(&self) -> Result<Recipients> {
        let mut lists = self.recipient.clone();
        lists.retain(|list| list != "none");
        for list in &lists {
            list.parse::<Recipients>()
                .map_err(|error| anyhow!("--recipient or SYNOD_BACKUP_RECIPIENTS {error}"))?;
        }
        for path in &self.recipients_file {
            let list = read_key_file(path).map_err(|error| anyhow!("{} {error}", path.display()))?;
            list.parse::<Recipients>()
                .map_err(|error| anyhow!("{} {error}", path.display()))?;
            lists.push(list);
        }
        if lists.is_empty() {
            return Ok(Recipients::default());
        }
        lists
            .join("\n")
            .parse()
            .map_err(|error| anyhow!("the list of recipients {error}"))
    }
}

#[derive(Debug, Args)]
pub(crate) struct KeygenArgs {
    /// The file for the private key; must not exist
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Creates a hybrid ML-KEM-768 key, which older versions of the program `age` cannot use
    #[arg(long)]
    post_quantum: bool,
}

impl KeygenArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let key = if self.post_quantum {
            KeyPair::generate_post_quantum()
        } else {
            KeyPair::generate()
        };
        let name = self.out.display();
        create_private_file(&self.out, &key.identity_file).with_context(|| format!("cannot create {name}"))?;
        eprintln!(
            "{name} has the private key. Keep a copy outside the cluster: nothing can be restored without it.\n\
             Add the public key to backup.recipients."
        );
        print_result(&key.recipient, json!({ "recipient": key.recipient }));
        Ok(())
    }
}

fn create_private_file(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    File::open(path.with_file_name("."))?.sync_all()
}
