//! Why a request to S3 failed, whether it is worth retrying, and what the user can do about it.
use http::{StatusCode, header::DATE, response::Parts};
use sealane_runtime::https;
use std::{error::Error, fmt, iter};

/// Maximum length of a text from the server that is shown, in characters.
const MAX_QUOTED_CHARS: usize = 300;

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("the endpoint is not an https URL: check AWS_ENDPOINT_URL")]
    NotHttps,
    #[error("the connection to {server} failed: {cause}. Check the network, AWS_ENDPOINT_URL and AWS_REGION")]
    Unreachable { server: String, cause: String },
    #[error(
        "the certificate of {server} is not trusted: {cause}. \
         Set AWS_CA_BUNDLE to a file with its CA, and use a host name that it is valid for"
    )]
    Untrusted { server: String, cause: String },
    #[error(
        "the TLS handshake with {server} failed: {cause}. Check that AWS_ENDPOINT_URL names the server's HTTPS port"
    )]
    Handshake { server: String, cause: String },
    #[error("{0}")]
    Refused(Refusal),
}

impl Failure {
    /// Returns the failure that caused an error of `object_store`, if a request failed.
    pub(super) fn of(error: &object_store::Error) -> Option<&Self> {
        let first: &(dyn Error + 'static) = error;
        iter::successors(Some(first), |&error| error.source()).find_map(|e| e.downcast_ref())
    }

    pub(super) fn of_connection(server: &str, error: &https::Error) -> Self {
        let server = server.to_owned();
        let cause = error.to_string();
        let tls = match error {
            https::Error::Tls(error) => error.get_ref().and_then(|e| e.downcast_ref()),
            _ => None,
        };
        match tls {
            Some(rustls::Error::InvalidCertificate(_) | rustls::Error::Other(_)) => Self::Untrusted { server, cause },
            Some(_) => Self::Handshake { server, cause },
            None => Self::Unreachable { server, cause },
        }
    }

    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable { .. } => true,
            Self::Refused(Refusal { status, code, .. }) => {
                matches!(status.as_u16(), 408 | 429 | 500 | 502..=504) || code == "RequestTimeout"
            }
            Self::NotHttps | Self::Untrusted { .. } | Self::Handshake { .. } => false,
        }
    }

    pub(super) fn has_status(&self, status: StatusCode) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.status == status)
    }

    pub(super) fn has_code(&self, code: &str) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.code == code)
    }

    pub(super) fn is_no_such_key(&self) -> bool {
        self.has_status(StatusCode::NOT_FOUND) && !self.has_code("NoSuchBucket")
    }
}

/// An error response. A text that the server did not send is empty.
#[derive(Debug)]
pub(super) struct Refusal {
    status: StatusCode,
    code: String,
    message: String,
    /// The region that the server expects.
    region: String,
    /// The server's time.
    date: String,
}

impl Refusal {
    pub(super) fn parse(head: &Parts, body: &[u8]) -> Self {
        let body = String::from_utf8_lossy(body);
        let field = |name: &str| head.headers.get(name)?.to_str().ok();
        let element = |name: &str| {
            let (_, rest) = body.split_once(&format!("<{name}>"))?;
            Some(rest.split_once('<')?.0)
        };
        Self {
            status: head.status,
            code: printable(element("Code")),
            message: printable(element("Message")),
            region: printable(field("x-amz-bucket-region").or_else(|| element("Region"))),
            date: printable(field(DATE.as_str())),
        }
    }

    /// Returns the cause and its remedy.
    fn advice(&self) -> String {
        let Self { region, date, .. } = self;
        let is_misdirected = self.status.is_redirection()
            || ["AuthorizationHeaderMalformed", "InvalidRegion"].contains(&self.code.as_str());
        let advice = match self.code.as_str() {
            _ if is_misdirected && !region.is_empty() => {
                return format!("the bucket is in another region: set AWS_REGION={region}");
            }
            _ if is_misdirected => "wrong region or endpoint: check AWS_REGION and AWS_ENDPOINT_URL",
            "RequestTimeTooSkewed" => {
                return format!(
                    "this machine's clock differs from the server's, which shows {date}: correct the wrong one"
                );
            }
            "InvalidAccessKeyId" => {
                "the server does not know the access key: check AWS_ACCESS_KEY_ID and AWS_ENDPOINT_URL"
            }
            "SignatureDoesNotMatch" => "the secret key is wrong: check AWS_SECRET_ACCESS_KEY",
            "ExpiredToken" | "InvalidToken" => {
                "the session token has expired or is invalid: renew AWS_SESSION_TOKEN and its keys"
            }
            "InvalidIdentityToken" | "ExpiredTokenException" => {
                "the web identity token is refused: check AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN"
            }
            "AccessDenied" => "access is denied: grant the permissions that docs/s3.md lists",
            "NoSuchBucket" => "the bucket does not exist: create it, or check its name",
            "NoSuchKey" => "the object does not exist: check its key",
            "NoSuchUpload" => "somebody has aborted the upload: check the bucket's lifecycle rules",
            "InvalidObjectState" => "the object is archived: restore it in S3 first",
            "NotImplemented" => "the server lacks a feature that docs/s3.md requires",
            "" if !self.status.is_server_error() => "the response is not one of S3: check AWS_ENDPOINT_URL",
            _ => "the request failed",
        };
        advice.to_owned()
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (HTTP {}", self.advice(), self.status.as_u16())?;
        for text in [&self.code, &self.message] {
            if !text.is_empty() {
                write!(f, ", {text}")?;
            }
        }
        f.write_str(")")
    }
}

/// Limits a text from the server, and removes what would control the terminal.
fn printable(text: Option<&str>) -> String {
    let chars = text.unwrap_or_default().chars().filter(|c| !c.is_control());
    chars.take(MAX_QUOTED_CHARS).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn refused(status: u16, field: (&str, &str), code: &str, rest: &str) -> Failure {
        let response = http::Response::builder().status(status);
        let response = response.header(field.0, field.1).body(()).unwrap();
        let body = format!("<Error><Code>{code}</Code>{rest}</Error>");
        Failure::Refused(Refusal::parse(&response.into_parts().0, body.as_bytes()))
    }

    #[test]
    fn a_wrong_region_or_clock_is_reported_with_the_right_one() {
        let date = ("date", "Thu, 01 Jan 2026 12:00:00 GMT");
        let region = ("x-amz-bucket-region", "eu-west-1");
        let element = "<Region>eu-west-2</Region>";
        for (failure, expected) in [
            (refused(301, region, "PermanentRedirect", ""), "=eu-west-1"),
            (refused(400, date, "AuthorizationHeaderMalformed", element), "set AWS_REGION=eu-west-2"),
            (refused(307, date, "", ""), "check AWS_REGION"),
            (refused(403, region, "AccessDenied", ""), "access is denied"),
            (refused(403, date, "RequestTimeTooSkewed", ""), date.1),
        ] {
            assert!(failure.to_string().contains(expected), "{failure}");
            assert!(!failure.is_transient(), "{failure}");
        }
    }

    #[test]
    fn overload_and_timeouts_are_transient() {
        for (status, code, expected) in [
            (503, "SlowDown", true),
            (500, "InternalError", true),
            (429, "", true),
            (400, "RequestTimeout", true),
            (501, "NotImplemented", false),
            (412, "PreconditionFailed", false),
        ] {
            let failure = refused(status, ("a", "b"), code, "");
            assert_eq!(failure.is_transient(), expected, "{failure}");
        }
    }

    #[test]
    fn a_message_of_the_server_is_shortened_and_cannot_control_the_terminal() {
        let message = format!("<Message>\x1b[2J{}</Message>", "x".repeat(10_000));
        let shown = refused(400, ("a", "b"), "Odd", &message).to_string();
        assert!(shown.starts_with("the request failed (HTTP 400, Odd, [2Jxx"));
        assert!(shown.len() < 2 * MAX_QUOTED_CHARS);
    }
}
