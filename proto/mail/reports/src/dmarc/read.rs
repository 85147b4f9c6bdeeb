//! Finds the DMARC reports in a message or a file. Reporters send gzip, zip and bare XML under all kinds of
//! media types and names, so only the content decides what a part is.
use super::xml;
use crate::{
    Limit, ReadError,
    attachment::{GZIP_MAGIC, Search, gunzip, unpack},
    entity::Entity,
};
use flate2::bufread::DeflateDecoder;
use memchr::memmem;
use rawzip::{CompressionMethod, ZipArchive};
use sealane_records::v1::ReceivedDmarcReport;

/// Maximum bytes of XML in one message, in all its files together. A record has about 400.
const MAX_XML_BYTES: usize = 32 << 20;
/// Maximum number of files in one message that are tried as reports.
pub(crate) const MAX_REPORTS: usize = 16;
/// The bytes at the start of a file in which the root element has to begin.
const MAX_PROLOG_BYTES: usize = 4 << 10;
const ZIP_MAGIC: &[u8] = b"PK\x03\x04";

/// What became of each file that may be a report. There is at least one result.
type Results = Vec<Result<ReceivedDmarcReport, ReadError>>;

/// Reads the reports in a message.
pub fn read(message: &[u8]) -> Results {
    let candidate = |entity: &Entity<'_>| {
        let content = entity.decoded();
        (is_packed(&content) || is_xml(&content)).then(|| content.into_owned())
    };
    let search = Search::of(message, candidate);
    let contents = search.candidates.iter().map(|part| part.content.as_slice());
    Reader::read_all(contents, search.exceeded)
}

/// Reads the reports in a file, which is a saved message or its attachment.
pub fn read_file(content: &[u8]) -> Results {
    let is_markup = || xml::decode(prolog(content)).trim_start().starts_with('<');
    if is_packed(content) || is_markup() { Reader::read_all([content], None) } else { read(content) }
}

fn prolog(content: &[u8]) -> &[u8] {
    content.get(..MAX_PROLOG_BYTES).unwrap_or(content)
}

fn is_packed(content: &[u8]) -> bool {
    content.starts_with(GZIP_MAGIC) || content.starts_with(ZIP_MAGIC)
}

/// Whether `content` begins with markup, and has an element `feedback` with or without a prefix.
fn is_xml(content: &[u8]) -> bool {
    let text = xml::decode(prolog(content)).to_ascii_lowercase();
    let has = |tag: &str| memmem::find(text.as_bytes(), tag.as_bytes()).is_some();
    text.trim_start().starts_with('<') && (has("<feedback") || has(":feedback"))
}

/// Reads the files of one message within limits that they share.
struct Reader {
    results: Results,
    files: usize,
    /// The bytes of XML that may still be unpacked.
    room: usize,
}

impl Reader {
    fn read_all<'a>(contents: impl IntoIterator<Item = &'a [u8]>, exceeded: Option<Limit>) -> Results {
        let mut reader = Self { results: Vec::new(), files: 0, room: MAX_XML_BYTES };
        // A file that fails to unpack has used an unknown part of the room, so it ends the reading.
        let mut contents = contents.into_iter();
        let unpacked = contents.try_for_each(|content| reader.file(content));
        reader.results.extend(unpacked.err().map(Err));
        if reader.results.is_empty() {
            return vec![Err(exceeded.map_or(ReadError::NoReport, ReadError::from))];
        }
        reader.results
    }

    fn file(&mut self, content: &[u8]) -> Result<(), ReadError> {
        if !content.starts_with(ZIP_MAGIC) {
            return self.document(&gunzip(content, self.room)?);
        }
        let damaged = |e: rawzip::Error| ReadError::Decompression(e.to_string());
        let archive = ZipArchive::from_slice(content).map_err(damaged)?;
        let mut entries = archive.entries();
        while let Some(listed) = entries.next_entry().map_err(damaged)? {
            let entry = archive.get_entry(listed.wayfinder()).map_err(damaged)?;
            let data = entry.data();
            let method = listed.compression_method();
            let document = if method == CompressionMethod::DEFLATE {
                unpack(entry.verifying_reader(DeflateDecoder::new(data)), self.room)
            } else if method == CompressionMethod::STORE {
                unpack(entry.verifying_reader(data), self.room)
            } else {
                Err(ReadError::Decompression("its zip method is not Deflate".into()))
            };
            self.document(&document?)?;
        }
        Ok(())
    }

    fn document(&mut self, bytes: &[u8]) -> Result<(), ReadError> {
        self.files += 1;
        if self.files > MAX_REPORTS {
            return Err(Limit::Reports.into());
        }
        self.room = self.room.saturating_sub(bytes.len());
        if is_xml(bytes) {
            self.results.push(xml::parse(bytes));
        }
        Ok(())
    }
}
