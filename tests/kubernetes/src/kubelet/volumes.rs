//! Mounts a pod's volumes. Secrets and ConfigMaps are updated as a real kubelet does it: it writes
//! a new folder and then renames a symlink, so that a reader sees either all old files or all new
//! ones.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use data_encoding::BASE64;
use serde_json::{Value, json};

use super::pod::LocalPod;
use super::{KubeletContext, claims};
use crate::manifests::{items, text};
use crate::pki::{Credentials, kubeconfig};

/// The interval at which Secrets and ConfigMaps are reread. A real kubelet takes about a minute.
const REFRESH: Duration = Duration::from_secs(2);

/// Creates a pod's volumes, and refreshes them every [`REFRESH`].
pub(super) async fn mount_all(
    context: &KubeletContext,
    pod: &Value,
    local: &mut LocalPod,
    folders: &BTreeMap<String, PathBuf>,
) -> Result<()> {
    if local.mounted_at.is_some_and(|at| at.elapsed() < REFRESH) {
        return Ok(());
    }
    let namespace = text(pod, "/metadata/namespace");
    for volume in items(pod, "/spec/volumes") {
        let name = text(volume, "/name");
        let host_path = local.volume(name);
        if let Some(source) = volume.pointer("/configMap") {
            let path = format!("/api/v1/namespaces/{namespace}/configmaps/{}", text(source, "/name"));
            let object = context.api.get(&path).await?;
            if local.has_changed(name, &object) {
                let mut files = BTreeMap::new();
                for (key, value) in object.pointer("/data").and_then(Value::as_object).into_iter().flatten() {
                    let text = local.rewrite(&context.directory, value.as_str().unwrap_or_default())?;
                    files.insert(key.clone(), text.into_bytes());
                }
                write(&host_path, &files)?;
            }
        } else if let Some(source) = volume.pointer("/secret") {
            let path = format!("/api/v1/namespaces/{namespace}/secrets/{}", text(source, "/secretName"));
            let object = context.api.get(&path).await?;
            if local.has_changed(name, &object) {
                let mut files = BTreeMap::new();
                for (key, value) in object.pointer("/data").and_then(Value::as_object).into_iter().flatten() {
                    let bytes = BASE64.decode(value.as_str().unwrap_or_default().as_bytes());
                    files.insert(key.clone(), bytes.with_context(|| format!("{path} {key}"))?);
                }
                write(&host_path, &files)?;
            }
        } else if volume.pointer("/emptyDir").is_some() {
            fs::create_dir_all(&host_path)?;
        } else if volume.pointer("/projected").is_some() {
            // `identity` provides the service account token instead.
            fs::create_dir_all(&host_path)?;
        } else if volume.pointer("/persistentVolumeClaim").is_none() {
            bail!("a volume of a kind that is not known here: {volume}");
        }
    }
    for (name, claim) in claims::of_pod(pod) {
        let host_path = local.volume(name);
        if host_path.symlink_metadata().is_err() {
            let object = context.api.get(&claims::path(namespace, claim)).await?;
            let folder = folders.get(text(&object, "/metadata/uid"));
            let folder = folder.with_context(|| format!("the claim {claim} has no folder yet"))?;
            fs::create_dir_all(host_path.parent().context("volumes/")?)?;
            symlink(folder, &host_path)?;
        }
    }
    if local.mounted_at.is_none() {
        identity(context, pod, local).await?;
    }
    local.mounted_at = Some(Instant::now());
    Ok(())
}

/// Writes a kubeconfig with the service account's token, if the pod mounts one. The process is thus
/// subject to the chart's RBAC rules.
async fn identity(context: &KubeletContext, pod: &Value, local: &LocalPod) -> Result<()> {
    let mut sources = items(pod, "/spec/volumes").flat_map(|v| items(v, "/projected/sources"));
    if !sources.any(|source| source.get("serviceAccountToken").is_some()) {
        return Ok(());
    }
    let namespace = text(pod, "/metadata/namespace");
    let account = text(pod, "/spec/serviceAccountName");
    let path = format!("/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token");
    let request = json!({
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenRequest",
        "spec": { "expirationSeconds": 7200 },
    });
    let reply = context.api.post(&path, &request).await?;
    let token = text(&reply, "/status/token");
    kubeconfig(&local.kubeconfig(), &context.server, &context.ca, namespace, &Credentials::Token(token))
}

/// Replaces the files in a folder atomically.
fn write(folder: &Path, files: &BTreeMap<String, Vec<u8>>) -> Result<()> {
    fs::create_dir_all(folder)?;
    let data = folder.join("..data");
    let old = fs::read_link(&data).ok();
    let stamp = format!("..{}", jiff::Timestamp::now().as_nanosecond());
    let fresh = folder.join(&stamp);
    fs::create_dir(&fresh).with_context(|| fresh.display().to_string())?;
    for (name, bytes) in files {
        fs::write(fresh.join(name), bytes)?;
    }
    let draft = folder.join("..data_tmp");
    symlink(&stamp, &draft)?;
    fs::rename(&draft, &data)?;
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !name.starts_with("..") && !files.contains_key(&name) {
            fs::remove_file(folder.join(&name))?;
        }
    }
    for name in files.keys() {
        let link = folder.join(name);
        if link.symlink_metadata().is_err() {
            symlink(Path::new("..data").join(name), link)?;
        }
    }
    if let Some(old) = old {
        fs::remove_dir_all(folder.join(old))?;
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn files_are_replaced_atomically_and_old_ones_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let files = |list: &[(&str, &str)]| -> BTreeMap<String, Vec<u8>> {
            list.iter().map(|(k, v)| ((*k).to_owned(), v.as_bytes().to_vec())).collect()
        };
        let read = |name: &str| fs::read_to_string(folder.path().join(name)).ok();
        write(folder.path(), &files(&[("a", "1"), ("b", "2")])).unwrap();
        assert_eq!((read("a").as_deref(), read("b").as_deref()), (Some("1"), Some("2")));
        write(folder.path(), &files(&[("a", "3"), ("c", "4")])).unwrap();
        assert_eq!((read("a").as_deref(), read("b"), read("c").as_deref()), (Some("3"), None, Some("4")));
        let left = fs::read_dir(folder.path()).unwrap().count();
        assert_eq!(left, 4, "..data, its folder, a, c");
    }
}
