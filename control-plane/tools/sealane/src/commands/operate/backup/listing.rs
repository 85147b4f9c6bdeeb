//! `sealane backup list`: the backups in a folder, or below a prefix in S3.
use super::s3::{Object, S3Url};
use crate::{Output, output::print};
use anyhow::{Context, anyhow};
use serde_json::json;
use std::{fs, io, path::Path};

/// Maximum number of backups that an error suggests.
const MAX_SUGGESTIONS: usize = 3;

pub(super) async fn run(folder: &Path, output: Output) -> anyhow::Result<()> {
    let names = backups(folder).await?;
    print(output, &json!({ "backups": names }), || names.join("\n"));
    Ok(())
}

/// Returns the names of all files in a local folder, sorted.
pub(super) fn files(folder: &Path) -> anyhow::Result<Vec<String>> {
    let unreadable = || folder.display().to_string();
    let mut names = Vec::new();
    for entry in fs::read_dir(folder).with_context(unreadable)? {
        names.extend(entry.with_context(unreadable)?.file_name().into_string());
    }
    names.sort();
    Ok(names)
}

/// Returns the names of the backups in a folder or below a prefix, sorted.
async fn backups(folder: &Path) -> anyhow::Result<Vec<String>> {
    let mut names = match S3Url::prefix(folder)? {
        Some(url) => Object::new(url)?.list("").await?,
        None => files(folder)?,
    };
    names.retain(|name| name.ends_with(".sealane"));
    names.sort();
    Ok(names)
}

/// Adds the latest backups beside `file` to the `error` of opening it, if it does not exist. Nobody
/// can look into the volume of a Kubernetes Job.
pub(crate) async fn with_suggestions(error: anyhow::Error, file: &Path) -> anyhow::Error {
    let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
    let (Some(io::ErrorKind::NotFound), Some(folder)) = (kind, file.parent()) else {
        return error;
    };
    let mut names = backups(folder).await.unwrap_or_default();
    if names.is_empty() || names.iter().any(|name| file.ends_with(name)) {
        return error;
    }
    // The names of every series end with the time.
    names.sort_by(|a, b| b.rsplit('-').next().cmp(&a.rsplit('-').next()));
    names.truncate(MAX_SUGGESTIONS);
    anyhow!("{error:#}. Backups beside it include {}", names.join(", "))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::commands::operate::backup::input_file::InputFile;

    #[tokio::test]
    async fn a_missing_backup_is_answered_with_the_latest_of_any_series() {
        let folder = tempfile::tempdir().unwrap();
        let names = ["a-3.sealane", "a-4.sealane", "b-1.sealane", "b-2.sealane"];
        for name in names.iter().chain(&[".a-5.sealane.1.part"]) {
            fs::write(folder.path().join(name), "").unwrap();
        }
        assert_eq!(backups(folder.path()).await.unwrap(), names);
        let missing = folder.path().join("latest");
        let error = InputFile::open(&missing, None).map(drop).unwrap_err();
        let error = with_suggestions(error, &missing).await.to_string();
        let expected = "include a-4.sealane, a-3.sealane, b-2.sealane";
        assert!(error.ends_with(expected), "{error}");
    }
}
