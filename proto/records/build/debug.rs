//! Generates `Debug` without the fields that have the option `secret_kind` or `debug_redact`, because
//! requests and documents are printed in errors and logs.
use crate::{Result, options};
use heck::ToSnakeCase;
use protox::prost_reflect::{DescriptorPool, FieldDescriptor, MessageDescriptor};
use std::fmt::Write;

fn is_redacted(field: &FieldDescriptor) -> bool {
    let options = field.options();
    options.has_field_by_name("debug_redact") || options::get(&options, "secret_kind").is_some()
}

/// Iterates over the messages for which prost must not derive `Debug`.
pub(crate) fn redacted(pool: &DescriptorPool) -> impl Iterator<Item = MessageDescriptor> {
    let all = pool.all_messages();
    all.filter(|message| message.fields().any(|field| is_redacted(&field)))
}

pub(crate) fn generate(pool: &DescriptorPool) -> Result<String> {
    let mut out = String::new();
    for message in redacted(pool) {
        let name = message.name();
        let mut body = format!("f.debug_struct({name:?})");
        for field in message.fields().filter(|field| !is_redacted(field)) {
            // The accessor of an enum yields its name instead of its number.
            let has_accessor = field.kind().as_enum().is_some() && !field.is_list();
            let call = if has_accessor { "()" } else { "" };
            write!(body, ".field({0:?}, &self.{0}{call})", field.name())?;
        }
        out += &implementation(name, &(body + ".finish_non_exhaustive()"));
        // prost's `skip_debug` also skips the enums that are nested in a message.
        for nested in message.child_enums() {
            let path = format!("{}::{}", name.to_snake_case(), nested.name());
            out += &implementation(&path, "f.write_str(self.as_str_name())");
        }
    }
    Ok(out)
}

fn implementation(name: &str, body: &str) -> String {
    format!(
        "impl std::fmt::Debug for {name} {{\n\
         fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {{ {body} }}\n}}\n"
    )
}
