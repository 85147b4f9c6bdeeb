//! The state changes of a domain's DKIM keys during a rotation. Pure.
use jiff::civil::Date;
use sealane_dns_records::is_obsolete;
use sealane_wire::v1::{
    self,
    dkim_key::{Algorithm, State},
};

/// Starts a rotation by adding pending keys, unless some are pending already. Drops retired keys
/// whose records are no longer needed.
pub(super) fn begin(
    mut document: v1::DkimKeyDocument,
    kinds: impl Iterator<Item = Algorithm>,
    subdomains: bool,
    today: Date,
) -> v1::DkimKeyDocument {
    document.subdomains |= subdomains;
    document.keys.retain(|k| !is_obsolete(k, today));
    if pending(&document).next().is_none() {
        for kind in kinds {
            let letter = match kind {
                Algorithm::Ed25519 => 'e',
                Algorithm::Rsa | Algorithm::Unspecified => 'r',
            };
            let first = format!("{}{letter}", today.strftime("%Y%m%d"));
            let others = (2..).map(|n| format!("{first}{n}"));
            let free = |s: &String| document.keys.iter().all(|k| k.selector != *s);
            let selector = std::iter::once(first.clone()).chain(others).find(free);
            document.keys.push(v1::DkimKey {
                selector: selector.unwrap_or_default(),
                algorithm: kind.into(),
                state: State::Pending.into(),
                ..Default::default()
            });
        }
    }
    document
}

/// Returns the keys that are waiting for their DNS records to be published.
pub(super) fn pending(document: &v1::DkimKeyDocument) -> impl Iterator<Item = &v1::DkimKey> {
    document.keys.iter().filter(|k| k.state() == State::Pending)
}

/// Activates the pending keys and retires the active ones, whose records must stay published until
/// `until`.
pub(super) fn switch(mut document: v1::DkimKeyDocument, until: Date) -> v1::DkimKeyDocument {
    for key in &mut document.keys {
        match key.state() {
            State::Pending => key.state = State::Active.into(),
            State::Active | State::Unspecified => {
                key.state = State::Retired.into();
                key.published_until = until.to_string();
            }
            State::Retired => {}
        }
    }
    document
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::civil::date;

    fn shown(document: &v1::DkimKeyDocument) -> Vec<String> {
        let key = |k: &v1::DkimKey| format!("{} {:?} {}", k.selector, k.state(), k.published_until);
        document.keys.iter().map(key).collect()
    }

    #[test]
    fn rotation_activates_new_keys_and_keeps_retired_ones_until_their_date() {
        let both = || [Algorithm::Rsa, Algorithm::Ed25519].into_iter();
        let first = begin(v1::DkimKeyDocument::default(), both(), false, date(2026, 3, 1));
        assert_eq!(shown(&first), ["20260301r PENDING ", "20260301e PENDING "]);
        // Resuming an interrupted rotation keeps the same keys.
        let again = begin(first.clone(), both(), false, date(2026, 3, 2));
        assert_eq!(again, first);
        let first = switch(again, date(2026, 3, 9));
        assert_eq!(shown(&first), ["20260301r ACTIVE ", "20260301e ACTIVE "]);
        // A second rotation on the same day needs a different selector.
        let one = || std::iter::once(Algorithm::Rsa);
        let second = begin(first, one(), false, date(2026, 3, 1));
        let second = switch(second, date(2026, 3, 9));
        let expected = ["20260301r RETIRED 2026-03-09", "20260301e RETIRED 2026-03-09", "20260301r2 ACTIVE "];
        assert_eq!(shown(&second), expected);
        let third = begin(second, one(), false, date(2026, 3, 9));
        assert_eq!(third.keys.len(), 4, "the last day");
        let fourth = begin(third, one(), false, date(2026, 3, 10));
        assert_eq!(shown(&fourth), ["20260301r2 ACTIVE ", "20260309r PENDING "]);
    }
}
