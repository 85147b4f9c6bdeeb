//! Fills in the secrets of the routes in a document: its own, and those of a Flow's rules.
use super::{Verifiers, secrets::fill_in};
use sealane_policy::relay_policy::convert_route;
use serde_json::Value;

/// Resolves the routes in the rules of a Flow. `label` names the document in errors.
pub(super) fn resolve_rules(label: &str, document: &mut Value, values: &Verifiers) -> Result<(), String> {
    let rules = document.get_mut("rules").and_then(Value::as_array_mut);
    for rule in rules.into_iter().flatten() {
        let name = rule.get("name").and_then(Value::as_str).unwrap_or_default();
        let label = format!("{label}: rules: {name}");
        if let Some(route) = rule.get_mut("route") {
            resolve(&label, route, values)?;
        }
    }
    Ok(())
}

/// Resolves one route.
pub(super) fn resolve(label: &str, route: &mut Value, values: &Verifiers) -> Result<(), String> {
    convert_route(route).map_err(|why| format!("{label}: {why}"))?;
    if let Value::Array(entries) = route {
        return entries.iter_mut().try_for_each(|entry| resolve(label, entry, values));
    }
    let Some(login) = route.get_mut("login") else {
        return Ok(());
    };
    fill_in(label, "route.login", "password", login, values)?;
    if let Some(oauth) = login.get_mut("oauth") {
        for name in ["clientSecret", "refreshToken"] {
            fill_in(label, "route.login.oauth", name, oauth, values)?;
        }
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::policy::{PolicyInput, Verifiers, convert, difference, merge, wanted_secrets};
    use sealane_records::v1::document::Kind;
    use serde_json::{Value, json};

    /// Returns a RelayPolicy in which a Destination and a Flow rule have this route.
    fn policy(route: &Value) -> [PolicyInput; 1] {
        let rules = json!([{ "name": "r", "route": route }]);
        let spec = json!({ "clusterRef": { "name": "mail" }, "documents": [
            { "kind": "Destination", "name": "*", "route": route },
            { "kind": "Flow", "name": "f", "rules": rules },
        ] });
        [PolicyInput { name: "p".to_owned(), spec: serde_json::from_value(spec).unwrap() }]
    }

    #[test]
    fn a_list_with_oauth_means_the_same_as_in_a_policy_file() {
        let from = |key| json!({ "name": "provider", "key": key });
        let oauth = json!({
            "tokenUrl": "https://id.example/t", "clientId": "app",
            "clientSecretSecretRef": from("b"), "refreshTokenSecretRef": from("c"),
        });
        let input = policy(&json!({ "list": [
            { "host": "a.example", "login": { "username": "u", "passwordSecretRef": from("a") } },
            { "host": "b.example", "login": { "username": "u", "oauth": oauth } },
            { "socket": "/run/lmtp" },
            { "mx": true },
        ] }));
        let with_value = |at: (String, String)| (at.clone(), Some(format!("value-{}\n", at.1)));
        let values: Verifiers = wanted_secrets(&input).into_iter().map(with_value).collect();
        let wanted = merge(&input, &values).documents.unwrap();

        let route = "[{ host: a.example, login: { username: u, password: value-a } }, \
            { host: b.example, login: { username: u, oauth: { tokenUrl: 'https://id.example/t', \
            clientId: app, clientSecret: value-b, refreshToken: value-c } } }, \
            { socket: /run/lmtp }, mx]";
        let file = format!(
            "kind: Destination\nname: '*'\nroute: {route}\n---\n\
             kind: Flow\nname: f\nrules: [{{ name: r, route: {route} }}]\n"
        );
        let (expected, _) = sealane_policy::parse_with_passwords(&file, "t").unwrap();
        assert_eq!(wanted, expected);
        let mut live = wanted.clone();
        sealane_policy::hide_passwords(&mut live);
        assert!(difference(&live, &wanted).unwrap().only_secrets);
    }

    #[test]
    fn a_secret_in_the_open_and_a_mixed_route_are_refused() {
        let login = json!({ "username": "u", "oauth": { "refreshToken": "s3cret" } });
        for (route, expected) in [
            (json!({ "list": [{ "host": "a.example", "login": login }] }), "Name a Secret with refreshTokenSecretRef"),
            (json!({ "host": "a.example", "list": [{ "mx": true }] }), "route.list: "),
            (json!({ "host": "a.example", "mx": true }), "route.mx: "),
        ] {
            let why = merge(&policy(&route), &Verifiers::new()).refusal().unwrap();
            assert_eq!(why.matches(expected).count(), 2, "{why}");
            assert!(!why.contains("s3cret"), "{why}");
        }
    }

    #[test]
    fn every_form_of_a_policy_file_is_taken() {
        for route in ["mx", "'a.example:2525'", "[a.example, { socket: /run/lmtp }, mx]"] {
            let file = format!(
                "kind: Destination\nname: '*'\nroute: {route}\n---\n\
                 kind: Flow\nname: f\nrules: [{{ name: r, route: {route} }}]\n"
            );
            let (expected, _) = sealane_policy::parse_with_passwords(&file, "t").unwrap();
            let input = policy(&serde_saphyr::from_str(route).unwrap());
            assert_eq!(merge(&input, &Verifiers::new()).documents, Some(expected), "{route}");
        }
    }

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
            convert(&serde_json::from_value(document).unwrap(), &values).map(|(document, _)| document)
        };
        let secret = json!({ "name": "bulk", "key": "password" });
        let wanted = [read(json!({ "username": "u", "passwordSecretRef": secret })).unwrap()];
        let Some(Kind::Flow(flow)) = &wanted[0].kind else { panic!("{wanted:?}") };
        let route = flow.rules[1].route.clone().unwrap();
        assert_eq!(route.login.unwrap().password, "s3cret");
        let mut live = wanted.clone();
        sealane_policy::hide_passwords(&mut live);
        assert!(difference(&live, &wanted).unwrap().only_secrets);

        let why = read(json!({ "username": "u", "password": "s3cret" })).unwrap_err();
        assert!(why.contains("rules: shop: route.login.password: a RelayPolicy takes no"));
    }
}
