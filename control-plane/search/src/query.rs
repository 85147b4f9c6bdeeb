//! Translates the filter of a request, and its caller's scope, into terms.
use crate::{
    address::{canonical, canonical_parts},
    document::{Field, NULL_SENDER, States, hash},
    spelling::fold_text,
    term::Term,
    typed::{self, Pattern, SubjectReading, Word},
};
use sealane_policy::{PolicySnapshot, fold};
use sealane_records::{
    FieldError,
    v1::{self, MailEncryption, MailState},
};
use sealane_types::{AccessScope, DAY_MS, MAX_SUBJECT_BYTES, Network, message_id_field, subject_text};
use std::{net::IpAddr, ops::Range, sync::Arc};

/// Maximum bytes of a condition.
const MAX_TEXT_BYTES: usize = 1000;

/// The validated conditions of a search.
#[derive(Debug)]
pub struct Query {
    /// The terms that must all match.
    pub(crate) terms: Vec<Term>,
    /// The terms of the filter `to`, which must all match one recipient that has one of the `states`.
    pub(crate) recipient: Vec<Term>,
    /// The terms of the free text.
    pub(crate) words: Vec<Term>,
    pub(crate) states: States,
    /// The states that the index may have for a matching message.
    pub(crate) indexed_states: States,
    pub(crate) since_ms: u64,
    /// The end of the period, exclusive.
    pub(crate) until_ms: u64,
    pub(crate) with_reception: bool,
    pub(crate) encryption: Option<MailEncryption>,
    /// It says which recipients are outside. Without one, all are.
    pub(crate) policy: Option<Arc<PolicySnapshot>>,
}

impl Query {
    /// Validates a filter. The error names the field, and says what it takes. The caller's `scope`
    /// narrows the candidates down, but only a [`View`](crate::View) hides anything.
    pub fn new(filter: &v1::MessageFilter, scope: &AccessScope) -> Result<Self, FieldError> {
        let recipients: &[Field] =
            if scope.is_limited() { &[Field::Recipients] } else { &[Field::Recipients, Field::Copies] };
        let sender = address_terms(&[Field::Senders], given("from", &filter.from)?);
        let recipient = address_terms(recipients, given("to", &filter.to)?);
        let subject = given("subject", &filter.subject)?.map(subject_term);
        let login = given("submitter", &filter.submitter)?.map(login_term);
        let client = given("client", &filter.client)?.map(client_term);
        let text = given("text", &filter.text)?.unwrap_or_default();
        let addresses = [&[Field::Senders][..], recipients].concat();
        let words = text_terms(&addresses, text, filter.today_ms);
        let conditions = [client.transpose()?, login, subject].into_iter().flatten();
        let terms = conditions.chain(sender).chain(recipient.clone()).chain(words.clone());
        Ok(Self {
            terms: terms.chain(scope_term(scope)).collect(),
            recipient,
            words,
            states: states(filter)?,
            indexed_states: states(filter)?,
            since_ms: filter.since_ms,
            with_reception: filter.with_reception && !scope.is_limited(),
            encryption: match MailEncryption::try_from(filter.encryption) {
                Ok(MailEncryption::Unspecified) => None,
                known => Some(known.map_err(|_| FieldError::new("encryption", "unknown to this version"))?),
            },
            policy: None,
            until_ms: match filter.until_ms {
                0 => u64::MAX,
                until_ms => until_ms,
            },
        })
    }

    /// Lets the search tell the served domains of `policy` from others.
    pub fn with_policy(self, policy: Arc<PolicySnapshot>) -> Self {
        Self { policy: Some(policy), ..self }
    }

    /// Lets the search find as held what only its [`View`](crate::View) shows so.
    pub fn with_holds_of_view(mut self) -> Self {
        if self.states.intersects(States::new([MailState::Held])) {
            self.indexed_states = self.states.and_waiting();
        }
        self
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
    let known = filter.states().filter(|state| MailState::ALL.contains(state));
    if known.count() < filter.states.len() {
        return Err(FieldError::new("states", "unknown to this version"));
    }
    if filter.states.is_empty() {
        return Ok(States::new(MailState::ALL));
    }
    Ok(States::new(filter.states()))
}

/// Returns the terms of a condition on a sender or a recipient.
pub(crate) fn address_terms(fields: &[Field], text: Option<&str>) -> Vec<Term> {
    let patterns = text.into_iter().flat_map(typed::patterns);
    patterns.map(|pattern| address_term(fields, pattern)).collect()
}

fn address_term(fields: &[Field], pattern: Pattern<'_>) -> Term {
    let mut term = Term::default();
    match pattern {
        Pattern::Whole("") => term.or_equals(fields, NULL_SENDER),
        Pattern::Whole(address) => term.or_equals(fields, &canonical(address)),
        Pattern::Ending(domain) => {
            for form in canonical_parts(domain) {
                term.or_ends_with(fields, &form);
            }
        }
        Pattern::Part(part) => {
            let mut forms = canonical_parts(part);
            let name = fold_text(part);
            if !name.is_empty() && fields.contains(&Field::Senders) {
                term.or_contains(&[Field::Name], &name);
            }
            // "Müller" finds mueller@example.org, but a domain with other letters is another domain.
            if !(name.is_empty() || part.contains(['@', '.']) || forms.contains(&name)) {
                forms.push(name);
            }
            for form in forms {
                term.or_contains(fields, &form);
            }
        }
    }
    term
}

fn subject_term(text: &str) -> Term {
    let mut term = Term::default();
    for reading in typed::subject_readings(text) {
        let (SubjectReading::Part(text) | SubjectReading::Beginning(text)) = &reading;
        let folded = fold_text(&subject_text(text));
        match reading {
            _ if folded.is_empty() => {}
            SubjectReading::Part(_) => term.or_contains(&[Field::Subject], &folded),
            SubjectReading::Beginning(_) => term.or_starts_with(&[Field::Subject], &folded),
        }
    }
    term
}

fn login_term(name: &str) -> Term {
    let mut term = Term::default();
    term.or_equals(&[Field::Logins], &fold(name));
    term
}

fn client_term(text: &str) -> Result<Term, FieldError> {
    let client = network(text).map_err(|why| FieldError::new("client", why))?;
    Ok(Term { client: Some(client), ..Term::default() })
}

/// Parses a network, or an address, which may stand in brackets as in a Received field.
fn network(text: &str) -> Result<Network, String> {
    if text.contains('/') {
        return text.parse();
    }
    let address = text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let single = address.and_then(|address| {
        let prefix = if address.to_canonical().is_ipv4() { 32 } else { 128 };
        Network::around(address, prefix)
    });
    single.ok_or_else(|| format!("{text:?} is no IP address: write 192.0.2.1 or 192.0.2.0/24"))
}

/// Returns the terms of free text.
fn text_terms(addresses: &[Field], text: &str, today_ms: u64) -> Vec<Term> {
    // A pasted subject may have words that no record has: those beyond its recorded length, a later
    // tag, or punctuation. Plain words need no such alternative, which costs a pass over the subjects.
    let is_plain = |c: char| c.is_alphanumeric() || " @.-".contains(c);
    let pasted = if text.len() <= MAX_SUBJECT_BYTES && text.chars().all(is_plain) {
        Vec::new()
    } else {
        subject_term(text).texts
    };
    let mut terms = Vec::new();
    for word in typed::words(text) {
        for pattern in typed::patterns(word.text) {
            let mut term = word_term(&word, pattern, today_ms);
            term.texts.extend(address_term(addresses, pattern).texts);
            term.texts.extend(pasted.iter().cloned());
            terms.push(term);
        }
    }
    terms
}

/// Matches anything but an address that a word of free text could mean.
fn word_term(word: &Word<'_>, pattern: Pattern<'_>, today_ms: u64) -> Term {
    let bare = typed::bare(word.text);
    let mut term = subject_term(match (&word.phrase, pattern) {
        (Some(phrase), _) => phrase,
        (None, Pattern::Part(part)) => part,
        (None, _) => word.text,
    });
    term.texts.extend(login_term(bare).texts);
    let message_id = message_id_field(bare.as_bytes());
    Term {
        id: bare.parse().ok(),
        message_id: (!message_id.is_empty()).then(|| hash(&message_id)),
        client: network(bare).ok(),
        period: day(bare, today_ms).filter(|_| word.phrase.is_none()).unwrap_or_default(),
        ..term
    }
}

/// Returns the period of "today" or "yesterday", if the caller has said when its day began.
fn day(word: &str, today_ms: u64) -> Option<Range<u64>> {
    let yesterday_ms = today_ms.checked_sub(DAY_MS)?;
    match word.to_ascii_lowercase().as_str() {
        "today" => Some(today_ms..today_ms.saturating_add(DAY_MS)),
        "yesterday" => Some(yesterday_ms..today_ms),
        _ => None,
    }
}

/// Matches at least the records that are visible in a limited scope.
fn scope_term(scope: &AccessScope) -> Option<Term> {
    let mut term = Term::default();
    for domain in scope.domains() {
        let at = if domain.starts_with('.') { "" } else { "@" };
        let suffix = format!("{at}{domain}");
        term.or_ends_with(&[Field::Senders, Field::Recipients, Field::LetterOrigin], &suffix);
    }
    for name in scope.submitters() {
        term.or_equals(&[Field::Logins, Field::LetterOrigin], &fold(name));
    }
    scope.is_limited().then_some(term)
}
