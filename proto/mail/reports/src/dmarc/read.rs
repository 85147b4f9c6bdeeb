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
use std::borrow::Cow;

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
        for content in contents {
            reader.file(content);
        }
        reader.results.extend(exceeded.map(|limit| Err(limit.into())));
        if reader.results.is_empty() {
            return vec![Err(ReadError::NoReport)];
        }
        reader.results
    }

    fn file(&mut self, content: &[u8]) {
        if !content.starts_with(ZIP_MAGIC) {
            self.document(|room| gunzip(content, room));
        } else if let Err(error) = self.archive(content) {
            self.document(|_| Err(damaged(&error)));
        }
    }

    fn archive(&mut self, content: &[u8]) -> Result<(), rawzip::Error> {
        let archive = ZipArchive::from_slice(content)?;
        let mut entries = archive.entries();
        while let Some(listed) = entries.next_entry()? {
            self.document(|room| {
                let entry = archive.get_entry(listed.wayfinder()).map_err(|error| damaged(&error))?;
                let data = entry.data();
                let method = listed.compression_method();
                let unzipped = if method == CompressionMethod::DEFLATE {
                    unpack(entry.verifying_reader(DeflateDecoder::new(data)), room)
                } else if method == CompressionMethod::STORE {
                    unpack(entry.verifying_reader(data), room)
                } else {
                    Err(ReadError::Decompression("its zip method is not Deflate".into()))
                };
                Ok(gunzip(&unzipped?, room)?.into_owned().into())
            });
        }
        Ok(())
    }

    /// Reads one file, which `unpack` provides within the number of bytes that it is given.
    fn document<'a>(&mut self, unpack: impl FnOnce(usize) -> Result<Cow<'a, [u8]>, ReadError>) {
        self.files += 1;
        if self.files > MAX_REPORTS {
            self.results.extend((self.files == MAX_REPORTS + 1).then(|| Err(Limit::Reports.into())));
            return;
        }
        match unpack(self.room) {
            Ok(bytes) => {
                self.room = self.room.saturating_sub(bytes.len());
                self.results.extend(is_xml(&bytes).then(|| xml::parse(&bytes)));
            }
            Err(error) => {
                // It has used an unknown part of the room. With half left, all failures cost at most twice the limit.
                self.room /= 2;
                self.results.push(Err(error));
            }
        }
    }
}

fn damaged(error: &rawzip::Error) -> ReadError {
    ReadError::Decompression(error.to_string())
}
