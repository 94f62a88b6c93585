//! Reads a backup.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use ring::digest::{Context, SHA256};

use crate::error::EtcdBackupError;
use crate::page::{BRANCH, HEADER_LEN, LEAF, LeafElement, MetaPage, Page, has_magic, u64_at};

/// The length of the SHA-256 checksum at the end of a backup.
pub(crate) const CHECKSUM_LEN: u64 = 32;
/// The largest page size on any platform.
const MAX_PAGE_SIZE: usize = 64 << 10;
/// The size of each read while the checksum is computed.
const READ_BUFFER_BYTES: usize = 1 << 20;
/// The maximum depth of a tree. A valid tree cannot be deeper, because each branch has at least two children.
const MAX_DEPTH: u32 = 64;
/// The maximum combined length of a key and its value.
const MAX_ROW_BYTES: u64 = 1 << 30;
/// The length of a bucket's header. A small bucket's only page is stored inline after it.
const BUCKET_HEADER_LEN: usize = 16;

/// The magic bytes at the start of compressed files, each with the name of the compression format.
const COMPRESSION_MAGICS: [(&[u8], &str); 4] = [
    (&[0x1f, 0x8b], "gzip"),
    (&[0x28, 0xb5, 0x2f, 0xfd], "zstd"),
    (&[0xfd, b'7', b'z', b'X', b'Z'], "xz"),
    (b"PK\x03\x04", "zip"),
];

/// Whether to verify the checksum at the end of a backup.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum ChecksumMode {
    /// The checksum must exist and match.
    Checked,
    /// The checksum is not verified, and may be wrong or missing. This is for files that `etcdctl snapshot save` did
    /// not create.
    Skipped,
}

/// An open backup file with a valid meta page and the right length.
#[derive(Debug)]
pub struct Backup {
    file: File,
    meta: MetaPage,
}

/// Called for each row of a bucket.
pub(crate) type RowVisitor<'t> = dyn FnMut(&[u8], &[u8]) -> Result<(), EtcdBackupError> + 't;

impl Backup {
    /// Opens a backup, and verifies its checksum unless that is skipped. Calls `progress` with the number of bytes read
    /// and the total.
    ///
    /// # Errors
    /// Returns an [`EtcdBackupError`] if the file cannot be read, or is not an intact etcd backup.
    pub fn open(path: &Path, sum: ChecksumMode, progress: &mut dyn FnMut(u64, u64)) -> Result<Backup, EtcdBackupError> {
        let file = File::open(path)?;
        let len = file.metadata()?.len();
        let meta = read_meta(&file, len)?;
        let end = meta.pages.checked_mul(meta.page_size);
        let end = end.filter(|end| *end < u64::MAX - CHECKSUM_LEN);
        let end = end.ok_or_else(|| EtcdBackupError::damaged("its page count is too large"))?;
        let whole = end + CHECKSUM_LEN;
        if len < whole && len != end {
            return Err(EtcdBackupError::Truncated {
                bytes: len,
                expected: whole,
            });
        }
        if sum == ChecksumMode::Checked {
            match len {
                _ if len == whole => verify_checksum(&file, end, progress)?,
                // A database file from etcd's data directory has no checksum, and may have whole unused pages after its
                // content.
                _ if len % meta.page_size == 0 => return Err(EtcdBackupError::MissingChecksum),
                _ => return Err(EtcdBackupError::TrailingData { end: whole }),
            }
        }
        Ok(Backup { file, meta })
    }

    /// Returns the total size of all pages, which is approximately the length of the file.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.meta.pages * self.meta.page_size
    }

    /// Visits the rows of a bucket in key order. A missing bucket has no rows.
    pub(crate) fn rows(&self, bucket: &str, take: &mut RowVisitor<'_>) -> Result<(), EtcdBackupError> {
        let mut found = None;
        let mut find = |row: &LeafElement<'_>| {
            if row.is_bucket && row.key == bucket.as_bytes() {
                found = Some(row.value.to_vec());
            }
            Ok(())
        };
        TreeWalker::new(self, &mut find).page(self.meta.root, 0)?;
        let Some(bucket) = found else { return Ok(()) };
        let root = u64_at(&bucket, 0).ok_or_else(|| EtcdBackupError::damaged("a bucket is truncated"))?;
        let mut pass = |row: &LeafElement<'_>| take(row.key, row.value);
        let mut walk = TreeWalker::new(self, &mut pass);
        match bucket.get(BUCKET_HEADER_LEN..) {
            Some(only) if root == 0 => walk.elements(Page(only), 0),
            _ => walk.page(root, 0),
        }
    }

    /// Reads a page with its overflow pages.
    fn read(&self, id: u64) -> Result<Vec<u8>, EtcdBackupError> {
        let MetaPage { page_size, pages, .. } = self.meta;
        if id < 2 || id >= pages {
            return Err(EtcdBackupError::damaged(format!("there is no page {id}")));
        }
        let mut bytes = vec![0; page_size as usize];
        self.file.read_exact_at(&mut bytes, id * page_size)?;
        let more = u64::from(Page(&bytes).overflow());
        if more > 0 {
            let len = (1 + more) * page_size;
            if more >= pages - id || len > MAX_ROW_BYTES {
                return Err(EtcdBackupError::damaged(format!("page {id} extends beyond the end")));
            }
            bytes.resize(len as usize, 0);
            let (_, rest) = bytes.split_at_mut(page_size as usize);
            self.file.read_exact_at(rest, (id + 1) * page_size)?;
        }
        Ok(bytes)
    }
}

/// Reads the two meta pages, and returns the newer valid one.
fn read_meta(file: &File, len: u64) -> Result<MetaPage, EtcdBackupError> {
    let mut start = vec![0; len.min(2 * MAX_PAGE_SIZE as u64) as usize];
    file.read_exact_at(&mut start, 0)?;
    if start.is_empty() {
        return Err(EtcdBackupError::Empty);
    }
    if let Some((_, with)) = COMPRESSION_MAGICS.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Err(EtcdBackupError::Compressed { with });
    }
    let sizes = (9..=16).map(|bits| 1usize << bits);
    let second = sizes.filter_map(|size| {
        let meta = MetaPage::decode(start.get(size..)?)?;
        (meta.page_size == size as u64).then_some(meta)
    });
    let newest = MetaPage::decode(&start).into_iter().chain(second);
    newest.max_by_key(|meta| meta.transaction).ok_or_else(|| {
        if has_magic(&start) {
            EtcdBackupError::damaged("its first pages are not those of an etcd backup")
        } else {
            EtcdBackupError::NotABackup
        }
    })
}

/// Verifies that the checksum stored at offset `end` matches the bytes before that offset.
fn verify_checksum(file: &File, end: u64, progress: &mut dyn FnMut(u64, u64)) -> Result<(), EtcdBackupError> {
    let (mut sum, mut at, mut buffer) = (Context::new(&SHA256), 0, vec![0; READ_BUFFER_BYTES]);
    while at < end {
        let part = &mut buffer[..(end - at).min(READ_BUFFER_BYTES as u64) as usize];
        file.read_exact_at(part, at)?;
        sum.update(part);
        at += part.len() as u64;
        progress(at, end);
    }
    let mut stored = [0; CHECKSUM_LEN as usize];
    file.read_exact_at(&mut stored, end)?;
    if sum.finish().as_ref() != stored {
        return Err(EtcdBackupError::damaged("its checksum does not match its content"));
    }
    Ok(())
}

/// An in-order traversal of a tree of pages.
struct TreeWalker<'w> {
    backup: &'w Backup,
    take: &'w mut dyn FnMut(&LeafElement<'_>) -> Result<(), EtcdBackupError>,
    /// The number of pages that may still be visited. This limit ends the traversal of a damaged tree that has a cycle.
    left: u64,
    last: Option<Vec<u8>>,
}

impl<'w> TreeWalker<'w> {
    fn new(
        backup: &'w Backup,
        take: &'w mut dyn FnMut(&LeafElement<'_>) -> Result<(), EtcdBackupError>,
    ) -> TreeWalker<'w> {
        TreeWalker {
            backup,
            take,
            left: backup.meta.pages,
            last: None,
        }
    }

    fn page(&mut self, id: u64, depth: u32) -> Result<(), EtcdBackupError> {
        let left = self.left.checked_sub(1).filter(|_| depth < MAX_DEPTH);
        self.left = left.ok_or_else(|| EtcdBackupError::damaged(format!("page {id} is reached twice")))?;
        let bytes = self.backup.read(id)?;
        self.elements(Page(&bytes), depth)
    }

    fn elements(&mut self, page: Page<'_>, depth: u32) -> Result<(), EtcdBackupError> {
        let outside = || EtcdBackupError::damaged("a page refers to bytes outside of it");
        match page.kind() {
            Some(BRANCH) if page.0.len() > HEADER_LEN => {
                for index in 0..page.count() {
                    self.page(page.child(index).ok_or_else(outside)?, depth + 1)?;
                }
            }
            Some(LEAF) => {
                for index in 0..page.count() {
                    let row = page.row(index).ok_or_else(outside)?;
                    if self.last.as_ref().is_some_and(|last| last.as_slice() >= row.key) {
                        return Err(EtcdBackupError::damaged("its rows are not in order"));
                    }
                    (self.take)(&row)?;
                    let last = self.last.get_or_insert_default();
                    last.clear();
                    last.extend_from_slice(row.key);
                }
            }
            _ => return Err(EtcdBackupError::damaged("a page is of an unknown kind")),
        }
        Ok(())
    }
}
