//! `sealane content import`: prints a Protection document for the keys in PKCS #12 files.
use crate::{Output, input};
use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use sealane_content::{ImportedKey, Pkcs12Error, read_pkcs12};
use sealane_wire::v1::document::Kind;
use serde_json::json;
use std::{
    collections::BTreeSet,
    io::IsTerminal,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

const MAX_INPUT_BYTES: usize = 1 << 20;

#[derive(Args, Debug)]
pub(crate) struct ImportArgs {
    /// PKCS #12 files of users, binary or base64.
    #[arg(value_name = "FILE", required_unless_present = "default")]
    files: Vec<PathBuf>,
    /// The PKCS #12 file of the whole domain. Its key signs for every user who has none.
    #[arg(long, value_name = "FILE")]
    default: Option<PathBuf>,
    /// The domain of the document, if the addresses in the certificates do not determine it.
    #[arg(long)]
    domain: Option<String>,
    /// A file whose first line is the password of all files; "-" is standard input.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

/// One entry of `sign.smime`.
struct Entry {
    /// The file that the key was read from.
    file: PathBuf,
    key: ImportedKey,
    is_default: bool,
}

pub(super) fn run(args: &ImportArgs, asked: Option<Output>) -> anyhow::Result<()> {
    let mut password = args.password_file.as_deref().map(first_line).transpose()?;
    let default = args.default.iter().map(|file| (file, true));
    let mut entries = Vec::new();
    let files = default.chain(args.files.iter().map(|file| (file, false)));
    let opened = crate::input::all(files.map(|(file, is_default)| Ok((file, is_default, open(file, &mut password)?))))?;
    for (file, is_default, keys) in opened {
        for key in keys {
            // No From address could choose a certificate that names none.
            let is_default = is_default || key.addresses.is_empty();
            let entry = Entry { file: file.clone(), key, is_default };
            match duplicate_warning(&entries, &entry) {
                Some(warning) => eprintln!("sealane: {warning}"),
                None => entries.push(entry),
            }
        }
    }
    let domain = match &args.domain {
        Some(domain) => domain.clone(),
        None => common_domain(&entries)?,
    };
    let yaml = yaml(&domain, &entries);
    let (documents, _) = sealane_policy::parse_with_passwords(yaml.as_str(), "the new document")?;
    for document in &documents {
        if let Some(Kind::Protection(protection)) = &document.kind {
            check_domain(&entries, &protection.name)?;
        }
        sealane_policy_check::check(document, &[], crate::output::now_ms() / 1000)?;
    }
    for warning in crate::commands::receive_and_send::policy::expiring(&documents) {
        eprintln!("sealane: {warning}");
    }
    // The output is YAML in a pipe too, because it is meant for policy files.
    if asked == Some(Output::Json) {
        let entry = |Entry { key, is_default, .. }: &Entry| {
            json!({
                "certificate": key.certificates_pem,
                "key": key.key_pem.as_str(),
                "default": is_default,
            })
        };
        let smime: Vec<_> = entries.iter().map(entry).collect();
        say!("{}", json!({ "kind": "Protection", "name": domain, "sign": { "smime": smime } }));
    } else {
        say!("{}", yaml.trim_end());
    }
    Ok(())
}

/// Opens a file without a password if it has none. `shared` is the password that was read from a
/// file or a pipe; a terminal is asked again for each file.
pub(crate) fn open(path: &Path, shared: &mut Option<Zeroizing<String>>) -> anyhow::Result<Vec<ImportedKey>> {
    let file = Zeroizing::new(input::read(path, MAX_INPUT_BYTES)?);
    let mut keys = read_pkcs12(&file, "");
    if matches!(keys, Err(Pkcs12Error::WrongPassword)) {
        let password = match shared {
            Some(password) => password.clone(),
            None if std::io::stdin().is_terminal() => {
                let prompt = format!("Password of {}: ", path.display());
                Zeroizing::new(rpassword::prompt_password(prompt)?)
            }
            None => shared.insert(first_line(Path::new("-"))?).clone(),
        };
        ensure!(
            !password.is_empty(),
            "{}: needs a password: give it with --password-file, or on standard input",
            path.display()
        );
        keys = read_pkcs12(&file, &password);
    }
    keys.with_context(|| path.display().to_string())
}

pub(crate) fn first_line(path: &Path) -> anyhow::Result<Zeroizing<String>> {
    let bytes = Zeroizing::new(input::read(path, MAX_INPUT_BYTES)?);
    let text = std::str::from_utf8(&bytes).map_err(|_| anyhow!("{}: save the password as UTF-8", path.display()))?;
    let line = text.trim_start_matches('\u{feff}').lines().next();
    Ok(Zeroizing::new(line.unwrap_or_default().to_owned()))
}

/// Returns a warning if an earlier entry has the certificates of `new`.
fn duplicate_warning(entries: &[Entry], new: &Entry) -> Option<String> {
    let is_same = |entry: &&Entry| entry.key.certificates_pem == new.key.certificates_pem;
    let earlier = entries.iter().find(is_same)?;
    Some(format!(
        "{}: its certificate was already read from {}, and is listed only once",
        new.file.display(),
        earlier.file.display()
    ))
}

/// Refuses a user's certificate without an address in `domain`. The policy check does so too, but
/// it names an entry of the document instead of the file.
fn check_domain(entries: &[Entry], domain: &str) -> anyhow::Result<()> {
    let suffix = format!("@{domain}");
    for entry in entries.iter().filter(|entry| !entry.is_default) {
        let addresses = &entry.key.addresses;
        ensure!(
            addresses.iter().any(|address| address.ends_with(&suffix)),
            "{}: the certificate is for {} and has no address in {domain}: \
             leave the file out, or give it with --default if it is to sign for the whole domain",
            entry.file.display(),
            addresses.join(", ").escape_debug()
        );
    }
    Ok(())
}

/// Returns the only domain in which every certificate with addresses has one.
fn common_domain(entries: &[Entry]) -> anyhow::Result<String> {
    let domains = entries.iter().map(|entry| {
        entry.key.addresses.iter().filter_map(|address| Some(address.rsplit_once('@')?.1)).collect::<BTreeSet<_>>()
    });
    let common = domains.filter(|set| !set.is_empty()).reduce(|a, b| &a & &b);
    match Vec::from_iter(common.unwrap_or_default()).as_slice() {
        [domain] => Ok((*domain).to_owned()),
        _ => bail!(
            "the addresses in the certificates are not in exactly one domain: \
             import the files of one domain, and name it with --domain"
        ),
    }
}

fn yaml(domain: &str, entries: &[Entry]) -> Zeroizing<String> {
    // The string never grows, so no copy of a key is left in freed memory.
    let size = |entry: &Entry| 2 * (entry.key.certificates_pem.len() + entry.key.key_pem.len());
    let capacity = 256 + 6 * domain.len() + entries.iter().map(size).sum::<usize>();
    let mut out = Zeroizing::new(String::with_capacity(capacity));
    let is_plain = domain.chars().all(|c| c.is_alphanumeric() || "-.".contains(c));
    let name = if is_plain { domain.to_owned() } else { json!(domain).to_string() };
    out.extend(["kind: Protection\nname: ", &name, "\nsign:\n  smime:\n"]);
    for Entry { key, is_default, .. } in entries {
        for (field, pem) in [("- certificate", &key.certificates_pem), ("  key", &*key.key_pem)] {
            out.extend(["    ", field, ": |\n"]);
            out.extend(pem.lines().flat_map(|line| ["        ", line, "\n"]));
        }
        if *is_default {
            out.push_str("      default: true\n");
        }
    }
    out
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn entry(addresses: &[&str], is_default: bool) -> Entry {
        let key = ImportedKey {
            certificates_pem: format!("-----BEGIN CERTIFICATE-----\n{}\n", addresses.len()),
            key_pem: Zeroizing::new("-----BEGIN PRIVATE KEY-----\nAA\n".to_owned()),
            addresses: addresses.iter().map(|a| (*a).to_owned()).collect(),
        };
        Entry { file: PathBuf::from("user.p12"), key, is_default }
    }

    #[test]
    fn a_certificate_of_another_domain_is_refused_with_its_file_and_the_option() {
        let bob = |is_default| [entry(&["bob@other.example"], is_default)];
        assert_eq!(
            check_domain(&bob(false), "law.example").unwrap_err().to_string(),
            "user.p12: the certificate is for bob@other.example and has no address in law.example: \
             leave the file out, or give it with --default if it is to sign for the whole domain"
        );
        assert!(check_domain(&bob(true), "law.example").is_ok());
        assert!(check_domain(&bob(false), "other.example").is_ok());
    }

    #[test]
    fn a_certificate_that_is_given_twice_gets_a_warning() {
        let ann = || entry(&["ann@law.example"], false);
        assert_eq!(
            duplicate_warning(&[ann()], &ann()).unwrap(),
            "user.p12: its certificate was already read from user.p12, and is listed only once"
        );
        assert_eq!(duplicate_warning(&[entry(&[], true)], &ann()), None);
    }

    #[test]
    fn the_document_has_the_texts_of_the_keys_unchanged() {
        let entries = [entry(&[], true), entry(&["ann@law.example"], false)];
        let text = yaml("law.example", &entries);
        let (documents, _) = sealane_policy::parse_with_passwords(text.as_str(), "t").unwrap();
        let Some(Kind::Protection(law)) = &documents[0].kind else {
            panic!("{documents:?}");
        };
        let keys = [law.smime.as_ref().unwrap(), &law.smime_users[0]];
        for (read, entry) in keys.into_iter().zip(&entries) {
            assert_eq!(read.certificate_pem, entry.key.certificates_pem);
            assert_eq!(read.key_pem, *entry.key.key_pem);
        }
    }

    #[test]
    fn the_domain_is_the_only_one_that_all_certificates_share() {
        let both = || entry(&["ann@a.example", "ann@b.example"], false);
        let of = |address| entry(&[address], false);
        let domain = common_domain(&[both(), of("bob@b.example"), entry(&[], true)]);
        assert_eq!(domain.unwrap(), "b.example");
        assert!(common_domain(&[both()]).is_err());
        assert!(common_domain(&[of("a@a.example"), of("b@b.example")]).is_err());
        assert!(common_domain(&[entry(&[], true)]).is_err());
    }

    #[test]
    fn a_password_is_the_first_line_as_editors_save_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in [" sä ", " sä \n", "\u{feff} sä \r\nmore\r\n"] {
            std::fs::write(file.path(), text).unwrap();
            assert_eq!(*first_line(file.path()).unwrap(), " sä ");
        }
    }
}
