//! The page format of bbolt, version 2. Numbers are little-endian.
//!
//! ```text
//! page:           id 8 | kind 2 | count 2 | overflow 4 | elements | keys and values
//! leaf element:   flags 4 | offset from this element 4 | key length 4 | value length 4
//! branch element: offset from this element 4 | key length 4 | child 8
//! meta:           magic 4 | version 4 | page size 4 | flags 4 | root 8 | sequence 8 | free list 8 | pages 8 | transaction 8 | sum 8
//! ```
//!
//! The numbers in the diagram are field sizes in bytes. `overflow` is the number of following pages into which the
//! page's content extends.

pub(crate) const HEADER_LEN: usize = 16;
pub(crate) const ELEMENT_LEN: usize = 16;
/// The page size of the files that this crate writes.
pub(crate) const PAGE_SIZE: usize = 4096;

pub(crate) const BRANCH: u16 = 1;
pub(crate) const LEAF: u16 = 2;
const META: u16 = 4;

/// The flag of a leaf element whose value is a bucket.
pub(crate) const BUCKET_FLAG: u32 = 1;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// The marker for a file without a list of free pages. bbolt then finds the free pages by scanning the file.
const NO_FREE_LIST: u64 = u64::MAX;
/// Length of a meta page's content, with its checksum.
const META_BYTES: usize = 64;

/// One of the two meta pages of a file.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) struct MetaPage {
    pub(crate) page_size: u64,
    /// The number of the root page, which lists all buckets.
    pub(crate) root: u64,
    /// The number of pages.
    pub(crate) pages: u64,
    pub(crate) transaction: u64,
}

impl MetaPage {
    /// Encodes the meta page with this id.
    pub(crate) fn encode(&self, id: u64) -> [u8; PAGE_SIZE] {
        let mut page = [0; PAGE_SIZE];
        page[..HEADER_LEN].copy_from_slice(&header(id, META, 0, 0));
        let mut content = Vec::with_capacity(META_BYTES);
        for number in [MAGIC, VERSION, PAGE_SIZE as u32, 0] {
            content.extend_from_slice(&number.to_le_bytes());
        }
        for number in [self.root, 0, NO_FREE_LIST, self.pages, self.transaction] {
            content.extend_from_slice(&number.to_le_bytes());
        }
        let sum = fnv(&content);
        content.extend_from_slice(&sum.to_le_bytes());
        page[HEADER_LEN..HEADER_LEN + META_BYTES].copy_from_slice(&content);
        page
    }

    /// Decodes a meta page from the start of `page`. Returns `None` if it is not a valid meta page.
    pub(crate) fn decode(page: &[u8]) -> Option<MetaPage> {
        let content = page.get(HEADER_LEN..HEADER_LEN + META_BYTES)?;
        let sound = has_magic(page) && u32_at(content, 4)? == VERSION && u64_at(content, 56)? == fnv(&content[..56]);
        let meta = MetaPage {
            page_size: u32_at(content, 8)?.into(),
            root: u64_at(content, 16)?,
            pages: u64_at(content, 40)?,
            transaction: u64_at(content, 48)?,
        };
        (sound && meta.page_size.is_power_of_two() && meta.page_size >= 512).then_some(meta)
    }
}

/// Returns whether a page has the magic number of a meta page, even if the rest of it is invalid.
pub(crate) fn has_magic(page: &[u8]) -> bool {
    u32_at(page, HEADER_LEN) == Some(MAGIC)
}

/// Encodes the 16-byte header of a page.
pub(crate) fn header(id: u64, kind: u16, count: u16, overflow: u32) -> [u8; HEADER_LEN] {
    let mut bytes = [0; HEADER_LEN];
    bytes[..8].copy_from_slice(&id.to_le_bytes());
    bytes[8..10].copy_from_slice(&kind.to_le_bytes());
    bytes[10..12].copy_from_slice(&count.to_le_bytes());
    bytes[12..].copy_from_slice(&overflow.to_le_bytes());
    bytes
}

/// A page with its overflow pages.
#[derive(Copy, Clone)]
pub(crate) struct Page<'p>(pub(crate) &'p [u8]);

/// An element of a leaf.
pub(crate) struct LeafElement<'p> {
    pub(crate) is_bucket: bool,
    pub(crate) key: &'p [u8],
    pub(crate) value: &'p [u8],
}

impl<'p> Page<'p> {
    pub(crate) fn kind(self) -> Option<u16> {
        u16_at(self.0, 8)
    }

    pub(crate) fn count(self) -> usize {
        u16_at(self.0, 10).unwrap_or(0).into()
    }

    pub(crate) fn overflow(self) -> u32 {
        u32_at(self.0, 12).unwrap_or(0)
    }

    /// Returns the element of a leaf at `index`, or `None` if it extends beyond the page.
    pub(crate) fn row(self, index: usize) -> Option<LeafElement<'p>> {
        let element = self.0.get(HEADER_LEN + index * ELEMENT_LEN..)?;
        let number = |at| u32_at(element, at).map(|number| number as usize);
        let rest = element.get(number(4)?..)?;
        let (key, rest) = rest.split_at_checked(number(8)?)?;
        Some(LeafElement {
            is_bucket: u32_at(element, 0)? & BUCKET_FLAG != 0,
            key,
            value: rest.get(..number(12)?)?,
        })
    }

    /// Returns the child page of an element of a branch.
    pub(crate) fn child(self, index: usize) -> Option<u64> {
        u64_at(self.0, HEADER_LEN + index * ELEMENT_LEN + 8)
    }
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Computes the 64-bit FNV-1a hash, which bbolt uses as the checksum of a meta page.
fn fnv(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}
