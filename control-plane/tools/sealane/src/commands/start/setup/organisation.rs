//! The name, the time zone and the language in which a site's mails and pick-up pages speak.
use super::plan::quoted;
use crate::prompt::ask;
use anyhow::anyhow;
use clap::Args;

#[derive(Args, Debug, Clone, Default)]
pub(super) struct Organisation {
    /// Your organisation's name, for pick-up pages, their notices and bounces.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["policy", "restore", "from_postfix"])]
    organisation: Option<String>,
    /// The time zone of the dates in these, such as Europe/Berlin. Default: UTC.
    #[arg(long, value_name = "ZONE", conflicts_with_all = ["policy", "restore", "from_postfix"])]
    time_zone: Option<String>,
    /// Their language: en or de. Default: en.
    #[arg(long, value_name = "LANGUAGE", conflicts_with_all = ["policy", "restore", "from_postfix"])]
    language: Option<String>,
}

impl Organisation {
    /// Asks for the name and the time zone, as far as they are missing.
    pub(super) fn complete(&mut self) -> anyhow::Result<()> {
        if self.organisation.is_none() {
            let check = |name: &str| {
                Self { organisation: Some(name.to_owned()), ..Self::default() }.check().map(|()| name.to_owned())
            };
            self.organisation = ask("Your organisation's name, as outside recipients know it:", check)?;
        }
        if self.time_zone.is_none() {
            let check = |zone: &str| {
                Self { time_zone: Some(zone.to_owned()), ..Self::default() }.check().map(|()| zone.to_owned())
            };
            self.time_zone = ask("Its time zone, such as Europe/Berlin:", check)?;
        }
        Ok(())
    }

    /// Lets the policy's own check judge the values.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let document = format!("kind: Domain\nname: a.example\n{}", self.field());
        sealane_policy::parse_with_passwords(document, "").map(drop).map_err(|e| anyhow!(e.reason))
    }

    /// Returns the field `letters` of a Domain document, or nothing.
    pub(super) fn field(&self) -> String {
        let given = [("organisation", &self.organisation), ("timeZone", &self.time_zone), ("language", &self.language)];
        let lines =
            given.into_iter().filter_map(|(name, value)| Some(format!("  {name}: {}\n", quoted(value.as_ref()?))));
        let lines: String = lines.collect();
        if lines.is_empty() { lines } else { format!("letters:\n{lines}") }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_text_and_a_wrong_zone_is_refused() {
        let with = |zone: &str| Organisation {
            organisation: Some("St. Mary's: \"Ward #1\"".into()),
            time_zone: Some(zone.into()),
            language: None,
        };
        with("europe/berlin").check().unwrap();
        assert!(with("Europe/Berln").check().unwrap_err().to_string().contains("timeZone"));
        assert_eq!(Organisation::default().field(), "");
    }
}
