//! The JSON Schemas of the configuration files, which the manual publishes. They are derived only in
//! tests, so that the programs do not compile them. `make reference` writes them anew.
use crate::{Config, console::ConsoleConfig, control::ControlPlaneConfig, relay::RelayNodeConfig};
use schemars::{
    JsonSchema, Schema, SchemaGenerator,
    generate::SchemaSettings,
    json_schema,
    transform::{RecursiveTransform, Transform},
};
use serde_json::{Value, json};
use std::{borrow::Cow, env, fmt::Debug, fs, path::Path};

/// The schema of a [`crate::ConfigSpan`].
pub(crate) enum Duration {}

impl JsonSchema for Duration {
    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let pattern = r"^\s*[0-9]+\s*(ms|s|m|h|d)\s*$";
        json_schema!({ "title": "duration", "type": "string", "pattern": pattern })
    }
}

/// The schema of a [`crate::ByteSize`].
pub(crate) enum Size {}

impl JsonSchema for Size {
    fn schema_name() -> Cow<'static, str> {
        "Size".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let pattern = r"^\s*[0-9]+\s*(B|KiB|MiB|GiB|kB|KB|MB|GB)?\s*$";
        json_schema!({ "title": "size", "type": ["string", "integer"], "pattern": pattern })
    }
}

/// Adds a value to an enum, because schemars ignores `serde(alias)`.
pub(crate) fn alias(name: &'static str) -> impl FnMut(&mut Schema) {
    move |schema: &mut Schema| {
        let values = schema.get_mut("enum").and_then(Value::as_array_mut);
        values.unwrap().push(name.into());
    }
}

/// Lets a field for text take a number or a boolean, as the YAML parser does.
fn allow_scalars_as_text(schema: &mut Schema) {
    let restrictions = ["enum", "const", "pattern"];
    if restrictions.iter().any(|key| schema.get(*key).is_some()) {
        return;
    }
    let Some(types) = schema.get_mut("type") else {
        return;
    };
    if *types == "string" {
        *types = json!(["string", "number", "boolean"]);
    } else if *types == json!(["string", "null"]) {
        *types = json!(["string", "number", "boolean", "null"]);
    }
}

fn schema_of<T: JsonSchema>() -> Schema {
    let settings = SchemaSettings::draft2020_12().with(|s| s.inline_subschemas = true);
    settings.into_generator().into_root_schema_for::<T>()
}

#[test]
fn the_published_schemas_are_current() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference");
    for (program, mut schema) in [
        ("control-plane", schema_of::<ControlPlaneConfig>()),
        ("relay-node", schema_of::<RelayNodeConfig>()),
        ("console", schema_of::<ConsoleConfig>()),
    ] {
        let file = folder.join(format!("{program}.schema.json"));
        RecursiveTransform(allow_scalars_as_text).transform(&mut schema);
        let text = format!("{:#}\n", schema.as_value());
        if env::var_os("SEALANE_UPDATE").is_some() {
            fs::create_dir_all(&folder).unwrap();
            fs::write(&file, &text).unwrap();
        }
        let is_current = fs::read_to_string(&file).is_ok_and(|published| published == text);
        assert!(is_current, "{program}.schema.json: run make reference");
    }
}

/// Returns the value in a description's sentence "Default: `VALUE`.".
fn stated_default(field: &Value) -> Option<Value> {
    let description = field["description"].as_str()?.replace('\n', " ");
    let (_, rest) = description.split_once("Default: `")?;
    let (value, rest) = rest.split_once('`')?;
    rest.starts_with('.').then(|| sealane_yaml::parse(value).unwrap())
}

/// Writes the stated defaults into `config`. It skips each `Option`, whose default is applied only
/// where the field is used.
fn add_stated_defaults(schema: &Value, config: &mut Value) {
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        if field["type"] == "object" {
            let section = config.as_object_mut().unwrap().entry(name);
            add_stated_defaults(field, section.or_insert_with(|| json!({})));
        } else if !field.to_string().contains(r#""null""#)
            && let Some(default) = stated_default(field)
        {
            config[name] = default;
        }
    }
}

fn assert_stated_defaults<T: Config + JsonSchema + Debug>(required: &str) {
    let minimal = format!("{{ identity: {{ certificate: c, key: k, ca: a }}, {required} }}");
    let mut explicit: Value = sealane_yaml::parse(&minimal).unwrap();
    add_stated_defaults(schema_of::<T>().as_value(), &mut explicit);
    assert_eq!(explicit["telemetry"]["logFormat"], "text");
    let read = |text: &str| format!("{:?}", sealane_yaml::parse::<T>(text).unwrap());
    assert_eq!(read(&format!("{explicit:#}")), read(&minimal));
}

#[test]
fn the_defaults_in_descriptions_are_those_of_the_parser() {
    assert_stated_defaults::<ControlPlaneConfig>("listen: '127.0.0.1:1', dataDir: d, hostname: h, cluster: {}");
    assert_stated_defaults::<RelayNodeConfig>(
        "hostname: h, listeners: {}, certificate: { certificate: c, key: k }, controlPlane: []",
    );
    assert_stated_defaults::<ConsoleConfig>(
        "url: 'https://a.example', listen: '127.0.0.1:1', certificate: { certificate: c, key: k }, \
         controlPlane: [], oidc: { issuer: i, clientId: c }, roles: []",
    );
}
