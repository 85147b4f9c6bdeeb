//! What the header and the content of a message say about its protection.
use super::Addressee;
use sealane_content::{Author, ContentFormat};
use sealane_policy::{
    PolicySnapshot,
    decision::{Arrival, Content, KeyFormat},
};
use sealane_types::ReversePath;
use std::collections::HashSet;

/// The properties of a message's header and content that affect its protection.
#[derive(Debug)]
pub(crate) struct MessageFacts {
    pub(super) content: Content,
    /// The From address, or why it is ambiguous. It is `None` if the header names no address.
    pub(super) from: Result<Option<ReversePath>, &'static str>,
    /// The recipients that the header shows, in lower case.
    visible: String,
    /// The addresses in `visible` that have no quotes.
    visible_addresses: HashSet<String>,
}

fn arrival(message: &[u8]) -> Arrival {
    if !sealane_content::is_protected(message) {
        return Arrival::Plain;
    }
    match (sealane_content::encryption_format(message), sealane_content::is_signed(message)) {
        (None, false) => Arrival::Damaged,
        (None, true) => Arrival::Signed,
        (Some(_), true) => Arrival::SignedAndEncrypted,
        (Some(ContentFormat::Smime), false) => Arrival::Encrypted(Some(KeyFormat::Smime)),
        (Some(ContentFormat::Openpgp), false) => Arrival::Encrypted(Some(KeyFormat::Openpgp)),
        (Some(ContentFormat::Pem), false) => Arrival::Encrypted(None),
    }
}

impl MessageFacts {
    pub(crate) fn of(message: &[u8]) -> Self {
        let from = match sealane_content::author(message) {
            Author::Address(address) => ReversePath::parse(&address)
                .map(Some)
                .map_err(|_| "its From address is not a valid mailbox. Correct it"),
            Author::Missing => Ok(None),
            Author::Ambiguous(why) => Err(why),
        };
        let visible = sealane_content::visible_recipients(message).to_lowercase();
        let words = visible.split(|c| c != '@' && !is_of_address(c));
        let visible_addresses = words.filter(|word| word.contains('@')).map(str::to_owned).collect();
        let content = Content {
            arrival: arrival(message),
            is_invitation: sealane_content::is_invitation(message),
            is_automatic_reply: sealane_content::is_automatic_reply(message),
        };
        Self { content, from, visible, visible_addresses }
    }

    /// Returns the From address, if there is exactly one.
    pub(super) fn author(&self) -> Option<&ReversePath> {
        self.from.as_ref().ok()?.as_ref()
    }

    /// Returns the canonical names of the From address, which choose the key that signs.
    pub(super) fn author_names(&self, policy: &PolicySnapshot) -> Vec<String> {
        let from = self.author().and_then(ReversePath::mailbox);
        from.map_or_else(Vec::new, |from| policy.domains().canonical(from).names().collect())
    }

    /// Whether the header shows this recipient, or an address by which the message was sent to it. A match
    /// inside a longer address does not count.
    pub(super) fn shows(&self, recipient: &Addressee) -> bool {
        let named = &recipient.named;
        let mailbox = recipient.mailbox.as_given().to_lowercase();
        let mut names = recipient.owed.names.iter().map(|name| &**name).chain([&**named, &*mailbox]);
        let has_quotes = named.contains(|c| c != '@' && !is_of_address(c));
        let is_whole = |(at, _): (usize, &str)| {
            let before = &self.visible[..at];
            let after = &self.visible[at + named.len()..];
            !before.ends_with(is_of_address) && !after.starts_with(is_of_address)
        };
        names.any(|name| self.visible_addresses.contains(name))
            || (has_quotes && self.visible.match_indices(named.as_str()).any(is_whole))
    }
}

/// Whether a character can be part of an address without quotes (RFC 5322 section 3.2.3).
fn is_of_address(c: char) -> bool {
    c.is_alphanumeric() || "!#$%&'*+-/=?^_`{|}~.".contains(c)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_policy::{FinalRecipient, Owed};
    use sealane_types::Mailbox;

    #[test]
    fn readers_see_whole_addresses_however_the_client_wrote_them() {
        let facts = MessageFacts::of(b"To: Joann <Joann+x@b.example>,bob@b.example\r\n\r\n");
        let policy = PolicySnapshot::new(1, []).unwrap();
        for (mailbox, orcpt, shown) in [
            ("bob@b.example", "", true),
            ("joann+x@b.example", "rfc822;joann+2Bx@b.example", true),
            ("someone@c.example", "rfc822;bob@b.example", true),
            ("ann+x@b.example", "", false),
            ("bob@b.exam", "", false),
            ("eve@b.example", "", false),
        ] {
            let recipient = FinalRecipient::new(0, Mailbox::parse(mailbox).unwrap(), orcpt);
            let recipient = Addressee::new(&policy, &recipient, Owed::default());
            assert_eq!(facts.shows(&recipient), shown, "{mailbox} {orcpt}");
        }
    }
}
