//! A file that is being written.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::space::Reserve;
use etcd_backup::SpaceCheck;
use settings::{private, reserve};

/// A temporary file, renamed to its final path once it is complete and checked. Dropping it before removes the file.
pub(super) struct Part {
    place: PathBuf,
    part: PathBuf,
    reserve: Reserve,
    kept: bool,
}

/// Writes a [`Part`], and fails before it reaches the reserve.
pub(super) struct PartWriter {
    file: File,
    reserve: Reserve,
}

impl Write for PartWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.reserve.check(bytes.len() as u64)?;
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Part {
    /// Creates a file for `place`, which must not exist.
    ///
    /// # Errors
    /// A sentence.
    pub(super) fn create(place: &Path) -> Result<(Part, BufWriter<PartWriter>), String> {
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
        let reserve = reserve::at(folder(place));
        let file = PartWriter {
            file,
            reserve: reserve.clone(),
        };
        let part = Part {
            place: place.to_owned(),
            part,
            reserve,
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

    /// The reserve on its disk, also for temporary files beside it.
    pub(super) fn reserve(&self) -> &Reserve {
        &self.reserve
    }

    /// Checks in advance that `bytes` more fit on its disk.
    ///
    /// # Errors
    /// A sentence.
    pub(super) fn require(&self, bytes: u64) -> Result<(), String> {
        self.reserve.check(bytes).map_err(|error| self.explain(&error.into()))
    }

    /// The sentence for a failed write.
    pub(super) fn explain(&self, error: &io::Error) -> String {
        explain(&self.place, error)
    }

    /// Makes the content durable.
    ///
    /// # Errors
    /// A sentence.
    pub(super) fn sync(&self, file: BufWriter<PartWriter>) -> Result<(), String> {
        let file = file.into_inner().map_err(io::IntoInnerError::into_error);
        file.and_then(|writer| writer.file.sync_all())
            .map_err(|error| self.explain(&error))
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

/// The sentence for a failed write of `place`, with the next step if space is lacking.
pub(super) fn explain(place: &Path, error: &io::Error) -> String {
    let place = place.display();
    if error.kind() != io::ErrorKind::StorageFull {
        return format!("{place}: {error}");
    }
    format!(
        "{place} is not written: {error}. Free space there, or write to another disk; {} sets another reserve",
        reserve::VARIABLE
    )
}

/// Keeps a sort above the reserve.
pub(super) fn space_check(reserve: &Reserve) -> SpaceCheck {
    let reserve = reserve.clone();
    Arc::new(move |bytes| Ok(reserve.check(bytes)?))
}

/// The folder in which a file lies.
pub(super) fn folder(file: &Path) -> &Path {
    match file.parent() {
        Some(folder) if folder != Path::new("") => folder,
        _ => Path::new("."),
    }
}
