//! The built-in rules. The first row that matches decides.
use super::{
    Bounce::{self, Permanent, Suppress},
    Cause::{self, *},
    Credential, Origin, Rule,
    Scope::{self, Domain, Host, Message, Recipient, Sender, SourceAddress},
    Stage::{self, Connect, Data, EndOfData, Mail, Rcpt, Unknown},
    Verdict,
    phrases::*,
    provider::Provider::{self, Google, Microsoft365, Outlook, Yahoo},
};

/// The stages at which a reply can be about the recipient.
const AFTER_MAIL: &[Stage] = &[Rcpt, Data, EndOfData, Unknown];
/// The statuses that do not contradict a text about an unknown mailbox.
const VAGUE: &[&str] = &["none", "x.0.0", "x.1.0", "x.1.1", "x.1.3", "x.1.6", "x.2.1", "x.3.0", "x.5.0"];

/// The verdict if no row matches.
pub(super) const OTHERWISE: Verdict = row(Other, Recipient).rule.verdict;

#[rustfmt::skip]
pub(super) static ROWS: &[Row] = &[
    // Local errors.
    row(Dns, Host).origin(Origin::Unreachable).status(&["x.4.3", "x.4.4"]),
    row(Unreachable, Host).origin(Origin::Unreachable),
    row(ConnectionLost, Host).origin(Origin::Broken).at(&[Connect, Unknown]),
    row(ConnectionLost, Message).origin(Origin::Broken),
    row(Tls, Domain).origin(Origin::Tls),
    row(UnknownDomain, Message).origin(Origin::Relay).status(&["5.1.2", "5.1.10"]),
    row(TooLarge, Message).origin(Origin::Relay).status(&["x.2.3", "x.3.4"]),
    row(Content, Message).origin(Origin::Relay).status(&["x.6.x"]),
    row(TooManyRecipients, Message).origin(Origin::Relay).status(&["x.5.3"]),
    row(Protocol, Message).origin(Origin::Relay).status(&["x.5.0"]),
    // A relay turns every failed login into a 4.7.0 of its own that names the host.
    row(Login, Message).origin(Origin::Relay).status(&["4.7.0"]).with_host(),
    row(Local, Message).origin(Origin::Relay),

    // Exchange Online counts the connections of an account, from whatever address they come.
    row(TooManyConnections, Host).code(&["432"]).status(&["4.3.2"]).words(CONNECTIONS),

    // Before MAIL the host knows nothing of the message.
    row(Protocol, Host).at(&[Connect]).words(&["too many errors"]),
    row(ReverseDns, SourceAddress).at(&[Connect]).words(REVERSE_DNS),
    row(ReverseDns, SourceAddress).at(&[Connect]).status(&["x.7.25"]),
    row(TooManyConnections, SourceAddress).at(&[Connect]).words(CONNECTIONS).also(&["from", "your", "ip"]),
    row(RateLimit, SourceAddress).at(&[Connect]).status(&["4.7.x"]).words(RATE),
    row(RateLimit, SourceAddress).at(&[Connect]).words(RATE_LIMIT),
    row(TooManyConnections, Host).at(&[Connect]).words(CONNECTIONS),
    row(Greylisted, SourceAddress).at(&[Connect]).words(GREYLISTING),
    row(Reputation, SourceAddress).at(&[Connect]).words(&["reputation"]),
    row(Blocked, SourceAddress).at(&[Connect]).words(BLOCKED),
    row(Login, Host).at(&[Connect]).code(&["530", "534", "535", "538"]),
    row(Blocked, SourceAddress).at(&[Connect]).words(&["your ip", "sending ip", "client host rejected"]),
    row(Unavailable, Host).at(&[Connect]),

    // The address certainly does not exist: the status and the text agree (RFC 3463 section 3.2), or
    // it is the reply that a provider sends for nothing else. A provider's exact words count from any
    // host, because smart hosts and DSNs pass them on.
    unknown(Suppress).status(&["5.1.1", "5.1.6"]).words(NOT_FOUND),
    unknown(Suppress).status(&["5.1.1"]).provider(Google),
    // Exchange Online uses the status that RFC 7505 has given to a null MX.
    unknown(Suppress).status(&["5.1.10"]).words(&["*recipientnotfound*"]),
    unknown(Suppress).code(&["550"]).status(&["5.5.0"]).words(&["mailbox unavailable"]).also(&["s2017062302"]),
    unknown(Suppress).code(&["550"]).status(&["5.5.0"]).words(&["mailbox unavailable"]).provider(Outlook).at(&[Rcpt]),
    unknown(Suppress).code(&["5xx"]).status(&["none", "5.0.0"]).words(&["this user doesn't have a*"]),
    unknown(Suppress).code(&["552"]).status(&["none", "5.0.0"])
        .words(&["1 requested mail action aborted, mailbox not found"]),
    unknown(Suppress).code(&["55x"]).status(&["none", "5.0.0"]).words(&["mailbox not found"]).provider(Yahoo),

    // These statuses need no text.
    row(MailboxFull, Recipient).status(&["x.2.2"]),
    row(TooLarge, Message).status(&["x.2.3", "x.3.4"]),
    row(Content, Message).status(&["x.6.x"]),

    // The address probably does not exist. Mobile carriers also send a bare "550 User unknown" when a
    // user's filter blocks the sender, mostly after the content, so only a reply to RCPT is permanent.
    row(Policy, Recipient).words(&["recipient preferences"]),
    unknown(Permanent).status(VAGUE).words(NO_SUCH_MAILBOX).at(&[Rcpt]),
    unknown(Permanent).status(&["5.1.1", "5.1.6"]).at(&[Rcpt]),
    // Exchange Online sends this for every address that its directory lacks, even for a real one.
    unknown(Permanent).status(&["5.4.1"]).words(&["recipient address rejected: access denied"]).provider(Microsoft365),
    unknown(Bounce::Transient).status(VAGUE).words(NO_SUCH_MAILBOX),
    unknown(Bounce::Transient).status(&["x.1.1", "x.1.6"]).code(&["45x", "5xx", "none"]),

    // These replies have words of rate limiting or of blocklists, but concern only one message.
    row(Greylisted, Recipient).code(&["4xx"]).words(GREYLISTING),
    row(Protocol, Message).words(&["too many errors"]),
    row(TooManyRecipients, Message).words(&["too many recipients"]),
    row(TooManyRecipients, Message).status(&["x.5.3"]).code(&["45x", "5xx"]),

    // A customer of Google accepts mail only from listed addresses.
    row(Blocked, Domain).words(&["not in whitelist for rcpt domain", "not in allowlist for rcpt domain"]),

    // Authentication, by the statuses of RFC 7372, of Google and of Microsoft. Google's texts also
    // speak of rate limiting and of our IP address, and its 7.23 is not that of the RFC.
    row(ReverseDns, SourceAddress).status(&["x.7.25"]),
    row(ReverseDns, SourceAddress).status(&["x.7.23"]).provider(Google),
    row(ReverseDns, SourceAddress).words(REVERSE_DNS).unless(&["spf", "sender address"]),
    row(SenderAuthentication, Sender).status(&["x.7.20", "x.7.21", "x.7.22", "x.7.23", "x.7.24", "x.7.26", "x.7.27"]),
    row(SenderAuthentication, Sender).status(&["x.7.30", "x.7.31", "x.7.32", "x.7.40"]).provider(Google),
    row(SenderAuthentication, Sender).status(&["x.7.30", "x.7.31", "x.7.32", "x.7.40"]).words(AUTHENTICATION),
    row(SenderAuthentication, Sender).status(&["x.7.509", "x.7.515"]),

    // Rate limiting counts our IP address, unless the text names something else.
    row(RateLimit, SourceAddress)
        .code(&["4xx"])
        .status(&["4.7.x"])
        .words(RATE)
        .also(&["from your ip"])
        .unless(&["spf", "dkim", "url domain*"]),
    row(RateLimit, Sender).code(&["4xx"]).status(&["4.7.x"]).words(RATE).also(ABOUT_SENDER),
    row(RateLimit, Recipient).code(&["4xx"]).status(&["4.7.x"]).words(RATE).also(ABOUT_MAILBOX),
    row(TooManyConnections, SourceAddress).code(&["4xx"]).status(&["4.7.x"]).words(CONNECTIONS),
    row(RateLimit, SourceAddress).code(&["4xx"]).status(&["4.7.x"]).words(RATE),

    // The sender, the content or our IP address.
    row(SenderAuthentication, Sender).words(AUTHENTICATION),
    row(SenderRejected, Sender).status(&["x.1.7", "x.1.8"]),
    row(SenderRejected, Sender).words(&["sender address", "sender verify", "sender rejected", "sender domain"]),
    row(Reputation, Sender).words(&["reputation"]).also(ABOUT_SENDER),
    row(Reputation, SourceAddress).words(&["reputation"]).also(ABOUT_SOURCE_ADDRESS),
    row(Blocked, SourceAddress).words(BLOCKED).also(ABOUT_SOURCE_ADDRESS).unless(&["url*", "uri*", "link*", "content"]),
    row(Spam, Message).words(SPAM),

    // Any other 421 closes the session. With a policy status after MAIL, the host had no objection
    // to us until it saw whose mail this is.
    row(Policy, Sender).code(&["421"]).status(&["4.7.x"]).at(&[Rcpt, Data, EndOfData]),
    row(Unavailable, Host).code(&["421"]),

    // The remaining rows only name the cause. A sender can provoke a reply about the recipient's
    // domain with an odd local part, so none has that scope.
    row(RateLimit, Recipient).words(RATE_LIMIT),
    row(TooManyConnections, Message).words(CONNECTIONS),
    row(MailboxFull, Recipient).words(MAILBOX_FULL).at(AFTER_MAIL).unless(&["sender", "sending", "daily"]),
    row(MailboxDisabled, Recipient).words(MAILBOX_DISABLED).at(AFTER_MAIL).unless(&["relay*"]),
    row(TooLarge, Message).words(&["too large", "too big", "size limit", "size exceeds"]),
    row(UnknownDomain, Recipient).status(&["x.1.2", "x.1.10", "x.4.4"]),
    row(UnknownDomain, Recipient)
        .words(&["host unknown", "unknown host", "host not found", "domain not found", "domain does not exist"]),
    row(Login, Message).code(&["530"]).unless(&["*tls*"]),
    row(RelayDenied, Recipient).words(&["relay access", "relaying", "relay not permitted", "unable to relay"]),
    row(SenderRejected, Message).status(&["5.1.x"]).at(&[Mail]),
    row(Policy, Recipient).status(&["x.7.x"]),
    row(Policy, Recipient).words(&["policy", "policies"]),
    row(Protocol, Message).code(&["50x"]),
    row(Unavailable, Recipient).status(&["4.3.x"]),
];

/// The replies that refuse the sending relay itself, whatever the message. They count only on a route that the site
/// has configured, where an operator can correct the cause. docs/reference/delivery.md names the sources.
#[rustfmt::skip]
pub(super) static RELAY_REFUSALS: &[(Credential, Row)] = &[
    // No connector of Exchange Online has recognised the relay by its certificate or its address.
    (Credential::Certificate, row(Login, Host).status(&["5.7.51", "5.7.64"])),
    // Google's SMTP relay service has not recognised it by its address or its login.
    (Credential::Login, row(Login, Host).status(&["5.7.0", "5.7.1"]).words(&["invalid credentials for relay"])),
    // RFC 4954 section 6, and Exchange Online.
    (Credential::Login, row(Login, Host).code(&["534", "535", "538"])),
    (Credential::Login, row(Login, Host).status(&["5.7.57", "5.7.139"]).words(&["*authenticat*"])),
    // SendGrid.
    (Credential::Login, row(Login, Host).code(&["550"]).words(&["unauthenticated senders not allowed"])),
];

/// A rule, with the conditions that only built-in rules have.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) origin: Origin,
    pub(super) provider: Option<Provider>,
    pub(super) needs_host: bool,
    /// A second list of phrases of which one must occur.
    pub(super) also: Phrases,
    pub(super) rule: Rule<'static>,
}

/// Returns a row that matches every reply of a host.
const fn row(cause: Cause, scope: Scope) -> Row {
    Row {
        origin: Origin::Host,
        provider: None,
        needs_host: false,
        also: &[],
        rule: Rule {
            stages: &[],
            codes: &[],
            statuses: &[],
            words: &[],
            unless: &[],
            verdict: Verdict { cause, scope, bounce: Bounce::Transient },
        },
    }
}

/// Returns a row for an unknown recipient, which any sign of another cause overrides.
const fn unknown(bounce: Bounce) -> Row {
    let mut row = row(UnknownRecipient, Recipient);
    row.rule.verdict.bounce = bounce;
    row.at(AFTER_MAIL).unless(OTHER_CAUSES)
}

impl Row {
    const fn origin(mut self, origin: Origin) -> Self {
        self.origin = origin;
        self
    }

    const fn provider(mut self, provider: Provider) -> Self {
        self.provider = Some(provider);
        self
    }

    const fn with_host(mut self) -> Self {
        self.needs_host = true;
        self
    }

    const fn at(mut self, stages: &'static [Stage]) -> Self {
        self.rule.stages = stages;
        self
    }

    const fn code(mut self, patterns: &'static [&'static str]) -> Self {
        self.rule.codes = patterns;
        self
    }

    const fn status(mut self, patterns: &'static [&'static str]) -> Self {
        self.rule.statuses = patterns;
        self
    }

    const fn words(mut self, phrases: Phrases) -> Self {
        self.rule.words = phrases;
        self
    }

    const fn also(mut self, phrases: Phrases) -> Self {
        self.also = phrases;
        self
    }

    const fn unless(mut self, phrases: Phrases) -> Self {
        self.rule.unless = phrases;
        self
    }
}
