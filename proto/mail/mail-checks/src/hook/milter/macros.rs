//! Sendmail's macros: named facts about the session, which precede the packet of a step.
use super::step::{Step, push_packet, push_string};
use crate::hook::{Mail, Settings, or};
use std::net::IpAddr;

/// The macros of each stage, unless the milter asks for others. The index is libmilter's `SMFIM_`
/// number: connect, HELO, MAIL, RCPT, DATA, end of message, end of header.
const DEFAULTS: [&[&str]; 7] = [
    &["j", "v", "_", "{daemon_name}", "{client_addr}", "{client_port}", "{client_name}"],
    &["{tls_version}", "{cipher}", "{cipher_bits}"],
    &["i", "{auth_type}", "{auth_authen}", "{mail_addr}"],
    &["i", "{rcpt_addr}"],
    &["i"],
    &["i"],
    &["i"],
];

/// The names of the macros that a milter gets at each stage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Macros([Vec<&'static str>; DEFAULTS.len()]);

impl Default for Macros {
    fn default() -> Self {
        Self(DEFAULTS.map(<[_]>::to_vec))
    }
}

impl Macros {
    /// Replaces the names for a stage by those in `list` that we know (`smfi_setsymlist`).
    pub(super) fn request(&mut self, stage: usize, list: &str) {
        let Some(names) = self.0.get_mut(stage) else {
            return;
        };
        names.clear();
        for requested in list.split([' ', '\t', ',']) {
            let mut known = DEFAULTS.into_iter().flatten().copied();
            let name = known.find(|name| without_braces(name) == without_braces(requested));
            names.extend(name.filter(|name| !names.contains(name)));
        }
    }

    /// Appends the `SMFIC_MACRO` packet for `step` to `out`, if the step has macros.
    pub(super) fn write(&self, step: &Step, mail: &Mail, settings: &Settings, out: &mut Vec<u8>) {
        let [connect, helo, from, rcpt, data, end, end_of_header] = &self.0;
        let names = match step {
            Step::Connect => connect,
            Step::Helo => helo,
            Step::Mail => from,
            Step::Rcpt(_) => rcpt,
            Step::Data => data,
            Step::EndOfMessage => end,
            Step::EndOfHeader => end_of_header,
            Step::Field(..) | Step::Body(_) => return,
        };
        let mut data = vec![step.command()];
        for name in names {
            if let Some(value) = value(name, step, mail, settings) {
                push_string(name, &mut data);
                push_string(value, &mut data);
            }
        }
        if data.len() > 1 {
            push_packet(b'D', &data, out);
        }
    }
}

fn without_braces(name: &str) -> &str {
    name.trim_matches(['{', '}'])
}

/// Returns the value of a macro, or `None` if it is undefined for this message.
fn value(name: &str, step: &Step, mail: &Mail, settings: &Settings) -> Option<String> {
    let login = mail.login(settings);
    let client_name = or(&mail.client_name, "unknown");
    Some(match (name, step) {
        ("i", _) if !mail.queue_id.is_empty() => mail.queue_id.clone(),
        ("j", _) => mail.hostname.clone(),
        ("v", _) => concat!("Sealane ", env!("CARGO_PKG_VERSION")).to_owned(),
        ("_", _) => format!("{client_name} [{}]", mail.client?),
        ("{daemon_name}", _) => match (&settings.daemon_name, login) {
            (Some(name), _) => name.clone(),
            // Postfix's master.cf gives its submission ports this name, and milters are set up for it.
            (None, Some(_)) => "ORIGINATING".to_owned(),
            (None, None) => mail.hostname.clone(),
        },
        ("{client_addr}", _) => match mail.client? {
            IpAddr::V4(ip) => ip.to_string(),
            IpAddr::V6(ip) => format!("IPv6:{ip}"),
        },
        ("{client_port}", _) => mail.client.map(|_| mail.client_port.to_string())?,
        ("{client_name}", _) => client_name.to_owned(),
        ("{tls_version}", _) => mail.tls_version.clone(),
        ("{cipher}", _) => mail.tls_cipher.clone(),
        ("{cipher_bits}", _) => mail.cipher_bits().to_owned(),
        // A submitter may be known by its network or certificate, without a SASL mechanism. OpenDKIM
        // signs if this macro has any value.
        ("{auth_type}", _) if login.is_some() => "SUBMITTER".to_owned(),
        ("{auth_authen}", _) => login?.to_owned(),
        ("{mail_addr}", _) => mail.from.clone(),
        ("{rcpt_addr}", Step::Rcpt(to)) => to.clone(),
        _ => return None,
    })
}
