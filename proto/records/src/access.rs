//! Who may call each gRPC method, as its option `access` declares.
use std::str::FromStr;

include!(concat!(env!("OUT_DIR"), "/access.rs"));

/// The role in a workload's certificate, which determines the gRPC methods that it may call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    /// A relay node.
    Relay,
    /// A control-plane node.
    Control,
    /// The Kubernetes operator.
    Operator,
    /// A person or tool with write access.
    Admin,
    /// A person or tool with read-only access.
    Viewer,
    /// A job that makes backups. It reads the whole queue, and changes nothing.
    Backup,
    /// A person who finds, retries and releases mail, and sees neither content nor policy.
    Helpdesk,
    /// The web console as a service. It may call only in the name of a person.
    Console,
}

impl Role {
    /// All roles.
    pub const ALL: [Role; 8] = [
        Role::Relay,
        Role::Control,
        Role::Operator,
        Role::Admin,
        Role::Viewer,
        Role::Backup,
        Role::Helpdesk,
        Role::Console,
    ];
    /// Returns the role's name as it appears in a certificate's URI.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Relay => "relay",
            Role::Control => "control",
            Role::Operator => "operator",
            Role::Admin => "admin",
            Role::Viewer => "viewer",
            Role::Backup => "backup",
            Role::Helpdesk => "helpdesk",
            Role::Console => "console",
        }
    }
    /// Whether this is a role of people, which can be limited to domains or submitters.
    pub fn is_personal(self) -> bool {
        matches!(self, Role::Admin | Role::Viewer | Role::Helpdesk)
    }
}

impl FromStr for Role {
    type Err = String;
    fn from_str(s: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|r| r.as_str() == s).ok_or_else(|| {
            let known = Self::ALL.map(Self::as_str).join(", ");
            format!("unknown role {s:?}: write one of {known}")
        })
    }
}

/// What a method does for a caller whose role is limited to domains or submitters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limited {
    /// It shows and changes only what is in the caller's scope.
    Filtered,
    /// It concerns nobody's mail, and answers as it does for any caller.
    Unaffected,
    /// It is refused.
    Denied,
}
