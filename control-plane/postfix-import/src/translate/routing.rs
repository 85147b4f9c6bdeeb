//! Where mail goes: Postfix's address classes, aliases and transports become Domain, Directory and
//! Destination documents.
mod aliases;
mod destinations;
mod directory;
mod domains;
mod recipients;
mod router;
mod tls;

pub(super) use destinations::write as write_destinations;
pub(super) use domains::{Class, Domains};
pub(super) use router::{Delivery, Hop, Router, in_queue_directory};
pub(super) use tls::requirement as tls_requirement;
