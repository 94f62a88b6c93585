//! A file that is being written.

use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};

use settings::private;

/// A temporary file, renamed to its final path once it is complete and checked. Dropping it before removes the file.
pub(super) struct Part {
    place: PathBuf,
    part: PathBuf,
    kept: bool,
}

impl Part {
    /// Creates a file for `place`, which must not exist.
    ///
    /// # Errors
    /// A sentence.
    pub(super) fn create(place: &Path) -> Result<(Part, BufWriter<File>), String> {
        if place == Path::new("-") {
            return Err(
                "the result is read back and checked, so it cannot go to standard output: name a file".to_owned(),
            );
        }
        if place.exists() {
            return Err(format!("{} exists already", place.display()));
        }
        let part = Part::of(place);
        let file = private::create(&part).map_err(|error| format!("{}: {error}", part.display()))?;
        let part = Part {
            place: place.to_owned(),
            part,
            kept: false,
        };
        Ok((part, BufWriter::with_capacity(1 << 20, file)))
    }

    /// The temporary path for `place`. A file there is the rest of an interrupted attempt, and is replaced.
    pub(super) fn of(place: &Path) -> PathBuf {
        let mut name = place.as_os_str().to_owned();
        name.push(".part");
        PathBuf::from(name)
    }

    /// Its present path.
    pub(super) fn path(&self) -> &Path {
        &self.part
    }

    /// Makes the content durable.
    ///
    /// # Errors
    /// A sentence.
    pub(super) fn sync(&self, file: BufWriter<File>) -> Result<(), String> {
        let file = file.into_inner().map_err(io::IntoInnerError::into_error);
        file.and_then(|file| file.sync_all())
            .map_err(|error| format!("{}: {error}", self.part.display()))
    }

    /// Renames it to its final path.
    ///
    /// # Errors
    /// A sentence.
    pub(super) fn keep(mut self) -> Result<(), String> {
        let named = |error: io::Error| format!("{}: {error}", self.place.display());
        fs::rename(&self.part, &self.place).map_err(named)?;
        self.kept = true;
        File::open(folder(&self.place))
            .and_then(|folder| folder.sync_all())
            .map_err(named)
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        if !self.kept {
            // The file is useless, and may not exist.
            let _ = fs::remove_file(&self.part);
        }
    }
}

/// The folder in which a file lies.
pub(super) fn folder(file: &Path) -> &Path {
    match file.parent() {
        Some(folder) if folder != Path::new("") => folder,
        _ => Path::new("."),
    }
}
