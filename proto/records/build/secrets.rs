//! Generates `Secrets` for a policy document and its parts, from the option `secret_kind`.
use crate::{Result, options};
use heck::{ToSnakeCase, ToUpperCamelCase};
use protox::prost_reflect::{DescriptorPool, FieldDescriptor};
use std::fmt::Write;

/// Returns the Rust name of a field's kind of secret.
fn secret(field: &FieldDescriptor) -> Option<String> {
    let option = field.parent_pool().get_extension_by_name("sealane.v1.secret_kind")?;
    options::variant(&option.kind(), &options::get(&field.options(), "secret_kind")?)
}

pub(crate) fn generate(pool: &DescriptorPool) -> Result<String> {
    let messages = options::leading_to(pool, "sealane.v1.Document", |f| secret(f).is_some())?;
    let mut out = String::new();
    for message in messages.values() {
        let mut body = String::new();
        for field in message.fields() {
            let name = field.name();
            if let Some(kind) = secret(&field) {
                let slot = if field.supports_presence() { "Optional" } else { "Plain" };
                let value = format!("Slot::{slot}(&mut self.{name})");
                let found = format!("SecretField {{ kind: Secret::{kind}, slot: {value} }}");
                writeln!(body, "visit({found});")?;
            } else if options::inner(&field).is_some_and(|m| messages.contains_key(m.full_name())) {
                writeln!(body, "{} {{ inner.visit_secrets(visit); }}", each(&field))?;
            }
        }
        writeln!(
            out,
            "impl Secrets for v1::{} {{\n\
             fn visit_secrets(&mut self, visit: &mut dyn FnMut(SecretField<'_>)) {{\n{body}}}\n}}",
            message.name()
        )?;
    }
    Ok(out)
}

/// Returns the head of a statement that binds `inner` to each message in a field.
fn each(field: &FieldDescriptor) -> String {
    let name = field.name();
    match field.containing_oneof().filter(|oneof| !oneof.is_synthetic()) {
        Some(oneof) => format!(
            "if let Some(v1::{}::{}::{}(inner)) = &mut self.{}",
            field.parent_message().name().to_snake_case(),
            oneof.name().to_upper_camel_case(),
            name.to_upper_camel_case(),
            oneof.name()
        ),
        None if field.is_list() => format!("for inner in &mut self.{name}"),
        None => format!("if let Some(inner) = &mut self.{name}"),
    }
}
