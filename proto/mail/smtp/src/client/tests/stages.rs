//! Tests of the stage that a failure reports, and of whether its reply is shared.
use super::*;

/// Describes each recipient's failure by its stage, with a `+` if the reply is shared.
fn stages(actions: &[Action]) -> String {
    let Some(Action::Done(outcomes)) = actions.first() else { panic!("{actions:?}") };
    let describe = |outcome: &RecipientOutcome| match outcome {
        RecipientOutcome::Delivered(_) => "delivered".to_owned(),
        RecipientOutcome::Failed(f) if f.is_shared => format!("{}+", f.stage.name()),
        RecipientOutcome::Failed(f) => f.stage.name().to_owned(),
    };
    outcomes.iter().map(describe).collect::<Vec<_>>().join(" ")
}

/// Sends a message to two recipients. The server replies with these codes, and then closes.
fn transact(peer: PeerKind, codes: &str) -> String {
    let ehlo = "250-mx\r\n250 PIPELINING\r\n";
    let mut s = after_starttls(session_with(peer, None), ehlo).0;
    s.begin(plain_mail(&["a@x", "b@x"]));
    let mut actions = Vec::new();
    for code in codes.split_whitespace() {
        actions.extend(receive(&mut s, &format!("{code} text\r\n")).1);
        if actions.pop_if(|last| *last == Action::SendBody).is_some() {
            s.body_sent();
        }
    }
    s.lost("closed");
    actions.extend(drain(&mut s).1);
    stages(&actions)
}

#[test]
fn a_failure_names_its_stage_and_whether_it_is_shared() {
    for (codes, expected) in [
        ("", "mail+ mail+"),
        ("550 503 503 503", "mail+ mail+"),
        ("550 421", "mail+ mail+"),
        ("250 550 550 554", "rcpt rcpt"),
        ("250 250 421", "rcpt+ rcpt+"),
        ("250 250 250 554", "data+ data+"),
        ("250 250 250 354 550", "end-of-data+ end-of-data+"),
        ("250 550 250 354 550", "rcpt end-of-data"),
        ("250 250 250 354", "end-of-data+ end-of-data+"),
    ] {
        assert_eq!(transact(PeerKind::Exchange, codes), expected, "{codes}");
    }
}

#[test]
fn in_lmtp_each_recipient_has_its_own_reply_to_the_content() {
    for (codes, expected) in
        [("250 250 250 354 550 550", "end-of-data end-of-data"), ("250 250 250 550", "data+ data+")]
    {
        assert_eq!(transact(PeerKind::Lmtp, codes), expected, "{codes}");
    }
}
