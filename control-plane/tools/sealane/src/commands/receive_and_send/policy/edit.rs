//! `policy lint` and `policy edit`.
use super::{apply, current, files::Files};
use crate::{Connection, Output, output::now_ms};
use anyhow::{Context, ensure};
use sealane_admin_client::policy::{Draft, Scope};
use sealane_policy::{PolicyError, PolicySnapshot};
use sealane_wire::v1::{self, document::Kind};
use std::{
    fs,
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    process::Command,
};

/// Validates policy files as `apply` does, without contacting a cluster, and prints warnings.
pub(super) fn lint(files: &Files, output: Output) -> anyhow::Result<()> {
    let now = now_ms() / 1000;
    let file = files.label();
    let mut hints = Vec::new();
    let drafts = crate::input::all(files.read()?.into_iter().map(|(name, mut text)| {
        if let Some(extract) = sealane_policy::relay_policy::extract(&text, &name)? {
            hints.extend(extract.warnings);
            text = extract.policy.into_bytes();
        }
        let draft = Draft::parse(&text, &name)?;
        crate::input::all(draft.documents().iter().enumerate().map(|(n, document)| {
            Ok(sealane_policy_check::check(document, &[], now).map_err(|e| PolicyError::about(&text, &name, n, &e))?)
        }))?;
        Ok(draft)
    }))?;
    let draft = Draft::join(drafts)?.context("no file is given")?;
    let documents = draft.documents();
    sealane_policy::check_size([], documents, &[]).with_context(|| file.clone())?;
    hints.extend(draft.warnings());
    let tried = try_cases(documents, now).with_context(|| file.clone());
    if tried.is_err() {
        hints.iter().for_each(|hint| eprintln!("{hint}"));
    }
    hints.extend(tried?);
    // A file without any Submitter is probably only a part of the policy.
    let mut keys = documents.iter().map(sealane_policy::document_key);
    if keys.any(|key| key.starts_with("Submitter/")) {
        hints.extend(sealane_policy::unknown_submitters(documents, &[]));
    }
    if output == Output::Json {
        say!("{}", serde_json::json!({ "documents": documents.len(), "hints": hints }));
        return Ok(());
    }
    hints.iter().for_each(|hint| say!("{hint}"));
    match documents.len() {
        1 => say!("{file}: 1 document is valid"),
        n => say!("{file}: {n} documents are valid"),
    }
    Ok(())
}

/// Fails unless all cases hold in a policy of only these documents. Returns a warning if they cannot be tried.
fn try_cases(documents: &[v1::Document], now: u64) -> anyhow::Result<Option<String>> {
    let is_expectation = |d: &v1::Document| matches!(d.kind, Some(Kind::Expectation(_)));
    if documents.iter().all(is_expectation) {
        let advice = "the cases were not tried: name the files of the policy too, or run policy apply --dry-run";
        return Ok(Some(advice.to_owned()));
    }
    if documents.iter().any(is_expectation) {
        let policy = PolicySnapshot::new(0, documents.iter().cloned())?;
        let failing = sealane_policy_check::failing_cases(&policy, now);
        ensure!(failing.is_empty(), "{}", failing.join("\n"));
        let count = policy.trials().count();
        let max = sealane_policy::MAX_CASES;
        ensure!(count <= max, "the Expectations have {count} cases, and a policy may have {max}");
    }
    Ok(None)
}

/// Opens the current policy in an editor and applies the result. Documents that were deleted from
/// the text are removed from the policy.
pub(super) async fn edit(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let set = current(connection).await?;
    let head = format!(
        "# The policy of revision {}. What you delete is removed; passwords that are not shown stay.\n",
        set.revision
    );
    let text = head + &sealane_policy::to_yaml(&set.documents);
    let path = save(&text)?;
    let kept = || format!("your text is in {}: correct it, then `sealane policy apply -f` it", path.display());
    open_editor(&path).with_context(kept)?;
    let changed = fs::read(&path).with_context(|| path.display().to_string())?;
    if changed == text.as_bytes() {
        fs::remove_file(&path)?;
        say!("nothing is changed");
        return Ok(());
    }
    let reply = apply_text(connection, &set, &changed, &path);
    let reply = reply.await.with_context(kept)?;
    fs::remove_file(&path)?;
    apply::print_result(&reply, false, &[], None, output);
    Ok(())
}

async fn apply_text(
    connection: &Connection,
    set: &v1::PolicySet,
    text: &[u8],
    path: &Path,
) -> anyhow::Result<v1::PolicyApplyReply> {
    let file = path.display().to_string();
    let draft = Draft::parse(text, &file)?;
    let warnings = draft.warnings();
    let reply = apply::send(connection, draft.into_request(set, &Scope::WholePolicy)?).await?;
    apply::warn(warnings);
    Ok(reply)
}

/// Writes `text` to a new temporary file. Only its owner can read it, because it contains password
/// verifiers.
fn save(text: &str) -> anyhow::Result<PathBuf> {
    let name = format!("sealane-policy-{:016x}.yaml", rand::random::<u64>());
    let path = std::env::temp_dir().join(name);
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)
        .with_context(|| path.display().to_string())?;
    file.write_all(text.as_bytes())?;
    Ok(path)
}

/// Runs the editor command in VISUAL or EDITOR, or else `vi`, on `path` and waits for it to exit.
fn open_editor(path: &Path) -> anyhow::Result<()> {
    let mut named =
        ["VISUAL", "EDITOR"].into_iter().filter_map(|v| std::env::var(v).ok()).filter(|e| !e.trim().is_empty());
    let editor = named.next().unwrap_or_else(|| "vi".to_owned());
    let mut words = editor.split_whitespace();
    let program = words.next().unwrap_or("vi");
    let status = Command::new(program)
        .args(words)
        .arg(path)
        .status()
        .with_context(|| format!("{program}: set EDITOR to an editor that is installed"))?;
    ensure!(status.success(), "{program} ended with {status}: nothing is applied");
    Ok(())
}
