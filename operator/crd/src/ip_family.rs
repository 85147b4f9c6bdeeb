//! `spec.ipFamilies`.
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A version of the Internet Protocol.
#[derive(JsonSchema, Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum IpFamily {
    /// Version 4.
    IPv4,
    /// Version 6.
    IPv6,
}

impl IpFamily {
    /// Returns the value for a Service's `spec.ipFamilies`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::IPv4 => "IPv4",
            Self::IPv6 => "IPv6",
        }
    }
}
