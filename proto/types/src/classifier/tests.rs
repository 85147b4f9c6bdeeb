use super::*;
use Bounce::{Permanent, Suppress, Transient};
use Stage::{Connect, Data, EndOfData, Mail, Rcpt, Unknown};

const GMAIL: &str = "gmail-smtp-in.l.google.com";

/// Returns the facts of a reply that is written as on the wire. The code 0 stands for none.
fn reply(stage: Stage, line: &str) -> Facts<'_> {
    let (code, rest) = line.split_once(' ').expect("a code and a text");
    let (first, after) = rest.split_once(' ').unwrap_or((rest, ""));
    let status = first.parse().ok();
    Facts {
        stage,
        code: code.parse().expect("a number"),
        status,
        text: if status.is_some() { after } else { rest },
        ..Facts::default()
    }
}

fn from<'a>(host: &'a str, stage: Stage, line: &'a str) -> Verdict {
    Facts { host, ..reply(stage, line) }.verdict()
}

/// Checks rows of a stage, a reply, the name of its cause and its scope.
fn assert_verdicts(host: &str, rows: &[(Stage, &str, &str, Scope)]) {
    for &(stage, line, cause, scope) in rows {
        let found = from(host, stage, line);
        assert_eq!((found.cause.name(), found.scope), (cause, scope), "{stage:?} {line}");
    }
}

#[test]
fn every_built_in_row_is_well_formed() {
    for row in table::ROWS.iter().chain(table::RELAY_REFUSALS.iter().map(|(_, row)| row)) {
        let rule = &row.rule;
        assert!(rule.codes.iter().all(|code| is_code_pattern(code)), "{row:?}");
        assert!(rule.statuses.iter().all(|status| is_status_pattern(status)), "{row:?}");
        for phrase in [rule.words, rule.unless, row.also].concat() {
            assert!(is_phrase(phrase), "{phrase}");
        }
    }
}

#[test]
fn a_status_and_a_text_that_agree_suppress() {
    for line in [
        "550 5.1.1 <a@b.example>: Recipient address rejected: User unknown in local recipient table",
        "550 5.1.1 The email account that you tried to reach does not exist. https://h.example/spam",
        "550 5.1.1 <spam.sender@full.example>... USER UNKNOWN",
        "550 5.1.1 <spam trap@b.example>: User unknown",
        "550 5.1.1 <a@b.example> User doesn't exist: a@b.example",
        "550 5.1.1 RESOLVER.ADR.RecipNotFound",
        "550 5.1.10 RESOLVER.ADR.RecipientNotFound; Recipient not found by SMTP address lookup",
        "550 5.1.6 recipient no longer on server: a@b.example",
        "554 delivery error: dd This user doesn't have a yahoo.com account (a@yahoo.com)",
        "0 5.1.1 unknown user: \"john.block\"",
        "0 5.1.1 unknown user: \"spam trap\"",
    ] {
        for stage in [Rcpt, EndOfData, Unknown] {
            assert_eq!(reply(stage, line).verdict().bounce, Suppress, "{stage:?} {line}");
        }
    }
}

#[test]
fn policy_tls_a_full_mailbox_and_doubtful_replies_are_transient() {
    let long = format!("550 5.1.1 User unknown {}", "\u{fc}".repeat(MAX_TEXT_BYTES));
    for line in [
        "550 5.7.1 User unknown",
        "554 5.7.1 This user doesn't have a valid certificate",
        "530 5.7.0 Must issue a STARTTLS command first",
        "552 5.2.2 Mailbox full",
        "552 5.1.1 sorry, mailbox not found or over quota",
        "550 5.1.1 unknown user \"quota\", or over quota",
        "550 5.2.1 The email account that you tried to reach is disabled",
        "450 4.1.1 User unknown",
        "450 5.1.1 User unknown",
        "550 5.1.1 <unknown@b.example> Refused due to recipient preferences",
        "550 5.1.1 <a@b.example>: Sender address rejected: User unknown",
        "550 5.1.1 Mailbox does not exist",
        "550 5.1.2 Host unknown",
        "556 5.1.10 Recipient address has a null MX, and does not exist",
        &long,
    ] {
        assert_eq!(reply(Rcpt, line).verdict().bounce, Transient, "{line}");
    }
}

#[test]
fn a_reply_for_several_recipients_that_names_none_of_them_condemns_none() {
    let shared = |line| Facts { is_shared: true, ..reply(EndOfData, line) }.verdict();
    let expected = Verdict { cause: Cause::UnknownRecipient, scope: Scope::Message, bounce: Transient };
    assert_eq!(shared("550 5.1.1 User unknown"), expected);
    assert_eq!(shared("550 5.1.1 <a@b.example>: User unknown").bounce, Suppress);
}

#[test]
fn an_unknown_user_before_rcpt_is_not_the_recipient() {
    for stage in [Connect, Mail] {
        let found = reply(stage, "550 5.1.1 User unknown").verdict();
        assert!(found.bounce == Transient && found.cause != Cause::UnknownRecipient);
    }
}

#[test]
fn the_replies_of_outlook_and_yahoo_for_an_unknown_user_suppress() {
    let outlook = "550 5.5.0 Requested action not taken: mailbox unavailable (S2017062302).";
    let yahoo = "552 1 Requested mail action aborted, mailbox not found";
    assert_eq!(from("smart.example", Rcpt, outlook).bounce, Suppress);
    assert_eq!(from("smart.example", EndOfData, yahoo).bounce, Suppress);
    // Without the provider's exact words, only its host is believed.
    for (host, stage, line) in [
        ("A.olc.protection.outlook.com.", Rcpt, "550 5.5.0 mailbox unavailable"),
        ("mta5.am0.yahoodns.net", EndOfData, "552 mailbox not found"),
        (GMAIL, Rcpt, "550 5.1.1 https://h.example/1 - gsmtp"),
    ] {
        assert_eq!(from(host, stage, line).bounce, Suppress, "{line}");
        assert_ne!(from("mx.notgoogle.com", stage, line).bounce, Suppress, "{line}");
    }
}

#[test]
fn a_bare_user_unknown_is_permanent_at_rcpt_and_suppresses_nobody() {
    for line in ["550 User unknown", "553 5.3.0 No such user here", "550 5.1.1 gone"] {
        for (stage, bounce) in [(Rcpt, Permanent), (EndOfData, Transient), (Unknown, Transient)] {
            let found = reply(stage, line).verdict();
            assert_eq!((found.cause, found.bounce), (Cause::UnknownRecipient, bounce), "{line}");
        }
    }
}

#[test]
fn a_local_error_has_the_scope_of_its_origin() {
    for (origin, stage, line, cause, scope) in [
        (Origin::Unreachable, Unknown, "0 4.4.1 refused", Cause::Unreachable, Scope::Host),
        (Origin::Unreachable, Unknown, "0 4.4.3 timeout", Cause::Dns, Scope::Host),
        (Origin::Broken, Connect, "0 4.4.2 closed", Cause::ConnectionLost, Scope::Host),
        (Origin::Broken, Unknown, "0 4.4.2 closed", Cause::ConnectionLost, Scope::Host),
        (Origin::Broken, Mail, "0 4.4.2 closed", Cause::ConnectionLost, Scope::Message),
        (Origin::Broken, EndOfData, "0 4.4.2 closed", Cause::ConnectionLost, Scope::Message),
        (Origin::Tls, Connect, "0 4.7.5 self-signed", Cause::Tls, Scope::Domain),
        (Origin::Relay, Unknown, "0 4.7.0 too many", Cause::Local, Scope::Message),
        (Origin::Relay, Unknown, "0 5.1.1 User unknown", Cause::Local, Scope::Message),
        (Origin::Relay, Connect, "0 5.3.4 larger", Cause::TooLarge, Scope::Message),
    ] {
        let found = Facts { origin, ..reply(stage, line) }.verdict();
        assert_eq!(found, Verdict { cause, scope, bounce: Transient }, "{origin:?} {stage:?}");
    }
}

#[test]
#[rustfmt::skip]
fn a_refusal_before_mail_concerns_the_host_or_our_address() {
    assert_verdicts("", &[
        (Connect, "421 closing", "unavailable", Scope::Host),
        (Connect, "450 later", "unavailable", Scope::Host),
        (Connect, "454 4.7.0 later", "unavailable", Scope::Host),
        (Connect, "554 5.2.2 no service", "unavailable", Scope::Host),
        (Connect, "535 5.7.8 bad credentials", "login", Scope::Host),
        (Connect, "554 5.7.1 client [192.0.2.1] blocked using a list", "blocked", Scope::SourceAddress),
        (Connect, "421 4.7.0 too many connections from 192.0.2.1", "too-many-connections", Scope::SourceAddress),
        (Connect, "554 Bad DNS PTR resource record", "reverse-dns", Scope::SourceAddress),
    ]);
}

#[test]
#[rustfmt::skip]
fn rate_limiting_concerns_what_the_host_counts() {
    assert_verdicts("", &[
        (Rcpt, "451 4.7.28 unusual rate of mail from your address", "rate-limit", Scope::SourceAddress),
        (Mail, "451 4.7.650 temporarily rate limited", "rate-limit", Scope::SourceAddress),
        (Rcpt, "451 4.7.500 Server busy. Please try again later", "rate-limit", Scope::SourceAddress),
        (Unknown, "450 4.7.1 Too many messages, slow down", "rate-limit", Scope::SourceAddress),
        (Mail, "421 4.7.0 deferred due to unexpected volume or user complaints", "rate-limit", Scope::SourceAddress),
        (EndOfData, "421 4.7.28 unusual rate of mail from your IP address. See our sender guidelines", "rate-limit", Scope::SourceAddress),
        (EndOfData, "421 4.7.28 unusual rate of mail from your DKIM domain [a.example 36]", "rate-limit", Scope::Sender),
        (EndOfData, "421 4.7.28 unusual rate of mail containing one of your URL domains", "rate-limit", Scope::Sender),
        (Rcpt, "450 4.7.1 <a@a.example>: Sender address rejected: too many messages", "rate-limit", Scope::Sender),
        (Rcpt, "450 4.7.1 too many messages for this mailbox", "rate-limit", Scope::Recipient),
        (Rcpt, "450 4.2.1 receiving mail at a rate that prevents more", "rate-limit", Scope::Recipient),
        (Rcpt, "451 4.7.1 Greylisted, try again in a moderate time", "greylisted", Scope::Recipient),
        (Rcpt, "451 4.7.1 try again in a moderate time", "policy", Scope::Recipient),
        (Rcpt, "550 5.7.1 too many complaints", "policy", Scope::Recipient),
    ]);
}

#[test]
#[rustfmt::skip]
fn one_senders_or_one_customers_trouble_is_not_the_hosts() {
    let spf = "421 4.7.27 This mail has been rate limited because SPF does not pass, with ip: [192.0.2.1]";
    let allow_list = "421 4.7.0 IP not in whitelist for RCPT domain, closing connection.";
    for host in [GMAIL, "smart.example"] {
        assert_verdicts(host, &[
            (EndOfData, spf, "sender-authentication", Scope::Sender),
            (Unknown, spf, "sender-authentication", Scope::Sender),
            (EndOfData, "421 4.7.30 rate limited because DKIM does not pass", "sender-authentication", Scope::Sender),
            (Rcpt, allow_list, "blocked", Scope::Domain),
            (EndOfData, "421 4.7.0 very low reputation of the sending domain", "reputation", Scope::Sender),
            (EndOfData, "421 4.7.0 very low reputation of the sending IP address", "reputation", Scope::SourceAddress),
            (EndOfData, "421 4.7.0 blocked due to the nature of the content", "spam", Scope::Message),
        ]);
    }
    assert_verdicts(GMAIL, &[
        (EndOfData, "421 4.7.32 rate limited, because From: is not aligned", "sender-authentication", Scope::Sender),
        (EndOfData, "421 4.7.23 rate limited", "reverse-dns", Scope::SourceAddress),
    ]);
}

#[test]
#[rustfmt::skip]
fn of_other_deferrals_only_a_421_reaches_beyond_the_message() {
    assert_verdicts("", &[
        (EndOfData, "432 4.3.2 STOREDRV.ClientSubmit; Concurrent connections limit exceeded", "too-many-connections", Scope::Host),
        (Rcpt, "421 4.7.0 mx.example Error: too many errors", "protocol", Scope::Message),
        (Rcpt, "421 4.7.0 not now", "policy", Scope::Sender),
        (Mail, "421 4.7.0 not now", "unavailable", Scope::Host),
        (Unknown, "421 4.7.0 not now", "unavailable", Scope::Host),
        (Data, "421 4.3.2 shutting down", "unavailable", Scope::Host),
        (Rcpt, "450 later", "other", Scope::Recipient),
        (Mail, "451 later", "other", Scope::Message),
        (Rcpt, "452 4.2.2 full", "mailbox-full", Scope::Recipient),
        (Rcpt, "454 4.7.1 Relay access denied", "relay-denied", Scope::Recipient),
    ]);
}

#[test]
fn a_name_that_the_host_repeats_widens_no_scope() {
    for line in [
        "450 4.7.1 <slow.down@a.example>: later",
        "450 4.7.1 <too many messages@a.example>: later",
        "450 4.7.1 \"busy\": later",
        "450 4.7.1 [high-volume.example]: later",
        "450 4.7.1 later, see https://h.example/rate",
    ] {
        assert_eq!(reply(Rcpt, line).verdict().scope, Scope::Recipient, "{line}");
    }
}

#[test]
fn a_given_rule_comes_first_but_cannot_condemn_an_address_that_the_reply_is_not_about() {
    let rules = [Rule {
        stages: &[],
        codes: &["x50"],
        statuses: &["none"],
        words: &["user unk*"],
        unless: &["filter"],
        verdict: Verdict { cause: Cause::UnknownRecipient, scope: Scope::Recipient, bounce: Suppress },
    }];
    for (stage, line, expected) in [
        (Rcpt, "550 User unknown", Suppress),
        (Rcpt, "550 User unknown (filter)", Permanent),
        (Rcpt, "550 5.0.0 User unknown", Permanent),
        (Rcpt, "551 User unknown", Permanent),
        (Rcpt, "450 User unknown", Transient),
        (Mail, "550 User unknown", Transient),
    ] {
        assert_eq!(reply(stage, line).verdict_with(&rules).bounce, expected, "{line}");
    }
}

#[test]
fn a_login_that_a_host_refuses_is_not_a_local_error() {
    for (host, cause) in [("smtp.example", Cause::Login), ("", Cause::Local)] {
        let facts = Facts { origin: Origin::Relay, host, status: Some(EnhancedStatus(4, 7, 0)), ..Facts::default() };
        let verdict = facts.verdict();
        assert_eq!((verdict.cause, verdict.scope), (cause, Scope::Message));
    }
}

/// The texts are those of the vendors' pages, as Sisimai quotes them.
#[test]
fn only_known_replies_refuse_the_relay_itself() {
    use Credential::{Certificate, Login};
    for (line, expected) in [
        ("550 5.7.51 TenantInboundAttribution; Rejecting. Recipient has a partner connector", Some(Certificate)),
        ("550 5.7.64 TenantAttribution; Relay Access Denied", Some(Certificate)),
        ("550 5.7.57 SMTP; Client was not authenticated to send anonymous mail during MAIL FROM", Some(Login)),
        ("550 5.7.0 Mail relay denied [192.0.2.1]. Invalid credentials for\nrelay for one of the domains", Some(Login)),
        ("535 5.7.8 Username and Password not accepted", Some(Login)),
        ("550 Unauthenticated senders not allowed", Some(Login)),
        ("550 5.7.1 RESOLVER.RST.AuthRequired; authentication required", None),
        ("550 5.7.60 SMTP; Client does not have permissions to send as this sender", None),
        ("550 5.7.68 TenantInboundAttribution; Direct Send not allowed for this organization", None),
        ("554 5.7.1 <a@b.example>: Relay access denied", None),
        ("550 5.7.1 <\"invalid credentials for relay\"@b.example>: Recipient address rejected", None),
        ("550 5.7.511 Access denied, banned sender", None),
    ] {
        let facts = reply(Rcpt, line);
        let reply = Reply { code: line[..3].parse().expect("a code"), enhanced: facts.status, text: facts.text.into() };
        assert_eq!(Credential::refused_by(&reply), expected, "{line}");
    }
}
