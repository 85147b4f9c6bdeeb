//! The longer lists of [phrases](super::is_phrase) that the built-in rules look for.

pub(super) type Phrases = &'static [&'static str];

/// The ways to say that something does not exist. They are about the mailbox only if the enhanced
/// status is.
pub(super) const NOT_FOUND: Phrases = &[
    "*unknown*",
    "no such*",
    "*not exist*",
    "*n't exist*",
    "nonexistent",
    "non-existent",
    "*not found*",
    "*notfound*",
    "no mailbox*",
    "invalid recipient*",
    "invalid mailbox*",
    "has moved",
    "no longer on server",
];

/// The ways to say that the mailbox does not exist, which need no enhanced status.
pub(super) const NO_SUCH_MAILBOX: Phrases = &[
    "user unknown",
    "unknown user",
    "unknown or illegal user",
    "unknown or illegal alias",
    "unknown local part",
    "recipient unknown",
    "unknown recipient*",
    "address unknown",
    "mailbox unknown",
    "unknown mailbox",
    "no such user",
    "no such mailbox",
    "no such recipient",
    "no such address",
    "no such account",
    "no such local user",
    "no such person",
    "no mailbox",
    "user not found",
    "mailbox not found",
    "recipient not found",
    "address not found",
    "account not found",
    "user not known",
    "recipient not recognized",
    "user not exist*",
    "user does not exist",
    "user doesn't exist",
    "recipient does not exist",
    "address does not exist",
    "account does not exist",
    "tried to reach does not exist",
    "invalid recipient",
    "invalid mailbox",
    "invalid user",
    "not a valid mailbox",
    "not a valid user",
    "not a valid recipient",
    "this user doesn't have a",
    "not listed in domino directory",
    "not listed in public name",
];

/// Signs that a reply which seems to be about an unknown mailbox has another cause. Servers send 5.1.1
/// for a full mailbox, a rate limit and much else.
pub(super) const OTHER_CAUSES: Phrases = &[
    // The reply is about the sender or the client. Postfix may send 5.1.1 for an unknown sender.
    "*sender*",
    "mail from",
    "return path",
    "return-path",
    "reverse",
    "relay access",
    "relaying",
    // The mailbox exists.
    "*quota*",
    "*full",
    "disk space",
    "*disabled*",
    "*suspended*",
    "*inactive*",
    "temporar*",
    // A policy or a filter.
    "*spam*",
    "*block*",
    "*blacklist*",
    "*policy*",
    "too many",
    "*authenticat*",
    "*tls*",
    // A failure of DNS or of the delivery agent.
    "*domain*",
    "host unknown",
    "unknown host*",
    "host not found",
    "unknown error",
    "no such file",
    "*procmail*",
    // The text of a template with which receipt rules of Amazon SES bounce any unwanted mail.
    "mailbox does not exist",
];

pub(super) const MAILBOX_FULL: Phrases = &[
    "mailbox full",
    "mailbox is full",
    "over quota",
    "overquota",
    "quota exceeded",
    "out of storage",
    "disk space",
    "mailbox exceeds",
    "mailbox size limit",
    // The remark that is added to a DSN whose text for people contradicts its status.
    "also says: quota",
];

pub(super) const MAILBOX_DISABLED: Phrases = &[
    "disabled",
    "inactive",
    "deactivated",
    "discontinued",
    "account is locked",
    "account suspended",
    "account is suspended",
    "account has been suspended",
];

/// The words that mean rate limiting if the status is 4.7.z.
pub(super) const RATE: Phrases =
    &["too many", "rate", "ratelimited", "throttled", "throttling", "slow", "busy", "volume", "frequent"];

/// The words that mean rate limiting with any status.
pub(super) const RATE_LIMIT: Phrases = &[
    "rate limit*",
    "rate-limit*",
    "ratelimit*",
    "at a rate",
    "throttl*",
    "too many messages",
    "too quickly",
    "frequency limit*",
];

pub(super) const CONNECTIONS: Phrases = &["concurrent connection*", "too many connections", "too many concurrent"];

pub(super) const GREYLISTING: Phrases = &["greylist*", "graylist*", "grey-list*", "gray-list*", "postgrey"];

pub(super) const AUTHENTICATION: Phrases = &[
    "spf",
    "dkim",
    "dmarc",
    "unauthenticated email",
    "is unauthenticated",
    "authentication information",
    "authentication checks",
];

pub(super) const REVERSE_DNS: Phrases =
    &["ptr", "rdns", "reverse dns", "reverse hostname", "reverse lookup", "cannot find your hostname"];

pub(super) const BLOCKED: Phrases =
    &["blocked", "banned", "blacklist*", "black list*", "blocklist*", "block list*", "dnsbl*", "rbl", "*spamhaus*"];

pub(super) const SPAM: Phrases = &[
    "spam",
    "unsolicited",
    "virus*",
    "malware",
    "phishing",
    "content rejected",
    "nature of the content",
    "security issue",
    "blacklisted url",
];

/// Signs that a reply is about our IP address.
pub(super) const ABOUT_SOURCE_ADDRESS: Phrases = &["ip", "ips", "netblock", "client", "your network"];

/// Signs that a reply is about the sender, or about a domain in the message.
pub(super) const ABOUT_SENDER: Phrases = &[
    "sender",
    "sending domain",
    "your domain",
    "from domain",
    "from this domain",
    "url domain*",
    "spf",
    "dkim",
    "dmarc",
    "unauthenticated",
    "message-id",
];

/// Signs that a reply is about one mailbox.
pub(super) const ABOUT_MAILBOX: Phrases = &[
    "mailbox",
    "this recipient",
    "for recipient",
    "per recipient",
    "to this user",
    "for this user",
    "to this address",
    "is receiving",
];
