//! The questions that `setup` asks on a terminal.
use std::io::{IsTerminal, Write, stderr, stdin};

/// Whether a person can be asked.
pub(super) fn has_terminal() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Asks until the answer passes `check`. Returns `None` for an empty one.
pub(super) fn ask(question: &str, check: impl Fn(&str) -> anyhow::Result<()>) -> anyhow::Result<Option<String>> {
    loop {
        eprint!("{question}: ");
        stderr().flush()?;
        let mut line = String::new();
        stdin().read_line(&mut line)?;
        let answer = line.trim();
        if answer.is_empty() {
            return Ok(None);
        }
        match check(answer) {
            Ok(()) => return Ok(Some(answer.to_owned())),
            Err(error) => eprintln!("{error:#}"),
        }
    }
}
