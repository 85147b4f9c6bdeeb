//! The envelope, the content and the labels of the message that a request describes.
use crate::{
    Error, ErrorKind, Labels,
    address::{self, Address},
    compose::compose,
    labels::{LIST_MANAGEMENT_FIELD, PARAMETER_FIELDS},
    raw,
    request::{Content, SendRequest},
};
use sealane_message::{Field, Header, Limits as HeaderLimits, Line};
use sealane_types::{DomainName, Mailbox, Reply, ReversePath, message_id_field};

const FROM_PARAMETER: &str = "FromEmailAddress or Source";
/// The fields that are never delivered, apart from those of SES. The last hop writes its own Return-Path.
const REMOVED: [&str; 3] = ["Bcc", "Resent-Bcc", "Return-Path"];

/// A message that is ready for a mail transaction.
#[derive(Debug)]
pub struct Mail {
    /// The address for bounces. It is never null.
    pub sender: ReversePath,
    /// The address in Return-Path, unless a parameter names the sender. It replaces `sender` where the
    /// policy allows that.
    pub return_path: Option<ReversePath>,
    /// The recipients, of which there is at least one.
    pub recipients: Vec<Mailbox>,
    /// The header and the body. Every line ends in CRLF.
    pub content: Vec<u8>,
    /// Whether an address has a local part that is not ASCII (RFC 6531).
    pub needs_smtputf8: bool,
    /// The labels for the entry record.
    pub labels: Labels,
    /// The number of the first line of the given header that is no field.
    pub broken_line: Option<usize>,
}

/// The limits of a relay that apply to every message.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The maximum size of a message, in bytes.
    pub max_size: u64,
    /// The maximum number of recipients.
    pub max_recipients: usize,
}

impl Mail {
    pub(crate) fn new(request: SendRequest) -> Result<Box<Self>, Error> {
        let from = optional_address(request.from.as_deref())?;
        let bounces_to = optional_address(request.bounces_to.as_deref())?;
        let to = Address::parse_all(&request.to)?;
        let cc = Address::parse_all(&request.cc)?;
        let bcc = Address::parse_all(&request.bcc)?;
        let reply_to = Address::parse_all(&request.reply_to)?;
        let mut content = match request.content {
            Content::Raw(mut data) => {
                if data.starts_with(b"\xef\xbb\xbf") {
                    data.drain(..3);
                }
                raw::with_crlf(data)
            }
            Content::Simple(_) if from.is_none() => return Err(Error::missing(FROM_PARAMETER)),
            Content::Simple(simple) => {
                let mut out = Vec::new();
                address::write_field(&mut out, "From", from.as_slice());
                address::write_field(&mut out, "To", &to);
                address::write_field(&mut out, "Cc", &cc);
                compose(&mut out, simple)?;
                out
            }
        };
        if !content.ends_with(b"\r\n") {
            content.reserve_exact(2);
            content.extend_from_slice(b"\r\n");
        }
        let header = read_header(&content)?;
        let labels = Labels::new(request.tags, request.configuration_set, &header)?;
        let given_sender = bounces_to.as_ref().or(from.as_ref());
        let sender = sender(given_sender, &header)?;
        let return_path = return_path(&header).filter(|_| given_sender.is_none());
        let recipients = recipients(to.iter().chain(&cc).chain(&bcc), &header)?;
        let shown = from.iter().chain(&reply_to).map(|address| &address.mailbox);
        let mut mailboxes = shown.chain(sender.mailbox()).chain(&recipients);
        let needs_smtputf8 = mailboxes.any(Mailbox::is_international);
        let header_length = header.as_bytes().len();
        let broken = header.broken_line();
        let broken_line = broken.map(|line| line.number);
        let edited = edit(&header, from.as_slice(), &reply_to, broken.and_then(|line| line.cut_bcc));
        if edited != header.as_bytes() {
            content.reserve_exact(edited.len().saturating_sub(header_length));
            content.splice(..header_length, edited);
        }
        Ok(Box::new(Self { sender, return_path, recipients, content, needs_smtputf8, labels, broken_line }))
    }

    /// Whether the client has given the message a Message-ID.
    pub fn has_message_id(&self) -> bool {
        let field = Header::parse(&self.content).first("Message-ID");
        field.is_some_and(|field| !message_id_field(field.value()).is_empty())
    }

    /// Makes the checks that an SMTP session makes on submissions before the policy is asked.
    pub fn check(&self, limits: Limits) -> Result<(), Reply> {
        let is_unqualified = |mailbox: &&Mailbox| !mailbox.domain().is_some_and(DomainName::is_fully_qualified);
        let Limits { max_size, max_recipients } = limits;
        if let Some(sender) = self.sender.mailbox().filter(is_unqualified) {
            let text = format!("The domain of the sender {sender} must be fully qualified");
            Err(Reply::new(554, (5, 1, 8), text))
        } else if let Some(to) = self.recipients.iter().find(is_unqualified) {
            let text = format!("The domain of the recipient {to} must be fully qualified");
            Err(Reply::new(554, (5, 1, 3), text))
        } else if self.recipients.len() > max_recipients {
            let text = format!("A message may have at most {max_recipients} recipients");
            Err(Reply::new(550, (5, 5, 3), text))
        } else if self.content.len() as u64 > max_size {
            let text = format!("Message size exceeds the limit of {max_size} bytes");
            Err(Reply::new(552, (5, 3, 4), text))
        } else if raw::is_binary(&self.content) {
            let text = "Message contains a bare CR or a NUL; encode that part in Base64";
            Err(Reply::new(550, (5, 6, 0), text))
        } else {
            Ok(())
        }
    }
}

fn optional_address(text: Option<&str>) -> Result<Option<Address<'_>>, Error> {
    let given = text.filter(|text| !text.trim().is_empty());
    given.map(Address::parse).transpose()
}

fn read_header(content: &[u8]) -> Result<Header<'_>, Error> {
    // Such a line would continue a field that is added above it.
    if Line::is_continuation(content) {
        let text = "The message begins with white space";
        return Err(Error::new(ErrorKind::Rejected, text));
    }
    let header = Header::parse_within(content, HeaderLimits::DEFAULT)
        .map_err(|e| Error::new(ErrorKind::Rejected, format!("The message is refused: {e}")))?;
    if header.fields().next().is_none_or(|first| first.is_malformed()) {
        let text = "The message has no header: begin Raw data with fields such as From and Subject \
                    and an empty line, or use Simple content";
        return Err(Error::new(ErrorKind::Rejected, text));
    }
    match header.first(LIST_MANAGEMENT_FIELD) {
        Some(_) => Err(Error::unsupported(LIST_MANAGEMENT_FIELD)),
        None => Ok(header),
    }
}

/// Returns the sender that the request gives, or else the first author of the message.
fn sender(given: Option<&Address<'_>>, header: &Header<'_>) -> Result<ReversePath, Error> {
    let mailbox = match given {
        Some(address) => Some(address.mailbox.clone()),
        None => address::in_header(header, "From")?.into_iter().next(),
    };
    let mailbox = mailbox.ok_or_else(|| Error::missing(FROM_PARAMETER))?;
    ReversePath::parse(mailbox.as_given()).map_err(|e| Error::invalid("The sender:", e.0))
}

/// Returns the address in Return-Path, if every next hop can take it as the sender.
fn return_path(header: &Header<'_>) -> Option<ReversePath> {
    let mailbox = Address::parse(&header.first("Return-Path")?.text()).ok()?.mailbox;
    let is_usable = mailbox.domain()?.is_fully_qualified() && !mailbox.is_international();
    ReversePath::parse(mailbox.as_given()).ok().filter(|_| is_usable)
}

/// Returns the recipients that the request gives, or else those that the message names.
fn recipients<'a, 't: 'a>(
    given: impl Iterator<Item = &'a Address<'t>>,
    header: &Header<'_>,
) -> Result<Vec<Mailbox>, Error> {
    let mut recipients: Vec<_> = given.map(|address| address.mailbox.clone()).collect();
    if recipients.is_empty() {
        for name in ["To", "Cc", "Bcc"] {
            recipients.extend(address::in_header(header, name)?);
        }
    }
    if recipients.is_empty() {
        return Err(Error::missing("At least one recipient"));
    }
    Ok(recipients)
}

/// Returns the fields to deliver. `from` is added only to a header that lacks the field, while
/// `reply_to` replaces it. A `cut_bcc` stays, so that the transaction recognises the rest of its list.
fn edit(header: &Header<'_>, from: &[Address<'_>], reply_to: &[Address<'_>], cut_bcc: Option<Field<'_>>) -> Vec<u8> {
    let mut edited = Vec::with_capacity(header.as_bytes().len());
    if header.first("From").is_none() {
        address::write_field(&mut edited, "From", from);
    }
    address::write_field(&mut edited, "Reply-To", reply_to);
    let is_removed = |field: &Field<'_>| {
        let resembles = |name: &str| field.value_if_resembles(name).is_some();
        REMOVED.into_iter().chain(PARAMETER_FIELDS).any(resembles) || (!reply_to.is_empty() && field.is("Reply-To"))
    };
    for field in
        header.fields().filter(|field| !is_removed(field) || cut_bcc.is_some_and(|bcc| bcc.raw() == field.raw()))
    {
        edited.extend_from_slice(field.raw());
    }
    edited
}
