//! The commands that `--help` lists under "Operate".
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod console;
pub(crate) mod doctor;
pub(crate) mod events;
pub(crate) mod message;
pub(crate) mod node;
pub(crate) mod notices;
pub(crate) mod queue;
pub(crate) mod restore;
