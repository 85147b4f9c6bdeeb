//! The JSON Schema of a policy document, made from the types that read it. The doc comments of
//! their fields are written for users: `make reference` turns them into the manual.
use crate::{
    access::YamlAccess,
    content::YamlContent,
    destination::{LEVELS, YamlDestination},
    directory::YamlDirectory,
    dkim::YamlDkimKey,
    domain::YamlDomain,
    expectation::YamlExpectation,
    flow::YamlFlow,
    notices::YamlNotices,
    protection::{YamlProtection, user_key::YamlUserKey},
    submitter::YamlSubmitter,
    webhook::YamlWebhook,
};
use schemars::{JsonSchema, SchemaGenerator, generate::SchemaSettings};
use serde_json::{Value, json};

/// The schema of the documents of one kind.
fn of<T: JsonSchema>(generator: &mut SchemaGenerator, kind: &str) -> Value {
    let mut schema = T::json_schema(generator).to_value();
    if let Some(field) = schema.pointer_mut("/properties/kind") {
        *field = json!({ "const": kind, "description": "The kind of the document." });
    }
    schema
}

/// Returns the JSON Schema of a policy document, for validation and completion in editors.
pub fn schema() -> Value {
    let mut generator = SchemaSettings::draft2020_12().into_generator();
    let kinds = [
        of::<YamlDomain>(&mut generator, "Domain"),
        of::<YamlSubmitter>(&mut generator, "Submitter"),
        of::<YamlDestination>(&mut generator, "Destination"),
        of::<YamlDkimKey>(&mut generator, "DkimKey"),
        of::<YamlContent>(&mut generator, "Content"),
        of::<YamlProtection>(&mut generator, "Protection"),
        of::<YamlUserKey>(&mut generator, "UserKey"),
        of::<YamlAccess>(&mut generator, "Access"),
        of::<YamlFlow>(&mut generator, "Flow"),
        of::<YamlDirectory>(&mut generator, "Directory"),
        of::<YamlWebhook>(&mut generator, "Webhook"),
        of::<YamlExpectation>(&mut generator, "Expectation"),
        of::<YamlNotices>(&mut generator, "Notices"),
    ];
    let mut definitions = Value::Object(generator.take_definitions(true));
    if let Some(level) = definitions.pointer_mut("/YamlTls/properties/level") {
        level["enum"] = json!(LEVELS.map(|(name, _)| name));
    }
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "Document of a Sealane policy",
        "oneOf": kinds,
        "$defs": definitions,
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_a_schema() {
        let schema = schema();
        let kinds: Vec<&str> = schema["oneOf"]
            .as_array()
            .unwrap()
            .iter()
            .map(|k| k.pointer("/properties/kind/const").unwrap())
            .filter_map(Value::as_str)
            .collect();
        assert_eq!(kinds, crate::yaml::kinds());
    }
}
