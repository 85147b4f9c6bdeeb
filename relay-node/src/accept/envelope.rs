//! The envelope of a transaction, and the records that the queue keeps of it.
use super::{Client, IdempotencyKey, Refused, RefusingRule, checks::admitting_rule, header::Summary};
use sealane_policy::{CanonicalAddress, DirectoryPaths, Draft, ExpandedRecipient, PolicySnapshot, Postponed};
use sealane_smtp::{MailParameters, RcptParameters};
use sealane_types::{Mailbox, Returned, ReversePath};
use sealane_wire::v1;
use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
    time::SystemTime,
};

/// The maximum number of Access rules that the entry record of a message names.
const MAX_ACCESS_RULES: usize = 10;

/// A recipient while it is checked. The checks fill it in.
#[derive(Debug)]
pub(super) struct Recipient {
    /// The address that the client named.
    pub(super) named: Mailbox,
    /// The mailboxes that get the message for it: several, if it is an alias.
    pub(super) mailboxes: Vec<Mailbox>,
    /// Whether `named` has replaced a reply address.
    pub(super) had_reply_address: bool,
    /// The addresses that directories put behind it.
    pub(super) paths: DirectoryPaths,
    behind: OnceLock<Vec<CanonicalAddress>>,
    /// The Access rules that decide when the content has arrived.
    pub(super) postponed: Postponed,
    /// The name of the Access rule that accepted the recipient.
    pub(super) accepting_rule: Option<String>,
    pub(super) refusing_rule: Option<RefusingRule>,
}

impl Recipient {
    pub(super) fn new(named: Mailbox) -> Self {
        Self {
            named,
            mailboxes: Vec::new(),
            had_reply_address: false,
            paths: DirectoryPaths::default(),
            behind: OnceLock::new(),
            postponed: Postponed::default(),
            accepting_rule: None,
            refusing_rule: None,
        }
    }

    /// Returns every address that its mail passes. They are found once for all rules, so no check may ask
    /// before the directories have answered.
    pub(super) fn behind(&self, policy: &PolicySnapshot) -> &[CanonicalAddress] {
        self.behind.get_or_init(|| self.paths.addresses_behind(policy, &self.named))
    }
}

/// The client, the sender and the accepted recipients of a message.
#[derive(Debug)]
pub(super) struct Envelope {
    /// The policy that was in force at MAIL.
    pub(super) policy: Arc<PolicySnapshot>,
    pub(super) client: Arc<Client>,
    /// The client's host name, once a hook has needed it. It is empty if the client has none.
    pub(super) client_name: OnceLock<String>,
    pub(super) reverse_path: ReversePath,
    pub(super) parameters: MailParameters,
    /// The accepted recipients, as the planner has expanded them.
    pub(super) draft: Draft,
    /// The first accepted recipient, as the client named it.
    first: Option<Mailbox>,
    /// Whether the client named a recipient other than `first`.
    several: bool,
    /// The Access rules that decide when the content has arrived. They are the same for all
    /// recipients.
    pub(super) postponed: Postponed,
    /// The names of the Access rules that accepted recipients.
    access_rules: BTreeSet<String>,
    /// What a client of the HTTP API attached to the message.
    pub(super) labels: Option<Box<v1::MessageLabels>>,
    /// The idempotency key that such a client has chosen.
    pub(super) key: Option<Box<IdempotencyKey>>,
    /// The number that the header's first line that is no field had in such a client's request.
    pub(super) broken_line: Option<usize>,
}

impl Envelope {
    pub(super) fn new(
        policy: Arc<PolicySnapshot>,
        client: Arc<Client>,
        reverse_path: ReversePath,
        parameters: MailParameters,
    ) -> Self {
        let mut draft = Draft::new(client.submitter.clone(), reverse_path.clone());
        if let Some(session) = &client.pickup {
            draft.note_pickup_answer(session.domain.clone());
        }
        Self {
            draft,
            policy,
            client,
            reverse_path,
            parameters,
            client_name: OnceLock::new(),
            first: None,
            several: false,
            postponed: Postponed::default(),
            access_rules: BTreeSet::new(),
            labels: None,
            key: None,
            broken_line: None,
        }
    }

    /// Adds a recipient that passed the checks.
    pub(super) fn add(&mut self, recipient: Recipient, asked: &RcptParameters) -> Result<(), Refused> {
        let Recipient { named, mailboxes, paths, postponed, accepting_rule, behind, had_reply_address, .. } = recipient;
        let behind = behind.into_inner().unwrap_or_else(|| paths.addresses_behind(&self.policy, &named));
        let expanded = ExpandedRecipient { named: named.clone(), mailboxes, paths, behind };
        let added = self.draft.add(&self.policy, expanded, asked);
        added.map_err(|why| Refused::send_separately(&why.to_string()))?;
        if had_reply_address {
            self.draft.note_reply_address();
        }
        self.postponed = postponed;
        if self.access_rules.len() < MAX_ACCESS_RULES {
            self.access_rules.extend(accepting_rule);
        }
        let first = self.first.get_or_insert_with(|| named.clone());
        self.several |= self.policy.domains().identity(first) != self.policy.domains().identity(&named);
        Ok(())
    }

    /// Whether the header's requests for a priority and for weaker TLS are a submitter's own. In mail
    /// that it forwards, they come from an outsider.
    pub(super) fn trusts_header(&self) -> bool {
        self.client.submitter.is_some() && !self.draft.may_be_forwarded(&self.policy)
    }

    /// The recipient that the client named, if it named only one.
    pub(super) fn only_recipient(&self) -> Option<&Mailbox> {
        self.first.as_ref().filter(|_| !self.several)
    }

    /// Returns the first accepted recipient, as the client named it.
    pub(super) fn first_recipient(&self) -> Option<&Mailbox> {
        self.first.as_ref()
    }

    /// Returns the sender's address, which is empty for the null reverse-path.
    pub(super) fn sender_address(&self) -> String {
        let mailbox = self.reverse_path.mailbox();
        mailbox.map(ToString::to_string).unwrap_or_default()
    }

    /// Lists at most `max` recipients, for the log.
    pub(super) fn named_recipients(&self, max: usize) -> String {
        let named = self.draft.recipients().iter().take(max);
        let mut text = named.map(|r| r.mailbox.as_str()).collect::<Vec<_>>().join(", ");
        if let Some(others @ 1..) = self.draft.recipients().len().checked_sub(max) {
            text.push_str(&format!(" and {others} more"));
        }
        text
    }

    /// Returns the envelope to queue for a message with this `content`, before checks add to it.
    pub(super) fn to_record(&self, content: &Summary) -> v1::Envelope {
        let body_type = if content.is_eight_bit { v1::BodyType::BodyType8bitmime } else { v1::BodyType::BodyType7bit };
        let asked = &self.parameters;
        let marks = &content.fields;
        // The MT-Priority header field is trusted only in submissions (RFC 6710 section 11, RFC
        // 6758).
        let in_header = marks.priority().filter(|_| self.trusts_header());
        let priority = asked.priority.or(in_header).unwrap_or(0);
        v1::Envelope {
            body_type: body_type.into(),
            envid: asked.envid.clone(),
            // Binary content has no line length limit. It is relayed as it is, or re-encoded
            // anyway.
            long_lines: content.long_lines.found() && !asked.binary,
            binary: asked.binary,
            priority: priority.into(),
            priority_in_header: in_header.is_some(),
            require_tls: asked.require_tls,
            // `TLS-Required: No` counts only in submissions, and REQUIRETLS overrides it (RFC 8689
            // section 4.1).
            tls_optional: marks.is_tls_optional() && !asked.require_tls && self.trusts_header(),
            smtputf8: asked.smtputf8 && marks.is_eight_bit(),
            certified: marks.certified().into(),
            dsn_return: match asked.returned {
                Some(Returned::Full) => v1::DsnReturn::Full,
                Some(Returned::Headers) => v1::DsnReturn::Headers,
                None => v1::DsnReturn::Unspecified,
            }
            .into(),
            ..self.draft.to_envelope(&self.policy)
        }
    }

    /// Returns the entry record: who sent the message, and which policy document admitted it
    /// (INV-2).
    pub(super) fn entry(&self, relay: &str) -> v1::EntryRecord {
        let client = &self.client;
        let rule = self.first.as_ref().map(|first| admitting_rule(&self.policy, client, first));
        v1::EntryRecord {
            listener: client.listener_name().to_owned(),
            peer: client.address.to_string(),
            helo: client.helo.clone(),
            tls: Some(client.tls.clone().into()),
            submitter: client.submitter.clone().unwrap_or_default(),
            user: client.user_name().to_owned(),
            is_workload: client.workload.is_some(),
            rule: rule.unwrap_or_default(),
            policy_revision: self.policy.revision(),
            relay: relay.to_owned(),
            accepted_at_ms: now_ms(),
            access_rules: self.access_rules.iter().cloned().collect(),
            labels: self.labels.clone(),
            ..Default::default()
        }
    }
}

fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::accept::tests::mx_client;
    use sealane_types::{MAX_RECIPIENTS, Notify};
    use sealane_wire::v1::document::Kind;

    /// Returns an empty envelope whose policy serves served.example, with the aliases `a0` to `a10`
    /// of 1,000 mailboxes each.
    fn envelope() -> Envelope {
        let thousand = |alias: u32| v1::Alias {
            local_part: format!("a{alias}"),
            mailboxes: (0..1000).map(|n| format!("u{n}@c{alias}.example")).collect(),
        };
        let domain = v1::DomainDocument {
            name: "served.example".into(),
            aliases: (0..=10).map(thousand).collect(),
            ..Default::default()
        };
        let set = v1::PolicySet { revision: 1, documents: vec![v1::Document { kind: Some(Kind::Domain(domain)) }] };
        let policy = Arc::new(PolicySnapshot::from_wire(&set).unwrap());
        let sender = ReversePath::parse("").unwrap();
        Envelope::new(policy, mx_client(), sender, MailParameters::default())
    }

    fn add(t: &mut Envelope, named: &str) -> Result<(), Refused> {
        let named = Mailbox::parse(named).unwrap();
        let mailboxes = t.policy.domains().mailboxes(&named).unwrap();
        t.add(Recipient { mailboxes, ..Recipient::new(named) }, &RcptParameters::default())
    }

    #[test]
    fn a_recipient_is_one_however_it_is_written_where_case_does_not_matter() {
        let mut t = envelope();
        for named in ["Bob@served.example", "bob@served.example", "\"bob\"@served.example"] {
            add(&mut t, named).unwrap();
        }
        assert_eq!(t.draft.recipients().len(), 1);
        assert_eq!(t.only_recipient().unwrap().to_string(), "Bob@served.example");
        add(&mut t, "bob@elsewhere.example").unwrap();
        add(&mut t, "Bob@elsewhere.example").unwrap();
        assert_eq!(t.draft.recipients().len(), 3);
        assert!(t.only_recipient().is_none());
        assert_eq!(t.named_recipients(1), "Bob@served.example and 2 more", "{:?}", t.draft.recipients());
    }

    #[test]
    fn alias_expansion_counts_against_the_recipient_limit() {
        let mut t = envelope();
        for n in 0..10 {
            add(&mut t, &format!("a{n}@served.example")).unwrap();
        }
        assert_eq!(t.draft.recipients().len(), MAX_RECIPIENTS);
        for known in ["a3+x@served.example", "a3@served.example", "u7@c7.example"] {
            let taken = add(&mut t, known).is_ok();
            assert_eq!(taken, !known.contains('+'), "{known}");
        }
        let refused = add(&mut t, "a10@served.example").unwrap_err();
        assert_eq!(refused.reply.code, 452);
        assert_eq!(t.draft.recipients().len(), MAX_RECIPIENTS, "nothing of it was added");
        let envelope = v1::Envelope { recipients: t.draft.recipients().to_vec(), ..Default::default() };
        envelope.validate().unwrap();
    }

    #[test]
    fn only_one_mailbox_of_an_alias_gets_a_success_dsn() {
        let mut t = envelope();
        let named = Mailbox::parse("a1@served.example").unwrap();
        let mailboxes = t.policy.domains().mailboxes(&named).unwrap();
        let asked = RcptParameters { notify: Notify::parse("SUCCESS,DELAY").unwrap(), ..Default::default() };
        t.add(Recipient { mailboxes, ..Recipient::new(named) }, &asked).unwrap();
        let notify = |r: &v1::Recipient| Notify::from_bits(r.notify).to_string();
        let all: Vec<String> = t.draft.recipients().iter().map(notify).collect();
        assert_eq!(all[..2], ["SUCCESS,DELAY", "DELAY"]);
        assert!(all[2..].iter().all(|n| n == "DELAY"));
        let alias = |r: &v1::Recipient| r.orcpt == "rfc822;a1@served.example";
        assert!(t.draft.recipients().iter().all(alias));
    }
}
