//! Generates the tables of who may call each method, from the option `access`.
use crate::{Result, options};
use protox::prost_reflect::{DescriptorPool, Value};
use std::{collections::BTreeMap, fmt::Write};

pub(crate) fn generate(pool: &DescriptorPool) -> Result<String> {
    let mut methods = BTreeMap::new();
    for service in pool.services() {
        for method in service.methods() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            let Some(Value::Message(access)) = options::get(&method.options(), "access") else {
                return Err(format!("{path} needs the option (access)").into());
            };
            methods.insert(path, access);
        }
    }
    let mut roles = String::new();
    let mut limits = String::new();
    for (path, access) in methods {
        let names = options::variants(&access, "roles").join(", Role::");
        writeln!(roles, "({path:?}, &[Role::{names}]),")?;
        for limited in options::variants(&access, "limited") {
            writeln!(limits, "({path:?}, Limited::{limited}),")?;
        }
    }
    Ok(format!(
        "/// The path of each method, in order, and the roles that may call it.\n\
         pub const ROLES: &[(&str, &[Role])] = &[\n{roles}];\n\
         /// The path of each method that people may call, and what it does for one with limits.\n\
         pub const LIMITS: &[(&str, Limited)] = &[\n{limits}];\n"
    ))
}
