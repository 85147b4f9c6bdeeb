//! The conditions of a search, as they are in the URL and in the form.
use super::labels::{Badge, encryption_label};
use crate::ui::{self, Choice};
use jiff::Timestamp;
use sealane_admin_client::message::period;
use sealane_wire::v1::{self, MailEncryption, MailState};
use serde::Deserialize;
use tonic::Status;

/// The parameters in the URL. They have the meaning of the flags of `sealane message list`.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Search {
    pub(super) q: String,
    pub(super) from: String,
    pub(super) to: String,
    pub(super) subject: String,
    pub(super) submitter: String,
    pub(super) client: String,
    pub(super) state: String,
    pub(super) encryption: String,
    /// A time with an offset, which the script sends, or anything else that `--since` takes.
    pub(super) since: String,
    /// Like `since`. A day is included, and a time is not.
    pub(super) until: String,
    /// The start of the local day, which the script sends if `q` names a day. Empty: that of UTC.
    pub(super) today: String,
    /// The page token.
    pub(super) page: String,
}

impl Search {
    /// Returns `path` with these conditions, and the page token `page`.
    pub(super) fn url(&self, path: &str, page: &str) -> String {
        let parameters: [(&str, &str); 12] = [
            ("q", &self.q),
            ("from", &self.from),
            ("to", &self.to),
            ("subject", &self.subject),
            ("submitter", &self.submitter),
            ("client", &self.client),
            ("state", &self.state),
            ("encryption", &self.encryption),
            ("since", &self.since),
            ("until", &self.until),
            ("today", &self.today),
            ("page", page),
        ];
        ui::url(path, &parameters)
    }

    pub(super) fn has_conditions(&self) -> bool {
        !self.url("", "").is_empty()
    }

    /// Fails with `InvalidArgument`, as a node does for the conditions that it checks.
    pub(super) fn filter(&self) -> Result<v1::MessageFilter, Status> {
        let states: Vec<i32> = MailState::named(&self.state).into_iter().map(i32::from).collect();
        if states.is_empty() && !self.state.is_empty() {
            let mistake = "state: choose one from the list";
            return Err(Status::invalid_argument(mistake));
        }
        let encryption = MailEncryption::named(&self.encryption);
        if encryption.is_none() && !self.encryption.is_empty() {
            return Err(Status::invalid_argument("encryption: choose one from the list"));
        }
        let (Some(since_ms), Some(until_ms)) = (self.since_ms(), self.until_ms()) else {
            let mistake = "since, until: write 2h, yesterday, 2026-03-01 or 2026-03-01T14:30Z";
            return Err(Status::invalid_argument(mistake));
        };
        if until_ms > 0 && until_ms <= since_ms {
            let mistake = "The period ends before it begins.";
            return Err(Status::invalid_argument(mistake));
        }
        Ok(v1::MessageFilter {
            with_reception: false,
            from: self.from.clone(),
            to: self.to.clone(),
            subject: self.subject.clone(),
            submitter: self.submitter.clone(),
            client: self.client.clone(),
            states,
            encryption: encryption.unwrap_or_default().into(),
            since_ms,
            until_ms,
            text: self.q.clone(),
            today_ms: period::since(&self.today).unwrap_or_else(|_| period::today_ms()),
        })
    }

    pub(super) fn since_ms(&self) -> Option<u64> {
        parse_time(&self.since, period::since)
    }

    pub(super) fn until_ms(&self) -> Option<u64> {
        parse_time(&self.until, period::until)
    }
}

/// Returns milliseconds since 1970, or 0 for an empty text.
fn parse_time(text: &str, parse: fn(&str) -> Result<u64, String>) -> Option<u64> {
    match text {
        "" => Some(0),
        text => parse(text).ok(),
    }
}

/// The values of the form's fields.
pub(super) struct SearchForm {
    pub(super) search: Search,
    pub(super) states: Vec<Choice>,
    pub(super) encryptions: Vec<Choice>,
    pub(super) since: DayField,
    pub(super) until: DayField,
    /// Whether one of the filters that are folded away is in use.
    pub(super) is_unfolded: bool,
}

/// One end of the period. Both fields are empty if it is open.
#[derive(Default)]
pub(super) struct DayField {
    /// The first or last day in UTC.
    pub(super) day: String,
    /// The exact time, from which the script computes the local day.
    pub(super) instant: String,
}

impl SearchForm {
    pub(super) fn new(search: Search) -> Self {
        let choice = |value: &str, label: &'static str| Choice::new(value, label, &search.state);
        let mut states = vec![choice("", "Any"), choice("waiting", "Still in the queue")];
        states.extend(MailState::ALL.map(|s| choice(s.name(), Badge::of_state(s).label)));
        let encryptions = [MailEncryption::Unspecified].into_iter().chain(MailEncryption::ALL);
        let encryptions = encryptions.map(|one| Choice::new(one.name(), encryption_label(one), &search.encryption));
        let folded = [&search.subject, &search.submitter, &search.client, &search.encryption];
        let is_unfolded = folded.iter().any(|value| !value.is_empty());
        Self {
            states,
            encryptions: encryptions.collect(),
            since: DayField::new(search.since_ms(), 0).unwrap_or_default(),
            until: DayField::new(search.until_ms(), 1).unwrap_or_default(),
            is_unfolded,
            search,
        }
    }
}

impl DayField {
    /// The day is that of `earlier_ms` before the time, because the end of a period is exclusive.
    fn new(at_ms: Option<u64>, earlier_ms: i64) -> Option<Self> {
        let at_ms = i64::try_from(at_ms?).ok().filter(|ms| *ms > 0)?;
        let within = Timestamp::from_millisecond(at_ms - earlier_ms).ok()?;
        Some(Self {
            day: within.strftime("%Y-%m-%d").to_string(),
            instant: Timestamp::from_millisecond(at_ms).ok()?.to_string(),
        })
    }
}
