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
mod tls;

pub(super) use delivery::{Delivery, in_queue_directory};
pub(super) use destinations::write as write_destinations;
pub(super) use domains::{Class, Domains};
pub(super) use mailboxes::hops as mailbox_hops;
pub(super) use router::{Hop, Router};
pub(super) use tls::requirement as tls_requirement;
