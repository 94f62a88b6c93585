//! Builds a tree of pages from sorted rows. The file is written sequentially, with each page before its parent.

use std::io::{self, Write};

use crate::page::{BRANCH, BUCKET_FLAG, ELEMENT_LEN, HEADER_LEN, LEAF, PAGE_SIZE, header};

/// Writes the pages that follow the two meta pages.
pub(crate) struct PageWriter<'o> {
    out: &'o mut dyn Write,
    /// The number of the next page.
    pub(crate) next: u64,
}

/// An element of a leaf or branch page.
struct PageElement {
    /// The flags of a leaf element, or `None` for a branch element.
    flags: Option<u32>,
    key: Vec<u8>,
    /// The value of a leaf element, or the child's page number for a branch element.
    rest: Vec<u8>,
}

impl PageElement {
    fn row(flags: u32, key: Vec<u8>, value: Vec<u8>) -> PageElement {
        PageElement {
            flags: Some(flags),
            key,
            rest: value,
        }
    }

    /// Returns the size of the element's data, which is stored after all element headers.
    fn data(&self) -> usize {
        self.key.len() + self.flags.map_or(0, |_| self.rest.len())
    }
}

impl<'o> PageWriter<'o> {
    pub(crate) fn new(out: &'o mut dyn Write) -> PageWriter<'o> {
        PageWriter { out, next: 2 }
    }

    /// Writes a page, including any overflow pages that its elements need. Returns the page's number.
    fn write(&mut self, kind: u16, elements: &[PageElement]) -> io::Result<u64> {
        let data: usize = elements.iter().map(PageElement::data).sum();
        let len = (HEADER_LEN + elements.len() * ELEMENT_LEN + data).next_multiple_of(PAGE_SIZE);
        let number = |number: usize| u32::try_from(number).map_err(|_| io::Error::other("a row is longer than 4 GiB"));
        let (id, more) = (self.next, len / PAGE_SIZE - 1);
        let count = u16::try_from(elements.len()).expect("as many fit into a page");
        let mut page = Vec::with_capacity(len);
        page.extend_from_slice(&header(id, kind, count, number(more)?));
        let mut offset = elements.len() * ELEMENT_LEN;
        for element in elements {
            let (at, key) = (number(offset)?.to_le_bytes(), number(element.key.len())?.to_le_bytes());
            match element.flags {
                Some(flags) => {
                    let value = number(element.rest.len())?.to_le_bytes();
                    page.extend_from_slice(&[flags.to_le_bytes(), at, key, value].concat());
                }
                None => page.extend_from_slice(&[&at[..], &key, &element.rest].concat()),
            }
            offset = offset + element.data() - ELEMENT_LEN;
        }
        for element in elements {
            page.extend_from_slice(&element.key);
            if element.flags.is_some() {
                page.extend_from_slice(&element.rest);
            }
        }
        page.resize(len, 0);
        self.out.write_all(&page)?;
        self.next += 1 + more as u64;
        Ok(id)
    }

    /// Writes the file's root page, which maps the name of each bucket to the bucket's root page. Returns the page's
    /// number.
    pub(crate) fn root(&mut self, buckets: Vec<(Vec<u8>, u64)>) -> io::Result<u64> {
        // The second number is the bucket's sequence, which etcd does not use.
        let rows = buckets.into_iter().map(|(name, first)| {
            let value = [first.to_le_bytes(), [0; 8]].concat();
            PageElement::row(BUCKET_FLAG, name, value)
        });
        self.write(LEAF, &rows.collect::<Vec<_>>())
    }
}

/// Writes the pages of one bucket. Rows must be added in key order.
#[derive(Default)]
pub(crate) struct BucketWriter {
    leaf: Vec<PageElement>,
    leaf_bytes: usize,
    /// For each level of the tree, starting with the leaves, the pages that have been written but have no parent yet.
    levels: Vec<Vec<PageElement>>,
}

impl BucketWriter {
    pub(crate) fn put(&mut self, pages: &mut PageWriter<'_>, key: Vec<u8>, value: Vec<u8>) -> io::Result<()> {
        let row = PageElement::row(0, key, value);
        let bytes = ELEMENT_LEN + row.data();
        if !self.leaf.is_empty() && HEADER_LEN + self.leaf_bytes + bytes > PAGE_SIZE {
            self.finish_leaf(pages)?;
        }
        self.leaf.push(row);
        self.leaf_bytes += bytes;
        Ok(())
    }

    /// Writes the remaining pages, and returns the number of the bucket's root page. The bucket must not be empty.
    pub(crate) fn finish(mut self, pages: &mut PageWriter<'_>) -> io::Result<u64> {
        self.finish_leaf(pages)?;
        let mut level = 0;
        loop {
            let mut rest = std::mem::take(&mut self.levels[level]);
            if let ([only], true) = (&rest[..], level + 1 == self.levels.len()) {
                return Ok(u64::from_le_bytes(only.rest[..].try_into().expect("a page's number")));
            }
            if fitting(&rest) < rest.len() && rest.len() >= 4 {
                let half = rest.drain(..rest.len() / 2).collect();
                self.branch(pages, level, half)?;
            }
            self.branch(pages, level, rest)?;
            level += 1;
        }
    }

    fn finish_leaf(&mut self, pages: &mut PageWriter<'_>) -> io::Result<()> {
        let mut rows = std::mem::take(&mut self.leaf);
        self.leaf_bytes = 0;
        let page = pages.write(LEAF, &rows)?;
        let first = std::mem::take(&mut rows[0].key);
        self.push(pages, 0, first, page)
    }

    fn push(&mut self, pages: &mut PageWriter<'_>, level: usize, first: Vec<u8>, page: u64) -> io::Result<()> {
        if self.levels.len() == level {
            self.levels.push(Vec::new());
        }
        let waiting = &mut self.levels[level];
        waiting.push(PageElement {
            flags: None,
            key: first,
            rest: page.to_le_bytes().to_vec(),
        });
        // Write a branch only if at least two elements remain for the next one, so that no branch has a single child.
        // etcd panics when it empties the only child of a branch.
        let fitting = fitting(waiting);
        if waiting.len() < fitting + 2 {
            return Ok(());
        }
        let full = waiting.drain(..fitting).collect();
        self.branch(pages, level, full)
    }

    fn branch(&mut self, pages: &mut PageWriter<'_>, level: usize, mut children: Vec<PageElement>) -> io::Result<()> {
        let page = pages.write(BRANCH, &children)?;
        let first = std::mem::take(&mut children[0].key);
        self.push(pages, level + 1, first, page)
    }
}

/// Returns how many of the leading elements fit into a page, but at least two.
fn fitting(elements: &[PageElement]) -> usize {
    let mut bytes = HEADER_LEN;
    let fits = |element: &&PageElement| {
        bytes += ELEMENT_LEN + element.data();
        bytes <= PAGE_SIZE
    };
    elements.iter().take_while(fits).count().max(2)
}
