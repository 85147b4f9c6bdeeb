//! Look-ups without DNSSEC validation, for the other parts of a program.
//!
//! Each name is absolute and has no final dot. Aliases are followed, and a result is never empty.
//! Cancelling one of these functions loses only its queries.
use super::Resolver;
use crate::{
    dns::{self, Missing},
    dnssec::Validate,
};
use hickory_resolver::proto::rr::{RData, RecordType};
use std::net::IpAddr;

impl Resolver {
    /// Returns the records of one type.
    pub async fn records(&self, name: &str, kind: RecordType) -> Result<Vec<RData>, Missing> {
        let name = format!("{name}.");
        let found = dns::lookup(&self.dns, &name, kind, Validate::No, |d| Some(d.clone()));
        Ok(found.await?.0.value)
    }

    /// Returns the TXT records, each with its strings joined.
    pub async fn texts(&self, name: &str) -> Result<Vec<Vec<u8>>, Missing> {
        dns::texts(&self.dns, name).await
    }

    /// Returns the IPv6 and IPv4 addresses.
    pub async fn host_addresses(&self, name: &str) -> Result<Vec<IpAddr>, Missing> {
        let found = dns::addresses(&self.dns, &format!("{name}."), Validate::No).await?;
        Ok(found.value.all)
    }
}
