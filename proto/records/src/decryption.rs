//! Removes the facts about decryption from records. Whoever learns whether the messages that they make up
//! have decrypted can decrypt captured mail, so only roles without limits get these facts.
use crate::v1::{self, decision::Kind};

impl v1::Reply {
    fn has_decryption(&self) -> bool {
        self.handling.as_ref().is_some_and(|h| h.decryption.is_some())
    }

    /// Whether the text of this reply's outcome in the log reveals a decryption. A relay that wrote no
    /// `handling` has said so only in the text of `protection`.
    pub fn logs_decryption(&self) -> bool {
        self.is_secret || (self.handling.is_none() && self.protection.ends_with(" decrypted"))
    }

    /// Returns `protection` as statements and logged outcomes have it.
    pub fn stated_protection(&self) -> &str {
        if self.has_decryption() { "" } else { &self.protection }
    }

    /// Makes a reply that is not secret look the same whether or not the content was decrypted.
    pub fn hide_decryption(&mut self) {
        if self.has_decryption() || self.logs_decryption() {
            self.protection.clear();
        }
        if let Some(handling) = self.handling.as_deref_mut().filter(|h| h.decryption.is_some()) {
            *handling = v1::Handling {
                dkim_keys: std::mem::take(&mut handling.dkim_keys),
                no_dkim: handling.no_dkim,
                arc_key: std::mem::take(&mut handling.arc_key),
                no_arc: handling.no_arc,
                ..Default::default()
            };
        }
        hide_in_letter(self.letter.as_deref_mut());
    }
}

fn hide_in_letter(letter: Option<&mut v1::Letter>) {
    for step in letter.into_iter().flat_map(|letter| &mut letter.steps) {
        hide_in_reply(&mut step.reply);
    }
}

/// Returns whether the reply was secret, and so is gone.
fn hide_in_reply(reply: &mut Option<v1::Reply>) -> bool {
    let was_secret = reply.take_if(|reply| reply.is_secret).is_some();
    reply.iter_mut().for_each(v1::Reply::hide_decryption);
    was_secret
}

fn hide_in_decisions(decisions: &mut Vec<v1::Decision>) {
    decisions.retain(|decision| decision.kind() != Kind::EndQuarantine);
}

impl v1::RecipientRecord {
    /// Removes all facts about decryption.
    pub fn hide_decryption(&mut self) {
        if hide_in_reply(&mut self.last_reply) {
            self.attempts = 0;
            self.last_attempt_ms = 0;
        }
        self.is_released = false;
        hide_in_decisions(&mut self.decisions);
    }
}

impl v1::MessageHistory {
    /// Removes all facts about decryption, and the attempts that ended after it.
    pub fn hide_decryption(&mut self) {
        let mut hidden_attempts = std::collections::BTreeMap::<u32, u32>::new();
        self.steps.retain_mut(|step| {
            step.parts.retain_mut(|part| {
                let was_secret = hide_in_reply(&mut part.reply);
                for number in part.recipients.iter().filter(|_| was_secret) {
                    *hidden_attempts.entry(*number).or_default() += 1;
                }
                hide_in_decisions(&mut part.decisions);
                !was_secret
            });
            !step.parts.is_empty()
        });
        for part in &mut self.recipients {
            let hidden = part.recipients.first().and_then(|n| hidden_attempts.get(n));
            part.attempts = part.attempts.saturating_sub(hidden.copied().unwrap_or(0));
            if hide_in_reply(&mut part.reply) {
                part.attempts = 0;
                part.last_attempt_ms = 0;
            }
            hide_in_decisions(&mut part.decisions);
        }
        for one in &mut self.letters {
            hide_in_letter(one.letter.as_mut());
        }
    }
}

impl v1::Event {
    /// Returns the event without facts about decryption, or `None` if it is nothing else.
    pub fn without_decryption(mut self) -> Option<Self> {
        let was_secret = hide_in_reply(&mut self.reply);
        (!was_secret || self.kind() != v1::event::Kind::Delayed).then_some(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::recipient_record::State;

    fn part(state: State, attempts: u32, reply: v1::Reply) -> v1::MessageHistoryPart {
        v1::MessageHistoryPart {
            recipients: vec![0],
            state: state.into(),
            attempts,
            reply: Some(reply),
            ..Default::default()
        }
    }

    fn delivered(decryption: v1::Decryption) -> v1::MessageHistory {
        let learning = if decryption.format.is_empty() { "" } else { "learnt" }.to_owned();
        let handling = v1::Handling { decryption: Some(Box::new(decryption)), learning, ..Default::default() };
        let reply =
            v1::Reply { protection: handling.summary(), handling: Some(Box::new(handling)), ..Default::default() };
        v1::MessageHistory { recipients: vec![part(State::Delivered, 1, reply)], ..Default::default() }
    }

    #[test]
    fn released_mail_looks_like_mail_that_stayed_encrypted() {
        let mut encrypted = delivered(v1::Decryption { failure: "no key".into(), ..Default::default() });
        let mut released = delivered(v1::Decryption {
            format: "smime".into(),
            overruled: "hook scan: virus".into(),
            ..Default::default()
        });
        let quarantine = v1::Reply { is_secret: true, ..Default::default() };
        released
            .steps
            .push(v1::MessageHistoryStep { parts: vec![part(State::Held, 1, quarantine)], ..Default::default() });
        released.recipients[0].attempts = 2;
        released.recipients[0].decisions.push(v1::Decision { kind: Kind::EndQuarantine.into(), ..Default::default() });
        encrypted.hide_decryption();
        released.hide_decryption();
        assert_eq!(released, encrypted);
    }

    #[test]
    fn the_note_of_an_older_relay_is_hidden_too() {
        for (protection, left) in [("smime decrypted", ""), ("smime signed", "smime signed")] {
            let mut reply = v1::Reply { protection: protection.into(), ..Default::default() };
            assert_eq!(reply.logs_decryption(), left.is_empty());
            reply.hide_decryption();
            assert_eq!(reply.protection, left);
        }
    }
}
