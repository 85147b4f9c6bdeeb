//! Decides from the CA's errors which names to leave out, and whether the rest is worth ordering.
use instant_acme::{Identifier, Problem};
use sealane_types::{is_within, sanitize};
use sealane_wire::v1;

/// Maximum length of a stored error, in bytes.
const MAX_ERROR_BYTES: usize = 400;
/// The error types that concern a name, and not the account or the CA (RFC 8555 section 6.7).
const NAME_ERRORS: [&str; 7] =
    ["caa", "connection", "dns", "incorrectResponse", "rejectedIdentifier", "tls", "unauthorized"];

/// Makes the CA's text safe to store and to display.
pub(super) fn safe_text(text: &str) -> String {
    sanitize(text.as_bytes(), MAX_ERROR_BYTES)
}

pub(super) fn rejection(name: &str, error: &str) -> v1::AcmeRejection {
    v1::AcmeRejection { name: name.to_owned(), error: safe_text(error), retry_after_ms: 0 }
}

/// Returns the explanation of a problem, or else its type.
pub(super) fn describe(problem: &Problem) -> &str {
    let text = problem.detail.as_deref().or(problem.r#type.as_deref());
    text.unwrap_or("the CA gave no reason")
}

/// Returns the type of a problem without its namespace, such as `badNonce`.
pub(super) fn error_type(problem: &Problem) -> &str {
    let urn = problem.r#type.as_deref().unwrap_or_default();
    urn.trim_start_matches("urn:ietf:params:acme:error:")
}

/// Returns the words of an explanation that may be DNS names.
fn mentioned_names(detail: &str) -> impl Iterator<Item = &str> {
    let words = detail.split(|c: char| !c.is_ascii_alphanumeric() && !"-.".contains(c));
    words.map(|word| word.trim_end_matches('.'))
}

/// Returns whether a rate limit applies to `name`. CAs count certificates by registered domain, so
/// the problem may give a parent of the name.
fn limits(problem: &Problem, name: &str) -> bool {
    let identifiers = problem.subproblems.iter().filter_map(|sub| match &sub.identifier {
        Some(Identifier::Dns(domain)) => Some(domain.as_str()),
        _ => None,
    });
    let domains = identifiers.chain(mentioned_names(describe(problem)));
    domains.filter(|domain| domain.contains('.')).any(|domain| is_within(name, domain))
}

/// Returns those of `names` that a problem with a whole order blames. Subproblems are optional
/// (RFC 8555 section 6.7.1), so a name in the explanation counts too.
///
/// A rate limit blames none of the `required` names. They work, and their failures would add up
/// until the certificate lost them.
pub(super) fn blamed_names(problem: &Problem, names: &[String], required: &[String]) -> Vec<v1::AcmeRejection> {
    let detail = describe(problem);
    if error_type(problem) == "rateLimited" {
        let optional = names.iter().filter(|name| !required.contains(name));
        let limited = optional.filter(|name| limits(problem, name));
        return limited.map(|name| rejection(name, detail)).collect();
    }
    let concerns_a_name = NAME_ERRORS.contains(&error_type(problem));
    let is_mentioned = |name: &str| mentioned_names(detail).any(|word| word == name);
    let blame = |name: &String| {
        let identifier = Some(Identifier::Dns(name.clone()));
        let mut subproblems = problem.subproblems.iter();
        match subproblems.find(|sub| sub.identifier == identifier) {
            Some(sub) => Some(rejection(name, sub.detail.as_deref().unwrap_or(detail))),
            None => (concerns_a_name && is_mentioned(name)).then(|| rejection(name, detail)),
        }
    };
    names.iter().filter_map(blame).collect()
}

/// Returns the names of `order` without the `rejected` ones, or `None` if they are not worth a
/// certificate.
pub(super) fn remaining_names(order: &v1::AcmeOrder, rejected: &[v1::AcmeRejection]) -> Option<Vec<String>> {
    let remains = |name: &String| rejected.iter().all(|r| r.name != *name);
    let is_worthwhile = order.required_names.iter().all(remains) && order.due_names.iter().any(remains);
    is_worthwhile.then(|| order.names.iter().filter(|n| remains(n)).cloned().collect())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn names(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn blamed(kind: &str, detail: &str, subproblems: &Value) -> Vec<String> {
        let kind = format!("urn:ietf:params:acme:error:{kind}");
        let problem = json!({ "type": kind, "detail": detail, "subproblems": subproblems });
        let problem = serde_json::from_value(problem).unwrap();
        let blamed = blamed_names(&problem, &names("a.example mta-sts.a.example"), &[]);
        blamed.into_iter().map(|r| r.name).collect()
    }

    #[test]
    fn a_name_is_blamed_by_a_subproblem_or_as_a_whole_word() {
        let none = json!([]);
        let detail = "Cannot issue for \"mta-sts.a.example\": no public suffix";
        assert_eq!(blamed("rejectedIdentifier", detail, &none), ["mta-sts.a.example"]);
        assert!(blamed("serverInternal", detail, &none).is_empty());
        let one = json!([{ "identifier": { "type": "dns", "value": "a.example" } }]);
        assert_eq!(blamed("malformed", "refused", &one), ["a.example"]);
    }

    #[test]
    fn a_rate_limit_blames_the_names_in_the_domain_that_it_gives() {
        let both = "a.example mta-sts.a.example";
        for (detail, expected) in [
            (r#"too many certificates (50) for "a.example" in"#, both),
            ("too many certificates for: a.example: see", both),
            ("failed for mta-sts.a.example.", "mta-sts.a.example"),
            ("too many certificates for sts.a.example", ""),
            ("too many new orders from this account, for example.", ""),
        ] {
            let found = blamed("rateLimited", detail, &json!([]));
            assert_eq!(found, names(expected), "{detail}");
        }
        let one = json!([{ "identifier": { "type": "dns", "value": "a.example" } }]);
        assert_eq!(blamed("rateLimited", "too many", &one), names(both));
    }

    #[test]
    fn an_order_goes_on_only_with_its_required_names_and_one_that_is_due() {
        let order = v1::AcmeOrder {
            names: names("old new newer"),
            required_names: names("old"),
            due_names: names("new newer"),
            ..Default::default()
        };
        let without = |text| {
            let rejected: Vec<_> = names(text).iter().map(|n| rejection(n, "no")).collect();
            remaining_names(&order, &rejected)
        };
        assert_eq!(without("new"), Some(names("old newer")));
        assert_eq!(without("new newer"), None);
        assert_eq!(without("old"), None);
    }
}
