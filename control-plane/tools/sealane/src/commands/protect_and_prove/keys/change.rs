//! `sealane keys add` and `keys remove`.
use crate::{
    Connection, Output,
    commands::{
        protect_and_prove::content::import,
        receive_and_send::policy::{apply::warn, expiring},
    },
    connect::call_error,
    output::{now_ms, print},
};
use anyhow::{Context, bail, ensure};
use data_encoding::HEXLOWER;
use sealane_admin_client::policy;
use sealane_cluster_admin::{CallError, Cluster};
use sealane_content::{ImportedKey, SigningCertificate};
use sealane_policy::{KeyLookup, PolicySnapshot, document_key, smime_keys, user_key_name};
use sealane_policy_check::PolicyKeys;
use sealane_types::Mailbox;
use sealane_wire::v1::{self, document::Kind};
use serde_json::json;
use std::{
    collections::BTreeMap,
    io::IsTerminal,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::{Instant, sleep};
use tonic::Code;

/// How long a change is retried while others change the policy.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const MIN_FINGERPRINT_DIGITS: usize = 8;

/// Reads the beginning of a fingerprint, also as openssl prints it.
pub(super) fn parse_fingerprint(text: &str) -> Result<String, String> {
    let digits = text.replace([':', ' '], "").to_ascii_lowercase();
    if digits.len() >= MIN_FINGERPRINT_DIGITS && digits.bytes().all(|b| b.is_ascii_hexdigit()) {
        Ok(digits)
    } else {
        Err(format!("write at least {MIN_FINGERPRINT_DIGITS} hexadecimal digits"))
    }
}

fn certificate(key: &v1::SmimeKey) -> Option<SigningCertificate> {
    SigningCertificate::from_pem(key.certificate_pem.as_bytes()).ok()
}

/// Applies the change that `plan` makes of the present policy, and plans again if another change came first.
async fn change_policy(
    cluster: &Cluster,
    mut plan: impl FnMut(v1::PolicySet) -> anyhow::Result<v1::PolicyApplyRequest>,
) -> anyhow::Result<v1::PolicyApplyReply> {
    let deadline = Instant::now() + CONFLICT_TIMEOUT;
    loop {
        let current = policy::current(cluster).await.map_err(call_error)?;
        let expected_revision = current.revision;
        let request = v1::PolicyApplyRequest { expected_revision, ..plan(current)? };
        if request.documents.is_empty() && request.remove.is_empty() {
            return Ok(v1::PolicyApplyReply { revision: expected_revision, ..Default::default() });
        }
        match policy::apply(cluster, request).await {
            Err(CallError::Refused(status)) if status.code() == Code::Aborted && Instant::now() < deadline => {
                sleep(RETRY_INTERVAL).await
            }
            reply => return reply.map_err(call_error),
        }
    }
}

/// Returns the UserKey documents that have the `new` keys beside those in `current`.
fn with_keys(current: v1::PolicySet, new: &[(&PathBuf, ImportedKey)]) -> anyhow::Result<Vec<v1::Document>> {
    let policy = PolicySnapshot::from_wire(&current)?;
    let mut stored = current
        .documents
        .into_iter()
        .filter_map(|document| match document.kind {
            Some(Kind::UserKey(user)) => Some((user.name, user.smime)),
            _ => None,
        })
        .collect::<BTreeMap<_, _>>();
    let mut changed = BTreeMap::new();
    for (file, key) in new {
        let addresses = key.addresses.iter().filter_map(|address| user_key_name(address));
        let is_outsider = |address: &String| Mailbox::parse(address).is_ok_and(|mailbox| policy.is_outsider(&mailbox));
        let name = addresses.min_by_key(is_outsider).with_context(|| {
            format!(
                "{}: the certificate has no mail address. \
                 If it is the whole domain's, use sealane content import --default",
                file.display()
            )
        })?;
        let entry = v1::SmimeKey { certificate_pem: key.certificates_pem.clone(), key_pem: key.key_pem.to_string() };
        let fingerprint = |key: &v1::SmimeKey| certificate(key).map(|own| own.fingerprint);
        let keys: &mut Vec<_> = changed.entry(name).or_insert_with_key(|name| stored.remove(name).unwrap_or_default());
        // The same certificate is replaced, because a restore may have left it without its key.
        match keys.iter_mut().find(|old| fingerprint(old) == fingerprint(&entry)) {
            Some(old) => *old = entry,
            None => keys.push(entry),
        }
    }
    let document = |(name, smime)| v1::Document { kind: Some(Kind::UserKey(v1::UserKeyDocument { name, smime })) };
    Ok(changed.into_iter().map(document).collect())
}

pub(super) async fn add(
    files: &[PathBuf],
    password_file: Option<&Path>,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let mut password = password_file.map(import::first_line).transpose()?;
    let opened = crate::input::all(files.iter().map(|file| Ok((file, import::open(file, &mut password)?))))?;
    let keys = Vec::from_iter(opened.into_iter().flat_map(|(file, keys)| keys.into_iter().map(move |key| (file, key))));
    let mut warnings = Vec::new();
    let cluster = connection.entries()?;
    let reply = change_policy(&cluster, |current| {
        let documents = with_keys(current, &keys)?;
        warnings = expiring(&documents);
        Ok(v1::PolicyApplyRequest { documents, ..Default::default() })
    });
    let reply = reply.await?;
    warn(warnings.iter().chain(&reply.warnings));
    let value = json!({
        "revision": reply.revision,
        "created": reply.created,
        "updated": reply.updated,
        "unchanged": reply.unchanged,
    });
    print(output, &value, || {
        let all = [("created", &reply.created), ("updated", &reply.updated), ("unchanged", &reply.unchanged)];
        let lines = all.into_iter().flat_map(|(what, keys)| keys.iter().map(move |key| format!("{key} {what}\n")));
        format!("{}revision {}", lines.collect::<String>(), reply.revision)
    });
    Ok(())
}

/// The certificates that `keys remove` names.
pub(super) struct Selection {
    pub(super) address: String,
    /// The beginning of their fingerprints in hexadecimal, which may be empty.
    pub(super) fingerprint: String,
}

impl Selection {
    fn has_fingerprint(&self, fingerprint: &[u8]) -> bool {
        HEXLOWER.encode(fingerprint).starts_with(&self.fingerprint)
    }

    /// Whether the whole address is selected, and `policy` lists keys of it as a partner, of which none is valid.
    fn has_only_invalid_keys(&self, policy: &PolicySnapshot) -> bool {
        let (keys, names) = (PolicyKeys::at(now_ms() / 1000), [self.address.clone()]);
        let given = Vec::from_iter(policy.protections().iter().map(|rule| keys.recipient(rule.document(), &names)));
        self.fingerprint.is_empty()
            && given.iter().any(|own| own.is_listed)
            && given.iter().all(|own| own.chosen.is_empty())
    }

    /// Returns the change that takes the selected keys of users out of `documents`, and their number.
    fn removal(&self, documents: Vec<v1::Document>) -> (v1::PolicyApplyRequest, usize) {
        let is_selected = |key: &v1::SmimeKey| {
            certificate(key).is_some_and(|own| {
                self.has_fingerprint(&own.fingerprint)
                    && own.addresses.iter().any(|address| user_key_name(address).as_ref() == Some(&self.address))
            })
        };
        let mut request = v1::PolicyApplyRequest::default();
        let mut count = 0;
        for mut document in documents {
            let before = smime_keys(&document).count();
            match &mut document.kind {
                Some(Kind::UserKey(user)) => user.smime.retain(|key| !is_selected(key)),
                Some(Kind::Protection(protection)) => {
                    protection.smime_users.retain(|key| !is_selected(key));
                    protection.relies_on_others |= protection.smime_users.is_empty() && protection.smime.is_none();
                }
                _ => continue,
            }
            let left = smime_keys(&document).count();
            count += before - left;
            if left == 0 && matches!(document.kind, Some(Kind::UserKey(_))) {
                request.remove.push(document_key(&document));
            } else if left < before {
                request.documents.push(document);
            }
        }
        (request, count)
    }
}

fn confirm(count: usize, address: &str) -> anyhow::Result<()> {
    let keys = if count == 1 { "the private key".to_owned() } else { format!("{count} private keys") };
    let question = format!("Remove {keys} of {address}? The relays can then no longer decrypt mail for it.");
    ensure!(crate::prompt::agrees(&question)?, "nothing was removed");
    Ok(())
}

pub(super) async fn remove(
    selection: &Selection,
    yes: bool,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let cluster = connection.entries()?;
    let address = &selection.address;
    let (mut removed, mut has_lapsed) = (0, false);
    let mut is_confirmed = yes || !std::io::stdin().is_terminal();
    let reply = change_policy(&cluster, |current| {
        has_lapsed = selection.has_only_invalid_keys(&PolicySnapshot::from_wire(&current)?);
        let request;
        (request, removed) = selection.removal(current.documents);
        if removed > 0 && !std::mem::replace(&mut is_confirmed, true) {
            confirm(removed, address)?;
        }
        Ok(request)
    });
    let revision = reply.await?.revision;
    let mut learnt = cluster.learnt_keys(address).await.map_err(call_error)?;
    learnt.retain(|key| selection.has_fingerprint(&key.fingerprint));
    if removed == 0 && learnt.is_empty() && !has_lapsed {
        bail!(
            "{address} has no such key of a user, and no learnt one: see sealane keys list. \
             Change a domain's key, or a partner's in the policy, with sealane policy edit"
        );
    }
    let of_policy = has_lapsed.then(Default::default);
    for fingerprint in learnt.iter().map(|key| key.fingerprint.clone()).chain(of_policy) {
        let request = v1::BlockLearntKeysRequest { address: address.clone(), fingerprint, has_lapsed };
        cluster.block_learnt_keys(&request).await.map_err(call_error)?;
    }
    let has_had_key = learnt.extract_if(.., |key| !key.is_certificate()).count() > 0 || has_lapsed;
    print(output, &json!({ "removed": removed, "blocked": learnt.len(), "revision": revision }), || {
        let removal = (removed > 0)
            .then(|| format!("Private keys of {address} removed: {removed}. The policy has revision {revision}."));
        let block = (!learnt.is_empty())
            .then(|| format!("The learnt certificate of {address} is blocked. Only a newer one is learnt again."));
        let forgotten = has_had_key.then(|| format!("It no longer counts that {address} has had a key."));
        removal.into_iter().chain(block).chain(forgotten).collect::<Vec<_>>().join("\n")
    });
    Ok(())
}
