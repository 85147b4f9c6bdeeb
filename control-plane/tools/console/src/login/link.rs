//! The login of a console on loopback: whoever can read its output may use it.
use crate::{page::StatusPage, secret::Secret, session::lock};
use http::StatusCode;
use sealane_runtime::identity::Person;
use std::{fmt, sync::Mutex, time::Duration};
use tokio::time::Instant;

/// A POST request to this path makes the console print a link.
pub(super) const REQUEST_PATH: &str = "/login/link";
/// How long an unused link is valid.
const LINK_LIFETIME: Duration = Duration::from_secs(3600);
/// Minimum time before the same link is printed again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(5);

/// Makes one-time links. At most one is valid at a time.
pub(crate) struct Links {
    /// The scheme, host and port of the links.
    origin: String,
    person: Person,
    print: Box<dyn Fn(&str) + Send + Sync>,
    current: Mutex<Option<Link>>,
}

struct Link {
    token: Secret,
    expires: Instant,
    printed: Instant,
}

impl Links {
    pub(crate) fn new(origin: String, person: Person, print: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self { origin, person, print: Box::new(print), current: Mutex::default() }
    }

    /// Prints a valid link. Any local process can ask for that, so a link that is still valid is
    /// repeated and not replaced, and not more often than [`REPEAT_INTERVAL`].
    pub(crate) fn announce(&self, now: Instant) {
        let mut current = lock(&self.current);
        let link = match current.as_mut().filter(|link| now < link.expires) {
            Some(link) if now < link.printed + REPEAT_INTERVAL => return,
            Some(link) => link,
            None => current.insert(Link { token: Secret::random(), expires: now + LINK_LIFETIME, printed: now }),
        };
        link.printed = now;
        let url = format!("{}/login?token={}", self.origin, link.token.as_str());
        (self.print)(&url);
    }

    /// Uses up the current link and returns its person, if `token` is that link's.
    pub(super) fn redeem(&self, token: &str, now: Instant) -> Option<Person> {
        let mut current = lock(&self.current);
        let redeemed = current.take_if(|link| now < link.expires && link.token.matches(token));
        redeemed.map(|_| self.person.clone())
    }
}

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Links").finish_non_exhaustive()
    }
}

/// Returns a page that offers to print a link.
pub(super) fn offer(status: StatusCode, title: &'static str) -> StatusPage {
    let advice = "This console is opened with a one-time link, which it prints in its terminal.";
    StatusPage::new(status, title, advice).with_button("Print a new link", REQUEST_PATH)
}
