//! The field `brake` of a Submitter, which holds the mail of a login that sends too much.
use crate::{
    access::{check_rate, parse_rate},
    document::{FieldError, err},
    yaml::{ConversionError, ms, words::Word, wrong},
};
use schemars::JsonSchema;
use sealane_records::v1;
use serde::{Deserialize, Serialize};

/// The limit beyond which the mail of one login is accepted and held, until a person decides.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlBrake {
    /// The number of recipients in a time, such as `500/1h`, for each login on all relays together.
    recipients: Word,
    /// The number of held messages of one login beyond which its mail is deferred with 452. Default: 10000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_held: Option<u64>,
}

impl YamlBrake {
    pub(crate) fn into_wire(self) -> Result<v1::BrakeLimit, ConversionError> {
        let (most, per_ms) = parse_rate(&self.recipients.0).or_else(|(_, why)| wrong("brake.recipients", why))?;
        if self.max_held == Some(0) {
            return wrong("brake.maxHeld", "must be at least 1");
        }
        Ok(v1::BrakeLimit { most, per_ms, max_held: self.max_held.unwrap_or(0) })
    }

    pub(crate) fn readable(limit: &v1::BrakeLimit) -> Self {
        Self { recipients: Word(brake_rate(limit)), max_held: Some(limit.max_held).filter(|most| *most > 0) }
    }
}

/// Formats the rate of a limit as it is written in the policy, such as `500/1h`.
pub fn brake_rate(limit: &v1::BrakeLimit) -> String {
    format!("{}/{}", limit.most, ms(limit.per_ms))
}

pub(crate) fn check(submitter: &v1::SubmitterDocument) -> Result<(), FieldError> {
    let Some(limit) = &submitter.brake else { return Ok(()) };
    check_rate(limit.most, limit.per_ms, "recipients").or_else(|why| err("brake.recipients", why))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::{parse_with_passwords, to_yaml};

    #[test]
    fn a_brake_survives_being_written_and_a_wrong_one_names_its_field() {
        let parse = |brake: &str| {
            let text = format!("kind: Submitter\nname: app\nnetworks: 10.0.0.1\nsenders: '*'\nbrake: {brake}\n");
            parse_with_passwords(text, "t").map(|parsed| parsed.0)
        };
        for good in ["{ recipients: 500/1h }", "{ recipients: 9 / h, maxHeld: 7 }"] {
            let stored = parse(good).unwrap();
            assert_eq!(parse_with_passwords(to_yaml(&stored), "t").unwrap().0, stored);
        }
        for (wrong, expected) in [
            ("{ recipients: 500 }", "such as 100/1h"),
            ("{ recipients: 0/1h }", "brake.recipients"),
            ("{ recipients: 5/7d }", "in 1s to 1d"),
            ("{ recipients: 5/1h, maxHeld: 0 }", "brake.maxHeld"),
            ("{ messages: 5/1h }", "recipients"),
        ] {
            let why = parse(wrong).unwrap_err().to_string();
            assert!(why.contains(expected), "{wrong}: {why}");
        }
    }
}
