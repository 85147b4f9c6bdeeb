//! The services for certified delivery and pick-up, and what an operator's actions mean for letters.
pub(crate) mod certified;
mod changes;
mod links;
pub(crate) mod pickup;
