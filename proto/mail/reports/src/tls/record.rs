//! `_smtp._tls` records (RFC 8460 section 3).
use crate::uri::has_scheme;

/// Maximum number of report destinations per domain, and maximum bytes of each URI.
const MAX_DESTINATIONS: usize = 5;
const MAX_URI_BYTES: usize = 1024;

/// Returns the `rua` URIs from the TXT records at `_smtp._tls.DOMAIN`, each given with its strings
/// joined. The result is empty unless there is exactly one TLSRPTv1 record.
pub fn destinations(records: &[String]) -> Vec<String> {
    let of_version = |r: &&String| {
        let rest = r.strip_prefix("v=TLSRPTv1");
        rest.is_some_and(|rest| rest.trim_start().starts_with(';'))
    };
    let mut records = records.iter().filter(of_version);
    let (Some(record), None) = (records.next(), records.next()) else {
        return Vec::new();
    };
    let fields = record.split(';').filter_map(|field| field.split_once('='));
    let rua = fields.filter(|(name, _)| name.trim() == "rua");
    rua.flat_map(|(_, uris)| uris.split(','))
        .map(str::trim)
        .filter(|uri| uri.len() <= MAX_URI_BYTES && (has_scheme(uri, "mailto:") || has_scheme(uri, "https://")))
        .take(MAX_DESTINATIONS)
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_record_of_the_right_version_counts() {
        let of = |records: &[&str]| {
            let records: Vec<String> = records.iter().map(|r| (*r).to_owned()).collect();
            destinations(&records)
        };
        let good = "v=TLSRPTv1; rua=mailto:a@b.example , https://c.example/x;";
        assert_eq!(of(&[good]), ["mailto:a@b.example", "https://c.example/x"]);
        assert_eq!(of(&["v=spf1 -all", good]).len(), 2);
        for none in [
            &[good, good][..],
            &["v=TLSRPTv10; rua=mailto:a@b.example"],
            &["rua=mailto:a@b.example; v=TLSRPTv1"],
            &["v=TLSRPTv1; rua=http://c.example"],
            &[],
        ] {
            assert!(of(none).is_empty(), "{none:?}");
        }
    }
}
