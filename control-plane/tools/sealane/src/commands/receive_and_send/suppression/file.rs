//! Files of addresses: plain lists, and the tables that Amazon SES and spreadsheets export.
use anyhow::anyhow;
use csv::{ReaderBuilder, StringRecord, Trim};
use sealane_wire::v1::suppression::Reason;

const DELIMITERS: [u8; 4] = *b"\t;,|";
const REASONS: [Reason; 3] = [Reason::Bounce, Reason::Complaint, Reason::Manual];

/// An address, and the reason that its row gives.
pub(super) type Entry = (String, Option<Reason>);

/// Parses one address of a file. SMTP tolerates separators in a local part, but here they need angle
/// brackets, because `1042,ann@example.org` is far more often a row of a table.
fn address(text: &str) -> Result<String, String> {
    let mailbox = super::mailbox(text)?;
    let text = text.trim();
    if text.starts_with(['<', '"']) || (mailbox.is_plain() && !text.contains('|')) {
        return Ok(mailbox.as_given().to_owned());
    }
    Err(format!("{text:?} has a separator before the @: if that is part of the address, write <{text}>"))
}

/// Returns the entries of a file. An error names the line.
pub(super) fn parse(bytes: &[u8]) -> anyhow::Result<Vec<Entry>> {
    let text = match str::from_utf8(bytes) {
        Ok(text) => text.replace('\u{feff}', ""),
        // Spreadsheets and PowerShell write UTF-16.
        Err(_) => sealane_yaml::text(bytes)?,
    };
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    let list: Result<_, _> = lines.map(|line| address(line).map(|a| (a, None))).collect();
    list.or_else(|_| table(&text))
}

fn table(text: &str) -> anyhow::Result<Vec<Entry>> {
    let mut reader = ReaderBuilder::new()
        .delimiter(delimiter(text))
        .has_headers(false)
        .flexible(true)
        .trim(Trim::All)
        .from_reader(text.as_bytes());
    let is_list = text.lines().any(|line| address(line).is_ok());
    // A row without an address is a mistake, unless a heading follows and so shows it to be a title.
    let mut entries = Vec::new();
    let mut mistake = None;
    for row in reader.records() {
        let row = row?;
        let is_preamble = entries.is_empty() && !row.as_slice().contains('@');
        match entry(&row) {
            // Among bare addresses, `ann,lee@example.org` is a typing error and must not list `lee@`.
            Ok((_, None)) if is_list && row.iter().filter(|c| !c.is_empty()).count() > 1 => {
                let cause = "it has a separator, but other lines have only an address";
                mistake.get_or_insert((row, cause.to_owned()));
                break;
            }
            Ok(entry) => entries.push(entry),
            Err(_) if row.as_slice().is_empty() => {}
            Err(_) if is_preamble && row.iter().any(is_heading) => mistake = None,
            Err(cause) => {
                mistake.get_or_insert((row, cause));
                if !is_preamble {
                    break;
                }
            }
        }
    }
    match mistake {
        Some((row, cause)) => Err(anyhow!("line {}: {cause}", line_of(text, &row))),
        None => Ok(entries),
    }
}

/// Returns the first delimiter that sets an address apart from the rest of its line.
fn delimiter(text: &str) -> u8 {
    let is_address = |cell: &str| address(cell.trim().trim_matches('"')).is_ok();
    let mut rows = text.lines().filter(|line| !is_address(line));
    let found = rows.find_map(|row| DELIMITERS.into_iter().find(|d| row.split(char::from(*d)).any(is_address)));
    found.unwrap_or(b',')
}

/// Whether a cell names the column of addresses. One with a dot is rather a mistyped address.
fn is_heading(cell: &str) -> bool {
    let cell = cell.to_lowercase();
    let words = ["mail", "address", "recipient"];
    !cell.contains('.') && words.iter().any(|word| cell.contains(word))
}

fn entry(row: &StringRecord) -> Result<Entry, String> {
    let candidates = || row.iter().filter(|cell| cell.contains('@'));
    if candidates().any(|cell| cell.contains('\n')) {
        return Err("a quotation mark is not closed on this line, and hides an address".into());
    }
    let mut addresses = candidates().filter_map(|cell| address(cell).ok());
    let found = match (addresses.next(), addresses.next()) {
        (Some(only), None) => only,
        (Some(first), Some(second)) => {
            return Err(format!("it has both {first} and {second}: keep one address on each line"));
        }
        (None, _) => address(candidates().next().or(row.get(0)).unwrap_or_default())?,
    };
    let is_named = |r: &Reason| row.iter().any(|cell| cell.eq_ignore_ascii_case(r.name()));
    Ok((found, REASONS.into_iter().find(is_named)))
}

/// Returns the line on which a row begins. Its position lies before the empty lines above it.
fn line_of(text: &str, row: &StringRecord) -> usize {
    let start = row.position().and_then(|p| usize::try_from(p.byte()).ok());
    let (before, rest) = text.split_at_checked(start.unwrap_or(0)).unwrap_or_default();
    1 + before.matches('\n').count() + rest.bytes().take_while(|b| *b == b'\n').count()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn lists_and_tables_give_their_addresses_and_reasons() {
        let bounce = Some(Reason::Bounce);
        let complaint = Some(Reason::Complaint);
        for (text, reason) in [
            ("\u{feff}Ann@b.example\r\n\r\n", None),
            (" <Ann@b.example.> \r", None),
            ("1042,Ann@b.example", None),
            ("1042|Ann@b.example", None),
            ("Ann@b.example,BOUNCE\n,\n", bounce),
            ("\"Ann@b.example\",\"Lee; Ann\",COMPLAINT", complaint),
            ("Export\n\nName;E-Mail\nLee, Ann;Ann@b.example", None),
            ("Ann@b.example\t2026-03-02\tbounce", bounce),
        ] {
            let expected = [("Ann@b.example".to_owned(), reason)];
            assert_eq!(parse(text.as_bytes()).unwrap(), expected, "{text}");
        }
        let odd = parse(b"<a,b@b.example>\n\"a,b\"@b.example").unwrap();
        assert_eq!([&odd[0].0, &odd[1].0], ["a,b@b.example", "\"a,b\"@b.example"]);
    }

    #[test]
    fn a_mistake_is_refused_with_its_line_and_its_cause() {
        for (text, expected) in [
            ("a@b.example\r\n\r\nemail", "line 3: \"email\" is not"),
            ("a.mail.example\nb@b.example", "line 1: \"a.mail.example\" is"),
            ("mailto:a@b.example", "line 1: \"mailto:a@b.example\" has a"),
            ("1,a@b.example\n2;b@b.example", "line 2: \"2;b@b.example\" has"),
            ("a@b.example\nann,lee@b.example", "line 2: it has a sep"),
            ("a@b.example,uk\nb@b.example", "line 1: it has a sep"),
            ("a@b.example,b@b.example", "line 1: it has both"),
            ("a@b.example,\"x\nb@b.example,y", "line 1: a quotation mark"),
        ] {
            let error = parse(text.as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
