//! What one caller may see of an event.
use super::{CallerView, WITHHELD, address_words, narrow_letter_mail};
use sealane_wire::v1;
use std::collections::HashSet;

impl CallerView {
    /// Returns what is visible of an event, by the same rules as for its message. Programs pass events on to
    /// senders, so nobody gets one with facts about decryption.
    pub(crate) fn event(&self, event: v1::Event) -> Option<v1::Event> {
        if !self.scope.is_limited() {
            return event.without_decryption();
        }
        if event.is_secret() {
            return None;
        }
        let mut event = event.without_decryption()?;
        let mail = event.mail.as_mut()?;
        let given_sender = if mail.original_sender.is_empty() { &mail.sender } else { &mail.original_sender };
        let is_sent_within = self.scope.covers_origin(&mail.submitter, given_sender)
            || mail.letter.as_ref().is_some_and(|letter| letter.is_sent_within(&self.scope));
        narrow_letter_mail(mail.letter.as_deref_mut(), is_sent_within);
        if !is_sent_within {
            event.recipients.retain(|to| self.scope.covers_address(to));
            mail.labels = None;
            mail.original_sender.clear();
            let handling = event.reply.iter_mut().flat_map(|reply| &mut reply.handling);
            handling.for_each(|handling| handling.hide_other_recipients());
        }
        if event.recipients.is_empty() {
            return None;
        }
        // The reply to the end of the content is shared by all recipients of a transaction. The
        // hidden ones may be in other events, so any address that this one does not show counts.
        let shown: HashSet<String> = event
            .recipients
            .iter()
            .chain([&mail.sender, &mail.message_id])
            .flat_map(|text| address_words(text))
            .collect();
        if let Some(reply) = &mut event.reply
            && !address_words(&reply.text).all(|word| shown.contains(&word))
        {
            WITHHELD.clone_into(&mut reply.text);
        }
        // The steps have further replies, which the history shows as far as it may.
        if let Some(letter) = event.reply.as_mut().and_then(|reply| reply.letter.as_mut()) {
            letter.steps.clear();
        }
        Some(event)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::caller_view::tests::{letter_mail, team_a};

    fn event(submitter: &str, sender: &str, reply: &str) -> v1::Event {
        v1::Event {
            mail: Some(v1::EventMail {
                submitter: submitter.into(),
                sender: sender.into(),
                labels: Some(Box::default()),
                ..Default::default()
            }),
            recipients: vec!["bob@b.example".into(), "ann@A.example".into()],
            reply: Some(v1::Reply { text: reply.into(), ..Default::default() }),
            ..Default::default()
        }
    }

    #[test]
    fn a_team_sees_all_of_what_it_sent_and_only_its_recipients_of_other_mail() {
        let sent = event("app", "app@a.example", "<Bob@b.example> is full");
        assert_eq!(team_a().event(sent.clone()), Some(sent));
        // Anybody can forge the sender of unauthenticated mail.
        let received = event("", "app@a.example", "<Bob@b.example> is full");
        let seen = team_a().event(received).unwrap();
        assert_eq!(seen.recipients, ["ann@A.example"]);
        assert_eq!(seen.reply.unwrap().text, WITHHELD);
        assert_eq!(seen.mail.unwrap().labels, None);
    }

    #[test]
    fn a_team_sees_the_events_of_the_offers_for_its_letters() {
        for (sender, recipients) in [("app@a.example", 2), ("app@b.example", 1)] {
            let mut offer = event("", "", "");
            offer.mail.as_mut().unwrap().letter = Some(letter_mail("app", sender));
            assert_eq!(team_a().event(offer).unwrap().recipients.len(), recipients);
        }
    }

    #[test]
    fn a_team_sees_no_copy_no_forgotten_event_and_no_mail_of_others() {
        let copy = v1::Event { copies: true, ..event("app", "app@a.example", "") };
        let foreign = v1::Event { recipients: vec!["bob@b.example".into()], ..event("app", "app@b.example", "") };
        let mut decrypted = event("app", "app@a.example", "");
        decrypted.reply.as_mut().unwrap().is_secret = true;
        for hidden in [copy, decrypted, foreign, v1::Event::default()] {
            assert_eq!(team_a().event(hidden), None);
        }
    }
}
