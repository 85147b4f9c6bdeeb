//! Targets for the untrusted input of a certified delivery.
use sealane_evidence::{
    Hash, Keys, SigningKey,
    certified::{
        DomainAnswer, OFFER_FILE, Offer, OfferDsn, Proof, ReplyText, SEALED_FILE, answered, parse_tx, read_offer, tx,
        verify, word,
    },
};
use sealane_wording::{DomainAcceptance, Heading, Style};
use std::sync::LazyLock;

/// The offer that the samples answer.
const OFFER: Hash = [0xab; 32];

pub(crate) fn offer(bytes: &[u8]) {
    let Some((note, sealed)) = read_offer(bytes) else {
        return;
    };
    assert_eq!(Offer::parse(&note), None);
    let domain = "b.example";
    let recipient = "bob@b.example";
    let mut again = DomainAcceptance { domain, recipient }.compose(&Style::default());
    again.attach(OFFER_FILE, note.clone().into_bytes());
    again.attach(SEALED_FILE, sealed.clone());
    let again = again.write(&Heading { from: recipient, to: recipient, message_id: recipient, date: 0, fields: &[] });
    assert_eq!(read_offer(&again), Some((note, sealed)));
}

pub(crate) fn reply(bytes: &[u8]) {
    if let Some((id, recipient)) = answered(bytes) {
        assert_eq!(parse_tx(&tx(id, recipient)), Some((id, recipient)));
    }
    let text = String::from_utf8_lossy(bytes);
    if let Some(accepts) = word(&text, &OFFER) {
        let keyword = if accepts { "accept" } else { "refuse" };
        assert!(text.to_ascii_lowercase().contains(keyword));
    }
    assert_eq!(word(&text, &[0x5c; 32]), None, "it answers another offer");
    let text = text.into_owned();
    for reply in [ReplyText::new(Some(text.clone()), None), ReplyText::new(None, Some(text))] {
        // A verifier must find the answer that a relay records.
        if let Some(accepts) = reply.intent().filter(|_| reply.names(&OFFER)) {
            assert_eq!(reply.answer(&OFFER), Some(accepts));
        }
    }
    if let Some(dsn) = OfferDsn::parse(bytes) {
        let (id, recipient) = dsn.delivery;
        assert_eq!(parse_tx(&tx(id, recipient)), Some(dsn.delivery));
    }
}

pub(crate) fn domain_answer(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Some(answer) = DomainAnswer::parse(&text) {
        assert!(text.starts_with(&answer.unsigned()));
        answer.speaks_for("bob@b.example");
    }
}

pub(crate) fn receipt(bytes: &[u8]) {
    static KEYS: LazyLock<Keys> = LazyLock::new(|| {
        let key = SigningKey::new("a", &[3; 32]).unwrap();
        Keys::from(key.public().clone())
    });
    if let Ok(proof) = Proof::read(bytes) {
        assert_eq!(Proof::read(proof.write().as_bytes()).as_ref(), Ok(&proof));
        assert!(verify(&proof, &KEYS, |_, _, _| Ok((String::new(), true))).is_err());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[test]
    fn the_samples_of_certified_mail_pass_their_parsers() {
        let text = |samples: &[&[u8]]| String::from_utf8(samples[0].to_vec()).unwrap();
        assert!(read_offer(samples::OFFERS[0]).is_some());
        assert!(answered(samples::REPLIES[0]).is_some());
        assert!(OfferDsn::parse(samples::REPLIES[2]).is_some());
        assert_eq!(word(&text(samples::REPLIES), &OFFER), Some(true));
        assert!(DomainAnswer::parse(&text(samples::DOMAIN_ANSWERS)).is_some());
        Proof::read(samples::RECEIPTS[0]).unwrap();
    }
}
