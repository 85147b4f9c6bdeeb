//! Finds a person's name and groups in the claims of a provider.
use crate::config::OidcConfig;
use serde_json::Value;

/// What the provider says about a person.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) name: String,
    pub(super) groups: Result<Vec<String>, UnknownGroups>,
}

/// Why a person's groups are not known. Such a person gets no role.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum UnknownGroups {
    #[error("The provider has sent no claim with groups.")]
    Missing,
    /// The claim is a distributed one (OpenID Connect Core section 5.6.2), which is not fetched.
    #[error(
        "The provider has left the groups out, as Entra ID does for a member of more than 200. \
        It has to send only the groups that are assigned to this application, or app roles."
    )]
    Overage,
    #[error("Roles are given by mail address, and the provider has not verified yours.")]
    UnverifiedEmail,
}

/// Whether `claims` have both the name and the groups.
pub(super) fn are_complete(config: &OidcConfig, claims: &Value) -> bool {
    find(claims, &config.name_claim).is_some() && find(claims, &config.groups_claim).is_some()
}

/// Takes each claim from the first of the `sources` that has it. Without a usable name, the person
/// is known by their `subject`.
pub(super) fn account(config: &OidcConfig, subject: &str, sources: &[Value]) -> Account {
    let name = sources.iter().find_map(|c| name(c, &config.name_claim));
    // A person could otherwise enter a colleague's address, and appear as them in the audit log.
    let is_unverified = config.name_claim == "email" && sources.iter().any(has_unverified_email);
    let name = name.filter(|_| !is_unverified);
    Account { name: name.unwrap_or(subject).to_owned(), groups: groups(sources, &config.groups_claim) }
}

fn groups(sources: &[Value], claim: &str) -> Result<Vec<String>, UnknownGroups> {
    // Google sends no groups, so there an address stands for one.
    if claim == "email" && sources.iter().any(has_unverified_email) {
        return Err(UnknownGroups::UnverifiedEmail);
    }
    let is_distributed = |claims: &Value| claims["_claim_names"].get(claim).is_some();
    match sources.iter().find_map(|c| find(c, claim)) {
        Some(groups) => Ok(texts(groups)),
        None if sources.iter().any(is_distributed) => Err(UnknownGroups::Overage),
        None => Err(UnknownGroups::Missing),
    }
}

fn has_unverified_email(claims: &Value) -> bool {
    let verified = &claims["email_verified"];
    verified.as_bool() == Some(false) || verified.as_str() == Some("false")
}

fn name<'a>(claims: &'a Value, claim: &str) -> Option<&'a str> {
    let name = find(claims, claim)?.as_str();
    name.filter(|name| !name.trim().is_empty())
}

/// Returns the claim with this name, or else at this path, such as `realm_access.roles`.
fn find<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let nested = || name.split('.').try_fold(claims, |value, key| value.get(key));
    claims.get(name).or_else(nested).filter(|v| !v.is_null())
}

/// Returns the strings of a list. Some providers send a single group without a list around it.
fn texts(value: &Value) -> Vec<String> {
    let items = match value {
        Value::Array(items) => items.as_slice(),
        single => std::slice::from_ref(single),
    };
    let texts = items.iter().filter_map(Value::as_str);
    texts.map(str::to_owned).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde_json::json;

    fn read(groups_claim: &str, claims: Value) -> Account {
        let config = json!({ "issuer": "", "clientId": "", "groupsClaim": groups_claim });
        account(&serde_json::from_value(config).unwrap(), "u1", &[claims])
    }

    #[test]
    fn groups_are_a_list_or_one_name_at_any_depth() {
        for (claim, claims) in [
            ("groups", json!({ "groups": ["a", 7] })),
            ("groups", json!({ "groups": "a" })),
            ("realm.roles", json!({ "realm": { "roles": ["a"] } })),
            ("https://x.example/g", json!({ "https://x.example/g": ["a"] })),
        ] {
            assert_eq!(read(claim, claims).groups.unwrap(), ["a"], "{claim}");
        }
        assert_eq!(read("groups", json!({ "groups": null })).groups, Err(UnknownGroups::Missing));
    }

    #[test]
    fn an_address_is_unverified_if_either_source_says_so() {
        let config = json!({ "issuer": "", "clientId": "" });
        let config: OidcConfig = serde_json::from_value(config).unwrap();
        let mut sources = [json!({ "email": "a@b" }), json!({ "email": "a@b", "email_verified": false })];
        assert_eq!(account(&config, "u1", &sources).name, "u1");
        sources.reverse();
        assert_eq!(account(&config, "u1", &sources).name, "u1");
    }

    #[test]
    fn an_address_that_the_provider_calls_unverified_names_nobody() {
        for (claims, expected) in [
            (json!({ "email": "a@b" }), "a@b"),
            (json!({ "email": "a@b", "email_verified": true }), "a@b"),
            (json!({ "email": "a@b", "email_verified": false }), "u1"),
            (json!({ "email": "a@b", "email_verified": "false" }), "u1"),
            (json!({ "email": " " }), "u1"),
            (json!({}), "u1"),
        ] {
            assert_eq!(read("groups", claims).name, expected);
        }
    }
}
