//! Replaces the admin token in its file, and in the directory of `synod init` around that file.
//!
//! The new token is stored as `FILE.new` before the cluster learns of it, and that file stays until every member has
//! confirmed it. So an interrupted replacement loses no valid token, and its repetition uses the same one.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use settings::token::{self, FileToken};

use crate::certs::file_error;
use crate::directory::list_numbered;
use crate::kubernetes::Installation;
use crate::staged_file::{StagedFile, sync};
use crate::{CA_DIR, CERTIFICATES_DIR, ClusterDirectory, LayoutError, TOKEN_FILE, bundle, generate_token};

/// A replacement that has begun. Another one in the same directory waits until this is dropped.
pub struct TokenReplacement {
    file: PathBuf,
    /// The file with the new token.
    pub pending_file: PathBuf,
    old: String,
    new: String,
    /// The token files in the nodes' directories, with their tokens.
    node_files: Vec<(PathBuf, Vec<FileToken>)>,
    /// The directory of `synod init --kubernetes`, if the file is its token.
    pub installation: Option<ClusterDirectory>,
    _lock: File,
}

impl TokenReplacement {
    /// Begins or resumes the replacement of the first token in `file`. It first reads all that it will change.
    pub fn begin(file: &Path) -> Result<TokenReplacement, LayoutError> {
        let root = file.parent().filter(|parent| !parent.as_os_str().is_empty());
        let root = root.unwrap_or(Path::new("."));
        let lock = File::open(root).map_err(file_error("read", root))?;
        lock.lock().map_err(file_error("lock", root))?;
        let old = read_file_token(file)?;

        let (mut node_files, mut installation) = (Vec::new(), None);
        if file.ends_with(TOKEN_FILE) {
            for dir in list_numbered(root, "n", "")?.values() {
                let path = dir.join(CERTIFICATES_DIR).join(TOKEN_FILE);
                if dir.is_dir() && path.try_exists().map_err(file_error("read", &path))? {
                    let tokens = token::read_all(&path)?;
                    node_files.push((path, tokens));
                }
            }
            if Installation::load(&root.join(CA_DIR))?.is_some() {
                installation = Some(ClusterDirectory::open(root)?);
            }
        }

        let pending_file = file.with_added_extension("new");
        if bundle::read_optional(&pending_file)?.is_none() {
            let new = generate_token().map_err(LayoutError::Random)?;
            StagedFile::commit(&[StagedFile::new(&pending_file, &new, 0o600)?])?;
        }
        Ok(TokenReplacement {
            file: file.to_owned(),
            new: read_file_token(&pending_file)?,
            pending_file,
            old,
            node_files,
            installation,
            _lock: lock,
        })
    }

    /// Returns the hashes of the old and the new token. They are equal if an earlier run has written the files.
    #[must_use]
    pub fn hashes(&self) -> [[u8; 32]; 2] {
        [token::hash(&self.old), token::hash(&self.new)]
    }

    /// Writes the new token, which the cluster must have accepted. Returns the token files of the nodes, which then
    /// have only hashes.
    pub fn write_files(&mut self) -> Result<Vec<PathBuf>, LayoutError> {
        let [old, new] = self.hashes();
        // The nodes' files come first, because only the old token tells which of their lines to change.
        for (path, tokens) in &mut self.node_files {
            for token in tokens.iter_mut().filter(|token| token.hash == old) {
                token.hash = new;
            }
            StagedFile::commit(&[StagedFile::replacing(path, &token::format_hashes(tokens), 0o600)?])?;
        }

        let text = bundle::read(&self.file)?.replace(&self.old, &self.new);
        StagedFile::commit(&[StagedFile::replacing(&self.file, &text, 0o600)?])?;
        if let Some(directory) = &self.installation {
            directory.update_secrets()?;
        }
        Ok(self.node_files.iter().map(|(path, _)| path.clone()).collect())
    }

    /// Ends the replacement, so that the next one draws another token.
    pub fn finish(self) -> Result<(), LayoutError> {
        fs::remove_file(&self.pending_file).map_err(file_error("remove", &self.pending_file))?;
        Ok(sync(&self.pending_file.with_file_name("."))?)
    }
}

fn read_file_token(file: &Path) -> Result<String, LayoutError> {
    let first = token::read(file)?.filter(|first| !token::is_named(first));
    first.ok_or_else(|| LayoutError::NoAdminToken(file.to_owned()))
}
