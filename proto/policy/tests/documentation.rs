//! The policy documents that the manual shows can be copied as they are.
#![allow(clippy::unwrap_used, reason = "tests")]

use serde_json::Value;
use std::{fs, path::Path};

/// Validates a value against the JSON Schema keywords that we use. Panics on any other keyword.
fn fits(all: &Value, schema: &Value, value: &Value) -> bool {
    let Some(rules) = schema.as_object() else {
        return schema == &Value::Bool(true);
    };
    rules.iter().all(|(keyword, rule)| match keyword.as_str() {
        "$schema" | "$defs" | "title" | "description" | "default" | "format" | "writeOnly" => true,
        "$ref" => {
            let path = rule.as_str().unwrap().trim_start_matches('#');
            fits(all, all.pointer(path).unwrap(), value)
        }
        "type" => {
            let is = |name: &Value| match name.as_str().unwrap() {
                "string" => value.is_string(),
                "number" => value.is_number(),
                "integer" => value.is_u64() || value.is_i64(),
                "boolean" => value.is_boolean(),
                "array" => value.is_array(),
                "object" => value.is_object(),
                "null" => value.is_null(),
                other => panic!("{other}"),
            };
            rule.as_array().map_or_else(|| is(rule), |all| all.iter().any(is))
        }
        "anyOf" | "oneOf" => {
            let ways = rule.as_array().unwrap();
            let fitting = ways.iter().filter(|way| fits(all, way, value)).count();
            fitting == 1 || (fitting > 1 && keyword == "anyOf")
        }
        "const" => value == rule,
        "enum" => rule.as_array().unwrap().contains(value),
        "minimum" => value.as_f64().is_none_or(|n| n >= rule.as_f64().unwrap()),
        "maximum" => value.as_f64().is_none_or(|n| n <= rule.as_f64().unwrap()),
        "minItems" => value.as_array().is_none_or(|a| Some(a.len() as u64) >= rule.as_u64()),
        "maxItems" => value.as_array().is_none_or(|a| Some(a.len() as u64) <= rule.as_u64()),
        "items" => value.as_array().is_none_or(|items| items.iter().all(|item| fits(all, rule, item))),
        "required" => rule.as_array().unwrap().iter().all(|name| value.get(name.as_str().unwrap()).is_some()),
        "properties" => rule.as_object().unwrap().iter().all(|(name, rule)| {
            let field = value.get(name);
            field.is_none_or(|field| fits(all, rule, field))
        }),
        "additionalProperties" => value.as_object().is_none_or(|fields| {
            let known = rules.get("properties").and_then(Value::as_object);
            fields
                .iter()
                .filter(|(name, _)| known.is_none_or(|known| !known.contains_key(*name)))
                .all(|(_, field)| fits(all, rule, field))
        }),
        other => panic!("the test does not know {other}"),
    })
}

/// Whether every document in `example` is valid according to the published schema.
fn fits_the_schema(example: &str) -> bool {
    let schema = sealane_policy::schema();
    let documents = sealane_yaml::documents(example);
    let mut values = documents.iter().map(|d| d.parse::<Value>().unwrap());
    values.all(|value| fits(&schema, &schema, &value))
}

#[test]
fn the_schema_knows_every_kind_and_field() {
    for (yaml, fitting) in [
        ("kind: Domain\nname: a.example\nrecipients: any\n", true),
        ("kind: Domain\nname: a.example\nroute: b.example:25\n", true),
        ("kind: Domain\nname: a.example\nroute: { hots: b.example }\n", false),
        ("kind: Domain\nname: a.example\nroute: { port: 25 }\n", false),
        ("kind: Domain\nname: a.example\ncolour: red\n", false),
        ("kind: Domain\nname: a.example\nsenders: ['*']\n", false),
        ("kind: Submitter\nname: a\npassword: p\nsenders: '*'\nfrom: strict\n", true),
        ("kind: Protection\nname: a\nsign: { smime: [{ certificate: c, default: true }] }\n", true),
        ("kind: Server\nname: a\n", false),
        ("kind: Destination\nname: a\ntls: { level: Secure }\n", false),
        ("kind: Destination\nname: a\ntls: { level: secure }\n", true),
    ] {
        assert_eq!(fits_the_schema(yaml), fitting, "{yaml}");
    }
}

/// The YAML blocks of a page, with the line on which each begins.
fn examples(page: &str) -> Vec<(usize, String)> {
    let mut out: Vec<(usize, String)> = Vec::new();
    let mut open = false;
    for (n, line) in page.lines().enumerate() {
        match line.trim_end() {
            "```yaml" if !open => {
                open = true;
                out.push((n + 2, String::new()));
            }
            "```" => open = false,
            text if open => {
                if let Some((_, example)) = out.last_mut() {
                    example.push_str(text);
                    example.push('\n');
                }
            }
            _ => {}
        }
    }
    out
}

#[test]
fn every_policy_document_of_the_manual_is_valid() {
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let mut seen = 0;
    let folders = [manual.join("reference"), manual];
    for entry in folders.iter().flat_map(|folder| fs::read_dir(folder).unwrap()) {
        let file = entry.unwrap().path();
        if file.extension().is_none_or(|e| e != "md") {
            continue;
        }
        for (line, example) in examples(&fs::read_to_string(&file).unwrap()) {
            let is_policy = [
                "Domain",
                "Submitter",
                "Destination",
                "DkimKey",
                "Content",
                "Protection",
                "Access",
                "Flow",
                "Directory",
                "Webhook",
                "Expectation",
                "Notices",
            ]
            .iter()
            .any(|kind| example.starts_with(&format!("kind: {kind}")));
            if is_policy {
                let at = format!("{}:{line}", file.display());
                let read = sealane_policy::parse_yaml(&example, &at, &mut || [7; 16]);
                assert!(read.is_ok(), "{}", read.unwrap_err());
                assert!(fits_the_schema(&example), "{at}: not by the schema");
                seen += 1;
            }
        }
    }
    assert!(seen >= 4, "{seen} examples");
}
