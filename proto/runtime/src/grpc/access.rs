//! The rules that decide who may call a method.
use sealane_mutants::mutant;
use sealane_records::access::{LIMITS, Limited, ROLES, Role};
use sealane_types::AccessScope;
use tonic::{Code, Status, metadata::MetadataValue};

/// Services that every peer of the cluster may call.
const OPEN_SERVICES: [&str; 3] =
    ["/grpc.health.v1.Health/", "/grpc.reflection.v1.ServerReflection/", "/grpc.reflection.v1alpha.ServerReflection/"];

/// Who may call each method. What it does not allow is denied.
#[derive(Debug, Clone, Copy)]
pub struct AccessTable {
    /// The path of each method, and the roles that may call it.
    pub roles: &'static [(&'static str, &'static [Role])],
    /// The path of each method that people may call, and what becomes of a caller with limits.
    pub limits: &'static [(&'static str, Limited)],
}

/// Why a caller may not call a method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    /// Only these roles may call it.
    Role(&'static [Role]),
    /// The caller's role may call it, but only without limits.
    Limits,
}

impl AccessTable {
    /// The rules that the definitions of Sealane's methods declare.
    pub const DECLARED: Self = Self { roles: ROLES, limits: LIMITS };

    /// Decides whether a caller with this role and scope may call the method at `path`.
    pub fn check(&self, path: &str, role: Role, scope: &AccessScope) -> Result<(), Denial> {
        if OPEN_SERVICES.iter().any(|open| path.starts_with(open)) {
            return Ok(());
        }
        let rule = self.roles.iter().find(|(method, _)| *method == path);
        let roles = rule.map(|(_, roles)| *roles).unwrap_or_default();
        if !roles.contains(&role) && !mutant!(IgnoresRoles) {
            return Err(Denial::Role(roles));
        }
        if !scope.is_limited() {
            return Ok(());
        }
        match self.limits.iter().find(|(method, _)| *method == path) {
            Some((_, Limited::Filtered | Limited::Unaffected)) => Ok(()),
            Some((_, Limited::Denied)) | None => Err(Denial::Limits),
        }
    }
}

/// The metadata key with which a node marks its refusal of a method that it has no rule for.
const UNKNOWN_METHOD_KEY: &str = "sealane-unknown-method";

/// Whether a node has refused a call because it is too old to know the method.
///
/// A node of cluster version 17 or earlier refuses such a call like any other, so its text is read. It
/// names the role and the method, and gives no way out. The method is unknown if the role may call it.
pub fn is_unknown_method(refusal: &Status) -> bool {
    let by_text = || {
        let (role, path) = refusal.message().strip_prefix("role ")?.split_once(" may not call ")?;
        let (_, roles) = ROLES.iter().find(|(method, _)| *method == path)?;
        Some(roles.iter().any(|allowed| allowed.as_str() == role))
    };
    refusal.code() == Code::PermissionDenied
        && (refusal.metadata().contains_key(UNKNOWN_METHOD_KEY) || by_text() == Some(true))
}

impl Denial {
    /// Returns the reply to a caller with `role` that has called the method at `path`.
    pub fn status(self, role: Role, path: &str) -> Status {
        let is_unknown = matches!(self, Self::Role([]));
        let mut status = Status::permission_denied(self.explain(role, path));
        if is_unknown {
            status.metadata_mut().insert(UNKNOWN_METHOD_KEY, MetadataValue::from_static("true"));
        }
        status
    }

    /// Explains to a caller with `role` why it may not call the method at `path`, and who may.
    pub fn explain(self, role: Role, path: &str) -> String {
        let way_out = match self {
            Self::Role(_) if role == Role::Console => ": a console acts only in the name of a person".to_owned(),
            Self::Role([]) => String::new(),
            Self::Role(roles) => {
                let names: Vec<&str> = roles.iter().copied().map(Role::as_str).collect();
                format!(": use an identity with the role {}", names.join(" or "))
            }
            Self::Limits => ": your role is limited to some domains or submitters, and this \
                concerns the whole cluster. Use an identity without limits"
                .to_owned(),
        };
        format!("role {} may not call {path}{way_out}", role.as_str())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use Role::{Admin, Helpdesk, Viewer};

    const TABLE: AccessTable = AccessTable {
        roles: &[("/filtered", &[Admin, Viewer]), ("/denied", &[Admin]), ("/undecided", &[Admin])],
        limits: &[("/filtered", Limited::Filtered), ("/denied", Limited::Denied)],
    };

    #[test]
    fn a_limited_caller_needs_the_role_and_a_method_that_knows_limits() {
        let team = AccessScope::new(["a.example"], [""; 0]).unwrap();
        for (path, role, expected) in [
            ("/filtered", Admin, Ok(())),
            ("/filtered", Helpdesk, Err(Denial::Role(&[Admin, Viewer]))),
            ("/denied", Admin, Err(Denial::Limits)),
            ("/undecided", Admin, Err(Denial::Limits)),
            ("/unknown", Admin, Err(Denial::Role(&[]))),
        ] {
            assert_eq!(TABLE.check(path, role, &team), expected, "{path}");
        }
        let unlimited = TABLE.check("/undecided", Admin, &AccessScope::UNLIMITED);
        assert_eq!(unlimited, Ok(()));
    }

    #[test]
    fn only_the_refusal_of_an_unknown_method_means_an_old_node() {
        const PATH: &str = "/sealane.v1.Encryption/RotateEncryption";
        let old = |role| Status::permission_denied(format!("role {role} may not call {PATH}"));
        assert!(is_unknown_method(&Denial::Role(&[]).status(Viewer, "/m")));
        assert!(is_unknown_method(&old("admin")));
        assert!(!is_unknown_method(&old("viewer")));
        assert!(!is_unknown_method(&Denial::Limits.status(Admin, PATH)));
        assert!(!is_unknown_method(&Denial::Role(&[Admin]).status(Viewer, PATH)));
    }

    #[test]
    fn a_refusal_names_the_role_and_the_way_out() {
        assert_eq!(
            Denial::Role(&[Admin, Viewer]).explain(Helpdesk, "/m"),
            "role helpdesk may not call /m: use an identity with the role admin or viewer"
        );
    }
}
