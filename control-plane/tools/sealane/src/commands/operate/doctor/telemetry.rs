//! Checks that telemetry does not leave the machine without TLS.
use super::{Finding, advise, fail, ok};
use crate::local_config::Telemetry;
use sealane_runtime::telemetry::Endpoint;

const SUBJECT: &str = "telemetry";

pub(super) fn check(process: &str, telemetry: Option<&Telemetry>) -> Option<Finding> {
    let url = telemetry?.otlp_endpoint.as_deref()?;
    Some(match url.parse::<Endpoint>() {
        Ok(collector) if collector.is_exposed() => advise(
            SUBJECT,
            format!("{process} exports to {collector} without TLS"),
            "write https:// in `telemetry.otlpEndpoint`, or run a collector on this machine",
        ),
        Ok(collector) => ok(SUBJECT, format!("{process} is set to export to {collector}")),
        Err(e) => fail(SUBJECT, format!("{process}: `telemetry.otlpEndpoint` is invalid"), e.to_string()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::operate::doctor::Severity;

    #[test]
    fn a_collector_on_another_machine_needs_tls() {
        for (url, expected) in [
            (None, None),
            (Some("https://otel.example"), Some(Severity::Ok)),
            (Some("http://127.0.0.1:4317"), Some(Severity::Ok)),
            (Some("http://otel.example:4317"), Some(Severity::Warn)),
            (Some("otel.example:4317"), Some(Severity::Fail)),
        ] {
            let otlp_endpoint = url.map(str::to_owned);
            let finding = check("relay-node", Some(&Telemetry { otlp_endpoint }));
            assert_eq!(finding.map(|f| f.severity), expected, "{url:?}");
        }
    }
}
