//! A person in whose name a console calls.
use super::{Role, WorkloadId, limits};
use http::HeaderValue;
use sealane_types::AccessScope;
use std::str::FromStr;

/// The gRPC metadata key with which a console names a [`Person`]. Its value is `ROLE/NAME`,
/// followed by the limits as in a certificate. The name is percent-encoded.
pub const PERSON_KEY: &str = "sealane-person";

/// Maximum bytes of a person's name. It is that of an OpenID Connect subject (Core 1.0 section 2),
/// and more than that of a mail address.
const MAX_NAME_BYTES: usize = 255;

/// A person whom a console has authenticated, with the role and limits that it has given them.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Person {
    name: String,
    role: Role,
    scope: AccessScope,
}

/// Why a console cannot act for somebody.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PersonError {
    #[error("a person's name needs 1 to {MAX_NAME_BYTES} bytes")]
    Name,
    #[error("a person has the role admin, viewer or helpdesk, not {}", .0.as_str())]
    Role(Role),
}

impl Person {
    /// Creates a person. `name` may be any text from an identity provider. Characters that could
    /// break a line of the audit trail, or change how it is displayed, are replaced.
    pub fn new(name: &str, role: Role, scope: AccessScope) -> Result<Self, PersonError> {
        let name = sealane_types::displayable(name).trim().to_owned();
        if name.is_empty() || name.len() > MAX_NAME_BYTES {
            return Err(PersonError::Name);
        }
        if !role.is_personal() {
            return Err(PersonError::Role(role));
        }
        Ok(Self { name, role, scope })
    }

    /// Returns the name that the audit trail shows.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the role, which is admin, viewer or helpdesk.
    pub fn role(&self) -> Role {
        self.role
    }

    /// Returns the mail that the person may see and change.
    pub fn scope(&self) -> &AccessScope {
        &self.scope
    }

    /// Returns the value of [`PERSON_KEY`].
    pub fn header_value(&self) -> HeaderValue {
        let role = self.role.as_str();
        let name = limits::encode(&self.name);
        let text = format!("{role}/{name}{}", limits::segments(&self.scope));
        HeaderValue::from_str(&text).expect("domains are ASCII, and all else is percent-encoded")
    }

    /// Returns the identity under which the person's calls through `console` are audited, such as
    /// `spiffe://demo/helpdesk/ann@example.org via console/web`. No certificate can have it,
    /// because its name contains a slash.
    pub(crate) fn through(&self, console: &WorkloadId) -> WorkloadId {
        WorkloadId {
            cluster: console.cluster.clone(),
            role: self.role,
            name: format!("{} via {}", self.name, console.role_and_name()),
        }
    }
}

/// Parses the value of [`PERSON_KEY`].
impl FromStr for Person {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let mut segments = text.split('/');
        let (Some(role), Some(name)) = (segments.next(), segments.next()) else {
            return Err("write ROLE/NAME, and then any limits".into());
        };
        let name = limits::decode(name)?;
        let scope = limits::parse(segments)?;
        Self::new(&name, role.parse()?, scope).map_err(|e| e.to_string())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn any_name_stays_one_line_of_text_and_cannot_change_the_limits() {
        let scope = AccessScope::new(["a.example"], ["app"]).unwrap();
        for (given, shown) in [
            ("ann@a.example", "ann@a.example"),
            (" 山田\u{3000}太郎\r\n", "山田 太郎"),
            ("x/domain/b.example", "x/domain/b.example"),
            ("a\nb\u{1b}[2J\u{202e}", "a b\u{fffd}[2J\u{fffd}"),
        ] {
            let person = Person::new(given, Role::Helpdesk, scope.clone()).unwrap();
            assert_eq!(person.name(), shown);
            let value = person.header_value();
            assert_eq!(value.to_str().unwrap().parse::<Person>(), Ok(person));
        }
    }

    #[test]
    fn a_person_has_a_bounded_name_and_the_role_of_a_person() {
        let longest = format!("admin/{}", "x".repeat(MAX_NAME_BYTES));
        assert!(longest.parse::<Person>().is_ok());
        let longer = format!("{longest}x");
        for bad in [
            "admin",
            "admin/",
            "admin/%20",
            "admin/%FF",
            "admin/ann/domain",
            "control/ann",
            "console/ann",
            "backup/ann",
            longer.as_str(),
        ] {
            assert!(bad.parse::<Person>().is_err(), "{bad}");
        }
    }
}
