//! Reads the options of `options.proto`, and finds the messages that they concern.
use crate::Result;
use heck::ToUpperCamelCase;
use protox::prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value,
};
use std::collections::BTreeMap;

/// Returns the value of the option `name` among the `options` of a field or method, if it is set.
pub(crate) fn get(options: &DynamicMessage, name: &str) -> Option<Value> {
    let mut all = options.extensions();
    all.find(|(option, _)| option.name() == name).map(|(_, value)| value.clone())
}

/// Returns the Rust names of the values in the enum field `name` of an option's message.
pub(crate) fn variants(message: &DynamicMessage, name: &str) -> Vec<String> {
    let Some(field) = message.descriptor().get_field_by_name(name) else {
        return Vec::new();
    };
    let value = message.get_field(&field);
    let values = value.as_list().unwrap_or(std::slice::from_ref(&*value));
    let names = values.iter().map(|value| variant(&field.kind(), value));
    names.flatten().collect()
}

/// Returns the Rust name of an enum's value, or `None` if it is unspecified.
pub(crate) fn variant(kind: &Kind, value: &Value) -> Option<String> {
    let number = value.as_enum_number().filter(|number| *number != 0)?;
    Some(kind.as_enum()?.get_value(number)?.name().to_upper_camel_case())
}

/// Returns the type of a field that holds a message.
pub(crate) fn inner(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    field.kind().as_message().cloned()
}

/// Returns the messages in and below the message `root` that have a marked field, or that lead to
/// one, by their full names.
pub(crate) fn leading_to(
    pool: &DescriptorPool,
    root: &str,
    is_marked: impl Fn(&FieldDescriptor) -> bool,
) -> Result<BTreeMap<String, MessageDescriptor>> {
    let root = pool.get_message_by_name(root).ok_or(root)?;
    let mut reachable = Vec::new();
    let mut open = vec![root];
    while let Some(message) = open.pop() {
        if !reachable.contains(&message) {
            open.extend(message.fields().filter_map(|field| inner(&field)));
            reachable.push(message);
        }
    }
    let mut found = BTreeMap::new();
    // Messages may contain themselves, so repeat until no further one is found.
    loop {
        let before = found.len();
        for message in &reachable {
            let leads = |inner: MessageDescriptor| found.contains_key(inner.full_name());
            if message.fields().any(|f| is_marked(&f) || inner(&f).is_some_and(leads)) {
                found.insert(message.full_name().to_owned(), message.clone());
            }
        }
        if found.len() == before {
            return Ok(found);
        }
    }
}
