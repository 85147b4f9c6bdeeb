//! Parses the TXT record that announces an MTA-STS policy (RFC 8461 section 3.1).

/// Returns the policy `id`, if there is exactly one STSv1 record and its id is valid.
pub(super) fn id(records: &[Vec<u8>]) -> Option<String> {
    let texts = records.iter().filter_map(|r| std::str::from_utf8(r).ok());
    let sts_records: Vec<&str> = texts.filter(|r| is_sts_record(r)).collect();
    let [only] = sts_records[..] else {
        return None;
    };
    let mut fields = only.split(';').filter_map(|field| field.split_once('='));
    let (_, id) = fields.find(|(name, _)| name.trim() == "id")?;
    let id = id.trim();
    let is_id = (1..=32).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_alphanumeric());
    is_id.then(|| id.to_owned())
}

fn is_sts_record(record: &str) -> bool {
    let rest = record.strip_prefix("v=STSv1");
    rest.is_some_and(|rest| rest.trim_start().starts_with(';'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_id_needs_exactly_one_valid_record() {
        let id = |records: &[&str]| {
            let records: Vec<_> = records.iter().map(|r| r.as_bytes().to_vec()).collect();
            id(&records)
        };
        assert_eq!(id(&["v=STSv1; id=20160831085700Z;"]).as_deref(), Some("20160831085700Z"));
        assert_eq!(id(&["other", "v=STSv1;id=1"]).as_deref(), Some("1"));
        for none in [
            &[][..],
            &["v=STSv1; id=1;", "v=STSv1; id=2;"],
            &["v=STSv1;"],
            &["v=STSv1; id=;"],
            &["v=STSv1; id=a-b;"],
            &["v=STSv10; id=1;"],
            &["v=STSv2; id=1;"],
            &["id=1; v=STSv1;"],
        ] {
            assert_eq!(id(none), None, "{none:?}");
        }
    }
}
