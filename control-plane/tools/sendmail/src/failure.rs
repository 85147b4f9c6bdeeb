//! Why a call has failed, with the exit code that its caller expects.
use crate::envelope::SpoolId;
use serde::{Deserialize, Serialize};

/// An exit code of sysexits.h.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Exit {
    Usage = 64,
    DataErr = 65,
    NoInput = 66,
    NoUser = 67,
    Unavailable = 69,
    IoErr = 74,
    TempFail = 75,
    NoPerm = 77,
    Config = 78,
}

impl Exit {
    pub(crate) fn because(self, text: impl Into<String>) -> Failure {
        Failure { exit: self, text: text.into() }
    }
}

/// The exit code of a failed call, and the text for standard error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Failure {
    pub(crate) exit: Exit,
    pub(crate) text: String,
}

impl Failure {
    /// Joins the failures of a request about several messages. The first one gives the exit code.
    pub(crate) fn of_several(faults: &[(SpoolId, Self)]) -> Result<(), Self> {
        let lines = Vec::from_iter(faults.iter().map(|(id, fault)| format!("{id}: {fault}")));
        faults.first().map_or(Ok(()), |(_, first)| Err(first.exit.because(lines.join("\n"))))
    }
}
