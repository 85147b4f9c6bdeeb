//! Generates the `Schema` of a log command and of its parts, from the options `since`, `droppable`
//! and `new_value`.
use crate::{Result, options};
use heck::ToShoutySnakeCase;
use protox::prost_reflect::{DescriptorPool, FieldDescriptor, MessageDescriptor, Value};
use std::fmt::Write;

/// The messages whose schemas other crates use.
const EXPORTED: [&str; 3] = ["Command", "Document", "Envelope"];

fn since(field: &FieldDescriptor) -> Option<u32> {
    options::get(&field.options(), "since")?.as_u32()
}

/// Returns the Rust expression of each `NewValue` of a field.
fn new_values(field: &FieldDescriptor) -> Vec<String> {
    let Some(Value::List(all)) = options::get(&field.options(), "new_value") else {
        return Vec::new();
    };
    let expression = |value: &Value| {
        let value = value.as_message()?;
        let is_prefix = value.has_field_by_name("prefix");
        let text = value.get_field_by_name(if is_prefix { "prefix" } else { "equals" })?;
        let since = value.get_field_by_name("since")?.as_u32()?;
        let text = text.as_str()?;
        Some(format!("NewValue {{ since: {since}, text: b{text:?}, is_prefix: {is_prefix} }}"))
    };
    all.iter().filter_map(expression).collect()
}

fn is_versioned(field: &FieldDescriptor) -> bool {
    since(field).is_some() || !new_values(field).is_empty()
}

fn constant(message: &MessageDescriptor) -> String {
    let name = message.full_name().trim_start_matches("sealane.v1.");
    name.to_shouty_snake_case()
}

pub(crate) fn generate(pool: &DescriptorPool) -> Result<String> {
    let messages = options::leading_to(pool, "sealane.v1.Command", is_versioned)?;
    let mut out = String::new();
    for message in messages.values() {
        let mut rules = String::new();
        for field in message.fields() {
            let inner = options::inner(&field).filter(|m| messages.contains_key(m.full_name()));
            if inner.is_none() && !is_versioned(&field) {
                continue;
            }
            writeln!(
                rules,
                "Rule {{ number: {}, name: {:?}, since: {}, is_droppable: {}, new_values: &[{}], inner: {} }},",
                field.number(),
                field.json_name(),
                since(&field).unwrap_or(1),
                options::get(&field.options(), "droppable") == Some(Value::Bool(true)),
                new_values(&field).join(", "),
                inner.map_or("None".to_owned(), |m| format!("Some(&{})", constant(&m))),
            )?;
        }
        if EXPORTED.contains(&message.name()) {
            write!(out, "/// The schema of `{}`.\npub ", message.name())?;
        }
        let name = constant(message);
        writeln!(out, "static {name}: Schema = Schema(&[\n{rules}]);")?;
    }
    Ok(out)
}
