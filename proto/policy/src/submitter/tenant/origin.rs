//! Decides by the provider's stamps who has written a tenant's message, and so whether we sign it.
use super::{
    TENANT_SECRET_FIELD, Tenant, TenantFields, is_rewritten,
    provider::{AUTH_FIELD, BOUNCE_FIELD, CONNECTOR_FIELD, ENTITY_FIELD, ID_FIELD, RULES_FIELD},
};
use crate::{PolicySnapshot, plan::is_automatic};
use sealane_message::address;
use sealane_mutants::mutant;
use sealane_types::{Mailbox, ReversePath, sanitize};
use std::net::IpAddr;

const FROM: &str = "From";
const AUTO_SUBMITTED: &str = "Auto-Submitted";
const CONTENT_TYPE: &str = "Content-Type";
/// The fields that are read here, apart from those in the providers' lists.
pub(super) const FIELDS: [&str; 5] = [CONNECTOR_FIELD, BOUNCE_FIELD, FROM, AUTO_SUBMITTED, CONTENT_TYPE];
/// Maximum length of a stamp's value in a description, in bytes.
const MAX_VALUE_BYTES: usize = 20;

/// Who has written a message of a tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TenantOrigin {
    /// One of its users.
    Own,
    /// One of its mailboxes, automatically. The message gets DKIM, and otherwise counts as forwarded.
    AutomaticReply,
    /// Perhaps an outsider, for this reason.
    Forwarded(&'static str),
}

impl TenantFields {
    /// Returns the author, if there is exactly one.
    pub fn author(&self) -> Option<Mailbox> {
        let [author] = &address::parse(self.value(FROM)?).ok()?.mailboxes[..] else {
            return None;
        };
        Mailbox::parse(&author.to_string()).ok()
    }

    /// Adds a From field with this address, unless there is one.
    pub(crate) fn assume_author(&mut self, author: Option<&Mailbox>) {
        self.0.entry(FROM).or_insert_with(|| author.map(ToString::to_string));
    }

    /// Describes the stamps for a bug report. Of those that can hold an address or a secret, it gives only the names.
    pub fn describe(&self) -> Vec<String> {
        let stamps = self.0.iter().filter(|(name, _)| ![FROM, CONTENT_TYPE].contains(name));
        let described = stamps.map(|(name, value)| match (*name, value) {
            (_, None) => format!("{name} (repeated)"),
            (AUTH_FIELD | ENTITY_FIELD | AUTO_SUBMITTED, Some(value)) => {
                let keyword = value.split([' ', '\t', ';', '(']).next().unwrap_or_default();
                format!("{name}: {}", sanitize(keyword.as_bytes(), MAX_VALUE_BYTES))
            }
            (CONNECTOR_FIELD, _) => match self.connector_address() {
                Some(address) => format!("{name}: {address}"),
                None => format!("{name} (unreadable, or of another tenant)"),
            },
            (ID_FIELD | TENANT_SECRET_FIELD, _) => format!("{name} (value not shown)"),
            _ => (*name).to_owned(),
        });
        described.collect()
    }

    /// Returns the address of the host that has handed the message to this very tenant. The host chooses the text that
    /// follows its address, so the parts are read by their position.
    fn connector_address(&self) -> Option<IpAddr> {
        let mut parts = self.value(CONNECTOR_FIELD)?.split(';').map(str::trim);
        let tenant = parts.next()?.strip_prefix("tenantid=")?;
        let address = parts.next()?.strip_prefix("ip=[")?.strip_suffix(']')?;
        (Some(tenant) == self.value(ID_FIELD)).then(|| address.parse().ok())?
    }

    /// A bounce quotes what a stranger has written, and goes to an address that the stranger has chosen.
    fn is_bounce(&self) -> bool {
        let is_delivery_report = |value: &str| value.contains("/report") && !value.contains("disposition-notification");
        let is_report = self.has(CONTENT_TYPE) && self.value(CONTENT_TYPE).is_none_or(is_delivery_report);
        (is_report || self.has(BOUNCE_FIELD)) && !mutant!(SignsTenantsBounce)
    }
}

impl Tenant {
    fn is_from_mailbox(&self, fields: &TenantFields) -> bool {
        self.provider.written_there.iter().all(|(name, value)| fields.value(name) == Some(*value))
    }

    fn is_from_connector(&self, fields: &TenantFields) -> bool {
        let is_named = |address| self.connector_networks.iter().any(|network| network.contains(address));
        fields.value(ENTITY_FIELD) == Some("hybridonprem")
            && (fields.connector_address().is_some_and(is_named) || mutant!(TrustsAnyConnector))
    }
}

impl PolicySnapshot {
    /// Returns who has written a message of `submitter`, or `None` if that is no tenant.
    pub fn tenant_origin(&self, submitter: &str, sender: &ReversePath, fields: &TenantFields) -> Option<TenantOrigin> {
        use TenantOrigin::{AutomaticReply, Forwarded, Own};
        let tenant = self.tenants().0.get(submitter)?;
        let is_ours = |mailbox: &Mailbox| self.is_sender_of(submitter, mailbox);
        let has_own_author = || fields.author().as_ref().is_some_and(is_ours) || mutant!(SignsAnyAuthorOfTenant);
        let marks = || tenant.provider.passed_on.iter().filter(|name| fields.has(name));
        let is_automatic_reply = tenant.signs_automatic_replies
            && sender.is_null()
            && (tenant.is_from_mailbox(fields) || mutant!(SignsUnstampedReply))
            && marks().all(|name| *name == RULES_FIELD)
            && fields.value(AUTO_SUBMITTED).is_some_and(is_automatic)
            && !fields.is_bounce()
            && has_own_author();
        Some(if is_automatic_reply {
            AutomaticReply
        } else if sender.is_null() {
            Forwarded("it comes from <>")
        } else if marks().next().is_some() {
            Forwarded("it has a field that forwarding adds")
        } else if sender.mailbox().is_some_and(is_rewritten) {
            Forwarded("its sender has been rewritten")
        } else if tenant.is_from_mailbox(fields) {
            Own
        } else if !tenant.is_from_connector(fields) {
            Forwarded("it comes neither from a mailbox nor from a host in connectorNetworks")
        } else if fields.is_bounce() {
            Forwarded("it is a bounce")
        } else if sender.mailbox().is_some_and(is_ours) && has_own_author() {
            Own
        } else {
            Forwarded("its sender or its From address is not within senders")
        })
    }
}
