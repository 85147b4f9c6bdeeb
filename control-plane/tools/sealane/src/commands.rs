//! The commands, in the groups of `--help`. Each module has the arguments of its command, and runs it.
pub(crate) mod operate;
pub(crate) mod protect_and_prove;
pub(crate) mod receive_and_send;
pub(crate) mod reference;
pub(crate) mod start;
