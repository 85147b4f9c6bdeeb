//! Removes the secret of a tenant, and the fields that a tenant would trust in an outsider's mail.
//!
//! This is the first edit, so that signatures are verified with these fields, and no hook sees them.
use super::check::{Check, Context, Edit, Needs, Verdict};
use crate::accept::Refused;
use bytes::Bytes;
use sealane_message::{Edits, Field};
use sealane_policy::UntrustedFields;
use sealane_runtime::blocking;
use sealane_types::MessageId;
use std::borrow::Cow;

#[derive(Debug, Default)]
pub(super) struct RemoveUntrusted(UntrustedFields);

impl Check for RemoveUntrusted {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        let envelope = cx.envelope;
        self.0 = envelope.policy.untrusted_fields(envelope.client.submitter.as_deref(), &envelope.draft);
        if self.0 == UntrustedFields::default() { Needs::Envelope } else { Needs::Header }
    }

    async fn header(&mut self, _: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        let untrusted = self.0;
        if untrusted == UntrustedFields::default() {
            return Ok(Verdict::Accept);
        }
        let edits = Edits::default().remove_if(move |field| lenient_names(field).any(|name| untrusted.has(&name)));
        Ok(match blocking::if_large(staged.len(), || edits.apply(staged)) {
            Cow::Owned(edited) => Verdict::Edit(Edit::Replace(edited.into())),
            Cow::Borrowed(_) => Verdict::Accept,
        })
    }
}

/// Returns each name, in lower case, under which a lenient program could read a part of `field`: it may ignore
/// invisible bytes before the colon, and take a bare CR for a line end.
fn lenient_names<'a>(field: &Field<'a>) -> impl Iterator<Item = String> + use<'a> {
    let raw = field.raw();
    let name = |line: &[u8]| {
        let before_colon = line.iter().take_while(|byte| **byte != b':');
        let visible = before_colon.filter(|byte| byte.is_ascii_graphic());
        visible.map(|byte| char::from(byte.to_ascii_lowercase())).collect()
    };
    let after_bare_cr = raw.split(|byte| *byte == b'\r').skip(1).filter(|line| !line.starts_with(b"\n"));
    std::iter::once(raw).chain(after_bare_cr).map(name)
}
