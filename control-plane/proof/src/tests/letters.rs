//! Letters that the model does not cover: several recipients, older records, and time stamps.
use super::{
    error,
    fixture::{Folder, MESSAGE, NOW, history, statement_of},
    page_with,
};
use crate::{VerifyError, verify};
use sealane_wire::v1::{self, Letter, LetterState, recipient_record::State};

/// Returns the history of a message whose recipients have these letters.
fn with_letters(state: State, letters: Vec<Letter>) -> v1::MessageHistory {
    let mut m = history(MESSAGE, &vec![state; letters.len()]);
    for (recipient, letter) in (0..).zip(letters.into_iter().map(Some)) {
        m.letters.push(v1::RecipientLetter { recipient, letter });
    }
    m
}

fn letter(state: LetterState, is_certified: bool) -> Letter {
    Letter {
        state: state.into(),
        is_certified,
        opened_at_ms: u64::from(state == LetterState::Opened),
        ended_at_ms: NOW * 1000,
        ..Default::default()
    }
}

#[test]
fn the_title_of_a_letter_is_true_of_each_recipient() {
    use LetterState::{Accepted, Expired, OfferDelivered, Opened, Refused, Undeliverable};
    for (states, is_certified, title) in [
        ([Accepted, Refused], true, "certified mail: different outcomes (refused; accepted, not delivered yet)"),
        ([Expired, Refused], true, "certified mail: refused or not answered"),
        ([Undeliverable, Undeliverable], true, "certified mail: could not be offered"),
        ([Refused, OfferDelivered], true, "submission: not delivered yet"),
        ([Opened, OfferDelivered], false, "pick-up by some recipients"),
    ] {
        let m = with_letters(State::Waiting, states.map(|s| letter(s, is_certified)).into());
        let page = page_with(&statement_of(&m, ""), &[], &[]);
        assert!(page.contains(&format!("<h1>Proof of {title}</h1>")), "{page}");
    }
}

#[test]
fn the_record_of_an_earlier_release_claims_no_more_than_it_shows() {
    for (protection, text, title) in [
        ("", "r0 refuses this certified message", "certified mail: refused"),
        ("", "r0 did not accept this certified message in time", "certified mail: expired, and it is not"),
        ("pick-up", "pick-up: r0 opened it at 12:00", "pick-up: opened"),
    ] {
        let reply = v1::Reply { text: text.into(), protection: protection.into(), ..Default::default() };
        let mut m = with_letters(State::Failed, vec![reply.to_letter().unwrap()]);
        m.recipients[0].reply = Some(reply);
        m.recipients[0].attempts = 2;
        m.steps.push(v1::MessageHistoryStep {
            relay: "relay-1".into(),
            at_ms: NOW * 1000,
            parts: m.recipients.clone(),
            ..Default::default()
        });
        let page = page_with(&statement_of(&m, ""), &[], &[]);
        assert!(page.contains(&format!("<h1>Proof of {title}")) && page.contains(text), "{page}");
        assert!(!page.contains("<th>Attempt") && !page.contains("January 1970"), "{page}");
    }
}

#[test]
fn the_state_of_a_letter_must_be_the_one_that_was_stamped() {
    let withdrawn = letter(LetterState::Withdrawn, true);
    let mut m = with_letters(State::Expired, vec![withdrawn.clone()]);
    v1::Reply::attach_letter(&mut m.recipients[0].reply, withdrawn);
    let stamps = [Folder::new().stamp_of(&m)];
    assert!(verify(page_with(&statement_of(&m, ""), &stamps, &[]).as_bytes(), None).is_ok());
    m.letters[0].letter = Some(letter(LetterState::Expired, true));
    let page = page_with(&statement_of(&m, ""), &stamps, &[]);
    assert!(matches!(error(&page), VerifyError::FalseTimestamp(_)));
}
