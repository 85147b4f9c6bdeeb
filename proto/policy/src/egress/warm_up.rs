//! IP warm-up: daily limits that let a new source address build a reputation with receivers.
use crate::{
    document::{FieldError, err},
    egress::{self, YamlEgress},
    yaml::{ConversionError, wrong},
};
use jiff::{
    SignedDuration,
    civil::{Date, date},
};
use schemars::JsonSchema;
use sealane_records::v1;
use serde::{Deserialize, Serialize};

const EPOCH: Date = date(1970, 1, 1);
/// Maximum length of a warm-up schedule, in days.
const MAX_DAYS: usize = 366;

/// A schedule of daily message limits for a new source address, per receiver.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlWarmUp {
    /// The first day of `perDay`, as `YYYY-MM-DD`.
    begins: String,
    /// For each day (UTC), the number of attempts that the whole cluster may make from this address
    /// to each receiver. After the last day there is no limit.
    per_day: Vec<u32>,
    /// The source of mail above the day's limit. By default it is sent by relay nodes that do not
    /// have the new address. If there are none, it stays queued until the next day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    otherwise: Option<Box<YamlEgress>>,
}

/// Days from the epoch to a date such as "2026-12-01".
fn day(text: &str) -> Option<u32> {
    let date: Date = text.trim().parse().ok()?;
    u32::try_from(EPOCH.duration_until(date).as_hours() / 24).ok()
}

fn written(day: u32) -> String {
    let since = SignedDuration::from_hours(i64::from(day) * 24);
    let date = EPOCH.checked_add(since);
    date.map(|d| d.to_string()).unwrap_or_default()
}

impl YamlWarmUp {
    pub(crate) fn into_wire(self) -> Result<v1::WarmUp, ConversionError> {
        let Some(begins) = day(&self.begins) else {
            let reason = format!("{:?}: write a date, such as 2026-12-01", self.begins);
            return wrong("egress.warmUp.begins", reason);
        };
        let otherwise = self.otherwise.map(|o| o.into_wire()).transpose()?;
        Ok(v1::WarmUp { begins, per_day: self.per_day, otherwise: otherwise.map(Into::into) })
    }

    pub(crate) fn readable(w: &v1::WarmUp) -> Self {
        let otherwise = w.otherwise.as_ref();
        Self {
            begins: written(w.begins),
            per_day: w.per_day.clone(),
            otherwise: otherwise.map(|o| Box::new(YamlEgress::readable(o))),
        }
    }
}

pub(crate) fn check(w: &v1::WarmUp) -> Result<(), FieldError> {
    if !(1..=MAX_DAYS).contains(&w.per_day.len()) || w.per_day.contains(&0) {
        let reason = format!("write a number above 0 for each of 1 to {MAX_DAYS} days");
        return err("egress.warmUp.perDay", reason);
    }
    let Some(otherwise) = &w.otherwise else {
        return Ok(());
    };
    if otherwise.warm_up.is_some() {
        return err("egress.warmUp.otherwise.warmUp", "one address warms up at a time: leave it out");
    }
    egress::check(otherwise)
        .map_err(|e| FieldError { field: e.field.replacen("egress", "egress.warmUp.otherwise", 1), ..e })
}

/// Returns the source that is warming up: the egress address, or else the proxy.
pub fn source_of(egress: &v1::Egress) -> &str {
    if egress.address.is_empty() { &egress.proxy } else { &egress.address }
}

/// Returns the message limit per receiver on `day`, counted in UTC days since 1970. It is
/// 0 before the warm-up begins, and `None` (unlimited) after it ends.
pub fn day_limit(w: &v1::WarmUp, day: u32) -> Option<u32> {
    let Some(passed) = day.checked_sub(w.begins) else {
        return Some(0);
    };
    let passed = usize::try_from(passed).ok()?;
    w.per_day.get(passed).copied()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{parse_yaml, to_yaml};
    use sealane_records::v1::document::Kind;

    fn parse(warm_up: &str) -> Result<v1::Document, String> {
        let egress = format!("{{address: 192.0.2.9, warmUp: {{{warm_up}}}}}");
        let yaml = format!("kind: Destination\nname: '*'\negress: {egress}\n");
        let parsed = parse_yaml(yaml, "t", &mut || [9; 16]);
        parsed.map(|d| d[0].wire().clone()).map_err(|e| e.to_string())
    }

    #[test]
    fn each_day_has_its_limit_and_later_there_is_none() {
        let document =
            parse("begins: 2026-12-01, perDay: [50, 100], otherwise: {address: 192.0.2.5, hostname: out.example.org}");
        let document = document.unwrap();
        let again = parse_yaml(to_yaml(std::slice::from_ref(&document)), "t", &mut || [9; 16]);
        assert_eq!(again.unwrap()[0].wire(), &document);
        let Some(Kind::Destination(d)) = document.kind else { panic!("another kind") };
        let warm_up = d.egress.unwrap().warm_up.unwrap();
        let first = day("2026-12-01").unwrap();
        let limits = [first - 1, first, first + 1, first + 2].map(|day| day_limit(&warm_up, day));
        assert_eq!(limits, [Some(0), Some(50), Some(100), None]);
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (warm_up, field) in [
            ("begins: soon, perDay: [50]", "egress.warmUp.begins"),
            ("begins: 2026-12-01, perDay: []", "egress.warmUp.perDay"),
            ("begins: 2026-12-01, perDay: [1, 0]", "egress.warmUp.perDay"),
            ("begins: 2026-12-01, perDay: [1], otherwise: {address: x}", "egress.warmUp.otherwise.address"),
        ] {
            let error = parse(warm_up).unwrap_err();
            assert!(error.contains(&format!("{field}: ")), "{error}");
        }
    }
}
