//! The text of one field for all rows of a block, in one piece, so that one call of `memmem` can
//! pass over all rows that do not match.
use memchr::memmem::Finder;
use std::ops::Range;

#[derive(Debug, Default)]
pub(crate) struct Column {
    text: Vec<u8>,
    /// The length of each row's text, in bytes.
    lengths: Vec<u16>,
}

impl Column {
    /// Maximum bytes of one row's text.
    pub(crate) const MAX_ROW_BYTES: usize = u16::MAX as usize;

    /// Returns the bytes of memory that the column has allocated.
    pub(crate) fn bytes(&self) -> usize {
        self.text.capacity() + self.lengths.capacity() * size_of::<u16>()
    }

    fn bytes_of(&self, rows: Range<usize>) -> usize {
        self.lengths[rows].iter().copied().map(usize::from).sum()
    }

    pub(crate) fn text_of(&self, row: usize) -> &[u8] {
        &self.text[self.bytes_of(0..row)..][..usize::from(self.lengths[row])]
    }

    /// Inserts a row, whose `text` has at most [`Self::MAX_ROW_BYTES`].
    pub(crate) fn insert(&mut self, row: usize, text: &str) {
        let length = u16::try_from(text.len()).expect("the block leaves out longer texts");
        if length > 0 {
            let start = self.bytes_of(0..row);
            self.text.extend_from_slice(text.as_bytes());
            self.text[start..].rotate_right(text.len());
        }
        self.lengths.insert(row, length);
    }

    pub(crate) fn remove(&mut self, row: usize) {
        let start = self.bytes_of(0..row);
        let length = usize::from(self.lengths.remove(row));
        self.text.drain(start..start + length);
    }

    pub(crate) fn split_off(&mut self, row: usize) -> Self {
        let start = self.bytes_of(0..row);
        Self { text: self.text.split_off(start), lengths: self.lengths.split_off(row) }
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.text.shrink_to_fit();
        self.lengths.shrink_to_fit();
    }

    /// Begins to look for a substring. Returns `None` if no row has it.
    pub(crate) fn scan<'a>(&'a self, finder: &'a Finder<'static>) -> Option<Scan<'a>> {
        Some(Scan { column: self, finder, row: 0, start: 0, hit: finder.find(&self.text)? })
    }
}

/// A search for one substring, which moves through the rows of a column in ascending order.
#[derive(Debug)]
pub(crate) struct Scan<'a> {
    column: &'a Column,
    finder: &'a Finder<'static>,
    /// The row that was asked about last.
    row: usize,
    /// The offset of that row's text.
    start: usize,
    /// The offset of the first occurrence from `start` on, or `usize::MAX` if there is none.
    hit: usize,
}

impl Scan<'_> {
    /// Whether an occurrence begins in `row`, which must not precede that of the previous call.
    pub(crate) fn matches(&mut self, row: usize) -> bool {
        self.start += self.column.bytes_of(self.row..row);
        self.row = row;
        if self.hit < self.start {
            let found = self.finder.find(&self.column.text[self.start..]);
            self.hit = found.map_or(usize::MAX, |offset| self.start + offset);
        }
        self.hit < self.start + usize::from(self.column.lengths[row])
    }
}
