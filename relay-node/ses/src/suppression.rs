//! The calls that read and change a submitter's suppression list.
use crate::{Error, address::Address, form};
use jiff::Timestamp;
use sealane_types::{Mailbox, MessageId};

/// Maximum and default number of entries in a page, as in SES.
const MAX_PAGE_SIZE: u32 = 1000;

/// An operation on the list of the submitter that makes the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SuppressionCall {
    /// PutSuppressedDestination.
    Put(Mailbox, Reason),
    /// GetSuppressedDestination.
    Get(Mailbox),
    /// DeleteSuppressedDestination.
    Delete(Mailbox),
    /// ListSuppressedDestinations.
    List(Listing),
}

/// Why an address is on the list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The address does not exist.
    Bounce,
    /// Its owner reported a message as spam.
    Complaint,
}

impl Reason {
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let found =
            [Self::Bounce, Self::Complaint].into_iter().find(|reason| reason.as_str().eq_ignore_ascii_case(text));
        found.ok_or_else(|| Error::invalid("Reason", "must be BOUNCE or COMPLAINT"))
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Bounce => "BOUNCE",
            Self::Complaint => "COMPLAINT",
        }
    }
}

/// An entry of the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suppressed {
    /// The address in its canonical form.
    pub address: String,
    /// Why it is listed.
    pub reason: Reason,
    /// When the entry was written, in milliseconds since the epoch.
    pub at_ms: u64,
    /// The message that caused the entry, if one did.
    pub message: Option<MessageId>,
}

/// The filters of ListSuppressedDestinations, and the page that it asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listing {
    /// The reasons to list. Empty means all.
    pub reasons: Vec<Reason>,
    /// StartDate, in milliseconds since the epoch.
    pub since_ms: Option<u64>,
    /// EndDate, in milliseconds since the epoch.
    pub until_ms: Option<u64>,
    /// The maximum number of entries in the response.
    pub page_size: u32,
    /// The NextToken of the previous response. Empty for the first page.
    pub next_token: String,
}

impl Listing {
    pub(crate) fn parse(query: &str) -> Result<Self, Error> {
        let mut listing = Self {
            reasons: Vec::new(),
            since_ms: None,
            until_ms: None,
            page_size: MAX_PAGE_SIZE,
            next_token: String::new(),
        };
        for pair in form::pairs(query) {
            let (name, value) = pair?;
            match name.as_str() {
                "Reason" => listing.reasons.push(Reason::parse(&value)?),
                "StartDate" => listing.since_ms = Some(milliseconds(&name, &value)?),
                "EndDate" => listing.until_ms = Some(milliseconds(&name, &value)?),
                "NextToken" => listing.next_token = value,
                "PageSize" => {
                    let size = value.parse::<u32>().ok().filter(|size| *size > 0);
                    let size = size.ok_or_else(|| Error::invalid(&name, "must be at least 1"))?;
                    listing.page_size = size.min(MAX_PAGE_SIZE);
                }
                _ => return Err(Error::unsupported(&name)),
            }
        }
        Ok(listing)
    }
}

pub(crate) fn address(text: &str) -> Result<Mailbox, Error> {
    Address::parse(text).map(|address| address.mailbox)
}

fn milliseconds(parameter: &str, text: &str) -> Result<u64, Error> {
    let problem = "must be a time such as 2026-01-31T12:00:00Z";
    let time = text.parse::<Timestamp>();
    let time = time.map_err(|_| Error::invalid(parameter, problem))?;
    Ok(u64::try_from(time.as_millisecond()).unwrap_or(0))
}
