//! Locates the Kubernetes binaries and the repository's files.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// The environment variable that names the folder which `tests/kubernetes/build` fills.
const FOLDER: &str = "KUBEBUILDER_ASSETS";

/// Programs that the tests use.
const PROGRAMS: [&str; 5] = ["etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "helm"];

/// Returns the folder with the Kubernetes binaries.
///
/// # Errors
/// When the variable is not set or a binary is missing. `make test-k8s` provides both.
pub fn folder() -> Result<PathBuf> {
    let folder = std::env::var_os(FOLDER)
        .map(PathBuf::from)
        .with_context(|| format!("{FOLDER} is not set: run `make test-k8s`"))?;
    for program in PROGRAMS {
        ensure!(
            folder.join(program).is_file(),
            "{} is missing: run `make test-k8s`, which builds it",
            folder.join(program).display()
        );
    }
    Ok(folder)
}

/// Returns the repository's root. It is determined at run time, because two clones may share a
/// target folder.
///
/// # Errors
/// When this was not started by Cargo.
pub fn clone() -> Result<PathBuf> {
    let here = std::env::var_os("CARGO_MANIFEST_DIR").context("CARGO_MANIFEST_DIR: start this with cargo test")?;
    let root = Path::new(&here).ancestors().nth(2);
    Ok(root.context("the folder above tests/kubernetes")?.to_owned())
}

/// Returns the folder of the Helm chart.
///
/// # Errors
/// As [`clone`].
pub fn chart() -> Result<PathBuf> {
    Ok(clone()?.join("charts/sealane"))
}
