//! Keeps the secrets of a directory out of `git add`. Settings and the chart's values stay visible to Git.

use std::fs;
use std::path::Path;

use crate::certs::{CertsError, file_error};
use crate::directory::{find_root, list_numbered};
use crate::staged_file::StagedFile;
use crate::{TOKEN_FILE, bundle};

/// A file that has this line is left alone.
const MARKER: &str = "# Private keys and tokens of Synod. Git ignores them, so they need another backup.\n";

/// The secrets beside a CA. The wildcards cover staged files such as `.ca.key.new`, and the backups of editors.
const BESIDE_CA: &str = "*.key\n*.key[.~]*\n*rotation.toml*\n";

/// The further secrets in the directory of `synod init`, and the data of nodes that run in place.
const IN_CLUSTER_DIRECTORY: &str = "\
*.token
*.token[.~]*
/ca/
/.new-node/
/*/certificates/
/*/data/
/*/*secrets.yaml*
/*/kubeconfig
";

/// Makes Git ignore the secrets beside the CA in `ca_dir`, and those of its cluster if `synod init` wrote it. Every
/// command calls this before it writes a secret.
pub fn ignore_secrets(ca_dir: &Path) -> Result<(), CertsError> {
    fs::create_dir_all(ca_dir).map_err(file_error("create", ca_dir))?;
    let root = find_root(ca_dir);
    if root != ca_dir && (root.join(TOKEN_FILE).exists() || !list_numbered(root, "n", "")?.is_empty()) {
        return ignore_cluster_secrets(root);
    }
    add_patterns(ca_dir, BESIDE_CA)
}

/// Like [`ignore_secrets`], for the directory of `synod init`.
pub(crate) fn ignore_cluster_secrets(root: &Path) -> Result<(), CertsError> {
    add_patterns(root, &format!("{BESIDE_CA}{IN_CLUSTER_DIRECTORY}"))
}

/// The user's own patterns come last, where they take precedence.
fn add_patterns(dir: &Path, patterns: &str) -> Result<(), CertsError> {
    let path = dir.join(".gitignore");
    let present = bundle::read_optional(&path)?.unwrap_or_default();
    if present.contains(MARKER.trim_end()) {
        return Ok(());
    }
    let text = format!("{MARKER}{patterns}{present}");
    StagedFile::commit(&[StagedFile::replacing(&path, &text, 0o644)?])
}
