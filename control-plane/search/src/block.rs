//! The rows of the index for a short run of ids, in ascending order.
use crate::{
    column::{Column, Scan},
    document::{Attributes, Document, Field, States},
    term::Term,
};
use sealane_types::MessageId;
use std::ops::Range;

/// The number of rows above which a block is split. A change moves the text of the rows behind it,
/// so blocks are small.
const MAX_ROWS: usize = 256;

#[derive(Debug)]
struct Row {
    attributes: Attributes,
    /// Whether the columns have its text. If that was too long, the row may match any text.
    has_text: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Block {
    rows: Vec<Row>,
    columns: [Column; Field::COUNT],
}

impl Block {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the bytes of memory that the block has allocated.
    pub(crate) fn bytes(&self) -> usize {
        let text: usize = self.columns.iter().map(Column::bytes).sum();
        text + self.rows.capacity() * size_of::<Row>()
    }

    pub(crate) fn attributes(&self) -> impl Iterator<Item = Attributes> {
        self.rows.iter().map(|row| row.attributes)
    }

    fn find(&self, id: MessageId) -> Result<usize, usize> {
        self.rows.binary_search_by_key(&id, |row| row.attributes.id)
    }

    /// Adds or updates a record. Its text changes only when a directory replaces a recipient.
    pub(crate) fn put(&mut self, document: &Document) {
        let Document { attributes, texts } = document;
        match self.find(attributes.id) {
            Ok(row) if self.has_other_text(row, document) => {
                self.remove(attributes.id);
                self.put(document);
            }
            Ok(row) => self.rows[row].attributes.states = attributes.states,
            Err(row) => {
                let has_text = texts.iter().all(|t| t.len() <= Column::MAX_ROW_BYTES);
                for (column, text) in self.columns.iter_mut().zip(texts) {
                    column.insert(row, if has_text { text.as_str() } else { "" });
                }
                let attributes = *attributes;
                let new = Row { attributes, has_text };
                self.rows.insert(row, new);
            }
        }
    }

    fn has_other_text(&self, row: usize, document: &Document) -> bool {
        let mut texts = self.columns.iter().zip(&document.texts);
        self.rows[row].has_text && texts.any(|(column, text)| column.text_of(row) != text.as_bytes())
    }

    pub(crate) fn remove(&mut self, id: MessageId) {
        let Ok(row) = self.find(id) else {
            return;
        };
        self.rows.remove(row);
        for column in &mut self.columns {
            column.remove(row);
        }
        // A message that stays queued for long may be all that is left of its block.
        if self.rows.len() < self.rows.capacity() / 4 {
            self.shrink_to_fit();
        }
    }

    /// Splits a block that has too many rows. Returns the newer half, with its first id.
    pub(crate) fn split(&mut self) -> Option<(MessageId, Self)> {
        if self.rows.len() <= MAX_ROWS {
            return None;
        }
        let middle = self.rows.len() / 2;
        let first = self.rows[middle].attributes.id;
        let newer =
            Self { rows: self.rows.split_off(middle), columns: self.columns.each_mut().map(|c| c.split_off(middle)) };
        self.shrink_to_fit();
        Some((first, newer))
    }

    fn shrink_to_fit(&mut self) {
        self.rows.shrink_to_fit();
        self.columns.iter_mut().for_each(Column::shrink_to_fit);
    }

    /// Returns the ids in `range` that have one of the `states` and may match all `terms`, newest
    /// first. A term that excludes the last of the rows moves to the front, because it will probably
    /// do the same in the next block.
    pub(crate) fn candidates(&self, range: &Range<MessageId>, states: States, terms: &mut [&Term]) -> Vec<MessageId> {
        let position = |id| self.rows.partition_point(|row| row.attributes.id < id);
        let mut rows: Vec<usize> = (position(range.start)..position(range.end)).collect();
        rows.retain(|row| self.rows[*row].attributes.states.intersects(states));
        if rows.is_empty() {
            return Vec::new();
        }
        let excluding = terms.iter().position(|term| {
            self.retain_matches(term, &mut rows);
            rows.is_empty()
        });
        if let Some(excluding) = excluding {
            terms[..=excluding].rotate_right(1);
        }
        let newest_first = rows.into_iter().rev();
        let ids = newest_first.map(|row| self.rows[row].attributes.id);
        ids.collect()
    }

    fn retain_matches(&self, term: &Term, rows: &mut Vec<usize>) {
        let mut scans: Vec<Scan<'_>> =
            term.texts.iter().filter_map(|(field, finder)| self.columns[*field as usize].scan(finder)).collect();
        let needs_text = !term.texts.is_empty();
        rows.retain(|number| {
            let row = &self.rows[*number];
            (needs_text && !row.has_text)
                || term.matches_attributes(&row.attributes)
                || scans.iter_mut().any(|scan| scan.matches(*number))
        });
    }
}
