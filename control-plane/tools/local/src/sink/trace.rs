//! The header fields that a relay puts in front of a message.

use anyhow::{Result, ensure};

/// Checks that `trace` is a Received field, followed by nothing but further trace fields.
///
/// # Errors
/// When it is not. The error quotes the text.
pub fn check_trace(trace: &[u8]) -> Result<()> {
    let trace = std::str::from_utf8(trace)?;
    ensure!(trace.starts_with("Received: ") && trace.ends_with("\r\n"), "no Received header in front: {trace:?}");
    for line in trace.split_terminator("\r\n") {
        ensure!(
            ["Received: ", "Relay-Trace: ", " ", "\t"].iter().any(|begin| line.starts_with(begin)),
            "{line:?} in front of the content is no trace header"
        );
    }
    Ok(())
}
