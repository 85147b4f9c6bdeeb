//! Writes the page.
mod certified;
mod rows;
mod title;

pub use certified::{CertifiedAnswer, Receipt};

use crate::{
    Attachment, Section, Statement,
    files::{self, File},
};
use askama::Template;
use certified::Acceptance;
use rows::{Row, date};
use sealane_content::timestamp::Timestamp;
use sealane_evidence::{PublicKey, SigningKey, outcome::Stamped};
use title::title;

/// The shell commands with which the page tells its reader to verify it.
pub(crate) const CHECK_PAGE: &str = include_str!("../templates/check-page.txt");
pub(crate) const CHECK_TIME: &str = include_str!("../templates/check-time.txt");

/// What a page is made from.
#[derive(Debug, Clone, Copy)]
pub struct Contents<'a> {
    /// The text of the delivery statement, without a signature.
    pub statement: &'a str,
    /// The time-stamped outcomes of recipients that the statement names.
    pub outcomes: &'a [Stamped],
    /// The proofs of certified deliveries to such recipients.
    pub receipts: &'a [Receipt],
    /// The current time, in seconds since 1970.
    pub now: u64,
}

#[derive(Template)]
#[template(path = "page.html")]
struct Page {
    title: String,
    server: String,
    /// When the server signed the page. Empty if it signed only the statement.
    signed_at: String,
    message: Vec<Row>,
    attachments: Vec<Attachment>,
    /// What the reader has to know about the list of attachments. Empty if it is complete.
    attachments_note: &'static str,
    recipients: Vec<Recipient>,
    arrival: Vec<Row>,
    has_hashes: bool,
    has_timestamps: bool,
    has_receipts: bool,
    has_pickups: bool,
    key: String,
    files: Vec<File>,
    check_page: &'static str,
    check_time: &'static str,
}

struct Recipient {
    rows: Vec<Row>,
}

impl Page {
    /// Lays out a statement and its signature, for a page that is not signed itself.
    fn new(text: &str, statement: &Statement, signature: &[u8], key: &PublicKey) -> Self {
        let attachments = statement.attachments();
        let recipient = |section: &Section| Recipient { rows: rows::of_recipient(section, Vec::new()) };
        Self {
            title: title(statement, &[]),
            server: statement.message.get("server").to_owned(),
            signed_at: String::new(),
            message: rows::of_message(&statement.message),
            attachments_note: match statement.message.get("attachments") {
                "" => "This statement does not name the subject and the attachments.",
                "complete" if attachments.is_empty() => "The message has no attachments.",
                "complete" => "",
                _ => "The message may have attachments that the server could not record.",
            },
            attachments,
            recipients: statement.recipients.iter().map(recipient).collect(),
            arrival: rows::of_arrival(&statement.message),
            has_hashes: statement.has_hashes(),
            has_timestamps: false,
            has_receipts: false,
            has_pickups: statement.recipients.iter().any(Section::is_pickup),
            key: key.line(),
            files: vec![
                File::new(files::STATEMENT, text.as_bytes()),
                File::new(files::STATEMENT_SIGNATURE, signature),
                File::new(files::KEY_PEM, key.pem().as_bytes()),
            ],
            check_page: CHECK_PAGE,
            check_time: CHECK_TIME,
        }
    }

    /// Adds the files of the outcomes, and returns the row about each one's time stamp with its
    /// recipient. An outcome whose token cannot be read is left out.
    fn add_outcomes(&mut self, outcomes: &[Stamped]) -> Vec<(String, Row)> {
        let mut added = Vec::new();
        for outcome in outcomes {
            let stamp = Timestamp::read(&outcome.token, outcome.checkpoint.as_bytes());
            let facts = Statement::parse(&outcome.text);
            let (Ok(stamp), Some(recipient)) = (stamp, facts.recipients.first()) else {
                continue;
            };
            let value = format!("{}, by {}", date(stamp.at), stamp.authority());
            let row = Row::new("Time stamp of this outcome", &value);
            added.push((recipient.get("to").to_owned(), row));
            let [text, path, checkpoint, token] = files::of_outcome(added.len());
            self.files.extend([
                File::new(&text, outcome.text.as_bytes()),
                File::new(&path, outcome.path.as_bytes()),
                File::new(&checkpoint, outcome.checkpoint.as_bytes()),
                File::new(&token, &outcome.token),
            ]);
        }
        self.has_timestamps = !added.is_empty();
        added
    }

    fn html(&self) -> String {
        let html = self.render().expect("writing text to a string cannot fail");
        // Verifiers read CRLF as LF, so a template that was checked out with CRLF must not matter.
        format!("{}\n", html.replace('\r', "").trim_end())
    }
}

/// Returns the page, signed as a whole with `key`.
pub fn write(contents: &Contents<'_>, key: &SigningKey) -> String {
    let statement = Statement::parse(contents.statement);
    let signature = key.sign(contents.statement.as_bytes());
    let mut page = Page::new(contents.statement, &statement, &signature, key.public());
    page.signed_at = date(contents.now);
    let key_line = format!("{}\n", page.key);
    page.files.push(File::new(files::KEY, key_line.as_bytes()));

    let mut added = Vec::new();
    let mut received = Vec::new();
    for (number, receipt) in (1_usize..).zip(contents.receipts) {
        let Acceptance { rows, is_received } = Acceptance::new(receipt);
        received.extend(is_received.then_some(receipt.recipient.as_str()));
        added.extend(rows.into_iter().map(|row| (receipt.recipient.clone(), row)));
        let name = files::of_receipt(number);
        page.files.push(File::new(&name, receipt.file.as_bytes()));
        page.has_receipts = true;
    }
    page.title = title(&statement, &received);
    added.extend(page.add_outcomes(contents.outcomes));
    for (section, recipient) in statement.recipients.iter().zip(&mut page.recipients) {
        let own = added.iter().filter(|(to, _)| to == section.get("to"));
        recipient.rows = rows::of_recipient(section, own.map(|(_, row)| row.clone()).collect());
    }

    // No other text that the key signs begins with a doctype, so this signature is good for nothing
    // else.
    let html = page.html();
    let signature = files::signature_line(&key.sign(html.as_bytes()));
    html + &signature
}

/// Returns a page for a statement from a node that is too old to write one. The page says that only
/// the statement is signed.
pub(crate) fn write_unsigned(text: &str, signature: &[u8], key: &PublicKey) -> String {
    Page::new(text, &Statement::parse(text), signature, key).html()
}
