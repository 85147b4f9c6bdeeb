//! Search results as CSV (RFC 4180), in which no spreadsheet finds a formula.
use sealane_wire::v1;

/// The names of the columns. Scripts rely on their order, so new ones go at the end.
const COLUMNS: [&str; 18] = [
    "id",
    "time",
    "state",
    "from",
    "to",
    "recipients",
    "subject",
    "reply",
    "rule",
    "reason",
    "submitter",
    "user",
    "client",
    "messageId",
    "size",
    "author",
    "letter",
    "encryption",
];
/// The characters with which a formula begins. Some spreadsheets accept their full-width forms too.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// Returns a header line and one line for each message, in UTF-8 with CRLF line ends. `to` lists the
/// recipients of the summary, and `recipients` counts all.
pub fn messages_csv(messages: &[v1::MessageSummary]) -> String {
    const IN_MEMORY: &str = "lines of equal length can be written to memory";
    let mut writer = csv::WriterBuilder::new()
        .terminator(csv::Terminator::CRLF)
        .quote_style(csv::QuoteStyle::Always)
        .from_writer(Vec::new());
    writer.write_record(COLUMNS).expect(IN_MEMORY);
    for message in messages {
        let cells = cells(message).map(|cell| as_text(&cell));
        writer.write_record(cells).expect(IN_MEMORY);
    }
    String::from_utf8_lossy(&writer.into_inner().expect(IN_MEMORY)).into_owned()
}

fn cells(m: &v1::MessageSummary) -> [String; COLUMNS.len()] {
    let at = i64::try_from(m.at_ms).ok();
    let at = at.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    let letter = m.reply.as_ref().and_then(|reply| reply.letter.as_ref());
    let to: Vec<&str> = m.recipients.iter().map(|r| r.mailbox.as_str()).collect();
    [
        m.id.clone(),
        at.as_ref().map(ToString::to_string).unwrap_or_default(),
        m.state().name().to_owned(),
        m.reverse_path.clone(),
        to.join(" "),
        m.recipient_count.to_string(),
        m.subject.clone(),
        m.reply_text(),
        m.rule.clone(),
        m.reason.clone(),
        m.submitter.clone(),
        m.user.clone(),
        m.client.clone(),
        m.message_id.clone(),
        m.size.to_string(),
        m.author.clone(),
        letter.map_or("", |letter| letter.state().name()).to_owned(),
        m.encryption_text(),
    ]
}

/// Puts an apostrophe before anything that a spreadsheet could take for a formula. That includes
/// text behind a semicolon, because in many locales Excel splits a line there and not at commas.
fn as_text(cell: &str) -> String {
    let mut text = String::with_capacity(cell.len());
    let mut may_begin_cell = true;
    for c in cell.chars() {
        if may_begin_cell && FORMULA_STARTS.contains(&c) {
            text.push('\'');
        }
        let c = if c.is_control() { ' ' } else { c };
        text.push(c);
        may_begin_cell = c == ';' || (may_begin_cell && (c.is_whitespace() || c == '"'));
    }
    text
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn no_cell_is_a_formula() {
        for (cell, expected) in [
            ("=1+1", "'=1+1"),
            ("-a@b.example", "'-a@b.example"),
            ("\t@SUM(A1)", " '@SUM(A1)"),
            ("＝1", "'＝1"),
            ("a;=1; \"+1", "a;'=1; \"'+1"),
            ("a\r\n=1", "a  =1"),
            ("a-b = c", "a-b = c"),
        ] {
            assert_eq!(as_text(cell), expected);
        }
    }

    #[test]
    fn a_message_is_one_line_that_a_csv_reader_gets_back() {
        let message = v1::MessageSummary {
            at_ms: 1500,
            state: v1::MailState::Refused.into(),
            subject: "=\"Grüße\", Ann".into(),
            ..Default::default()
        };
        let text = messages_csv(&[message]);
        assert_eq!(text.matches("\r\n").count(), 2);
        let mut reader = csv::Reader::from_reader(text.as_bytes());
        let line = reader.records().next().unwrap().unwrap();
        assert_eq!([&line[1], &line[2], &line[6]], ["1970-01-01T00:00:01.5Z", "refused", "'=\"Grüße\", Ann"]);
    }
}
