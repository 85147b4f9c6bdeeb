//! Writes the XML of a DMARC report (RFC 9990 section 3.1.1).
use crate::Report;
use quick_xml::escape::escape;
use sealane_records::{reports::messages, v1};

const NAMESPACE: &str = "urn:ietf:params:xml:ns:dmarc-2.0";

fn value(name: &str, text: impl ToString) -> String {
    format!("<{name}>{}</{name}>\n", escape(text.to_string()))
}

fn element(name: &str, children: impl IntoIterator<Item = String>) -> String {
    format!("<{name}>\n{}</{name}>\n", String::from_iter(children))
}

pub(super) fn text(report: &Report<'_, v1::DmarcCounts>) -> String {
    let rows = report.counts.rows.iter().cloned();
    let (unlisted, listed): (Vec<_>, Vec<_>) = rows.partition(|row| row.source_ip.is_empty());
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<feedback xmlns=\"{NAMESPACE}\">\n{}{}{}{}</feedback>\n",
        value("version", "1.0"),
        metadata(report, messages(&unlisted)),
        policy(report.counts),
        String::from_iter(listed.iter().map(record)),
    )
}

fn metadata(report: &Report<'_, v1::DmarcCounts>, unlisted: u64) -> String {
    let (begin, end) = report.range();
    let mut children = vec![
        value("org_name", report.submitter),
        value("email", report.contact()),
        value("report_id", format!("{}@{}", report.id, report.submitter)),
        element("date_range", [value("begin", begin), value("end", end)]),
    ];
    if unlisted > 0 {
        let text = format!("{unlisted} messages from further sources are not listed");
        children.push(value("error", text));
    }
    children.push(value("generator", "Sealane"));
    element("report_metadata", children)
}

fn policy(counts: &v1::DmarcCounts) -> String {
    let policy = counts.policy.clone().unwrap_or_default();
    let alignment = |is_strict| if is_strict { "s" } else { "r" };
    let children = [
        value("domain", &counts.domain),
        value("discovery_method", "treewalk"),
        value("p", &policy.p),
        value("sp", &policy.sp),
        value("np", &policy.np),
        value("adkim", alignment(policy.is_dkim_strict)),
        value("aspf", alignment(policy.is_spf_strict)),
        value("testing", if policy.is_testing { "y" } else { "n" }),
    ];
    element("policy_published", children)
}

fn record(row: &v1::DmarcRow) -> String {
    let verdict = |is_aligned| if is_aligned { "pass" } else { "fail" };
    let mut evaluated = vec![
        value("disposition", &row.disposition),
        value("dkim", verdict(row.is_dkim_aligned)),
        value("spf", verdict(row.is_spf_aligned)),
    ];
    if !row.reason.is_empty() {
        evaluated.push(element("reason", [value("type", &row.reason)]));
    }
    let counted =
        [value("source_ip", &row.source_ip), value("count", row.messages), element("policy_evaluated", evaluated)];
    let identifiers = [value("header_from", &row.header_from), value("envelope_from", &row.envelope_from)];
    let result = |name, of: &v1::DmarcAuthResult, detail| {
        element(name, [value("domain", &of.domain), detail, value("result", &of.result)])
    };
    let dkim = row.dkim.iter().map(|of| result("dkim", of, value("selector", &of.selector)));
    let spf = row.spf.iter().map(|of| result("spf", of, value("scope", "mfrom")));
    let children =
        [element("row", counted), element("identifiers", identifiers), element("auth_results", dkim.chain(spf))];
    element("record", children)
}
