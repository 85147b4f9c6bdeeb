//! The requirements of Gmail and Microsoft for senders, as far as DNS and the policy decide them.
//!
//! Gmail asks all senders for a forward-confirmed PTR record and for SPF or DKIM. From 5,000
//! messages a day, both Gmail and Outlook.com ask for SPF, DKIM and a DMARC policy that passes.
use super::Status;
use crate::{Finding, advise, ok};

/// How the mail of a domain fares from its worst source.
#[derive(Debug, Clone, Copy)]
pub(super) struct Authentication {
    pub(super) ptr: Status,
    pub(super) spf: Status,
    pub(super) dkim: Status,
    pub(super) dmarc: Status,
}

impl Authentication {
    /// Returns one finding for each set of requirements.
    pub(super) fn findings(self, domain: &str) -> [Finding; 3] {
        let ptr = ("PTR", self.ptr);
        let either = ("SPF or DKIM", self.spf.min(self.dkim));
        let [spf, dkim, dmarc] = [("SPF", self.spf), ("DKIM", self.dkim), ("DMARC", self.dmarc)];
        [
            finding(domain, "Gmail's DNS requirements for all senders", &[ptr, either]),
            finding(domain, "Gmail's DNS requirements for bulk senders", &[ptr, spf, dkim, dmarc]),
            finding(domain, "Microsoft's DNS requirements for bulk senders", &[spf, dkim, dmarc]),
        ]
    }
}

fn finding(domain: &str, requirements: &str, conditions: &[(&str, Status)]) -> Finding {
    let statuses = conditions.iter().map(|(_, status)| *status);
    let worst = statuses.fold(Status::Met, Status::max);
    let deciding = conditions.iter().filter(|(_, status)| *status == worst);
    let names = deciding.map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    let text = |verdict: &str| format!("{requirements} {verdict}: {names}");
    let help = "see the findings about this domain and its source addresses";
    match worst {
        Status::Met => ok(domain, text("are met")),
        Status::Delegated => ok(domain, text("depend on the smart host")),
        Status::Unknown => advise(domain, text("could not be checked"), help),
        Status::Unmet => advise(domain, text("are not met"), help),
    }
}
