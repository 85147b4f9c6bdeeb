//! Warnings about the use of directories.
use crate::{PolicySnapshot, submitter::senders};
use sealane_records::v1::{self, document::Kind};

/// Returns the warnings for a Domain or a Submitter that names a directory.
pub(crate) fn hints(document: &v1::Document, policy: &PolicySnapshot) -> Vec<String> {
    let missing = |field: &str, name: &str| {
        let hint =
            || format!("{field}: Directory/{name} has to be applied too, or clients get 4xx");
        policy.directory(name).is_none().then(hint)
    };
    match &document.kind {
        Some(Kind::Domain(x)) if !x.directory.is_empty() => {
            missing("recipients", &x.directory).into_iter().collect()
        }
        Some(Kind::Submitter(x)) if !x.directory.is_empty() => {
            let mut all = policy.directory_submitters();
            let first = all.find(|(_, directory)| *directory == x.directory);
            let shadowed = first
                .filter(|(first, _)| *first != x.name)
                .map(|(first, _)| {
                    format!(
                        "directory: all its users log in as Submitter/{first}, which comes first"
                    )
                });
            let unchecked = (!senders::is_strict(x)).then(|| {
                "from: with any, each user's mail is signed in the name of any author in senders"
                    .to_owned()
            });
            let all = [missing("directory", &x.directory), shadowed, unchecked];
            all.into_iter().flatten().collect()
        }
        _ => Vec::new(),
    }
}
