//! The routes in the rules of a Flow document, which follow the same rules as any other route.
use super::{Verifiers, route};
use sealane_crd::PolicyRoute;
use serde_json::Value;

/// Fills in the passwords of the routes in `document.rules` from their Secrets. The API server does
/// not look inside rules, so this is also where a password in the open is refused.
pub(super) fn resolve_routes(
    label: &str,
    document: &mut Value,
    values: &Verifiers,
) -> Result<(), String> {
    let rules = document.get_mut("rules").and_then(Value::as_array_mut);
    for rule in rules.into_iter().flatten() {
        let name = rule.get("name").and_then(Value::as_str).unwrap_or_default();
        let label = format!("{label}: rules: {name}");
        if let Some(given) = rule.get_mut("route") {
            resolve(&label, given, values)?;
        }
    }
    Ok(())
}

fn resolve(label: &str, given: &mut Value, values: &Verifiers) -> Result<(), String> {
    match given {
        Value::Array(all) => all.iter_mut().try_for_each(|r| resolve(label, r, values)),
        Value::Object(_) => {
            // The parser's error is not shown, because it may quote a password.
            let parsed: PolicyRoute = serde_json::from_value(given.take()).map_err(|_| {
                format!(
                    "{label}: route.login: write {{ username, passwordSecretRef: {{ name, key }} }}"
                )
            })?;
            *given = route(label, &parsed, values)?;
            Ok(())
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::policy::{Verifiers, convert, difference};
    use sealane_records::v1::document::Kind;
    use serde_json::{Value, json};

    #[test]
    fn the_password_of_a_rule_comes_from_a_secret_and_from_nowhere_else() {
        let at = ("bulk".to_owned(), "password".to_owned());
        let values = Verifiers::from([(at, Some("s3cret\n".to_owned()))]);
        let read = |login: Value| {
            let rules = json!([
                { "name": "moved", "to": "ann@a.example", "route": "tenant.example:25" },
                { "name": "shop", "route": { "host": "bulk.example", "login": login } },
            ]);
            let document = json!({ "kind": "Flow", "name": "office", "rules": rules });
            convert(&serde_json::from_value(document).unwrap(), &values)
        };
        let secret = json!({ "name": "bulk", "key": "password" });
        let wanted = [read(json!({ "username": "u", "passwordSecretRef": secret })).unwrap()];
        let Some(Kind::Flow(flow)) = &wanted[0].kind else {
            panic!("{wanted:?}")
        };
        let route = flow.rules[1].route.clone().unwrap();
        assert_eq!(route.login.unwrap().password, "s3cret");
        let mut live = wanted.clone();
        sealane_policy::hide_passwords(&mut live);
        assert!(difference(&live, &wanted).unwrap().only_secrets);

        let why = read(json!({ "username": "u", "password": "s3cret" })).unwrap_err();
        assert!(why.contains("rules: shop: route.login.password: a RelayPolicy takes no"));
    }
}
