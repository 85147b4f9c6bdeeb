//! Verifies a saved page, offline.
use crate::{CertifiedAnswer, Section, Statement, files};
use sealane_content::timestamp::Timestamp;
use sealane_evidence::{Keys, PublicKey, field, outcome::Stamped};

/// Maximum number of time-stamped outcomes that are read, each with a few passes over the page.
/// Nodes write far fewer.
const MAX_OUTCOMES: usize = 100;
/// Maximum number of receipts that are read. A certified message has fewer recipients.
const MAX_RECEIPTS: usize = 100;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The lines on which an outcome has to agree with the statement.
const MESSAGE_FACTS: [&str; 7] = ["id", "message-id", "from", "subject", "attachment", "attachments", "accepted"];
const RECIPIENT_FACTS: [&str; 7] =
    ["to", "state", "at", "taken-by", "protection", "verification", "certificate-sha256"];

/// What a valid page establishes.
#[derive(Debug, Clone)]
pub struct Verified {
    /// Whether every byte of the page is signed. Otherwise only the statement is, as on the pages of
    /// earlier releases, and what a browser shows may be forged.
    pub is_whole: bool,
    /// Whether the signed bytes had to be restored, by undoing changed line ends or a byte order mark.
    pub is_restored: bool,
    /// The key that signed.
    pub key: PublicKey,
    /// The signed statement.
    pub statement: Statement,
    /// The outcomes that have a time stamp.
    pub outcomes: Vec<StampedOutcome>,
    /// What the receipts of certified deliveries say.
    pub answers: Vec<CertifiedAnswer>,
}

/// An outcome of the statement that existed at the time of its stamp.
#[derive(Debug, Clone)]
pub struct StampedOutcome {
    /// The index in [`Statement::recipients`].
    pub recipient: usize,
    /// The time stamp. Its authority is still to be checked.
    pub timestamp: Timestamp,
}

/// Why a file proves nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The file has no statement and no signature.
    #[error(
        "it is not a proof page. A printout, a PDF, a web archive or a file in UTF-16 cannot be verified: \
         ask for the HTML file as the server wrote it"
    )]
    NotAPage,
    /// The signature does not match.
    #[error(
        "it was changed after it was signed. A browser or an editor may do that when it saves a page: \
         ask for the HTML file as the server wrote it, and copy it without opening it"
    )]
    Changed,
    /// The signature is valid, but the key with this id is not trusted.
    #[error("it is signed by {0}, which is not among the given keys")]
    UntrustedKey(String),
    /// The signer has included a time stamp that does not show what it is meant to.
    #[error("the time stamp of an outcome is false: {0}")]
    FalseTimestamp(String),
}

/// Verifies a page. Without `trusted`, the key in the page is taken at its word.
///
/// A byte order mark, CRLF line ends and empty lines at the end are tolerated, because they cannot
/// change what a browser shows.
pub fn verify(file: &[u8], trusted: Option<&Keys>) -> Result<Verified, VerifyError> {
    let is_exact = !file.starts_with(BYTE_ORDER_MARK) && !file.contains(&b'\r') && file.ends_with(b"-->\n");
    let file = file.strip_prefix(BYTE_ORDER_MARK).unwrap_or(file);
    let page = String::from_utf8_lossy(file).replace("\r\n", "\n");
    let signed = files::split_signature(&page);
    let is_whole = signed.is_some() || files::has(&page, files::KEY);
    let key = if is_whole {
        // The lossy conversion would hide a change of a replacement character.
        let signed = signed.filter(|_| str::from_utf8(file).is_ok());
        signed.and_then(|(text, signature)| page_signer(text, &signature))
    } else if files::has(&page, files::STATEMENT) {
        named_key(&page)
    } else {
        return Err(VerifyError::NotAPage);
    };
    let key = key.ok_or(VerifyError::Changed)?;
    let statement = statement(&page, &key).ok_or(VerifyError::Changed)?;
    if trusted.is_some_and(|keys| keys.find(&key.id()) != Some(&key)) {
        return Err(VerifyError::UntrustedKey(key.id()));
    }
    let mut outcomes = Vec::new();
    for names in (1..=MAX_OUTCOMES).map(files::of_outcome) {
        if !is_whole || !files::has(&page, &names[0]) {
            break;
        }
        outcomes.push(outcome(&page, &names, &statement).map_err(VerifyError::FalseTimestamp)?);
    }
    let answers = (1..=MAX_RECEIPTS)
        .take_while(|_| is_whole)
        .map_while(|number| files::read_text(&page, &files::of_receipt(number)))
        .filter_map(|receipt| CertifiedAnswer::from_receipt(&receipt))
        .collect();
    Ok(Verified { is_whole, is_restored: is_whole && !is_exact, answers, key, statement, outcomes })
}

/// Parses a line of a key file.
fn parse_key(line: &str) -> Option<PublicKey> {
    let id: Vec<&str> = line.splitn(3, '+').take(2).collect();
    Keys::parse(line).ok()?.find(&id.join("+")).cloned()
}

/// Returns the key in a signed text, if `signature` is its signature of that text.
fn page_signer(text: &str, signature: &[u8]) -> Option<PublicKey> {
    let key = parse_key(&files::read_text(text, files::KEY)?)?;
    key.verify(text.as_bytes(), signature).then_some(key)
}

/// Returns the key that a page without a signature of its own shows to its reader.
fn named_key(page: &str) -> Option<PublicKey> {
    let mut elements = page.split("<code>").skip(1);
    elements.find_map(|rest| parse_key(rest.split_once('<')?.0))
}

/// Returns the statement in a page, if `key` has signed it.
fn statement(page: &str, key: &PublicKey) -> Option<Statement> {
    let text = files::read_text(page, files::STATEMENT)?;
    let signature = files::read(page, files::STATEMENT_SIGNATURE)?;
    // The key signs other texts too, such as offers, which also have `from` and `to` lines.
    let is_statement = text.starts_with("sealane-delivery/v1\n");
    (is_statement && key.verify(text.as_bytes(), &signature))
        .then(|| Statement { signer: key.line(), ..Statement::parse(&text) })
}

/// Verifies the outcome in the files `names`. The error is the reason for people.
fn outcome(
    page: &str,
    [text, path, checkpoint, token]: &[String; 4],
    statement: &Statement,
) -> Result<StampedOutcome, String> {
    let read = || {
        Some(Stamped {
            text: files::read_text(page, text)?,
            path: files::read_text(page, path)?,
            checkpoint: files::read_text(page, checkpoint)?,
            token: files::read(page, token)?,
        })
    };
    let stamped = read().ok_or("one of its files is missing")?;
    if !stamped.is_in_checkpoint() {
        return Err("the outcome is not in the log that was stamped".to_owned());
    }
    let timestamp = Timestamp::read(&stamped.token, stamped.checkpoint.as_bytes());
    let timestamp = timestamp.map_err(|e| e.to_string())?;
    let recipient = recipient_of(&Statement::parse(&stamped.text), statement);
    Ok(StampedOutcome {
        recipient: recipient.ok_or("the outcome that was stamped is not the one that is stated")?,
        timestamp,
    })
}

/// Returns the index of the recipient of whom `statement` says the same as `outcome`.
fn recipient_of(outcome: &Statement, statement: &Statement) -> Option<usize> {
    let agree = |a: &Section, b: &Section, names: &[&str]| names.iter().all(|name| a.all(name) == b.all(name));
    // A cluster that was restored without its key cannot write the trace field again.
    let trace = statement.message.get("relay-trace");
    let is_same_hash =
        |name: &str| trace.is_empty() || field::tag(trace, name).unwrap_or_default() == outcome.message.get(name);
    let [stamped] = outcome.recipients.as_slice() else {
        return None;
    };
    let is_same_message = agree(&outcome.message, &statement.message, &MESSAGE_FACTS)
        && ["c", "hh", "bh", "xh"].into_iter().all(is_same_hash);
    let mut stated = statement.recipients.iter();
    stated.position(|stated| {
        is_same_message
            && agree(stamped, stated, &RECIPIENT_FACTS)
            && (!stamped.has("letter-state") || agree(stamped, stated, &["letter-state"]))
            && has_same_tls(stamped, stated)
            && has_same_reply(stamped, stated)
    })
}

fn has_same_tls(stamped: &Section, stated: &Section) -> bool {
    let is_socket = stamped.get("taken-by").starts_with("unix:") && stamped.get("over").is_empty();
    let over = stated.all("over");
    over == stamped.all("over") || (is_socket && over == ["unix-socket"])
}

/// Either side leaves out a text that may name another recipient. The codes must agree even then.
fn has_same_reply(stamped: &Section, stated: &Section) -> bool {
    let is_code = |word: &str| word.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    let lacks_text = |short: &str, long: &str| match short {
        // A local error has no reply code.
        "" => !long.split(' ').next().is_some_and(is_code),
        _ => short.split(' ').all(is_code) && long.starts_with(&format!("{short} ")),
    };
    let logged = stamped.get("reply");
    let shown = stated.get("reply");
    stated.all("reply").len() <= 1
        && (logged == shown || lacks_text(shown, logged) || (shown.contains('@') && lacks_text(logged, shown)))
}
