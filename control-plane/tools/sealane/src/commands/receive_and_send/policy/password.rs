//! `policy verifier`. The password itself is never sent to the cluster.
use crate::Output;
use anyhow::{Context, ensure};
use sealane_admin_client::policy;
use std::io::{BufRead, IsTerminal};

/// Maximum length of a password, in bytes.
const MAX_PASSWORD_BYTES: u64 = 1024;

/// Runs `policy verifier`: reads a password and prints its verifier.
pub(super) fn run(with_previous: bool, requested_output: Option<Output>) -> anyhow::Result<()> {
    let password = ask_password("Password: ")?;
    let previous = with_previous.then(|| ask_password("Previous password: ")).transpose()?;
    let verifier = policy::verifier(&password, previous.as_deref()).map_err(anyhow::Error::msg)?;
    // Print plain text even in a pipe, because the output usually goes into a Secret or a file.
    match requested_output {
        Some(Output::Json) => say!("{}", serde_json::json!({ "passwordVerifier": verifier })),
        _ => say!("{verifier}"),
    }
    Ok(())
}

/// Reads a password: from a terminal with confirmation, or else as the next line of standard
/// input.
fn ask_password(prompt: &str) -> anyhow::Result<String> {
    if !std::io::stdin().is_terminal() {
        return first_line(std::io::stdin().lock());
    }
    let password = rpassword::prompt_password(prompt)?;
    let again = rpassword::prompt_password("Repeat the password: ")?;
    ensure!(password == again, "the passwords do not match");
    checked(password)
}

fn first_line(input: impl BufRead) -> anyhow::Result<String> {
    let mut line = String::new();
    // Allow two more bytes for a CRLF.
    let read = input.take(MAX_PASSWORD_BYTES + 2).read_line(&mut line);
    read.context("standard input, the password")?;
    checked(line.trim_end_matches(['\r', '\n']).to_owned())
}

fn checked(password: String) -> anyhow::Result<String> {
    ensure!(!password.is_empty(), "the password is empty");
    ensure!(
        u64::try_from(password.len())? <= MAX_PASSWORD_BYTES,
        "the password is longer than {MAX_PASSWORD_BYTES} bytes"
    );
    Ok(password)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_one_non_empty_line_of_at_most_1024_bytes() {
        for text in ["säkret", "säkret\n", "säkret\r\nanother\n"] {
            assert_eq!(first_line(text.as_bytes()).unwrap(), "säkret");
        }
        assert!(first_line("".as_bytes()).is_err());
        assert!(first_line("\nsecond".as_bytes()).is_err());
        assert!(first_line(&b"\xff\n"[..]).is_err());
        let longest = "x".repeat(1024);
        assert_eq!(first_line(format!("{longest}\r\n").as_bytes()).unwrap(), longest);
        assert!(first_line(format!("{longest}x").as_bytes()).is_err());
        assert!(first_line("x".repeat(5000).as_bytes()).is_err());
    }
}
