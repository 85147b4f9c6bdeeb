//! The description of one entry of a route.
use crate::{Destination, level_name};
use sealane_records::v1::{self, tls_requirement::Level};
use serde::Serialize;

/// One entry of a route, without its secrets.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NextHop {
    /// `host:port` or `unix:/path`. `None` if MX records or an address literal decide.
    pub address: Option<String>,
    /// Whether LMTP is spoken instead of SMTP.
    pub lmtp: bool,
    /// Whether implicit TLS is used instead of STARTTLS.
    pub implicit_tls: bool,
    /// Whether the port is a partner's dedicated relay port.
    pub smtps_relay: bool,
    /// The user name for logging in.
    pub login: Option<String>,
    /// The token endpoint, if the login uses OAuth 2.
    pub token_url: Option<String>,
    /// Whether the host is that of a tenant.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tenant: bool,
    /// A name in the client certificate that the route asks for, or an empty text for the usual one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<String>,
    /// The domain that seals incoming mail with ARC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seal: Option<String>,
    /// The required TLS level, as spelt in `tls.level`, or `unix-socket`, where none applies.
    pub tls_level: &'static str,
}

impl NextHop {
    /// The value of `tls_level` for a Unix socket.
    pub(super) const UNIX_SOCKET: &str = "unix-socket";

    /// Describes one of [`Destination::entries`].
    pub fn of(entry: &Destination) -> Self {
        let route = entry.route.as_ref();
        let login = route.and_then(|r| r.login.as_ref());
        Self {
            address: route.map(address),
            lmtp: route.is_some_and(|r| r.lmtp) || entry.socket().is_some(),
            implicit_tls: route.is_some_and(|r| r.implicit_tls),
            smtps_relay: route.is_some_and(|r| r.smtps_relay),
            login: login.map(|l| l.username.clone()),
            token_url: login.and_then(|l| Some(l.oauth.as_ref()?.token_url.clone())),
            tenant: route.is_some_and(|r| r.to_tenant),
            client_certificate: route.and_then(|r| r.client_certificate.clone()),
            seal: route.map(|r| r.seal.clone()).filter(|domain| !domain.is_empty()),
            tls_level: match entry.tls.level() {
                _ if entry.socket().is_some() => Self::UNIX_SOCKET,
                Level::Unspecified => level_name(Level::Encrypt),
                level => level_name(level),
            },
        }
    }

    /// Describes the entry in one line, for mail to `domain`.
    pub fn describe(&self, domain: &str) -> String {
        let mut text = match &self.address {
            Some(address) => address.clone(),
            None if domain.starts_with('[') => domain.to_owned(),
            None => format!("MX records of {domain}"),
        };
        if self.lmtp {
            text += ", LMTP";
        }
        if self.smtps_relay {
            text += ", port for relays";
        } else if self.implicit_tls {
            text += ", TLS from the first byte";
        }
        if let Some(login) = &self.login {
            text += &format!(", login as {login}");
        }
        if let Some(url) = &self.token_url {
            text += &format!(" with a token from {url}");
        }
        if self.tenant {
            text += ", a tenant";
        }
        match self.client_certificate.as_deref() {
            Some("") => text += ", with our certificate",
            Some(name) => text += &format!(", with our certificate for {name}"),
            None => {}
        }
        if let Some(domain) = &self.seal {
            text += &format!(", ARC seal of {domain}");
        }
        text
    }
}

fn address(route: &v1::Route) -> String {
    let port = route.effective_port();
    if !route.socket.is_empty() {
        format!("unix:{}", route.socket)
    } else if route.host.contains(':') {
        format!("[{}]:{port}", route.host)
    } else {
        format!("{}:{port}", route.host)
    }
}
