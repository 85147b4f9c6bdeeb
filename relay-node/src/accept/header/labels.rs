//! What the events of a message repeat: its tags, and for webhooks the addresses in From and To.
use super::{Summary, author::is_plain, scan::MAX_LIST_BYTES};
use crate::accept::envelope::Envelope;
use sealane_message::{Header, address, decode_field_text, unfold};
use sealane_policy::PolicySnapshot;
use sealane_runtime::panics::{Scope, contain_sync};
use sealane_ses::{Label, Labels, Mail};
use sealane_wire::v1::{MessageLabel, MessageLabels};

/// Maximum number of addresses that are recorded of one field. SES allows no more recipients.
const MAX_ADDRESSES: usize = 50;

impl Summary {
    /// Makes the scan collect what [`Self::labels`] needs. This must precede the first bytes.
    pub(in crate::accept) fn collect_labels(&mut self, envelope: &Envelope) {
        // Where SES is a next hop, the fields are meant for it.
        if envelope.trusts_header() && !envelope.policy.routes_to_ses() {
            self.filter.ses_fields = Some(Vec::new());
        }
        if envelope.policy.has_webhooks() {
            self.fields.keep_to();
        }
    }

    /// Returns the labels that the transport has `given`, or else those in the header. A message does
    /// not fail because these cannot be read.
    pub(in crate::accept) fn labels(&self, given: Option<Box<MessageLabels>>) -> Option<Box<MessageLabels>> {
        let read = || {
            let header = Header::parse(self.filter.ses_fields.as_deref().unwrap_or_default());
            let labels = Labels::new(Vec::new(), None, &header).unwrap_or_default();
            let lists = self.fields.to().map(|to| [self.fields.author(), to]);
            to_record(labels, lists.map(|lists| lists.map(addresses))).map(Box::new)
        };
        given.or_else(|| contain_sync(Scope::Transaction, read).unwrap_or_default())
    }
}

/// Returns the labels of a request to the HTTP API, which the events of refused recipients have too.
pub(crate) fn of_request(policy: &PolicySnapshot, mail: &Mail) -> Option<MessageLabels> {
    let lists = policy.has_webhooks().then(|| {
        let header = Header::parse(&mail.content);
        ["From", "To"].map(|name| header.first(name).map_or_else(Vec::new, |field| addresses(field.value())))
    });
    to_record(mail.labels.clone(), lists)
}

/// Returns the record of `labels` and of the addresses in From and To, unless it would be empty.
fn to_record(labels: Labels, lists: Option<[Vec<String>; 2]>) -> Option<MessageLabels> {
    let [from, to] = lists.unwrap_or_default();
    if labels.is_empty() && from.is_empty() && to.is_empty() {
        return None;
    }
    let tag = |Label { name, value }: Label| MessageLabel { name, value };
    // Python's mail library writes a long X-Metadata as encoded-words, and its reader expects JSON.
    let field = |Label { name, value }: Label| MessageLabel { name, value: decode_field_text(value.as_bytes()) };
    Some(MessageLabels {
        tags: labels.tags.into_iter().map(tag).collect(),
        configuration_set: labels.configuration_set,
        fields: labels.fields.into_iter().map(field).collect(),
        from,
        to,
    })
}

/// Returns the first addresses of a field, without display names.
fn addresses(value: &[u8]) -> Vec<String> {
    let start = value.get(..MAX_LIST_BYTES);
    let mut mailboxes = address::recover(&String::from_utf8_lossy(&unfold(start.unwrap_or(value))));
    if start.is_some() {
        // The last one may be cut.
        mailboxes.pop();
    }
    let all = mailboxes.iter().map(ToString::to_string);
    all.filter(|text| is_plain(text)).take(MAX_ADDRESSES).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::accept::{
        Client,
        tests::{mx_client, submitter},
    };
    use bytes::Bytes;
    use sealane_types::ReversePath;
    use std::sync::Arc;

    const FOR_SES: &str = "x-ses-message-tags: a=1,\r\n b=2\r\nX-SES-FROM-ARN: arn\r\n\
                           X-SES-CONFIGURATION-SET: set\r\n";
    const REST: &str = "From: A <a@a.example>\r\nTo: \"Lee, B\" <b@b.example>,\r\n c@c.example\r\n\
                        \r\nX-SES-TENANT: text\r\n";
    const WEBHOOK: &str = "kind: Webhook\nname: w\nurl: https://a.example/\n\
                           secret: whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
    const SMARTHOST: &str = "kind: Destination\nname: b.example\n\
                             route: { host: email-smtp.eu-west-1.amazonaws.com }";

    /// Scans `fields` and `REST` byte by byte, and returns what is left and the labels.
    fn scan(yaml: &str, client: Arc<Client>, fields: &str) -> (String, Box<MessageLabels>) {
        let (documents, _) = sealane_policy::parse_with_passwords(yaml, "t").unwrap();
        let policy = Arc::new(PolicySnapshot::new(1, documents).unwrap());
        let mut summary = Summary::new(&client, None);
        let sender = ReversePath::parse("a@a.example").unwrap();
        summary.collect_labels(&Envelope::new(policy, client, sender, Default::default()));
        let bytes = fields.bytes().chain(REST.bytes());
        let left = bytes.flat_map(|byte| summary.scan(Bytes::from(vec![byte])));
        let left = String::from_utf8(left.collect()).unwrap();
        (left, summary.labels(None).unwrap_or_default())
    }

    #[test]
    fn the_fields_for_ses_become_labels_and_are_not_delivered() {
        let (left, labels) = scan(WEBHOOK, submitter(), FOR_SES);
        assert_eq!(left, REST);
        let tags = labels.tags.iter().map(|t| format!("{}={}", t.name, t.value));
        assert_eq!(tags.collect::<Vec<_>>(), ["a=1", "b=2"]);
        assert_eq!(labels.configuration_set, "set");
        assert_eq!(labels.from, ["a@a.example"]);
        assert_eq!(labels.to, ["b@b.example", "c@c.example"]);
    }

    #[test]
    fn incoming_mail_and_mail_that_may_go_to_ses_keep_those_fields() {
        let whole = format!("{FOR_SES}{REST}");
        let (left, labels) = scan(WEBHOOK, mx_client(), FOR_SES);
        assert_eq!((&left, labels.tags.len()), (&whole, 0));
        assert_eq!(scan(SMARTHOST, submitter(), FOR_SES), (whole, Box::default()));
    }

    #[test]
    fn tags_and_addresses_are_bounded_and_none_is_cut() {
        let long = format!("X-SES-MESSAGE-TAGS: a={}\r\n", "x".repeat(20_000));
        let (left, labels) = scan(WEBHOOK, submitter(), &long);
        assert_eq!((left.as_str(), labels.tags.len()), (REST, 0));
        assert_eq!(addresses(&b"a@a.example,".repeat(60)).len(), MAX_ADDRESSES);
        let cut = format!("{:3995}b@b.example", "a@a.example,");
        assert_eq!(addresses(cut.as_bytes()), ["a@a.example"]);
    }
}
