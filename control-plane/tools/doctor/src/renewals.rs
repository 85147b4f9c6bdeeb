//! Checks the automatic renewal of identities: whether the CA's machine answers, and whom.
use super::{Finding, relay_health::printable, warn};
use sealane_admin_client::text::date;
use sealane_types::DAY_MS;
use sealane_wire::{IDENTITY_DAYS, v1};
use std::collections::BTreeMap;

/// How long the CA's machine may be silent, and a request unanswered, in milliseconds.
const TIMEOUT_MS: u64 = DAY_MS;

/// `first_expiry_ms` is when the first identity of a node or a relay expires.
pub(super) fn check(observations: &v1::Observations, first_expiry_ms: Option<u64>, now_ms: u64) -> Vec<Finding> {
    let mut by_identity: BTreeMap<&str, Vec<&v1::Renewal>> = BTreeMap::new();
    for (_, renewal) in observations.renewals() {
        by_identity.entry(renewal.present.as_ref().map_or("", |present| &present.identity)).or_default().push(renewal);
    }
    let silent = observations.authority().filter(|authority| now_ms.saturating_sub(authority.at_ms) > TIMEOUT_MS);
    let mut all =
        Vec::from_iter(silent.map(|authority| lost_authority(authority, first_expiry_ms.filter(|at| *at > now_ms))));
    for (identity, renewals) in by_identity {
        let identity = printable(identity);
        let is_late =
            |renewal: &&&v1::Renewal| renewal.certificate.is_empty() && renewal.requested_ms + TIMEOUT_MS < now_ms;
        if has_rivals(&renewals) {
            let text = "two keys have asked to renew it, so somebody has a copy of its key";
            let help = format!("revoke it, and give its machine a new one: sealane pki revoke {identity}");
            all.push(warn(&format!("renewal of {identity}"), text, help).about("two keys"));
        } else if let Some(late) = renewals.iter().find(is_late).filter(|_| silent.is_none()) {
            all.push(unanswered(&identity, late));
        }
    }
    all
}

/// Whether two requests are for the same period. The certificates of successive ones expire two thirds of a lifetime apart.
fn has_rivals(renewals: &[&v1::Renewal]) -> bool {
    let mut ends = Vec::from_iter(renewals.iter().map(|renewal| renewal.expires_ms));
    ends.sort_unstable();
    ends.iter().zip(ends.iter().skip(1)).any(|(first, next)| next - first < u64::from(IDENTITY_DAYS) * DAY_MS / 2)
}

fn lost_authority(authority: &v1::AuthorityObservation, first_expiry_ms: Option<u64>) -> Finding {
    let deadline =
        first_expiry_ms.map(|at_ms| format!(". Mail flows until {}, when the first one expires", date(at_ms)));
    let text = format!(
        "the machine of {} has the CA, and has renewed no identities since {}{}",
        printable(&authority.machine),
        date(authority.at_ms),
        deadline.unwrap_or_default()
    );
    let help = "before then, run sealane pki renew there, which says why. If that machine is lost, \
                run sealane setup --restore on a new one, or put a copy of /etc/sealane/pki on another";
    warn("CA", text, help)
}

fn unanswered(identity: &str, renewal: &v1::Renewal) -> Finding {
    let (what, help) = if renewal.refusal.is_empty() {
        ("no machine has answered".to_owned(), "run sealane automate on the machine that has /etc/sealane/pki")
    } else {
        let help = "if its machine is retired, switch it off and revoke the identity. Otherwise invite it again";
        (format!("the CA refuses it: {}", printable(&renewal.refusal)), help)
    };
    warn(&format!("renewal of {identity}"), format!("it expires at {}, and {what}", date(renewal.expires_ms)), help)
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::observation::About;

    fn request(expires_day: u64, certificate: &'static str, refusal: &str) -> About {
        About::Renewal(v1::Renewal {
            present: Some(v1::CertificateFacts { identity: "relay/r".into(), ..Default::default() }),
            expires_ms: expires_day * DAY_MS,
            requested_ms: (expires_day - 121) * DAY_MS,
            certificate: certificate.into(),
            refusal: refusal.into(),
            ..Default::default()
        })
    }

    #[test]
    fn a_silent_ca_a_late_answer_and_a_second_key_are_findings() {
        let visit = |day| About::Authority(v1::AuthorityObservation { machine: "one".into(), at_ms: day * DAY_MS });
        for (rows, words) in [
            (vec![visit(500), request(365, "issued", ""), request(609, "issued", "")], None),
            (vec![visit(500), request(621, "", "")], None),
            (vec![request(609, "", "")], Some("no machine has answered")),
            (vec![visit(500), request(609, "", "it was removed")], Some("refuses it: it was removed")),
            (vec![visit(400), request(609, "", "")], Some("Mail flows until 1971-09-02")),
            (vec![visit(500), request(609, "issued", ""), request(609, "issued", "")], Some("two keys")),
        ] {
            let observations = rows.into_iter().map(|about| v1::Observation::new("", about)).collect();
            let found = check(&v1::Observations { observations }, Some(609 * DAY_MS), 500 * DAY_MS);
            assert_eq!(found.len(), usize::from(words.is_some()), "{found:?}");
            assert!(found.iter().zip(words).all(|(finding, words)| finding.text.contains(words)), "{found:?}");
        }
    }
}
