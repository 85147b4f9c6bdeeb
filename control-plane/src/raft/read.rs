//! Reading a group's tables for a gRPC call, and the status of a read that fails.
use super::Group;
use sealane_runtime::blocking;
use sealane_state_machine::TableError;
use sealane_store::Reader;
use std::fmt::Display;
use tonic::{Code, Status};

impl Group {
    /// Runs `query` on this node's replica, [in place](blocking::in_place). The replica may lag, so a
    /// caller that needs the latest state calls [`Self::confirm_leading`] first.
    pub(crate) fn read<T>(&self, query: impl FnOnce(&Reader) -> Result<T, TableError>) -> Result<T, Status> {
        blocking::in_place(|| query(&self.store().reader())).map_err(unreadable)
    }
}

/// Converts the error of a read that does not go through [`Group::read`], such as one in a function that
/// already blocks.
pub(crate) fn unreadable(error: impl Display) -> Status {
    unreadable_as(Code::Internal, error)
}

/// Like [`unreadable`], with another code.
pub(crate) fn unreadable_as(code: Code, error: impl Display) -> Status {
    Status::new(code, format!("state unreadable: {error}"))
}
