//! The actions of a Flow rule.
//!
//! A new action needs a field in `FlowRule` of policy.proto, one in `yaml.rs`, and a variant here.
//! The compiler then points to the places that validate it and carry it out.
use sealane_records::v1;
use std::fmt;

/// One action of a rule.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Action<'a> {
    /// Refuse the message with this text.
    Reject(&'a str),
    /// Leave the client's address and EHLO name out of our Received field.
    HideClient,
    /// Remove all fields of these names.
    RemoveHeaders(&'a [String]),
    /// Add these fields above the others.
    AddHeaders(&'a [v1::HeaderField]),
    /// Put this text in front of the subject.
    SubjectPrefix(&'a str),
    /// Replace the envelope sender and the address in the From field, or with `@domain` only their domains.
    RewriteFrom(&'a str),
    /// Put the From field that [`Self::RewriteFrom`] replaces into Reply-To, unless the message has such a field.
    KeepReplyTo,
    /// Deliver the message only against a receipt.
    Certified,
    /// Encrypt the message for all its recipients.
    Encrypt(v1::AskedEncryption),
    /// Sign the message, or refuse it.
    Sign,
    /// Add these recipients, without telling the sender.
    CopyTo(&'a [String]),
    /// Replace all recipients and copies with these, and name the recipients in a header field.
    RedirectTo(&'a [String]),
    /// Hold the message for an operator, for this reason.
    Hold(&'a str),
    /// Deliver to the matching recipients by this route.
    Route(&'a v1::Route),
}

impl<'a> Action<'a> {
    /// Returns the actions that a rule has, in the order in which they are taken.
    pub(super) fn all(rule: &'a v1::FlowRule) -> impl Iterator<Item = Self> {
        let v1::FlowRule {
            when: _,
            submitters: _,
            own_mail: _,
            reject,
            hide_client,
            remove_headers,
            add_headers,
            subject_prefix,
            rewrite_from,
            keep_reply_to,
            certified,
            encrypt: _,
            sign,
            copy_to,
            redirect_to,
            hold,
            route,
        } = rule;
        let actions = [
            (!reject.is_empty()).then_some(Self::Reject(reject)),
            hide_client.then_some(Self::HideClient),
            (!remove_headers.is_empty()).then_some(Self::RemoveHeaders(remove_headers)),
            (!add_headers.is_empty()).then_some(Self::AddHeaders(add_headers)),
            (!subject_prefix.is_empty()).then_some(Self::SubjectPrefix(subject_prefix)),
            (!rewrite_from.is_empty()).then_some(Self::RewriteFrom(rewrite_from)),
            keep_reply_to.then_some(Self::KeepReplyTo),
            certified.then_some(Self::Certified),
            (rule.encrypt() != v1::AskedEncryption::None).then_some(Self::Encrypt(rule.encrypt())),
            sign.then_some(Self::Sign),
            (!copy_to.is_empty()).then_some(Self::CopyTo(copy_to)),
            (!redirect_to.is_empty()).then_some(Self::RedirectTo(redirect_to)),
            (!hold.is_empty()).then_some(Self::Hold(hold)),
            route.as_ref().map(Self::Route),
        ];
        actions.into_iter().flatten()
    }

    /// Returns the name of the action's field in YAML.
    pub fn name(self) -> &'static str {
        match self {
            Self::Reject(_) => "reject",
            Self::HideClient => "hideClient",
            Self::RemoveHeaders(_) => "removeHeaders",
            Self::AddHeaders(_) => "addHeaders",
            Self::SubjectPrefix(_) => "subjectPrefix",
            Self::RewriteFrom(_) => "rewriteFrom",
            Self::KeepReplyTo => "keepReplyTo",
            Self::Certified => "certified",
            Self::Encrypt(_) => "encrypt",
            Self::Sign => "sign",
            Self::CopyTo(_) => "copyTo",
            Self::RedirectTo(_) => "redirectTo",
            Self::Hold(_) => "hold",
            Self::Route(_) => "route",
        }
    }

    pub(super) fn edits_header(self) -> bool {
        match self {
            Self::RemoveHeaders(_)
            | Self::AddHeaders(_)
            | Self::SubjectPrefix(_)
            | Self::RewriteFrom(_)
            | Self::RedirectTo(_)
            | Self::KeepReplyTo => true,
            Self::HideClient
            | Self::Certified
            | Self::Encrypt(_)
            | Self::Sign
            | Self::CopyTo(_)
            | Self::Hold(_)
            | Self::Reject(_)
            | Self::Route(_) => false,
        }
    }
}

impl fmt::Display for Action<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        match self {
            Self::RemoveHeaders(all) | Self::CopyTo(all) | Self::RedirectTo(all) => write!(f, " {}", all.join(", ")),
            Self::AddHeaders(fields) => {
                let fields = fields.iter().map(|h| format!("{}: {}", h.name, h.value));
                write!(f, " {}", fields.collect::<Vec<_>>().join(", "))
            }
            Self::SubjectPrefix(text) | Self::Hold(text) | Self::Reject(text) => {
                write!(f, " \"{text}\"")
            }
            Self::RewriteFrom(address) => write!(f, " {address}"),
            Self::Encrypt(v1::AskedEncryption::Required) => f.write_str(" required"),
            Self::Encrypt(_) => f.write_str(" preferred"),
            Self::HideClient | Self::KeepReplyTo | Self::Certified | Self::Sign => Ok(()),
            // `policy explain` shows the route with each delivery.
            Self::Route(_) => Ok(()),
        }
    }
}
