//! The roles that the console gives to groups.
use crate::{ConfigError, check};
use sealane_types::AccessScope;
use serde::{Deserialize, Deserializer};

/// One entry of `roles`.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct GroupRole {
    /// The name of the group at the provider.
    pub group: String,
    /// The role of its members.
    pub role: PersonalRole,
    /// The domains to whose mail the role is limited. Default: no limit.
    #[serde(default, deserialize_with = "limits")]
    pub domains: Vec<String>,
    /// The submitters to whose mail the role is limited. Default: no limit.
    #[serde(default, deserialize_with = "limits")]
    pub submitters: Vec<String>,
}

/// A role that a person can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum PersonalRole {
    /// May read and change everything.
    Admin,
    /// May read everything but secrets.
    Viewer,
    /// May find mail, and release or retry it.
    Helpdesk,
}

/// Refuses an empty list. Its author means "no mail", and it would grant all mail.
fn limits<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let names = Vec::<String>::deserialize(deserializer)?;
    if names.is_empty() {
        let reason = "the list is empty: name at least one, or remove the field";
        return Err(serde::de::Error::custom(reason));
    }
    Ok(names)
}

pub(super) fn validate(roles: &[GroupRole]) -> Result<(), ConfigError> {
    check(!roles.is_empty(), "roles", "give at least one group a role")?;
    for entry in roles {
        check(!entry.group.is_empty(), "roles", "a group has no name")?;
        if let Err(error) = AccessScope::new(&entry.domains, &entry.submitters) {
            let reason = format!("group {:?}: {error}", entry.group);
            return Err(ConfigError::field("roles", reason));
        }
    }
    Ok(())
}
