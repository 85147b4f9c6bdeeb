//! The scanner for DATA content. It finds the end of the data, undoes dot-stuffing and prevents
//! SMTP smuggling.
//!
//! Only CRLF "." CRLF ends the data, or LF "." LF in a submission session that uses bare LF
//! throughout ([`LineEnd`]). Any other line ending, a NUL or an overlong line causes the message to
//! be rejected. Its remainder is discarded up to the real end, and is never interpreted as commands
//! (RFC 5321 sections 2.3.8, 4.1.1.4).
//!
//! In a submitter's own mail a bare CR is repaired instead: it becomes a space, or is dropped at the end of a line. It
//! never ends a line or the data. If only the header can show whose mail it is, the repair begins after the header.
//!
//! A client that mixes line endings may intend a dot between other line endings as the end, and
//! wait for a reply. It receives the rejection there, and the connection is closed.
use super::line_end::LineEnd;
use bytes::{BufMut, Bytes, BytesMut};
use memchr::{memchr3, memrchr};
use sealane_mutants::mutant;
use sealane_types::Reply;

/// The maximum length of a content line in bytes, without its line ending. It is generous, because
/// web shops put whole HTML pages on one line, and scripts whole attachments. Lines are not
/// buffered here, so a long one costs no memory.
pub(super) const MAX_LINE_BYTES: usize = 16 << 20;

/// The number of bytes that [`plain_lines`] checks at once.
const BLOCK_BYTES: usize = 256;

/// The position of the scanner within a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LinePosition {
    /// After a line ending, or at the start of the data.
    LineStart,
    /// After a "." at the start of a line.
    Dot,
    /// After "." CR at the start of a line.
    DotCr,
    /// Inside a line.
    Text,
    /// After a CR.
    Cr,
}

/// A defect in the content for which the message is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ContentFault {
    /// A NUL, or a line ending other than the one that the session uses.
    Byte,
    /// A line longer than [`MAX_LINE_BYTES`].
    LongLine,
}

impl ContentFault {
    /// Returns the rejection that is sent after the end of the data.
    pub(super) fn reply(self) -> Reply {
        match self {
            ContentFault::Byte => {
                Reply::new(550, (5, 5, 2), "Bare CR, bare LF or NUL in message: end every line with CRLF, commands too")
            }
            ContentFault::LongLine => Reply::new(
                554,
                (5, 6, 0),
                format!(
                    "Line of more than {} MiB in message: break it, or send it as quoted-printable \
                     or base64 in lines of 76 bytes",
                    MAX_LINE_BYTES >> 20
                ),
            ),
        }
    }
}

/// The part of a message in which bare CRs are repaired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CrRepair {
    Nowhere,
    InBody,
    Everywhere,
}

/// The bare CRs of a submitter's own mail that are held back, because the end of their line would drop them.
#[derive(Debug, Default)]
pub(super) struct HeldCrs {
    held: u8,
    /// The number of bare CRs in the message so far.
    total: u64,
}

impl HeldCrs {
    /// Holds one more. A run of more than 255 is shortened.
    pub(super) fn add(&mut self) {
        self.held = self.held.saturating_add(1);
        self.total += 1;
    }

    /// Notes that an LF follows, so that the last CR that is held was not bare.
    pub(super) fn pair_last(&mut self) {
        self.total -= u64::from(self.held > 0);
    }

    /// Whether the message has had a bare CR.
    pub(super) fn any(&self) -> bool {
        self.total > 0
    }

    /// Writes a space for each, because text follows them.
    pub(super) fn write(&mut self, out: &mut BytesMut) {
        out.put_bytes(b' ', std::mem::take(&mut self.held).into());
    }

    pub(super) fn clear(&mut self) {
        self.held = 0;
    }
}

/// The kind of terminator that ended the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Terminator {
    /// A dot between the session's own line endings, which is unambiguous.
    Unambiguous,
    /// A dot next to another kind of line ending. The client may or may not intend it as the end.
    Ambiguous,
}

/// The result of scanning a piece of input.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Scanned {
    /// The number of input bytes consumed.
    pub(super) consumed: usize,
    /// The message content found, with CRLF line endings. After a fault, only its length is
    /// meaningful.
    pub(super) content: Bytes,
    /// The first fault of the message so far.
    pub(super) fault: Option<ContentFault>,
    /// Whether a bare CR of the message has been repaired so far.
    pub(super) has_repaired_cr: bool,
    /// The terminator, if the data ended in this piece.
    pub(super) end: Option<Terminator>,
}

#[derive(Debug)]
pub(super) struct DataScanner {
    line_end: LineEnd,
    position: LinePosition,
    /// Whether the current line began unambiguously, so that a dot on it is a valid terminator. In
    /// a session with LF line endings, any CR clears this for the rest of the message: the client
    /// may be ending commands with LF and content lines with CRLF.
    clean: bool,
    /// The length of the current line so far in bytes, without a stuffed dot.
    line: usize,
    /// `None` unless bare CRs are repaired.
    held: Option<HeldCrs>,
    /// Whether that repair begins at the end of the header, which is still to come.
    awaits_body: bool,
    /// Whether a bare LF in a session with CRLF is passed on as a byte of its line.
    keeps_bare_lf: bool,
    /// The first fault found in the message.
    pub(super) fault: Option<ContentFault>,
}

impl DataScanner {
    pub(super) fn new(line_end: LineEnd) -> Self {
        let position = LinePosition::LineStart;
        Self {
            line_end,
            position,
            clean: true,
            line: 0,
            held: None,
            awaits_body: false,
            keeps_bare_lf: false,
            fault: None,
        }
    }

    pub(super) fn repairing(self, repair: CrRepair) -> Self {
        let held = (repair == CrRepair::Everywhere).then(HeldCrs::default);
        Self { held, awaits_body: repair == CrRepair::InBody, ..self }
    }

    /// Keeps bare LFs if the session `is_local`, whose driver repairs them. They never end a line or the data.
    pub(super) fn local(self, is_local: bool) -> Self {
        Self { keeps_bare_lf: is_local && self.line_end == LineEnd::CrLf, ..self }
    }

    fn record_fault(&mut self, fault: ContentFault) {
        self.fault = self.fault.or(Some(fault));
    }

    fn begin_line(&mut self) {
        self.position = LinePosition::Text;
        self.line = 0;
    }

    fn is_line_end(&self, found: LineEnd) -> bool {
        found == self.line_end || mutant!(BareLfEndsData)
    }

    /// Handles the line ending `found` at the end of a line of text.
    fn end_line(&mut self, found: LineEnd, out: &mut BytesMut) {
        if self.keeps_bare_lf && !self.is_line_end(found) {
            self.position = LinePosition::Text;
            return out.put_u8(b'\n');
        }
        self.position = LinePosition::LineStart;
        self.held.iter_mut().for_each(HeldCrs::clear);
        if self.line == 0 && std::mem::take(&mut self.awaits_body) {
            self.held = Some(HeldCrs::default());
        }
        if self.is_line_end(found) {
            out.extend_from_slice(b"\r\n");
            self.clean |= self.line_end == LineEnd::CrLf;
        } else {
            self.record_fault(ContentFault::Byte);
            self.clean = false;
        }
    }

    /// Handles a CR that no LF follows. Other implementations may treat it as a line ending, so a
    /// dot after it could be meant as the terminator.
    fn bare_cr(&mut self) {
        if let Some(held) = &mut self.held {
            held.add();
            self.position = LinePosition::Text;
            return;
        }
        self.record_fault(ContentFault::Byte);
        self.position = LinePosition::LineStart;
        self.clean = false;
    }

    /// Classifies a dot on a line of its own, which ends with `found`.
    fn end(&mut self, found: LineEnd) -> Terminator {
        if self.clean && self.is_line_end(found) {
            Terminator::Unambiguous
        } else {
            self.record_fault(ContentFault::Byte);
            Terminator::Ambiguous
        }
    }

    pub(super) fn scan(&mut self, input: &[u8]) -> Scanned {
        let mut out = BytesMut::with_capacity(input.len());
        let mut end = None;
        let mut i = 0;
        while end.is_none() && i < input.len() {
            if (self.position, self.line_end) == (LinePosition::LineStart, LineEnd::CrLf)
                && !self.awaits_body
                && let lines @ [_, ..] = plain_lines(&input[i..])
            {
                out.extend_from_slice(lines);
                i += lines.len();
                self.clean = true;
                continue;
            }
            let b = input[i];
            match self.position {
                LinePosition::Text => {
                    // Skip to the next CR, LF or NUL.
                    let n = memchr3(b'\r', b'\n', 0, &input[i..]).unwrap_or(input.len() - i);
                    if let Some(held) = self.held.as_mut().filter(|_| n > 0) {
                        held.write(&mut out);
                    }
                    out.extend_from_slice(&input[i..i + n]);
                    i += n;
                    self.line = self.line.saturating_add(n);
                    if self.line > MAX_LINE_BYTES {
                        self.record_fault(ContentFault::LongLine);
                    }
                    if let Some(special) = input.get(i) {
                        match special {
                            b'\r' => self.position = LinePosition::Cr,
                            b'\n' => self.end_line(LineEnd::Lf, &mut out),
                            _ => self.record_fault(ContentFault::Byte),
                        }
                        i += 1;
                    }
                    continue;
                }
                LinePosition::Cr if b == b'\n' => self.end_line(LineEnd::CrLf, &mut out),
                LinePosition::LineStart if b == b'.' => self.position = LinePosition::Dot,
                LinePosition::Dot if b == b'\r' => self.position = LinePosition::DotCr,
                LinePosition::Dot if b == b'\n' => end = Some(self.end(LineEnd::Lf)),
                LinePosition::DotCr if b == b'\n' => end = Some(self.end(LineEnd::CrLf)),
                // A stuffed dot is dropped; what follows is text, a second dot included.
                LinePosition::LineStart | LinePosition::Dot => {
                    self.begin_line();
                    continue;
                }
                LinePosition::Cr | LinePosition::DotCr => {
                    self.bare_cr();
                    continue;
                }
            }
            i += 1;
        }
        let has_repaired_cr = self.held.as_ref().is_some_and(HeldCrs::any);
        Scanned { consumed: i, content: out.freeze(), fault: self.fault, has_repaired_cr, end }
    }
}

/// Returns a prefix of `input` made of complete lines that can be copied unchanged: each ends with
/// CRLF, contains no other CR, LF or NUL, and does not begin with a dot. This is the scanner's fast
/// path.
fn plain_lines(input: &[u8]) -> &[u8] {
    let plain = |before: u8, byte: u8| {
        let stuffed = (before == b'\n') & (byte == b'.');
        ((byte == b'\n') == (before == b'\r')) & (byte != 0) & !stuffed
    };
    let input = &input[..input.len().min(MAX_LINE_BYTES)];
    let Some((_, behind)) = input.split_first().filter(|(b, _)| plain(b'\n', **b)) else {
        return &[];
    };
    let blocks = input.chunks(BLOCK_BYTES).zip(behind.chunks(BLOCK_BYTES));
    let blocks = blocks.take_while(|(before, bytes)| {
        // `fold` has no early exit, so the compiler can vectorize the comparison.
        let pairs = before.iter().zip(*bytes);
        pairs.fold(true, |ok, (before, byte)| ok & plain(*before, *byte))
    });
    let checked = &input[..=blocks.map(|(_, bytes)| bytes.len()).sum()];
    memrchr(b'\n', checked).map_or(&[], |end| &checked[..=end])
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The content, the terminator with the number of bytes consumed up to it, and the fault.
    type Found = (Vec<u8>, Option<(Terminator, usize)>, Option<ContentFault>);

    fn run(line_end: LineEnd, pieces: &[&[u8]]) -> Found {
        let mut s = DataScanner::new(line_end);
        let mut content = Vec::new();
        let mut used = 0;
        for p in pieces {
            let r = s.scan(p);
            content.extend_from_slice(&r.content);
            used += r.consumed;
            if let Some(end) = r.end {
                return (content, Some((end, used)), s.fault);
            }
        }
        (content, None, s.fault)
    }

    #[test]
    fn dot_stuffing_is_undone() {
        let text = "..a\r\n.b\r\n...\r\nx\r\n.\r\n";
        let content = b".a\r\nb\r\n..\r\nx\r\n".to_vec();
        for (line_end, text) in [(LineEnd::CrLf, text.to_owned()), (LineEnd::Lf, text.replace('\r', ""))] {
            let end = Some((Terminator::Unambiguous, text.len()));
            let found = run(line_end, &[text.as_bytes()]);
            assert_eq!(found, (content.clone(), end, None));
        }
        let empty = run(LineEnd::CrLf, &[b".\r\n"]);
        assert_eq!(empty, (Vec::new(), Some((Terminator::Unambiguous, 3)), None));
    }

    #[test]
    fn a_repaired_cr_becomes_a_space_and_ends_neither_a_line_nor_the_data() {
        for (text, expected) in [
            ("0%\r50%\r\r100%\r\r\n", "0% 50%  100%\r\n"),
            ("a\r.\r\nMAIL\r\n", "a .\r\nMAIL\r\n"),
            ("a\r\n.\rMAIL\r\n", "a\r\n MAIL\r\n"),
            ("a\r\n.\r\r\nMAIL\r\n", "a\r\n\r\nMAIL\r\n"),
        ] {
            let text = format!("{text}.\r\n");
            for cut in 0..text.len() {
                let mut scanner = DataScanner::new(LineEnd::CrLf).repairing(CrRepair::Everywhere);
                let [first, last] = [&text[..cut], &text[cut..]].map(|piece| scanner.scan(piece.as_bytes()));
                assert_eq!((first.end, last.end, last.fault), (None, Some(Terminator::Unambiguous), None), "{text:?}");
                assert_eq!([first.content, last.content].concat(), expected.as_bytes(), "{text:?} cut at {cut}");
            }
        }
    }

    #[test]
    fn only_crlf_dot_crlf_ends_data() {
        // Each case is a false terminator, and whether a client could intend it as the end and wait
        // for a reply.
        for (fake, ambiguous) in [
            ("\n.\n", true),
            ("\n.\r\n", true),
            ("\r\n.\n", true),
            ("\r.\n", true),
            ("\r.\r\n", true),
            ("\n.\r", false),
            ("\r.\r", false),
            ("\r\n.\r", false),
            ("\r\n\0.\r\n", false),
            ("\r\n.\0\r\n", false),
        ] {
            let front = format!("body{fake}");
            let text = format!("{front}MAIL FROM:<x@y.example>\r\n.\r\n");
            let end =
                if ambiguous { (Terminator::Ambiguous, front.len()) } else { (Terminator::Unambiguous, text.len()) };
            let (_, found, fault) = run(LineEnd::CrLf, &[text.as_bytes()]);
            assert_eq!(found, Some(end), "{fake:?}");
            assert_eq!(fault, Some(ContentFault::Byte), "{fake:?}");
        }
    }

    /// LF "." LF is no valid terminator for a client that ends commands with LF but content lines
    /// with CRLF.
    #[test]
    fn in_an_lf_session_any_cr_makes_the_terminator_ambiguous() {
        for text in ["a\n.\r\n", "a\r\n.\r\n", "a\r\n.\n", "a\r.\n", ".\r\n", "\r\n.\n", "a\r\nb\nc\n.\n"] {
            let (_, end, fault) = run(LineEnd::Lf, &[text.as_bytes(), b"MAIL\n"]);
            assert_eq!(end, Some((Terminator::Ambiguous, text.len())), "{text:?}");
            assert_eq!(fault, Some(ContentFault::Byte), "{text:?}");
        }
    }

    #[test]
    fn a_content_line_has_a_limit_and_is_not_buffered() {
        let piece = vec![b'x'; 1 << 20];
        let pieces = MAX_LINE_BYTES / piece.len();
        for (front, more, fault) in [
            (&b""[..], &b""[..], None),
            // A stuffed dot does not count towards the line length.
            (b".", b"", None),
            (b"", b"x", Some(ContentFault::LongLine)),
        ] {
            let mut s = DataScanner::new(LineEnd::CrLf);
            s.scan(b"short\r\n");
            s.scan(front);
            for _ in 0..pieces {
                assert_eq!(s.scan(&piece).content.len(), piece.len());
            }
            s.scan(more);
            assert_eq!(s.scan(b"\r\nshort\r\n.\r\n").end, Some(Terminator::Unambiguous));
            assert_eq!(s.fault, fault);
        }
        assert!(ContentFault::LongLine.reply().text.contains("16 MiB"));
    }

    proptest! {
        /// Feeding one byte at a time bypasses the fast path [`plain_lines`], so this compares it
        /// with the slow path.
        #[test]
        fn plain_lines_pass_as_they_would_byte_by_byte(
            parts in prop::collection::vec(prop_oneof![
                40 => "a{0,90}\r\n",
                1 => "[\r\n.\x00]{1,3}",
            ], 0..40),
        ) {
            let data = parts.concat() + "\r\n.\r\n";
            let bytes: Vec<&[u8]> = data.as_bytes().chunks(1).collect();
            prop_assert_eq!(run(LineEnd::CrLf, &[data.as_bytes()]), run(LineEnd::CrLf, &bytes));
        }

        #[test]
        fn splits_do_not_matter(
            lf in any::<bool>(),
            data in prop::collection::vec(prop::sample::select(b"\r\n.a\0".to_vec()), 0..60),
            cuts in prop::collection::vec(0usize..60, 0..8),
        ) {
            let line_end = if lf { LineEnd::Lf } else { LineEnd::CrLf };
            let mut data = data;
            data.extend_from_slice(b"\r\n.\r\n");
            let whole = run(line_end, &[&data]);
            let mut cuts: Vec<usize> = cuts.into_iter().map(|c| c.min(data.len())).collect();
            cuts.sort_unstable();
            let mut pieces = Vec::new();
            let mut from = 0;
            for c in cuts {
                pieces.push(&data[from..c]);
                from = c;
            }
            pieces.push(&data[from..]);
            let split = run(line_end, &pieces);
            prop_assert_eq!(whole, split);
        }
    }
}
