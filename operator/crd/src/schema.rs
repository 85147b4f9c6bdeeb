//! Adjustments to the derived OpenAPI schemas.
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

/// Returns the schema of an object with arbitrary fields, which the API server keeps without
/// validating them.
pub(crate) fn free_object(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

/// Returns the schema of a value of any type, such as a word or a list of words.
pub(crate) fn any_value(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "x-kubernetes-preserve-unknown-fields": true })
}

/// Returns the schema of a route in any of its forms, with which the API server refuses to store a
/// secret. It does so by a length, because it applies no CEL rule below a value of several types.
pub(crate) fn route(_: &mut SchemaGenerator) -> Schema {
    let any = |description: &str, properties: Value| {
        json!({
            "x-kubernetes-preserve-unknown-fields": true,
            "description": description,
            "properties": properties,
        })
    };
    let forbidden = |name: &str| {
        let description = format!("Not allowed. Use {name}SecretRef.");
        json!({ "type": "string", "maxLength": 0, "description": description })
    };
    let oauth = json!({
        "clientSecret": forbidden("clientSecret"),
        "refreshToken": forbidden("refreshToken"),
    });
    let oauth = any("The OAuth 2 client whose access tokens take the place of a password.", oauth);
    let login = json!({ "password": forbidden("password"), "oauth": oauth });
    let login = any("The credentials with which the relay authenticates to the next hop.", login);
    let entry = any("One next hop in a list.", json!({ "login": login }));
    let description = "Several next hops, which are tried in order. A route with a list has no other field.";
    let list = json!({ "type": "array", "description": description, "items": entry });
    json_schema!({
        "x-kubernetes-preserve-unknown-fields": true,
        "properties": { "login": login, "list": list },
        "items": entry,
    })
}

/// Cleans up a derived CRD for the API server and for `kubectl explain`:
///
/// - Removes `nullable`, so that null is the same as absent. Defaults then apply to it, and CEL's
///   `has` is false for it.
/// - Removes formats that the API server warns about, such as `uint32`. The limits remain in
///   `minimum` and `maximum`.
/// - Joins the wrapped lines of doc comments into paragraphs.
/// - Gives `status` a default with an outdated `observedGeneration`. kstatus, and thus
///   `helm --wait`, considers a resource without a status ready.
pub(crate) fn tidy(mut crd: CustomResourceDefinition) -> CustomResourceDefinition {
    for version in &mut crd.spec.versions {
        let schema = version.schema.as_mut();
        if let Some(root) = schema.and_then(|s| s.open_api_v3_schema.as_mut()) {
            node(root);
            root.title = None;
            if let Some(status) = root.properties.as_mut().and_then(|p| p.get_mut("status")) {
                status.default = Some(JSON(json!({ "observedGeneration": -1 })));
            }
        }
    }
    crd
}

fn node(s: &mut JSONSchemaProps) {
    s.nullable = None;
    s.title = None;
    if s.format.as_deref().is_some_and(|f| f.starts_with("uint")) {
        s.format = None;
    }
    if s.x_kubernetes_int_or_string == Some(true) {
        s.description = Some("An amount, such as 500m, 2 or 1Gi.".to_owned());
    }
    if let Some(text) = &mut s.description {
        let paragraphs: Vec<String> =
            text.split("\n\n").map(|p| p.lines().map(str::trim).collect::<Vec<_>>().join(" ")).collect();
        *text = paragraphs.join("\n\n");
    }
    for child in s.properties.iter_mut().flat_map(|p| p.values_mut()) {
        node(child);
    }
    match &mut s.items {
        Some(JSONSchemaPropsOrArray::Schema(one)) => node(one),
        Some(JSONSchemaPropsOrArray::Schemas(many)) => many.iter_mut().for_each(node),
        None => {}
    }
    if let Some(JSONSchemaPropsOrBool::Schema(child)) = &mut s.additional_properties {
        node(child);
    }
}
