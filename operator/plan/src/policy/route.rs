//! Converts the route of a RelayPolicy to the form of a policy file, with the secrets of its logins
//! filled in.
use super::{Verifiers, secret};
use sealane_crd::{PolicyLogin, PolicyRoute, SecretKey};
use serde_json::{Value, json};
use std::collections::BTreeMap;

type Fields = BTreeMap<String, Value>;

/// Converts a route to JSON. `label` names its document in errors.
pub(super) fn route(label: &str, r: &PolicyRoute, values: &Verifiers) -> Result<Value, String> {
    let resolver = Resolver { label, values };
    let Some(list) = &r.list else {
        return resolver.entry(r.login.as_ref(), &r.rest);
    };
    if r.login.is_some() || !r.rest.is_empty() {
        return Err(format!(
            "{label}: route.list: takes no other field beside it"
        ));
    }
    let entries = list
        .iter()
        .map(|e| resolver.entry(e.login.as_ref(), &e.rest));
    entries.collect()
}

struct Resolver<'a> {
    label: &'a str,
    values: &'a Verifiers,
}

impl Resolver<'_> {
    fn entry(&self, login: Option<&PolicyLogin>, rest: &Fields) -> Result<Value, String> {
        let mut fields = rest.clone();
        if let Some(login) = login {
            fields.insert("login".to_owned(), self.login(login)?);
        }
        match fields.get("mx") {
            None => Ok(json!(fields)),
            Some(Value::Bool(true)) if fields.len() == 1 => Ok(json!("mx")),
            Some(_) => Err(format!(
                "{}: route.mx: write {{ mx: true }} without other fields",
                self.label
            )),
        }
    }

    fn login(&self, login: &PolicyLogin) -> Result<Value, String> {
        let mut fields = login.rest.clone();
        let password = (&login.password, &login.password_secret_ref);
        fields.extend(self.secret("route.login", "password", password)?);
        if let Some(oauth) = &login.oauth {
            let mut client = oauth.rest.clone();
            for (name, given) in [
                (
                    "clientSecret",
                    (&oauth.client_secret, &oauth.client_secret_secret_ref),
                ),
                (
                    "refreshToken",
                    (&oauth.refresh_token, &oauth.refresh_token_secret_ref),
                ),
            ] {
                client.extend(self.secret("route.login.oauth", name, given)?);
            }
            fields.insert("oauth".to_owned(), json!(client));
        }
        Ok(json!(fields))
    }

    /// Returns the field `name` below `path` with the value from its Secret, if it names one. A
    /// value that is written into the resource is refused.
    fn secret(
        &self,
        path: &str,
        name: &str,
        (inline, reference): (&Option<String>, &Option<SecretKey>),
    ) -> Result<Option<(String, Value)>, String> {
        let label = self.label;
        if inline.is_some() {
            return Err(format!(
                "{label}: {path}.{name}: a RelayPolicy takes no {name}: everybody who may read it would have it. Name a Secret with {name}SecretRef"
            ));
        }
        let Some(reference) = reference else {
            return Ok(None);
        };
        let field = format!("{path}.{name}SecretRef");
        // A Secret created from a file usually ends with a newline, which is not part of the value.
        let value = secret(label, &field, reference, self.values)?.trim_end_matches(['\r', '\n']);
        if value.is_empty() {
            return Err(format!("{label}: {field}: the Secret has no {name}"));
        }
        Ok(Some((name.to_owned(), json!(value))))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::policy::{PolicyInput, Verifiers, difference, merge, wanted_secrets};
    use serde_json::{Value, json};

    /// Returns a RelayPolicy in which a Destination and a Flow rule have this route.
    fn policy(route: &Value) -> [PolicyInput; 1] {
        let rules = json!([{ "name": "r", "route": route }]);
        let spec = json!({ "clusterRef": { "name": "mail" }, "documents": [
            { "kind": "Destination", "name": "*", "route": route },
            { "kind": "Flow", "name": "f", "rules": rules },
        ] });
        [PolicyInput {
            name: "p".to_owned(),
            spec: serde_json::from_value(spec).unwrap(),
        }]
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
            (
                json!({ "list": [{ "host": "a.example", "login": login }] }),
                "Name a Secret with refreshTokenSecretRef",
            ),
            (
                json!({ "host": "a.example", "list": [{ "mx": true }] }),
                "route.list: ",
            ),
            (json!({ "host": "a.example", "mx": true }), "route.mx: "),
        ] {
            let why = merge(&policy(&route), &Verifiers::new()).refusal().unwrap();
            assert_eq!(why.matches(expected).count(), 2, "{why}");
            assert!(!why.contains("s3cret"), "{why}");
        }
    }
}
