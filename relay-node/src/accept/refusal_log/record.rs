//! The record of one refusal. Every text in it is bounded, so that it stays below
//! [`v1::RefusalRecord::MAX_BYTES`].
use crate::accept::Client;
use sealane_types::{Mailbox, Reply, sanitize};
use sealane_wire::v1;

/// Maximum bytes of the reply's text.
const MAX_REPLY_BYTES: usize = 400;
/// Maximum bytes of each name: of the client, its login and the rule.
const MAX_NAME_BYTES: usize = 255;
/// Maximum bytes of the author and all recipients, each of which counts with `RECIPIENT_OVERHEAD` more.
const MAX_RECIPIENT_BYTES: usize = 1400;
const RECIPIENT_OVERHEAD: usize = 6;

/// A sender, a recipient or a message that was rejected or deferred.
#[derive(Debug)]
pub(crate) struct RefusedMail<'a> {
    pub(crate) client: &'a Client,
    /// The reverse-path, which may be malformed.
    pub(crate) sender: &'a str,
    /// The refused recipients, as the client gave them. There are none if the sender was refused.
    pub(crate) recipients: &'a [String],
    pub(crate) reply: &'a Reply,
    /// The reason, as metrics and logs name it.
    pub(crate) reason: &'a str,
    /// The Access rule, Content document or hook that refused. Empty if it was none of them.
    pub(crate) rule: &'a str,
    /// The Message-ID, the subject and the author are empty unless the content has arrived.
    pub(crate) message_id: &'a str,
    pub(crate) subject: &'a str,
    pub(crate) author: &'a str,
}

impl<'a> RefusedMail<'a> {
    /// Describes the refusal of a sender.
    pub(crate) fn new(client: &'a Client, sender: &'a str, reply: &'a Reply, reason: &'a str) -> Self {
        Self { client, sender, recipients: &[], reply, reason, rule: "", message_id: "", subject: "", author: "" }
    }

    pub(super) fn to_record(&self) -> v1::RefusalRecord {
        let client = self.client;
        let reply = self.reply;
        let mut bytes = self.author.len();
        let recipients = self.recipients.iter().map_while(|mailbox| {
            let mailbox = cut(mailbox, Mailbox::MAX_BYTES);
            bytes += mailbox.len() + RECIPIENT_OVERHEAD;
            (bytes <= MAX_RECIPIENT_BYTES).then(|| v1::Recipient { mailbox, ..Default::default() })
        });
        let envelope = v1::Envelope {
            reverse_path: cut(self.sender, Mailbox::MAX_BYTES),
            recipients: recipients.collect(),
            ..Default::default()
        };
        let submitter = client.submitter.as_deref().unwrap_or_default();
        let entry = v1::EntryRecord {
            listener: client.listener_name().to_owned(),
            peer: client.address.to_string(),
            helo: cut(&client.helo, MAX_NAME_BYTES),
            submitter: cut(submitter, MAX_NAME_BYTES),
            user: cut(client.user_name(), MAX_NAME_BYTES),
            rule: cut(self.rule, MAX_NAME_BYTES),
            message_id: self.message_id.to_owned(),
            subject: self.subject.to_owned(),
            author: self.author.to_owned(),
            ..Default::default()
        };
        let reply = v1::Reply {
            code: reply.code.into(),
            enhanced: reply.enhanced.map_or(String::new(), |e| e.to_string()),
            text: sanitize(reply.text.replace('\n', " ").as_bytes(), MAX_REPLY_BYTES),
            ..Default::default()
        };
        v1::RefusalRecord {
            envelope: Some(envelope),
            entry: Some(entry),
            reply: Some(reply),
            reason: self.reason.to_owned(),
            ..Default::default()
        }
    }
}

fn cut(text: &str, max_bytes: usize) -> String {
    text[..text.floor_char_boundary(max_bytes)].to_owned()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::accept::tests::mx_client;
    use prost::Message;
    use std::sync::Arc;

    #[test]
    fn the_largest_record_leaves_room_for_a_user_and_for_what_the_control_plane_adds() {
        let long = "x".repeat(5000);
        let client =
            Client { helo: long.clone(), submitter: Some(long.clone()), ..Arc::into_inner(mx_client()).unwrap() };
        let reply = Reply::new(550, (5, 7, 1), long.as_str());
        let recipients = vec!["a@b.example".to_owned(); 10_000];
        let mail = RefusedMail {
            recipients: &recipients,
            rule: &long,
            author: &long[..357],
            message_id: &long[..255],
            subject: &long[..sealane_types::MAX_SUBJECT_BYTES],
            ..RefusedMail::new(&client, &long, &reply, "authentication")
        };
        let record = mail.to_record();
        assert!(record.encoded_len() + MAX_NAME_BYTES + 200 < v1::RefusalRecord::MAX_BYTES);
        assert_eq!(record.envelope.unwrap().recipients.len(), 61);
    }
}
