//! Writes a notice as a 7-bit mail. The entries of a ledger are printable ASCII already.
use super::News;
use sealane_admin_client::text::date;
use sealane_wire::v1::LedgerEntry;

/// Maximum length of the subject, in bytes.
const MAX_SUBJECT_BYTES: usize = 160;
/// The width at which the text is wrapped, in characters.
const WIDTH: usize = 76;
/// Maximum length of a word that is not split. A line may have 998 characters (RFC 5322 section 2.1.1).
const MAX_WORD_BYTES: usize = 900;

/// The fields of a notice that do not depend on its findings.
#[derive(Debug, Clone, Copy)]
pub struct Letterhead<'a> {
    /// The name by which its readers know the site.
    pub site: &'a str,
    pub from: &'a str,
    pub to: &'a str,
    /// The value of the Date field.
    pub date: &'a str,
    /// The Message-ID, without angle brackets.
    pub id: &'a str,
}

impl Letterhead<'_> {
    /// Returns a mail with this subject and these lines, which are wrapped.
    pub fn mail(&self, subject: &str, text: &str) -> Vec<u8> {
        let Self { site, from, to, date, id } = self;
        // A mail program would decode a server's words if they looked like an encoded word.
        let mut subject = format!("[Sealane {site}] {subject}").replace("=?", "= ?");
        subject.truncate(subject.floor_char_boundary(MAX_SUBJECT_BYTES));
        let header = format!(
            "From: Sealane <{from}>\r\nTo: {to}\r\nSubject: {subject}\r\nDate: {date}\r\nMessage-ID: <{id}>\r\n\
             Auto-Submitted: auto-generated\r\nX-Auto-Response-Suppress: All\r\nMIME-Version: 1.0\r\n\
             Content-Type: text/plain; charset=us-ascii\r\n\r\n"
        );
        (header + &text.lines().map(wrapped).collect::<String>()).into_bytes()
    }
}

/// Returns the mail that tells of `news`, which has the most urgent first.
pub fn compose(news: &[(News, LedgerEntry)], head: &Letterhead<'_>) -> Vec<u8> {
    let Some((first_news, first)) = news.first() else {
        return Vec::new();
    };
    let prefix = match first_news {
        News::New => "",
        News::Lasting => "Still: ",
        News::Passed | News::Ended => "Ended: ",
    };
    let more = if news.len() > 1 { format!("({} findings) ", news.len()) } else { String::new() };
    let subject = format!("{prefix}{more}{}: {}", first.subject, first.text.lines().next().unwrap_or_default());
    let mut text: String = news.iter().map(|(news, entry)| paragraph(*news, entry)).collect();
    text += "`sealane doctor` shows the present state. The manual is in /usr/share/doc/sealane.";
    head.mail(&subject, &text)
}

fn paragraph(news: News, entry: &LedgerEntry) -> String {
    let since = date(entry.first_seen_ms / 1000 * 1000);
    let found = entry.text.replace('\n', "\n  ");
    let subject = &entry.subject;
    let level = if entry.is_failure { "FAILURE" } else { "WARNING" };
    match news {
        News::Passed | News::Ended => {
            let until = date(entry.gone_since_ms / 1000 * 1000);
            format!("ENDED: {subject}, from {since} until {until}. It was:\n  {found}\n\n")
        }
        News::New | News::Lasting => format!(
            "{level}: {subject}, since {since}\n  {found}\n\n  What to do: {}\n  Manual: trouble.md#{}\n  \
             If it is known: sealane notices silence {} --for 7d\n\n",
            entry.help.replace('\n', "\n  "),
            entry.runbook,
            entry.key
        ),
    }
}

/// Wraps a line at its spaces, and keeps its indentation. The end of a line that has a command stays whole, so that
/// it can be copied.
fn wrapped(line: &str) -> String {
    let mut rest = line.trim_start();
    let indent = &line[..line.len() - rest.len()];
    let mut out = String::new();
    loop {
        let command = rest.find("sealane ").filter(|at| *at < WIDTH).unwrap_or(WIDTH);
        let space = rest.get(..command).filter(|_| rest.len() > WIDTH).and_then(|start| start.rfind(' '));
        let end = space.unwrap_or(rest.len()).min(MAX_WORD_BYTES);
        let (start, later) = rest.split_at(rest.floor_char_boundary(end));
        out += &format!("{indent}{start}\r\n");
        rest = later.trim_start();
        if rest.is_empty() {
            return out;
        }
    }
}
