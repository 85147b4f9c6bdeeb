//! The questions that commands ask on a terminal.
use std::io::{IsTerminal, Write, stderr, stdin};

/// Whether a person can be asked.
pub(crate) fn has_terminal() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Asks until the answer passes `check`. Returns `None` for an empty one.
pub(crate) fn ask<T>(question: &str, check: impl Fn(&str) -> anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    loop {
        eprint!("{question} ");
        stderr().flush()?;
        let mut line = String::new();
        stdin().read_line(&mut line)?;
        if line.trim().is_empty() {
            return Ok(None);
        }
        match check(line.trim()) {
            Ok(answer) => return Ok(Some(answer)),
            Err(error) => eprintln!("{error:#}"),
        }
    }
}

/// Returns whether the answer to `question` is yes.
pub(crate) fn agrees(question: &str) -> anyhow::Result<bool> {
    let is_yes = |answer: &str| Ok(["yes", "y"].iter().any(|yes| answer.eq_ignore_ascii_case(yes)));
    Ok(ask(&format!("{question} [yes/no]"), is_yes)?.unwrap_or(false))
}
