//! What becomes of senders that an account may not use: with `rewriteSenders`, for a forwarder, and at a retry.
use super::*;

const FORWARDERS: &str = "forwarders: { accounts: [vmail], login: { username: f, password: p } }";

fn under(settings: &str, account: &str, sender: Option<&str>, input: &str) -> Result<Message, Exit> {
    let call = Call { sender: sender.map(str::to_owned), ..to("x@far.example") };
    let composed = with_settings(settings, &[], |site| compose(site, STAMP, &user(account), &call, input.as_bytes()));
    composed.map(|composed| composed.message).map_err(|failure| failure.exit)
}

#[test]
fn an_account_may_use_its_own_address_with_an_extension() {
    let send =
        |address: &str| under("", "ann", Some(address), &format!("From: {address}\n")).map(|m| m.envelope.sender);
    assert_eq!(send("Ann+lists@a.example").as_deref(), Ok("Ann+lists@a.example"));
    for other in ["anne+x@a.example", "ann+x@b.example", "bob+ann@a.example", "\"ann+ <bob\"@a.example"] {
        assert_eq!(send(other), Err(Exit::NoPerm), "{other}");
    }
}

#[test]
fn with_rewrite_senders_mail_leaves_under_the_own_address_and_replies_go_to_the_original() {
    for (sender, header, expected) in [
        (None, "From: WordPress <wp@b.example>", "\"WordPress\" <ann@a.example> | \"WordPress\" <wp@b.example>"),
        (None, "From: Word Press wp@b.example", "<ann@a.example> | <wp@b.example>"),
        (None, "From: wp@b.example\nReply-To: kim@far.example", "<ann@a.example> | kim@far.example"),
        (None, "From: wp@b.example\nReply-To:\nSender: wp@b.example", "<ann@a.example> | <wp@b.example>"),
        (None, "From: wp@b.example\nFrom: shop@b.example", "<ann@a.example> | <wp@b.example>, <shop@b.example>"),
        (Some("jobs@b.example"), "", "<ann@a.example> | <jobs@b.example>"),
        (Some("bounces@b.example"), "From: ann@a.example", "ann@a.example"),
    ] {
        assert!(under("", "ann", sender, header).is_err(), "{header}");
        let message = under("rewriteSenders: true", "ann", sender, header).unwrap();
        let fields =
            Fields::new(&message.content).filter(|f| ["From", "Sender", "Reply-To"].iter().any(|name| f.is(name)));
        assert_eq!(Vec::from_iter(fields.map(|field| field.text())).join(" | "), expected);
        assert_eq!(message.envelope.sender, "ann@a.example");
    }
}

#[test]
fn a_strangers_mail_never_becomes_that_of_an_account_which_is_no_forwarder() {
    for (sender, header) in [
        ("eve@far.example", "Received: by mx\nFrom: ann@a.example"),
        ("ann@a.example", "Received: by mx\nFrom: Ann <eve@far.example>"),
        ("ann@a.example", "X-Sieve-Redirected-From: ann@a.example\nFrom: ann@a.example"),
        ("<>", "Auto-Submitted: auto-replied\nFrom: postmaster@a.example"),
    ] {
        assert_eq!(under("rewriteSenders: true", "ann", Some(sender), header), Err(Exit::NoPerm), "{header}");
    }
}

#[test]
fn a_field_without_a_usable_value_counts_as_missing() {
    let input = "From: Scanner <>\nSender:\nDate: \nMessage-ID: <>\nFrom:\n";
    let message = under("", "ann", None, input).unwrap();
    let expected = "From: \"Scanner\" <ann@a.example>\r\nDate: Thu, 01 Jan 1970 00:00:00 +0000\r\nMessage-ID: <0.";
    assert!(text(&message).contains(expected), "{}", text(&message));
    assert_eq!(authors("root", "From: =?utf-8?q?Ann_<ceo@a.example>?=").unwrap(), "\"Ann\" <root@a.example>");
}

#[test]
fn a_forwarders_mail_keeps_every_byte_and_no_other_accounts_mail_is_forwarded() {
    let input = "Return-Path: <a@b.example>\r\nBcc: ann\r\nTo: root\r\nno field\r\nFrom: ceo@a.example\r\n\r\ntext\r\n";
    let message = under(FORWARDERS, "vmail", Some("a@b.example"), input).unwrap();
    assert!(
        text(&message).starts_with("X-Received: by web1 ") && text(&message).ends_with(&format!("+0000\r\n{input}"))
    );
    assert_eq!((message.envelope.origin, &*message.envelope.sender), (Origin::Forwarded, "a@b.example"));
    assert_eq!(under(FORWARDERS, "ann", Some("a@b.example"), input), Err(Exit::NoPerm));
    assert_eq!(under(FORWARDERS, "ann", Some(""), "").unwrap().envelope.origin, Origin::Written);
}

#[test]
fn a_retry_checks_the_sender_again_as_the_original_account() {
    let again = |settings, message: &Message| {
        with_settings(settings, &[], |site| check_again(site, message)).map_err(|f| f.exit)
    };
    for (sender, header) in
        [(Some("shop@a.example"), "From: www-data"), (None, "From: shop@a.example"), (None, "Sender: shop@a.example")]
    {
        let mut message = under("", "www-data", sender, header).unwrap();
        assert_eq!(again("", &message), Ok(Origin::Written));
        message.envelope.owner = user("vmail");
        assert_eq!(again("", &message), Err(Exit::NoPerm), "{header}");
        assert_eq!(again(FORWARDERS, &message), Ok(Origin::Forwarded));
    }
    assert_eq!(again("", &under(FORWARDERS, "vmail", None, "From: vmail@a.example").unwrap()), Err(Exit::NoPerm));
}
