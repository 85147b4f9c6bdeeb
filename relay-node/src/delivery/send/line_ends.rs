//! The final check of line endings before content is sent.

/// A streaming detector of bare CR and bare LF. Ingress admits neither, so this is a second line of
/// defence against SMTP smuggling.
#[derive(Debug, Default)]
pub(crate) struct LineEnds {
    after_cr: bool,
}

impl LineEnds {
    /// Returns whether all line endings in this piece are CRLF. A trailing CR is checked against
    /// the next piece.
    pub(crate) fn clean(&mut self, piece: &[u8]) -> bool {
        let (Some(first), Some(last)) = (piece.first(), piece.last()) else {
            return true;
        };
        let begins = (*first == b'\n') == self.after_cr;
        self.after_cr = *last == b'\r';
        // `fold` has no early exit, so the compiler can vectorize the comparison.
        let pairs = piece.iter().zip(piece.iter().skip(1));
        begins & pairs.fold(true, |ok, (before, byte)| ok & ((*byte == b'\n') == (*before == b'\r')))
    }
    /// Returns whether the content may end here, that is, whether its last byte was not a CR.
    pub(crate) fn complete(&self) -> bool {
        !self.after_cr
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_crlf_ends_a_line_however_it_is_cut() {
        for (content, clean) in [
            (&b"a\r\n.\r\n\r\n"[..], true),
            (b"", true),
            (b"a", true),
            (b"a\n.\n", false),
            (b"\n", false),
            (b"a\r.\r\n", false),
            (b"a\r\r\n", false),
            (b"a\r", false),
        ] {
            for cut in 1..=content.len().max(1) {
                let mut ends = LineEnds::default();
                let ok = content.chunks(cut).all(|piece| ends.clean(piece)) && ends.complete();
                assert_eq!(ok, clean, "{content:?} cut {cut}");
            }
        }
    }
}
