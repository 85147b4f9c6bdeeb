//! Embeds raster images as `data:` URLs. A sandboxed frame has no session with which to fetch them.
use crate::{
    Omission, Omissions,
    part::{Part, Scope},
};
use data_encoding::BASE64;
use mail_parser::decoders::base64::base64_decode;
use percent_encoding::percent_decode_str;
use std::collections::BTreeSet;

/// The maximum encoded size of all embedded images, in bytes. An image counts each time that it is used.
const MAX_IMAGE_BYTES: usize = 16 << 20;
/// The character around the index of a file in [`placeholder`]. No decoded text contains it, and
/// neither HTML nor CSS has an escape for it.
const MARK: char = '\0';

/// The files of a message, as the targets of `<img>` elements.
pub(crate) struct Images<'a> {
    files: &'a [Part<'a>],
    referenced: BTreeSet<usize>,
}

/// Returns a URL that stands for a file until [`Images::embed`], so that the cleaner copies no image.
pub(crate) fn placeholder(index: usize) -> String {
    format!("data:{MARK}{index}{MARK}")
}

impl<'a> Images<'a> {
    pub(crate) fn new(files: &'a [Part<'a>]) -> Self {
        Self { files, referenced: BTreeSet::new() }
    }

    /// Returns the URL that replaces `source`, if the message contains that image (RFC 2392, RFC 2557).
    pub(crate) fn resolve(&mut self, source: &str, scope: Scope) -> Option<String> {
        let source = Some(source.trim()).filter(|source| !source.is_empty())?;
        let (scheme, rest) = source.split_once(':').unwrap_or_default();
        let rest_decoded = percent_decode_str(rest).decode_utf8_lossy();
        if scheme.eq_ignore_ascii_case("data") {
            let image = base64_decode(rest_decoded.split_once(";base64,")?.1.as_bytes())?;
            let mut url = "data:".to_owned();
            return append(&image, &mut url).map(|()| url);
        }
        let is_target = |file: &Part<'_>| {
            if scheme.eq_ignore_ascii_case("cid") {
                !rest.is_empty() && (file.id == rest_decoded || file.id == rest)
            } else {
                file.location == source
            }
        };
        let files = self.files.iter().enumerate();
        let targets = files.filter(|(_, file)| file.scope.message == scope.message && is_target(file));
        let (index, _) = targets.min_by_key(|(_, file)| file.scope != scope)?;
        self.referenced.insert(index);
        Some(placeholder(index))
    }

    pub(crate) fn is_referenced(&self, index: usize) -> bool {
        self.referenced.contains(&index)
    }

    /// Replaces the placeholders in a document.
    pub(crate) fn embed(&self, html: &str, omissions: &mut Omissions) -> String {
        let mut bytes_left = MAX_IMAGE_BYTES;
        let mut admit = |index: &str| {
            let file = self.files.get(index.parse::<usize>().ok()?)?;
            bytes_left = bytes_left.checked_sub(file.body.len())?;
            Some(file)
        };
        let files: Vec<_> = html.split(MARK).skip(1).step_by(2).map(&mut admit).collect();
        let mut out = String::with_capacity(html.len() + MAX_IMAGE_BYTES - bytes_left);
        let mut texts = html.split(MARK).step_by(2);
        out.extend(texts.next());
        for (file, text) in files.into_iter().zip(texts) {
            if file.and_then(|file| append(&file.content(omissions), &mut out)).is_none() {
                omissions.insert(Omission::Image);
            }
            out.push_str(text);
        }
        out
    }
}

/// Appends what follows `data:` in the URL of a raster image. Its content decides its type.
fn append(image: &[u8], url: &mut String) -> Option<()> {
    let subtype = match image {
        [0x89, b'P', b'N', b'G', ..] => "png",
        [0xff, 0xd8, 0xff, ..] => "jpeg",
        [b'G', b'I', b'F', b'8', ..] => "gif",
        [b'B', b'M', ..] => "bmp",
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => "webp",
        _ => return None,
    };
    url.extend(["image/", subtype, ";base64,"]);
    BASE64.encode_append(image, url);
    Some(())
}
