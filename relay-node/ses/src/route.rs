//! From a request's method and path to its operation, and from its body to a call.
use crate::{Error, ErrorKind, Listing, Mail, SuppressionCall, form, suppression, v1, v2};

const V2_PREFIX: &str = "/v2/email/";
const SUPPRESSION: &str = "suppression/addresses";

/// The version of the API, which decides the form of the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Version {
    /// A form is posted to `/` or given as its query, and the response is XML.
    V1,
    /// Paths begin with `/v2/email/`, and bodies are JSON.
    V2,
}

impl Version {
    /// Returns the version that a request uses, or `None` if it is not for the API.
    pub fn of(method: &str, path: &str, query: &str) -> Option<Self> {
        if path.starts_with(V2_PREFIX) {
            Some(Self::V2)
        } else {
            let has_form = method == "POST" || (method == "GET" && names_action(query));
            (has_form && path == "/").then_some(Self::V1)
        }
    }
}

/// What is known of a request before its body is read.
#[derive(Debug)]
pub enum Route {
    /// Any operation of version 1. The body names it.
    Form,
    /// Any operation of version 1, with the query that stands in for an empty body.
    Query(String),
    /// SendEmail of version 2.
    SendEmail,
    /// PutSuppressedDestination.
    Suppress,
    /// An operation that takes nothing from the body.
    Complete(Call),
}

/// A valid request.
#[derive(Debug)]
pub enum Call {
    /// SendEmail, of either version.
    SendEmail(Box<Mail>),
    /// SendRawEmail, which differs from SendEmail only in the name of its response.
    SendRawEmail(Box<Mail>),
    /// GetAccount or GetSendQuota.
    Account,
    /// A call that reads or changes the submitter's suppression list.
    Suppression(SuppressionCall),
}

impl Route {
    /// Finds the operation of a request for which [`Version::of`] returned a version. `path` and
    /// `query` are still percent-encoded.
    pub fn parse(method: &str, path: &str, query: &str) -> Result<Self, Error> {
        let Some(resource) = path.strip_prefix(V2_PREFIX) else {
            return Ok(if names_action(query) { Self::Query(query.to_owned()) } else { Self::Form });
        };
        let address = resource.strip_prefix(SUPPRESSION);
        let address = address.and_then(|rest| rest.strip_prefix('/'));
        let named = |encoded: &str| suppression::address(&form::decode("EmailAddress", encoded)?);
        let complete = |call| Self::Complete(Call::Suppression(call));
        let route = match (method, resource, address) {
            ("GET", SUPPRESSION, _) => {
                return Ok(complete(SuppressionCall::List(Listing::parse(query)?)));
            }
            ("POST", "outbound-emails", _) => Self::SendEmail,
            ("GET", "account", _) => Self::Complete(Call::Account),
            ("PUT", SUPPRESSION, _) => Self::Suppress,
            ("GET", _, Some(address)) => complete(SuppressionCall::Get(named(address)?)),
            ("DELETE", _, Some(address)) => complete(SuppressionCall::Delete(named(address)?)),
            (_, "outbound-bulk-emails", _) => return Err(unknown_operation("SendBulkEmail")),
            _ => return Err(unknown_operation(&format!("{method} {path}"))),
        };
        match form::pairs(query).next().transpose()? {
            Some((name, _)) => Err(Error::unsupported(&name)),
            None => Ok(route),
        }
    }

    /// Reads the body. It is freed before a message is composed from it.
    pub fn call(self, body: Vec<u8>) -> Result<Call, Error> {
        match self {
            Self::Query(query) if body.is_empty() => v1::call(query.into_bytes()),
            Self::Form | Self::Query(_) => v1::call(body),
            Self::SendEmail => {
                let request = v2::send_email(&body)?;
                drop(body);
                Ok(Call::SendEmail(Mail::new(request)?))
            }
            Self::Suppress => v2::put_suppressed_destination(&body).map(Call::Suppression),
            Self::Complete(call) => Ok(call),
        }
    }
}

fn names_action(query: &str) -> bool {
    query.split('&').any(|pair| pair.starts_with("Action="))
}

pub(crate) fn unknown_operation(name: &str) -> Error {
    Error::unsupported(name).with_kind(ErrorKind::UnknownOperation)
}
