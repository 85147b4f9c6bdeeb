//! Translates the filter of a request, and its caller's scope, into terms.
use crate::{
    address::{canonical, canonical_parts},
    document::{Field, NULL_SENDER, States, fold_subject, hash},
    term::Term,
};
use sealane_policy::fold;
use sealane_records::{
    FieldError,
    v1::{self, MailState},
};
use sealane_types::{AccessScope, Network, message_id_field, subject_text};
use std::net::IpAddr;

/// Maximum bytes of a condition.
const MAX_TEXT_BYTES: usize = 1000;
/// Maximum number of words of free text. Each may cost a pass over the index.
const MAX_WORDS: usize = 12;

/// The validated conditions of a search.
#[derive(Debug)]
pub struct Query {
    /// The terms that must all match.
    pub(crate) terms: Vec<Term>,
    /// The term of the filter `to`, which must match a recipient that has one of the `states`.
    pub(crate) recipient: Option<Term>,
    /// The terms of the free text.
    pub(crate) words: Vec<Term>,
    pub(crate) states: States,
    pub(crate) since_ms: u64,
    /// The end of the period, exclusive.
    pub(crate) until_ms: u64,
}

impl Query {
    /// Validates a filter. The error names the field, and says what it takes. The caller's `scope`
    /// narrows the candidates down, but only a [`View`](crate::View) hides anything.
    pub fn new(filter: &v1::MessageFilter, scope: &AccessScope) -> Result<Self, FieldError> {
        let recipients: &[Field] = if scope.is_limited() {
            &[Field::Recipients]
        } else {
            &[Field::Recipients, Field::Copies]
        };
        let sender = given("from", &filter.from)?.map(|t| address_term(&[Field::Senders], t));
        let recipient = given("to", &filter.to)?.map(|text| address_term(recipients, text));
        let subject = given("subject", &filter.subject)?.map(subject_term);
        let login = given("submitter", &filter.submitter)?.map(login_term);
        let client = given("client", &filter.client)?.map(client_term);
        let text = given("text", &filter.text)?.unwrap_or_default();
        if text.split_whitespace().count() > MAX_WORDS {
            let why = format!("give at most {MAX_WORDS} words");
            return Err(FieldError::new("text", why));
        }
        let addresses = [&[Field::Senders][..], recipients].concat();
        let word = |word: &str| word_term(&addresses, word);
        let words: Vec<Term> = text.split_whitespace().map(word).collect();
        let conditions = [
            client.transpose()?,
            login,
            sender,
            recipient.clone(),
            subject,
        ];
        let terms = conditions.into_iter().flatten().chain(words.clone());
        Ok(Self {
            terms: terms.chain(scope_term(scope)).collect(),
            recipient,
            words,
            states: states(filter)?,
            since_ms: filter.since_ms,
            until_ms: match filter.until_ms {
                0 => u64::MAX,
                until_ms => until_ms,
            },
        })
    }

    /// Whether the search can find refusals.
    pub fn includes_refusals(&self) -> bool {
        self.states.intersects(States::new([MailState::Refused]))
    }
}

/// Returns the trimmed text of a condition, or `None` if it is empty.
pub(crate) fn given<'a>(field: &'static str, text: &'a str) -> Result<Option<&'a str>, FieldError> {
    let text = text.trim_start_matches('\u{feff}').trim();
    if text.len() > MAX_TEXT_BYTES {
        let why = format!("give at most {MAX_TEXT_BYTES} bytes");
        return Err(FieldError::new(field, why));
    }
    Ok(Some(text).filter(|text| !text.is_empty()))
}

fn states(filter: &v1::MessageFilter) -> Result<States, FieldError> {
    let known = filter
        .states()
        .filter(|state| MailState::ALL.contains(state));
    if known.count() < filter.states.len() {
        return Err(FieldError::new("states", "unknown to this version"));
    }
    if filter.states.is_empty() {
        return Ok(States::new(MailState::ALL));
    }
    Ok(States::new(filter.states()))
}

/// Matches a part of an address, or the whole address that ends `text` in angle brackets. A name
/// before the brackets is ignored, so that an address can be pasted from a mail program.
fn address_term(fields: &[Field], text: &str) -> Term {
    let mut term = Term::default();
    match text.strip_suffix('>').and_then(|t| t.rsplit_once('<')) {
        Some((_, "")) => term.or_equals(fields, NULL_SENDER),
        Some((_, address)) => term.or_equals(fields, &canonical(address.trim())),
        None => {
            for part in canonical_parts(text) {
                term.or_contains(fields, &part);
            }
        }
    }
    term
}

fn subject_term(text: &str) -> Term {
    let mut term = Term::default();
    term.or_contains(&[Field::Subject], &fold_subject(&subject_text(text)));
    term
}

fn login_term(name: &str) -> Term {
    let mut term = Term::default();
    term.or_equals(&[Field::Logins], &fold(name));
    term
}

fn client_term(text: &str) -> Result<Term, FieldError> {
    let client = network(text).map_err(|why| FieldError::new("client", why))?;
    Ok(Term {
        client: Some(client),
        ..Term::default()
    })
}

/// Parses a network, or an address, which may stand in brackets as in a Received field.
fn network(text: &str) -> Result<Network, String> {
    if text.contains('/') {
        return text.parse();
    }
    let address = text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let single = address.and_then(|address| {
        let prefix = if address.to_canonical().is_ipv4() {
            32
        } else {
            128
        };
        Network::around(address, prefix)
    });
    single.ok_or_else(|| format!("{text:?} is no IP address: write 192.0.2.1 or 192.0.2.0/24"))
}

/// Matches anything that a word of free text could mean.
fn word_term(addresses: &[Field], word: &str) -> Term {
    let mut term = address_term(addresses, word);
    term.texts.extend(subject_term(word).texts);
    term.texts.extend(login_term(word).texts);
    let message_id = message_id_field(word.as_bytes());
    Term {
        id: word.parse().ok(),
        message_id: (!message_id.is_empty()).then(|| hash(&message_id)),
        client: network(word).ok(),
        ..term
    }
}

/// Matches at least the records that are visible in a limited scope.
fn scope_term(scope: &AccessScope) -> Option<Term> {
    let mut term = Term::default();
    for domain in scope.domains() {
        let at = if domain.starts_with('.') { "" } else { "@" };
        let suffix = format!("{at}{domain}");
        term.or_ends_with(&[Field::Senders, Field::Recipients], &suffix);
    }
    for name in scope.submitters() {
        term.or_equals(&[Field::Logins], &fold(name));
    }
    scope.is_limited().then_some(term)
}
