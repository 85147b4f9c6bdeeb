//! The form with which a recipient answers (RFC 7578).
use crate::part::safe_name;
use bytes::Bytes;
use futures_util::{FutureExt, stream};
use memchr::memmem;
use multer::Multipart;
use std::convert::Infallible;

/// The maximum number of files in an answer.
pub const MAX_ANSWER_FILES: usize = 20;
/// The maximum size of its text, in bytes.
const MAX_TEXT_BYTES: usize = 1 << 20;
/// RFC 2046 section 5.1.1.
const MAX_BOUNDARY_BYTES: usize = 70;
/// The maximum size of the form's Content-Type and of the header of a part, in bytes. multer has no such limit, and
/// takes twenty times the size of a Content-Type for its parameters.
const MAX_HEADER_BYTES: usize = 8 << 10;
/// The maximum number of delimiters: for the text, the files, and the end of the form.
const MAX_DELIMITERS: usize = MAX_ANSWER_FILES + 2;

/// What a recipient has entered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AnswerForm {
    /// The text, with LF line ends and no other control characters than tabs.
    pub text: String,
    pub files: Vec<AnswerFile>,
}

/// A file that a recipient has attached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnswerFile {
    /// A name that is safe to save, and not empty.
    pub name: String,
    /// The media type that the browser gave, without parameters. It may be empty.
    pub media_type: String,
    pub content: Bytes,
}

/// Why a form is not taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FormFault {
    Malformed,
    /// It has neither a text nor a file.
    Empty,
    TooManyFiles,
    TextTooLong,
}

impl AnswerForm {
    /// Reads a whole request body with this Content-Type.
    pub fn parse(content_type: &str, body: Bytes) -> Result<Self, FormFault> {
        if content_type.len() > MAX_HEADER_BYTES {
            return Err(FormFault::Malformed);
        }
        let boundary = multer::parse_boundary(content_type).ok().filter(|b| b.len() <= MAX_BOUNDARY_BYTES);
        let boundary = boundary.ok_or(FormFault::Malformed)?;
        check_headers(&body, &boundary)?;
        let parts = Multipart::new(stream::iter([Ok::<_, Infallible>(body)]), boundary);
        // All input is there, so the parser never waits.
        let form = Self::read(parts).now_or_never().unwrap_or(Err(FormFault::Malformed))?;
        if form.text.trim().is_empty() && form.files.is_empty() { Err(FormFault::Empty) } else { Ok(form) }
    }

    /// Returns the text of a form of which only the `start` is at hand. A browser sends the text first.
    pub fn salvage_text(start: &[u8]) -> String {
        let split = |end: &[u8]| memmem::find(start, end).map(|at| start.split_at(at + end.len()));
        let (Some((delimiter, _)), Some((header, rest))) = (split(b"\r\n"), split(b"\r\n\r\n")) else {
            return String::new();
        };
        if memmem::find(header, b"; name=\"text\"").is_none() {
            return String::new();
        }
        let end = memmem::find(rest, &[b"\r\n", delimiter.trim_ascii_end()].concat());
        cleaned(rest.split_at(end.unwrap_or(rest.len())).0)
    }

    async fn read(mut parts: Multipart<'_>) -> Result<Self, FormFault> {
        let mut form = Self::default();
        for _ in 0..MAX_DELIMITERS {
            let Some(part) = parts.next_field().await.map_err(|_| FormFault::Malformed)? else {
                return Ok(form);
            };
            let is_text = part.name() == Some("text");
            // A browser writes a quote in a name as %22 (HTML, "multipart/form-data encoding algorithm").
            let name = safe_name(&part.file_name().unwrap_or_default().replace("%22", "\""));
            let media_type = part.content_type().map(|given| given.essence_str().to_owned());
            let content = part.bytes().await.map_err(|_| FormFault::Malformed)?;
            if is_text && content.len() > MAX_TEXT_BYTES {
                return Err(FormFault::TextTooLong);
            } else if is_text {
                form.text = cleaned(&content);
            } else if !name.is_empty() || !content.is_empty() {
                form.files.push(AnswerFile {
                    name: Some(name).filter(|name| !name.is_empty()).unwrap_or_else(|| "attachment".to_owned()),
                    media_type: media_type.unwrap_or_default(),
                    content,
                });
            }
        }
        Err(FormFault::TooManyFiles)
    }
}

fn cleaned(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text).replace("\r\n", "\n");
    text.replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), " ")
}

/// Refuses a form in which the header of a part could be too long. multer finds the first delimiter anywhere, and the
/// others at the start of a line.
fn check_headers(body: &[u8], boundary: &str) -> Result<(), FormFault> {
    let delimiter = format!("\r\n--{boundary}");
    let first = memmem::find(body, format!("--{boundary}").as_bytes()).ok_or(FormFault::Malformed)?;
    let (_, rest) = body.split_at(first + "--".len() + boundary.len());
    let further = memmem::find_iter(rest, &delimiter).map(|at| rest.split_at(at + delimiter.len()).1);
    for (count, part) in [rest].into_iter().chain(further).enumerate() {
        if count == MAX_DELIMITERS {
            return Err(FormFault::TooManyFiles);
        }
        let is_unfinished = |start: &[u8]| !start.starts_with(b"--") && memmem::find(start, b"\r\n\r\n").is_none();
        if part.get(..MAX_HEADER_BYTES).is_some_and(is_unfinished) {
            return Err(FormFault::Malformed);
        }
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn parse(parts: &[(&str, &str)]) -> Result<AnswerForm, FormFault> {
        let part = |(disposition, content): &(&str, &str)| {
            format!("--b\r\nContent-Disposition: form-data; {disposition}\r\n\r\n{content}\r\n")
        };
        let body = parts.iter().map(part).collect::<String>() + "--b--\r\n";
        AnswerForm::parse("multipart/form-data; boundary=b", body.into())
    }

    #[test]
    fn a_form_without_a_chosen_file_has_only_its_text() {
        let form = parse(&[("name=\"text\"", "a\r\nb\rc\0"), ("name=\"files\"; filename=\"\"", "")]).unwrap();
        assert_eq!((form.text.as_str(), form.files.len()), ("a\nb c ", 0));
        assert_eq!(parse(&[("name=\"text\"", " \r\n")]), Err(FormFault::Empty));
    }

    #[test]
    fn the_text_is_saved_from_a_form_that_ends_anywhere_behind_it() {
        let text = "--b\r\nContent-Disposition: form-data; name=\"text\"\r\n\r\nDear Ann,\r\n\r\nhi";
        for rest in ["", "\r\n--b--\r\n", "\r\n--b\r\nContent-Disposition: form-data; name=\"files\"\r\n\r\n%PDF"] {
            assert_eq!(AnswerForm::salvage_text(format!("{text}{rest}").as_bytes()), "Dear Ann,\n\nhi");
        }
        assert_eq!(AnswerForm::salvage_text(text.replace("text", "files").as_bytes()), "");
    }

    #[test]
    fn a_file_name_keeps_its_letters_and_loses_its_path() {
        let form = parse(&[("name=\"files\"; filename=\"../%22Befund ä\u{202e}.pdf\"", "x")]).unwrap();
        assert_eq!(form.files[0].name, "_Befund ä_.pdf");
    }

    #[test]
    fn a_long_header_is_refused_before_its_parameters_take_memory() {
        let parameters = ";a=b".repeat(1 << 20);
        let text = "--b\r\nContent-Disposition: form-data; name=\"text\"\r\n\r\na\r\n";
        let long = format!("--b\r\nContent-Type: a/b{parameters}\r\n\r\na\r\n");
        for (further, parts) in
            [("", format!("x{long}")), ("", format!("{text}{long}")), (&*parameters, text.to_owned())]
        {
            let content_type = format!("multipart/form-data; boundary=b{further}");
            let body = Bytes::from(parts + "--b--\r\n");
            let memory = allocation_counter::measure(|| {
                assert_eq!(AnswerForm::parse(&content_type, body).map(drop), Err(FormFault::Malformed));
            });
            assert!(memory.bytes_max < 10_000, "{memory:?}");
        }
        let file = parse(&[(&format!("name=\"files\"; filename=\"{}\"", "€".repeat(255)), &parameters)]).unwrap();
        assert_eq!(file.files[0].content.len(), parameters.len());
    }

    #[test]
    fn the_number_of_files_is_limited() {
        let with = |files| {
            parse(&[&[("name=\"text\"", "a")], &vec![("name=\"files\"; filename=\"a\"", "x"); files][..]].concat())
        };
        assert_eq!(with(MAX_ANSWER_FILES).unwrap().files.len(), MAX_ANSWER_FILES);
        assert_eq!(with(MAX_ANSWER_FILES + 1), Err(FormFault::TooManyFiles));
        assert_eq!(AnswerForm::parse("multipart/form-data; boundary=b", "--b\r\nx".into()), Err(FormFault::Malformed));
    }
}
