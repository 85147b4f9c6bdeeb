//! Turns submitters' passwords into verifiers. The passwords themselves are never sent to the
//! cluster.
use crate::Output;
use anyhow::{Context, ensure};
use rand::Rng;
use sealane_policy::Password;
use sealane_wire::v1::{self, document::Kind};
use std::{
    collections::BTreeMap,
    io::{BufRead, IsTerminal},
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

/// Maximum length of a password, in bytes.
const MAX_PASSWORD_BYTES: u64 = 1024;

/// Runs `policy verifier`: reads a password and prints its verifier.
pub(super) fn run(requested_output: Option<Output>) -> anyhow::Result<()> {
    let verifier =
        sealane_policy::verifiers_of(&ask_password()?, &salt()).map_err(anyhow::Error::msg)?;
    // Print plain text even in a pipe, because the output usually goes into a Secret or a file.
    match requested_output {
        Some(Output::Json) => say!("{}", serde_json::json!({ "passwordVerifier": verifier })),
        _ => say!("{verifier}"),
    }
    Ok(())
}

fn salt() -> [u8; 16] {
    rand::rng().random()
}

/// Reads a password: from a terminal with confirmation, or else as the first line of standard
/// input.
fn ask_password() -> anyhow::Result<String> {
    if !std::io::stdin().is_terminal() {
        return first_line(std::io::stdin().lock());
    }
    let password = rpassword::prompt_password("Password: ")?;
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

/// Returns each submitter's verifier, reusing the `stored` one if the password is unchanged.
/// Hashing takes about 50 ms and 19 MiB per password, so it runs on one thread per CPU.
pub(super) fn verifiers(
    passwords: &[Password],
    stored: &[v1::Document],
) -> anyhow::Result<BTreeMap<String, String>> {
    let stored: BTreeMap<&str, String> = stored
        .iter()
        .filter_map(|d| match &d.kind {
            Some(Kind::Submitter(s)) => Some((s.name.as_str(), sealane_policy::stored_verifier(s))),
            _ => None,
        })
        .collect();
    let next = AtomicUsize::new(0);
    let work = || -> Result<Vec<(String, String)>, String> {
        let mut made = Vec::new();
        while let Some(password) = passwords.get(next.fetch_add(1, Ordering::Relaxed)) {
            let name = password.submitter.as_str();
            let verifier = password.verifier(stored.get(name).map(String::as_str), &salt())?;
            made.push((name.to_owned(), verifier));
        }
        Ok(made)
    };
    let processors = thread::available_parallelism().map_or(1, |n| n.get());
    thread::scope(|scope| {
        let threads: Vec<_> = (0..processors.min(passwords.len()))
            .map(|_| scope.spawn(work))
            .collect();
        let mut all = BTreeMap::new();
        for thread in threads {
            let made = thread
                .join()
                .map_err(|_| anyhow::anyhow!("a password could not be hashed"))?;
            all.extend(made.map_err(anyhow::Error::msg)?);
        }
        Ok(all)
    })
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
        assert_eq!(
            first_line(format!("{longest}\r\n").as_bytes()).unwrap(),
            longest
        );
        assert!(first_line(format!("{longest}x").as_bytes()).is_err());
        assert!(first_line("x".repeat(5000).as_bytes()).is_err());
    }

    #[test]
    fn only_new_passwords_get_new_verifiers() {
        let submitter = |name: &str, password: &str| {
            format!("kind: Submitter\nname: {name}\npassword: {password}\nsenders: ['*']\n")
        };
        let file = |last: &str| {
            let all = [("a", "one"), ("b", "two"), ("c", last)];
            let all = all.map(|(name, password)| submitter(name, password));
            let (mut documents, passwords) =
                sealane_policy::parse_with_passwords(all.join("---\n"), "t").unwrap();
            (passwords, move |verifiers| {
                sealane_policy::set_verifiers(&mut documents, verifiers);
                documents
            })
        };
        let (passwords, complete) = file("three");
        let first = complete(verifiers(&passwords, &[]).unwrap());
        let (passwords, complete) = file("four");
        let second = complete(verifiers(&passwords, &first).unwrap());
        let same = first.iter().zip(&second).map(|(a, b)| a == b);
        assert_eq!(same.collect::<Vec<_>>(), [true, true, false]);
    }
}
