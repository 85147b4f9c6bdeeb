//! `policy lint` and `policy edit`.
use super::{apply, current};
use crate::{Connection, Output, output::now_ms};
use anyhow::{Context, ensure};
use sealane_admin_client::policy::{Draft, Scope};
use sealane_policy::PolicyError;
use sealane_wire::v1;
use std::{
    fs,
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    process::Command,
};

/// Validates a policy file as `apply` does, without contacting a cluster, and prints warnings.
pub(super) fn lint(file: &str, output: Output) -> anyhow::Result<()> {
    let text = apply::read(file)?;
    let (documents, _) = sealane_policy::parse_with_passwords(&text, file)?;
    sealane_policy::check_size([], &documents, &[]).with_context(|| file.to_owned())?;
    for (n, document) in documents.iter().enumerate() {
        sealane_policy_check::check(document, &[], now_ms() / 1000)
            .map_err(|e| PolicyError::about(&text, file, n, &e))?;
    }
    let mut hints = apply::warnings(&documents);
    // A file without any Submitter is probably only a part of the policy.
    let mut keys = documents.iter().map(sealane_policy::document_key);
    if keys.any(|key| key.starts_with("Submitter/")) {
        hints.extend(sealane_policy::unknown_submitters(&documents, &[]));
    }
    if output == Output::Json {
        say!(
            "{}",
            serde_json::json!({ "documents": documents.len(), "hints": hints })
        );
        return Ok(());
    }
    hints.iter().for_each(|hint| say!("{hint}"));
    match documents.len() {
        1 => say!("{file}: 1 document is valid"),
        n => say!("{file}: {n} documents are valid"),
    }
    Ok(())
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
    let kept = || {
        format!(
            "your text is in {}: correct it, then `sealane policy apply -f` it",
            path.display()
        )
    };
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
    apply::print_result(&reply, false, &[], output);
    Ok(())
}

async fn apply_text(
    connection: &Connection,
    set: &v1::PolicySet,
    text: &[u8],
    path: &Path,
) -> anyhow::Result<v1::PolicyApplyReply> {
    let file = path.display().to_string();
    let request = Draft::parse(text, &file)?.into_request(set, &Scope::WholePolicy)?;
    apply::send(connection, request).await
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
    let named = ["VISUAL", "EDITOR"]
        .into_iter()
        .filter_map(|v| std::env::var(v).ok());
    let mut named = named.filter(|e| !e.trim().is_empty());
    let editor = named.next().unwrap_or_else(|| "vi".to_owned());
    let mut words = editor.split_whitespace();
    let program = words.next().unwrap_or("vi");
    let status = Command::new(program)
        .args(words)
        .arg(path)
        .status()
        .with_context(|| format!("{program}: set EDITOR to an editor that is installed"))?;
    ensure!(
        status.success(),
        "{program} ended with {status}: nothing is applied"
    );
    Ok(())
}
