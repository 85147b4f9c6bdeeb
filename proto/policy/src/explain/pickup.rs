//! Predicts for which mailboxes a submission is kept for pick-up.
use super::{Explanation, Question, source};
use crate::{Encryption, PolicySnapshot};
use sealane_types::Mailbox;

/// Marks the deliveries that have to be encrypted by a domain with `encrypt.otherwise: pickup`.
/// `named` is the recipient before its aliases were expanded.
pub(super) fn explain(
    policy: &PolicySnapshot,
    question: &Question,
    named: &Mailbox,
    out: &mut Explanation,
) {
    let domain = question.from.mailbox().and_then(Mailbox::domain);
    let rule = domain.and_then(|domain| policy.protection(domain));
    let Some(rule) = rule.filter(|rule| rule.document().pickup) else {
        return;
    };
    for delivery in &mut out.deliveries {
        let Ok(mailbox) = Mailbox::parse(&delivery.mailbox) else {
            continue;
        };
        let mut addresses = vec![policy.canonical(&mailbox)];
        addresses.extend(delivery.copy.is_none().then(|| policy.canonical(named)));
        if rule.encryption(&addresses) == Encryption::Required {
            let document = format!("Protection/{}", rule.document().name);
            delivery.pickup = Some(source(document, "encrypt.otherwise"));
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::{
        PolicySnapshot,
        explain::{Question, explain},
        parse_yaml,
    };
    use sealane_types::{Mailbox, ReversePath};

    #[test]
    fn pickup_is_predicted_where_encryption_is_required() {
        let yaml = "kind: Submitter\nname: shop\nnetworks: 10.0.0.1\nsenders: '@law.example'\n---\n\
                    kind: Protection\nname: law.example\nencrypt: {require: '@b.example', otherwise: pickup}\n";
        let documents = parse_yaml(yaml, "t", &mut || [9; 16]).unwrap();
        let policy = PolicySnapshot::new(1, documents.iter().map(|d| d.wire().clone())).unwrap();
        for (to, expected) in [("bob@b.example", true), ("bob@c.example", false)] {
            let question = Question {
                from: ReversePath::parse("ann@law.example").unwrap(),
                author: None,
                to: Mailbox::parse(to).unwrap(),
                client: Some("10.0.0.1".parse().unwrap()),
                client_name: None,
                helo: String::new(),
                user: None,
                listener_role: None,
            };
            let text = explain(&policy, &question).to_string();
            let setting = "(Protection/law.example: encrypt.otherwise)";
            assert_eq!(text.contains(setting), expected, "{text}");
        }
    }
}
