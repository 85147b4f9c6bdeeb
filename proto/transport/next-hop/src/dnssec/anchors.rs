//! DNSSEC trust anchors, and insecure zones that are exempt from validation.
use hickory_resolver::proto::{
    dnssec::{self, Verifier, rdata::DNSKEY},
    rr::Name,
    serialize::txt::trust_anchor::{Entry, Parser},
};

/// The flags of a key-signing key: Zone Key and Secure Entry Point (RFC 4034 section 2.1.1).
const KEY_SIGNING_KEY: u16 = 257;

/// The keys that are trusted without a signature, each with its zone. The default is the root's.
#[derive(Debug, Clone)]
pub struct TrustAnchors(Vec<(Name, DNSKEY)>);

impl Default for TrustAnchors {
    fn default() -> Self {
        let root = dnssec::TrustAnchors::default();
        let keys = (0..root.len()).filter_map(|index| root.get(index));
        let keys = keys.map(|key| DNSKEY::with_flags(KEY_SIGNING_KEY, key.clone()));
        Self(keys.map(|key| (Name::root(), key)).collect())
    }
}

impl TrustAnchors {
    /// Returns the keys as lines of a zone file.
    pub(super) fn lines(&self) -> Vec<String> {
        let line = |(zone, key): &(Name, DNSKEY)| format!("{} IN DNSKEY {key}", zone.to_ascii());
        self.0.iter().map(line).collect()
    }

    pub(super) fn for_hickory(&self) -> dnssec::TrustAnchors {
        let mut anchors = dnssec::TrustAnchors::empty();
        for (zone, key) in &self.0 {
            anchors.insert_with_name(key.public_key(), zone.into());
        }
        anchors
    }

    /// Returns whether `name` is in one of `insecure_zones`. A trust anchor in such a zone turns
    /// validation on again for the names below it (RFC 7646 section 1.1).
    pub(super) fn exempt(&self, insecure_zones: &[Name], name: &Name) -> bool {
        insecure_zones.iter().any(|zone| {
            let mut anchors = self.0.iter().map(|(anchor, _)| anchor);
            zone.zone_of(name) && !anchors.any(|a| zone.zone_of(a) && a.zone_of(name))
        })
    }
}

/// Reads a file of DNSKEY records, as `dig` prints them. The root's keys are added unless the file
/// has a key for the root.
pub fn anchors(file: Option<&str>) -> Result<TrustAnchors, String> {
    let Some(text) = file else {
        return Ok(TrustAnchors::default());
    };
    let text = text.trim_start_matches('\u{feff}').replace('\r', "");
    let entries = Parser::new(text).parse();
    let entries = entries.map_err(|e| format!("needs DNSKEY records as in a zone file: {e}"))?;
    let mut keys = Vec::new();
    for entry in entries {
        if let Entry::DNSKEY(record) = entry {
            let mut zone = record.name().clone();
            let key = record.data().clone();
            zone.set_fqdn(true);
            key.key().map_err(|e| format!("has a DNSKEY record that cannot be used: {e}"))?;
            keys.push((zone, key));
        }
    }
    if keys.is_empty() {
        return Err("has no DNSKEY record".to_owned());
    }
    if !keys.iter().any(|(zone, _)| zone.is_root()) {
        keys.extend(TrustAnchors::default().0);
    }
    Ok(TrustAnchors(keys))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    const KEY: &str =
        "DNSKEY 257 3 13 mdsswUyr3DPW132mOi8V9xESWE8jTo0dxCjjnopKl+GqJxpVXckHAeF+KkxLbxILfDLUT0rAK9iUzy1L53eKGQ==";

    #[test]
    fn a_file_of_keys_replaces_the_root_only_if_it_has_one() {
        let count = |text: &str| anchors(Some(text)).map(|a| a.lines().len());
        assert_eq!(count(&format!(". 3600 IN {KEY}\n")), Ok(1));
        assert_eq!(count(&format!("\u{feff}corp.example. 3600 IN {KEY}\r\n")), Ok(3));
        for bad in ["", "; nothing\n", "corp.example. IN DS 1 13 2 aa\n"] {
            let why = count(bad).err();
            assert!(why.is_some_and(|w| w.contains("DNSKEY")), "{bad:?}");
        }
    }

    #[test]
    fn the_default_anchors_are_the_keys_that_debian_ships_for_the_root() {
        let debian = std::fs::read_to_string("/usr/share/dns/root.key").unwrap();
        let ours = TrustAnchors::default().lines();
        for key in anchors(Some(&debian)).unwrap().lines() {
            assert!(ours.contains(&key), "{key}");
        }
    }

    #[test]
    fn an_anchor_inside_an_insecure_zone_turns_validation_on_again() {
        let name = |text: &str| Name::from_ascii(text).unwrap();
        let anchors = anchors(Some(&format!("corp.internal. IN {KEY}\n"))).unwrap();
        let zones = [name("internal."), name("lab.corp.internal.")];
        for (host, exempt) in [
            ("mx.Other.INTERNAL.", true),
            ("mx.corp.internal.", false),
            ("mx.lab.corp.internal.", true),
            ("mx.notinternal.", false),
            ("internal.example.", false),
        ] {
            assert_eq!(anchors.exempt(&zones, &name(host)), exempt, "{host}");
        }
    }
}
