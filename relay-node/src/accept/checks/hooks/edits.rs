//! Decides which of a hook's header changes are made, and makes them.
use super::{
    super::{
        check::Context,
        content::{DemandedSignature, demanded_signature},
    },
    editor::Editor,
};
use crate::{accept::Refused, metrics::Refusal};
use bytes::Bytes;
use sealane_content::is_signed_field;
use sealane_mail_checks::{Change, Mail, Protocol};
use sealane_message::{Fields, Header, Limits};
use sealane_runtime::blocking;
use std::collections::BTreeSet;

/// The longest name of a field that a hook can change, in bytes.
const MAX_NAME_BYTES: usize = 200;

/// The fields that no hook can add, change or remove.
const FIXED_FIELDS: [&str; 5] = [
    // DMARC, `from: strict` and signatures have judged the author.
    "From",
    // The relay writes these itself, or has already acted on them.
    "Relay-Trace",
    "TLS-Required",
    "MT-Priority",
    "Certified-Delivery",
];

/// The fields that say how to read the body. Changing them without it would damage it, and any
/// signature.
const MIME_FIELDS: [&str; 4] = ["MIME-Version", "Content-Type", "Content-Transfer-Encoding", "Content-Disposition"];

/// The result of a hook's changes.
#[derive(Debug)]
pub(super) struct Edited<'c> {
    pub(super) content: Bytes,
    /// The names of the fields whose changes were left out.
    pub(super) withheld: BTreeSet<&'c str>,
}

/// Makes the allowed `changes` to the content of `mail`, which has at least the whole header.
pub(super) async fn apply<'c>(
    cx: Context<'_>,
    mail: &Mail,
    protocol: Protocol,
    changes: &'c [Change],
    has_new_body: bool,
) -> Result<Edited<'c>, Refused> {
    let content = mail.content.as_ref().ok_or_else(Refused::unchecked)?;
    let is_header_signed = changes.iter().any(|change| is_signed_field(&change.name))
        && demanded_signature(cx, content).await? == DemandedSignature::OverHeader;
    let (allowed, withheld): (Vec<_>, Vec<_>) = changes.iter().partition(|change| {
        is_allowed(change, protocol, mail, has_new_body) && !(is_header_signed && is_signed_field(&change.name))
    });
    Ok(Edited {
        content: blocking::if_large(content.len(), || edit(content, &allowed))?,
        withheld: withheld.iter().map(|change| change.name.as_str()).collect(),
    })
}

fn is_allowed(change: &Change, protocol: Protocol, mail: &Mail, has_new_body: bool) -> bool {
    let name = change.name.as_str();
    let is = |other: &str| name.eq_ignore_ascii_case(other);
    // RFC 5322 section 3.6.8.
    let is_valid =
        (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(|b| b.is_ascii_graphic() && b != b':');
    let is_ours = Fields::new(mail.supplied_fields.as_bytes()).any(|field| field.is(name));
    // Reporting results is the job of milters such as OpenDKIM, and of rspamd. A JSON hook has its
    // clause in our own field.
    let is_forgery = change.operation.value().is_some()
        && (is("Received") || (is("Authentication-Results") && protocol == Protocol::Json));
    let is_fixed = FIXED_FIELDS.into_iter().any(is) || (!has_new_body && MIME_FIELDS.into_iter().any(is));
    is_valid && !is_ours && !is_forgery && !is_fixed
}

fn edit(content: &Bytes, changes: &[&Change]) -> Result<Bytes, Refused> {
    // The limits bound the cost, because each change is one pass over the fields.
    let header = Header::parse_within(content, Limits::DEFAULT).map_err(|why| {
        let text = format!("The message cannot be checked: {why}");
        Refused::new(Refusal::Size, 552, (5, 3, 4), &text)
    })?;
    let mut editor = Editor::new(&header);
    changes.iter().for_each(|change| editor.apply(change));
    let edited = editor.finish();
    let (original, rest) = content.split_at(header.as_bytes().len());
    Ok(if edited == original { content.clone() } else { [&edited, rest].concat().into() })
}
