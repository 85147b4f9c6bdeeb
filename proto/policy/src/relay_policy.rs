//! Documents as a RelayPolicy in Kubernetes has them, where `keySecretRef: { name, key }` supplies the field `key`.
//!
//! The operator resolves those references. [`extract`] does without the Secrets, for `policy lint` in a pull request.
use crate::{PolicyError, parse_with_passwords};
use aws_lc_rs::digest;
use data_encoding::{BASE64, HEXLOWER};
use serde_json::{Map, Value, json};

/// What follows the name of a field that comes from a Secret.
pub const SECRET_SUFFIX: &str = "SecretRef";
/// The fields whose values decide nothing about a message, so that any text can stand in for them.
const CREDENTIALS: [&str; 8] = [
    "password",
    "previousPassword",
    "secret",
    "previousSecret",
    "clientSecret",
    "refreshToken",
    "username",
    "clientId",
];

/// Converts the routes `{ list: [...] }` and `{ mx: true }`, which only a RelayPolicy has.
pub fn convert_route(route: &mut Value) -> Result<(), &'static str> {
    let is_alone = route.as_object().is_some_and(|fields| fields.len() == 1);
    if let Some(list) = route.get_mut("list") {
        if !is_alone {
            return Err("route.list: takes no other field beside it");
        }
        *route = list.take();
    } else if let Some(mx) = route.get("mx") {
        if !is_alone || *mx != true {
            return Err("route.mx: write { mx: true } without other fields");
        }
        *route = json!("mx");
    }
    route.as_array_mut().into_iter().flatten().try_for_each(convert_route)
}

/// The documents of the RelayPolicies in a file of Kubernetes manifests.
#[derive(Debug, Default)]
pub struct Extract {
    /// The documents, as a policy file.
    pub policy: String,
    /// What is left out, because it needs a key or a certificate from a Secret.
    pub warnings: Vec<String>,
}

/// Returns the documents in `text`, or `None` if that has no Kubernetes manifests.
pub fn extract(text: &[u8], file: &str) -> Result<Option<Extract>, PolicyError> {
    let text = sealane_yaml::text(text).unwrap_or_default();
    let sources = sealane_yaml::documents(&text);
    if !sources.iter().any(|source| source.peek_value("apiVersion").is_some()) {
        return Ok(None);
    }
    let mut manifests = Vec::new();
    for source in sources.iter().filter(|source| matches!(source.peek_value("kind"), Some("RelayPolicy" | "Secret"))) {
        let invalid =
            |e: sealane_yaml::YamlError| PolicyError::at(file, e.line.unwrap_or(source.line()), e.to_string());
        manifests.push((source.line(), source.parse::<Value>().map_err(invalid)?));
    }
    // The objects of `helm test` exist only while it runs.
    manifests.retain(|(_, manifest)| manifest["metadata"]["annotations"]["helm.sh/hook"].is_null());
    let secrets = Secrets(manifests.iter().map(|(_, manifest)| manifest).filter(|m| m["kind"] == "Secret").collect());
    let mut extract = Extract::default();
    for (line, manifest) in &manifests {
        let name = manifest["metadata"]["name"].as_str().unwrap_or_default();
        for document in manifest["spec"]["documents"].as_array().into_iter().flatten() {
            let added = extract.add(document.clone(), &secrets);
            added.map_err(|why| PolicyError::at(file, *line, format!("RelayPolicy {name:?}: {why}")))?;
        }
    }
    if extract.policy.is_empty() {
        return Err(PolicyError::at(file, 1, "these manifests have no RelayPolicy with a document".to_owned()));
    }
    Ok(Some(extract))
}

impl Extract {
    fn add(&mut self, mut document: Value, secrets: &Secrets<'_>) -> Result<(), String> {
        let key = ["kind", "name"].map(|field| document[field].as_str().unwrap_or_default()).join("/");
        let Value::Object(fields) = &mut document else { return Err("a document is no mapping".to_owned()) };
        secrets.supply(fields).map_err(|why| format!("{key}: {why}"))?;
        let mut lacking = Vec::new();
        for (name, value) in &mut *fields {
            lacking
                .extend((!secrets.resolve(name, value).map_err(|why| format!("{key}: {why}"))?).then(|| name.clone()));
        }
        let check = |fields: &Map<String, Value>| {
            let parsed = parse_with_passwords(json!(fields).to_string(), "");
            parsed.map(drop).map_err(|error| format!("{key}: {}", error.reason))
        };
        fields.retain(|name, _| !name.ends_with(SECRET_SUFFIX));
        if let Err(why) = check(fields) {
            if lacking.is_empty() {
                return Err(why);
            }
            fields.retain(|name, _| !lacking.contains(name));
            let is_usable = check(fields).is_ok();
            let part = if is_usable { format!("{key}: {}", lacking.join(", ")) } else { key.clone() };
            self.warnings
                .push(format!("{part}: is left out, because it needs a Secret that is not among the manifests"));
            if !is_usable {
                return Ok(());
            }
        }
        self.policy += &format!("---\n{document}\n");
        Ok(())
    }
}

/// The Secrets among the manifests.
struct Secrets<'a>(Vec<&'a Value>);

impl Secrets<'_> {
    fn value(&self, reference: &Value) -> Option<String> {
        let secret = self.0.iter().find(|secret| secret["metadata"]["name"] == reference["name"])?;
        let key = reference["key"].as_str()?;
        let decoded = || String::from_utf8(BASE64.decode(secret["data"][key].as_str()?.as_bytes()).ok()?).ok();
        secret["stringData"][key].as_str().map(str::to_owned).or_else(decoded)
    }

    /// Replaces the references among `fields` for which there is a value or a stand-in.
    fn supply(&self, fields: &mut Map<String, Value>) -> Result<(), String> {
        for name in Vec::from_iter(fields.keys().cloned()) {
            let Some(field) = name.strip_suffix(SECRET_SUFFIX) else { continue };
            let reference = &fields[&name];
            if !(reference["name"].is_string() && reference["key"].is_string()) {
                return Err(format!("{name}: write {{ name: SECRET, key: KEY }}"));
            }
            let field = if field == "passwordVerifier" { "password" } else { field };
            // Forty hex digits are also valid as an API key and as the key of a webhook.
            let hash = digest::digest(&digest::SHA256, fields[&name].to_string().as_bytes());
            let stand_in = CREDENTIALS.contains(&field).then(|| HEXLOWER.encode(&hash.as_ref()[..20]));
            let of_url = || {
                (field == "url" && fields.get("kind").is_some_and(|kind| kind == "Webhook"))
                    .then(|| "https://secret.invalid/".to_owned())
            };
            if let Some(value) = stand_in.or_else(|| self.value(&fields[&name])).or_else(of_url) {
                fields.remove(&name);
                fields.insert(field.to_owned(), value.into());
            }
        }
        Ok(())
    }

    /// Converts the value of the field `name`, and drops the references in it that stay open. Returns whether there are none.
    fn resolve(&self, name: &str, value: &mut Value) -> Result<bool, String> {
        if name == "route" {
            convert_route(value)?;
        }
        let mut is_whole = !name.ends_with(SECRET_SUFFIX);
        match value {
            Value::Object(fields) => {
                self.supply(fields)?;
                for (name, value) in &mut *fields {
                    is_whole &= self.resolve(name, value)?;
                }
                fields.retain(|name, _| !name.ends_with(SECRET_SUFFIX));
            }
            Value::Array(items) => {
                for item in items {
                    is_whole &= self.resolve("", item)?;
                }
            }
            _ => {}
        }
        Ok(is_whole)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn of(documents: &str) -> Result<Option<Extract>, PolicyError> {
        let documents = documents.replace("REF", "{ name: s, key: k }");
        let head = "apiVersion: v1\nkind: ConfigMap\n---\napiVersion: sealane.io/v1alpha1\nkind: RelayPolicy\n";
        extract(format!("{head}metadata: {{ name: p }}\nspec:\n  documents:\n{documents}").as_bytes(), "-")
    }

    #[test]
    fn credentials_get_stand_ins_and_what_needs_a_key_is_named() {
        let found = of("  - { kind: Submitter, name: a, passwordVerifierSecretRef: REF, senders: '*' }
  - { kind: Submitter, name: b, apiKeys: [{ id: b-1, secretSecretRef: REF }], senders: '*' }
  - { kind: Destination, name: '*', route: { list: [{ host: a.example, login: { username: u, passwordSecretRef: REF } }, { mx: true }] } }
  - { kind: Webhook, name: w, urlSecretRef: REF, secretSecretRef: REF, tls: { rootsPemSecretRef: REF } }
  - { kind: DkimKey, name: a.example, keys: [{ selector: s, state: active, privateKeySecretRef: REF }] }
  - { kind: UserKey, name: ann@a.example, smime: { certificateSecretRef: REF, keySecretRef: REF } }
");
        let found = found.unwrap().unwrap();
        assert_eq!(parse_with_passwords(&found.policy, "t").unwrap().0.len(), 5, "{found:?}");
        assert!(matches!(&found.warnings[..], [one] if one.starts_with("UserKey/ann@a.example: is left out")));
    }

    #[test]
    fn a_mistake_names_its_relay_policy_and_a_policy_file_is_left_alone() {
        let error =
            of("  - { kind: Submitter, name: a, passwordSecretRef: REF, sendres: '*' }\n").unwrap_err().to_string();
        assert!(error.starts_with("-:4: RelayPolicy \"p\": Submitter/a: ") && error.contains("senders"), "{error}");
        let error = of("  - { kind: Submitter, name: a, passwordSecretRef: { name: s, ky: k }, senders: '*' }\n");
        assert!(error.unwrap_err().to_string().contains("Submitter/a: passwordSecretRef: write"));
        assert!(extract(b"kind: Domain\nname: a.example\n", "f").unwrap().is_none());
    }
}
