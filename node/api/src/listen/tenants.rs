//! The authorities of single keyspaces (`client_tls.keyspace_ca_dir`): `orders.pem` is that of `orders`.
//!
//! Without its file a keyspace would accept the clients of all others. So a node remembers in its data folder which keyspaces have had an
//! authority, and accepts no client for one whose file is gone, unreadable or misspelt. Only `orders.none` takes the authority away.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use settings::Folder;
use settings::join::keep_text;
use settings::keyspace::DEFAULT;
use tracing::warn;

use crate::Names;

/// The file in the data folder with the names of the keyspaces that have had an authority, one in each line.
const KEPT: &str = "tenants.txt";

/// The folder of authorities, and what the node remembers of it.
#[derive(Debug)]
pub(super) struct Tenants {
    folder: Folder,
    data_dir: PathBuf,
    memory: Mutex<Memory>,
}

#[derive(Debug)]
struct Memory {
    locked: BTreeSet<String>,
    /// Those in the file.
    kept: BTreeSet<String>,
}

/// What the folder has at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Authorities {
    /// For each keyspace that needs an authority: its file's content, or why there is none.
    pub(super) authorities: BTreeMap<String, Result<Vec<u8>, String>>,
    /// A sentence for each file that guards nothing, and for a memory that cannot be written.
    pub(super) remarks: Vec<String>,
}

impl Tenants {
    /// # Errors
    /// The memory cannot be read.
    pub(super) fn open(folder: &Folder, data_dir: &Path) -> Result<Tenants, String> {
        let kept = kept(data_dir)?;
        Ok(Tenants {
            folder: folder.to_owned(),
            data_dir: data_dir.to_owned(),
            memory: Mutex::new(Memory {
                locked: kept.clone(),
                kept,
            }),
        })
    }

    /// Reads the folder. Without `names` the node has not opened its disk yet, and writes nothing to it.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub(super) fn read(&self, names: Option<&dyn Names>) -> Result<Authorities, String> {
        let files = files(&self.folder).map_err(|error| format!("{}: {error}", self.folder.path.display()))?;
        // The sets stay valid after a panic.
        let mut memory = self.memory.lock().unwrap_or_else(PoisonError::into_inner);
        let is_lifted = |name: &str| files.contains_key(&format!("{name}.none"));
        let is_erased = |name: &str| name == DEFAULT || names.is_some_and(|names| names.lacks(name));
        memory.locked.retain(|name| !is_lifted(name) && !is_erased(name));
        let mut found = Authorities::default();
        for name in &memory.locked {
            let reason = format!("{} is gone", self.folder.path.join(format!("{name}.pem")).display());
            found.authorities.insert(name.clone(), Err(advice(name, &reason)));
        }
        for (file, readable) in &files {
            let (path, lower) = (self.folder.path.join(file), file.to_ascii_lowercase());
            let (name, shown) = (lower.split('.').next().unwrap_or_default(), path.display());
            let (right, is_keyspace) = (format!("{name}.pem"), names.is_none_or(|names| names.has(name)));
            if *file == right {
                let read = fs::read(readable).map_err(|error| format!("{shown}: {error}"));
                found.authorities.insert(name.to_owned(), read);
                memory.locked.insert(name.to_owned());
            } else if files.contains_key(&right) || is_lifted(name) {
                continue;
            } else if is_keyspace && name != DEFAULT {
                let reason = format!("{shown} is not named {right}");
                found.authorities.insert(name.to_owned(), Err(advice(name, &reason)));
            }
            if name == DEFAULT {
                let remark = format!("{shown} does not guard default, whose authority is client_tls.trusted_ca_file");
                found.remarks.push(remark);
            } else if !is_keyspace {
                let remark = format!("{shown} guards nothing: there is no keyspace {name}. Rename it or remove it");
                found.remarks.push(remark);
            }
        }
        if names.is_some() {
            found.remarks.extend(memory.keep(&self.data_dir).err());
        }
        Ok(found)
    }
}

/// For a node whose settings name no folder: reports the keyspaces that have lost their authority by that, once.
pub fn abandon_tenants(data_dir: &Path) {
    for keyspace in kept(data_dir).unwrap_or_default() {
        warn!(
            keyspace,
            "client_tls.keyspace_ca_dir is not set any more: this keyspace has no authority of its own now, and accepts the clients of all others"
        );
    }
    // Most nodes have no such file.
    let _ = fs::remove_file(data_dir.join(KEPT));
}

impl Memory {
    fn keep(&mut self, data_dir: &Path) -> Result<(), String> {
        if self.kept != self.locked {
            let text: String = self.locked.iter().flat_map(|name| [name, "\n"]).collect();
            keep_text(data_dir, KEPT, &text).map_err(|error| {
                let file = data_dir.join(KEPT);
                format!(
                    "{}: {error}: after a restart a missing authority would not be noticed",
                    file.display()
                )
            })?;
            self.kept.clone_from(&self.locked);
        }
        Ok(())
    }
}

fn advice(name: &str, reason: &str) -> String {
    format!("{reason}. Put its authority into {name}.pem, or make an empty file {name}.none if it is to have none")
}

/// The files in a folder, by name. Hidden ones belong to editors and to Kubernetes.
fn files(folder: &Folder) -> io::Result<BTreeMap<String, PathBuf>> {
    let files = folder.files()?.into_iter();
    Ok(files.filter(|(name, _)| !name.starts_with('.')).collect())
}

fn kept(data_dir: &Path) -> Result<BTreeSet<String>, String> {
    let file = data_dir.join(KEPT);
    match fs::read_to_string(&file) {
        Ok(text) => Ok(text.split_whitespace().map(str::to_owned).collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(format!(
            "{}: {error}. Check that every tenant has its file in client_tls.keyspace_ca_dir, then remove this one",
            file.display()
        )),
    }
}
