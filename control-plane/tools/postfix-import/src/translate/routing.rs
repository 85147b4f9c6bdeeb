//! Where mail goes: Postfix's address classes, aliases and transports become Domain, Directory and
//! Destination documents.
mod aliases;
mod delivery;
mod destinations;
mod directory;
mod domains;
mod mailboxes;
mod recipients;
mod router;
mod socketmap;
mod tls;

pub(super) use delivery::Delivery;
pub(super) use destinations::{sets_tls, write as write_destinations};
pub(super) use domains::{Class, Domains};
pub(super) use mailboxes::hops as mailbox_hops;
pub(super) use router::{Hop, Router};
pub(super) use tls::{policy_line as tls_policy_line, requirement as tls_requirement, requires_tls_1_3};
