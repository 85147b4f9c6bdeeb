//! What the nodes' metrics and `sealane doctor` both conclude from observations and from the settings of notices.
use crate::v1::{self, observation::About, route_observation::Outcome};
use sealane_types::DAY_MS;

/// The remaining validity below which the renewal of a certificate is overdue, in milliseconds. One of 90 days is
/// normally renewed 30 days before it expires.
pub const RENEWAL_MARGIN_MS: u64 = 21 * DAY_MS;
/// The lifetime of the identities that `sealane setup` issues and `sealane pki renew` renews, in days.
pub const IDENTITY_DAYS: u16 = 365;
/// The start of the name of an identity that may send notices, although it has the role viewer.
pub const DOCTOR_PREFIX: &str = "sealane-doctor-";

impl v1::Validity {
    /// Converts the times of a certificate, which are in seconds since the epoch.
    pub fn of_seconds((not_before, not_after): (i64, i64)) -> Self {
        let ms = |seconds| u64::try_from(seconds).unwrap_or(0).saturating_mul(1000);
        Self { not_before_ms: ms(not_before), not_after_ms: ms(not_after) }
    }

    pub fn lifetime_ms(&self) -> u64 {
        self.not_after_ms.saturating_sub(self.not_before_ms)
    }

    pub fn covers(&self, now_ms: u64) -> bool {
        (self.not_before_ms..self.not_after_ms).contains(&now_ms)
    }

    /// Whether a certificate of ours is to be renewed: it is not valid yet, or has a third of its lifetime left. That
    /// lifetime counts as `days` at most, because a renewal is backdated.
    pub fn is_due(&self, days: u16, now_ms: u64) -> bool {
        let lifetime_ms = self.lifetime_ms().min(u64::from(days) * DAY_MS);
        now_ms < self.not_before_ms || self.not_after_ms.saturating_sub(now_ms) <= lifetime_ms / 3
    }

    /// Whether the certificate should have been renewed. Automatic renewals leave a third of the lifetime, so a short
    /// one is overdue only in its last quarter.
    pub fn is_overdue(&self, now_ms: u64) -> bool {
        self.not_after_ms.saturating_sub(now_ms) <= RENEWAL_MARGIN_MS.min(self.lifetime_ms() / 4)
    }
}

impl v1::Observation {
    /// The name of the observation of the MX hosts of all domains that are not served.
    pub const MX_HOSTS: &str = "mx";
    /// The names of the observations of the latest backup that succeeded, and of the latest that failed.
    pub const BACKUP_SUCCESS: &str = "success";
    pub const BACKUP_FAILURE: &str = "failure";

    pub fn new(name: &str, about: About) -> Self {
        Self { name: name.to_owned(), revision: 0, about: Some(about) }
    }
}

impl v1::Observations {
    /// Returns the observations of routes, each with its name.
    pub fn routes(&self) -> impl Iterator<Item = (&str, &v1::RouteObservation)> {
        self.observations.iter().filter_map(|observation| match &observation.about {
            Some(About::Route(route)) => Some((observation.name.as_str(), route)),
            _ => None,
        })
    }

    /// Returns the validity of each identity's newest certificate, with the identity as "role/name".
    pub fn identities(&self) -> impl Iterator<Item = (&str, v1::Validity)> {
        self.observations.iter().filter_map(|observation| match &observation.about {
            Some(About::Identity(identity)) => Some((observation.name.as_str(), identity.validity?)),
            _ => None,
        })
    }

    /// Returns the requests for renewals, each with its name.
    pub fn renewals(&self) -> impl Iterator<Item = (&str, &v1::Renewal)> {
        self.observations.iter().filter_map(|observation| match &observation.about {
            Some(About::Renewal(renewal)) => Some((observation.name.as_str(), renewal)),
            _ => None,
        })
    }

    /// Returns when the machine with the CA has last looked at those requests.
    pub fn authority(&self) -> Option<&v1::AuthorityObservation> {
        self.observations.iter().find_map(|observation| match &observation.about {
            Some(About::Authority(authority)) => Some(authority),
            _ => None,
        })
    }

    /// Returns the ledger of notices and its revision, which is 0 if none is stored.
    pub fn ledger(&self) -> (v1::NoticeLedger, u64) {
        let found = self.observations.iter().find_map(|observation| match &observation.about {
            Some(About::Notices(ledger)) => Some((ledger.clone(), observation.revision)),
            _ => None,
        });
        found.unwrap_or_default()
    }

    fn backup(&self, name: &str) -> Option<&v1::BackupObservation> {
        self.observations.iter().find_map(|observation| match &observation.about {
            Some(About::Backup(backup)) if observation.name == name => Some(backup),
            _ => None,
        })
    }

    /// Returns when the newest backup was completed.
    pub fn newest_backup_ms(&self) -> Option<u64> {
        self.backup(v1::Observation::BACKUP_SUCCESS).map(|backup| backup.at_ms)
    }

    /// Returns the latest run of a backup, if it failed.
    pub fn failed_backup(&self) -> Option<&v1::BackupObservation> {
        self.backup(v1::Observation::BACKUP_FAILURE).filter(|failed| Some(failed.at_ms) > self.newest_backup_ms())
    }

    /// Whether a backup is overdue. A site that has never made one, and sets no age, is taken to want none.
    pub fn lacks_recent_backup(&self, settings: &v1::NoticesDocument, now_ms: u64) -> bool {
        match self.newest_backup_ms() {
            Some(at_ms) => now_ms.saturating_sub(at_ms) > settings.effective_max_backup_age_ms(),
            None => settings.max_backup_age_ms > 0,
        }
    }
}

impl v1::RouteObservation {
    pub fn has_failed(&self) -> bool {
        !matches!(self.outcome(), Outcome::Unspecified | Outcome::Ready)
    }

    /// Whether mail on this route will stop because the server's certificate has not been renewed.
    pub fn is_about_to_expire(&self, now_ms: u64) -> bool {
        self.needs_valid_certificate && self.certificate.is_some_and(|validity| validity.is_overdue(now_ms))
    }
}

impl v1::NoticesDocument {
    /// Returns how long mail may be deferred before that is a finding, in milliseconds. All other periods of
    /// monitoring are multiples of it.
    pub fn effective_grace_ms(&self) -> u64 {
        if self.grace_ms == 0 { 600_000 } else { self.grace_ms }
    }

    /// Returns the age at which the newest backup is a finding, in milliseconds.
    pub fn effective_max_backup_age_ms(&self) -> u64 {
        if self.max_backup_age_ms == 0 { 2 * DAY_MS } else { self.max_backup_age_ms }
    }

    /// Returns the pause between two looks of a node at what it monitors.
    pub fn poll_interval(&self) -> std::time::Duration {
        std::time::Duration::from_millis((self.effective_grace_ms() / 20).clamp(250, 30_000))
    }
}

/// Whether held mail is about to expire. That begins three days before, which covers a weekend. Under a short
/// lifetime it begins halfway, so that a hold is no finding from its first moment.
pub fn is_hold_ending(accepted_ms: u64, expires_ms: u64, now_ms: u64) -> bool {
    let lifetime_ms = expires_ms.checked_sub(accepted_ms);
    lifetime_ms.is_some_and(|lifetime_ms| expires_ms <= now_ms + (3 * DAY_MS).min(lifetime_ms / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewal_is_overdue_in_the_last_three_weeks_or_the_last_quarter() {
        for (lifetime, first_overdue_day) in [(365, 344), (90, 69), (44, 33), (8, 6)] {
            let validity = v1::Validity { not_before_ms: 0, not_after_ms: lifetime * DAY_MS };
            assert!(!validity.is_overdue(first_overdue_day * DAY_MS - 1), "{lifetime}");
            assert!(validity.is_overdue(first_overdue_day * DAY_MS), "{lifetime}");
        }
    }

    #[test]
    fn a_renewal_is_due_before_the_start_and_in_the_last_third_however_far_it_was_backdated() {
        for (start, end, first_due_day) in [(100, 466, 345), (1, 610, 489), (100, 130, 120)] {
            let validity = v1::Validity { not_before_ms: start * DAY_MS, not_after_ms: end * DAY_MS };
            let is_due = |day| validity.is_due(IDENTITY_DAYS, day * DAY_MS);
            assert_eq!([start - 1, start, first_due_day - 1].map(is_due), [true, false, false], "{end}");
            assert!(is_due(first_due_day) && is_due(end + 1), "{end}");
        }
    }

    #[test]
    fn a_failed_backup_counts_until_one_succeeds_and_none_is_due_unless_the_site_makes_them() {
        let run = |name, at_ms| {
            v1::Observation::new(name, About::Backup(v1::BackupObservation { at_ms, failure: String::new() }))
        };
        let usual = v1::NoticesDocument::default();
        let weekly = v1::NoticesDocument { max_backup_age_ms: 8 * DAY_MS, ..usual.clone() };
        let mut all = v1::Observations { observations: vec![run(v1::Observation::BACKUP_FAILURE, 5)] };
        assert!(all.failed_backup().is_some());
        assert!(!all.lacks_recent_backup(&usual, 9) && all.lacks_recent_backup(&weekly, 9));
        all.observations.push(run(v1::Observation::BACKUP_SUCCESS, 6));
        assert!(all.failed_backup().is_none());
        assert!(all.lacks_recent_backup(&usual, 3 * DAY_MS) && !all.lacks_recent_backup(&weekly, 3 * DAY_MS));
    }
}
