//! Turns submitters' passwords into verifiers. The passwords themselves are never sent to the
//! cluster.
use rand::Rng;
use sealane_policy::Password;
use sealane_wire::v1::{self, document::Kind};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

fn salt() -> [u8; 16] {
    rand::rng().random()
}

/// Hashes a password, and a `previous` one that is to work too, with a new salt.
pub fn verifier(password: &str, previous: Option<&str>) -> Result<String, String> {
    sealane_policy::verifiers_of_both(password, previous, &salt())
}

/// Returns each submitter's verifier, reusing the first `stored` one that matches the password.
/// Hashing takes about 50 ms and 19 MiB per password, so it runs on one thread per CPU.
pub(super) fn verifiers(passwords: &[Password], stored: &[v1::Document]) -> Result<BTreeMap<String, String>, String> {
    let mut known: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for document in stored {
        if let Some(Kind::Submitter(s)) = &document.kind {
            let verifiers = known.entry(&s.name).or_default();
            verifiers.push(sealane_policy::stored_verifier(s));
        }
    }
    let next = AtomicUsize::new(0);
    let work = || -> Result<Vec<(String, String)>, String> {
        let mut made = Vec::new();
        while let Some(password) = passwords.get(next.fetch_add(1, Ordering::Relaxed)) {
            let name = password.submitter.as_str();
            let stored = known.get(name).map(Vec::as_slice).unwrap_or_default();
            let verifier = password.verifier(stored, &salt())?;
            made.push((name.to_owned(), verifier));
        }
        Ok(made)
    };
    let processors = thread::available_parallelism().map_or(1, |n| n.get());
    thread::scope(|scope| {
        let threads: Vec<_> = (0..processors.min(passwords.len())).map(|_| scope.spawn(work)).collect();
        let mut all = BTreeMap::new();
        for thread in threads {
            let made = thread.join().map_err(|_| "a password could not be hashed".to_owned())?;
            all.extend(made?);
        }
        Ok(all)
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn only_new_passwords_get_new_verifiers() {
        let submitter = |name: &str, password: &str| {
            format!("kind: Submitter\nname: {name}\npassword: {password}\nsenders: ['*']\n")
        };
        let file = |last: &str| {
            let all = [("a", "one"), ("b", "two"), ("c", last)];
            let all = all.map(|(name, password)| submitter(name, password));
            let (mut documents, passwords) = sealane_policy::parse_with_passwords(all.join("---\n"), "t").unwrap();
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
