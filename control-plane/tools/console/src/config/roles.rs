//! Maps a person's groups to a role and its limits.
use sealane_config::console::{GroupRole, PersonalRole};
use sealane_runtime::identity::Role;
use sealane_types::{AccessScope, ScopeError};

/// Returns the role of the first entry that names one of the `groups`, or `None` if none does. The
/// scope is the union of all their entries with that role.
///
/// Names are compared exactly, because a provider may have two groups that differ only in case.
pub(crate) fn access_of(roles: &[GroupRole], groups: &[String]) -> Result<Option<(Role, AccessScope)>, ScopeError> {
    let mut entries: Vec<_> = roles.iter().filter(|e| groups.contains(&e.group)).collect();
    let Some(role) = entries.first().map(|entry| entry.role) else {
        return Ok(None);
    };
    entries.retain(|entry| entry.role == role);
    let is_unlimited = |e: &&GroupRole| e.domains.is_empty() && e.submitters.is_empty();
    let scope = if entries.iter().any(is_unlimited) {
        AccessScope::UNLIMITED
    } else {
        let domains = entries.iter().flat_map(|entry| &entry.domains);
        AccessScope::new(domains, entries.iter().flat_map(|entry| &entry.submitters))?
    };
    let role = match role {
        PersonalRole::Admin => Role::Admin,
        PersonalRole::Viewer => Role::Viewer,
        PersonalRole::Helpdesk => Role::Helpdesk,
    };
    Ok(Some((role, scope)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    const ROLES: &str = "
- { group: shop-admins, role: admin, domains: [Shop.Example.] }
- { group: shop, role: helpdesk, domains: [shop.example] }
- { group: apps, role: helpdesk, submitters: [app] }
- { group: support, role: helpdesk }
";

    #[test]
    fn the_first_entry_decides_the_role_and_only_that_roles_limits_add_up() {
        let roles: Vec<GroupRole> = sealane_yaml::parse(ROLES).unwrap();
        for (groups, expected) in [
            ("staff Shop", None),
            ("shop", Some("helpdesk: domain shop.example")),
            ("apps shop", Some(r#"helpdesk: domain shop.example, submitter "app""#)),
            ("shop support", Some("helpdesk: all mail")),
            ("support shop-admins", Some("admin: domain shop.example")),
        ] {
            let groups: Vec<_> = groups.split(' ').map(str::to_owned).collect();
            let access = access_of(&roles, &groups).unwrap();
            let access = access.map(|(role, scope)| format!("{}: {scope}", role.as_str()));
            assert_eq!(access.as_deref(), expected, "{groups:?}");
        }
    }
}
