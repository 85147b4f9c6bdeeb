//! Warnings about the use of directories.
use super::{DeliverTo, DirectoryProtocol};
use crate::{PolicySnapshot, submitter::senders};
use sealane_records::v1::{self, document::Kind};

/// Returns the warnings for a Directory, and for a Domain or a Submitter that names one.
pub(crate) fn hints(document: &v1::Document, policy: &PolicySnapshot) -> Vec<String> {
    let protocol = |name: &str| policy.directories().get(name).map(|directory| directory.protocol);
    let unusable = |field: &str, name: &str, unfit: DirectoryProtocol| {
        let why = match protocol(name) {
            None => "has to be applied too, or clients get 4xx",
            Some(protocol) if protocol == unfit => "has the wrong protocol for this, so clients get 4xx",
            Some(_) => return None,
        };
        Some(format!("{field}: Directory/{name} {why}"))
    };
    match &document.kind {
        Some(Kind::Directory(x)) => Vec::from_iter(rewriting(&x.name, policy).map(str::to_owned)),
        Some(Kind::Domain(x)) if !x.directory.is_empty() => {
            Vec::from_iter(unusable("recipients", &x.directory, DirectoryProtocol::Dovecot))
        }
        Some(Kind::Submitter(x)) if !x.directory.is_empty() => {
            let mut all = policy.directories().submitters();
            // Dovecot refuses a name that it does not know like a wrong password.
            let is_final = |name: &str| protocol(name) == Some(DirectoryProtocol::Dovecot);
            let first = all.find(|(_, directory)| *directory == x.directory || is_final(directory));
            let shadowed = first.filter(|(first, _)| *first != x.name).map(|(first, directory)| {
                let what =
                    if directory == x.directory { "all its users log in as" } else { "Dovecot decides all logins for" };
                format!("directory: {what} Submitter/{first}, which comes first")
            });
            let unchecked = (!senders::is_strict(x))
                .then(|| "from: with any, each user's mail is signed in the name of any author in senders".to_owned());
            let unfit = unusable("directory", &x.directory, DirectoryProtocol::Socketmap);
            let all = [unfit, shadowed, unchecked];
            all.into_iter().flatten().collect()
        }
        _ => Vec::new(),
    }
}

/// Returns a warning if the directory rewrites recipients although its document does not ask for it.
fn rewriting(name: &str, policy: &PolicySnapshot) -> Option<&'static str> {
    let directory = policy.directories().get(name)?;
    let is_implied = directory.protocol == DirectoryProtocol::Ldap
        && directory.deliver_to == DeliverTo::Unspecified
        && policy.domains().iter().any(|(_, domain)| domain.directory == name);
    is_implied.then_some(if directory.reads_proxy_addresses() {
        "deliverTo: mail goes to an entry's first address, even if that is a private one in \
         `mail`: write primarySmtp, or recipient for a check only, or firstAddress"
    } else {
        "deliverTo: mail goes to an entry's first address, even if that is a shared or private \
         one: write recipient for a check only, or firstAddress"
    })
}
