//! The policy files that a command is given.
use crate::input;
use anyhow::{Context, ensure};
use clap::Args;
use data_encoding::HEXLOWER;
use sealane_wire::v1;
use sha2::{Digest, Sha256};
use std::{fs, path::Path};

/// Maximum size of a policy file, in bytes. It leaves room for the largest policy with comments, or in UTF-16.
const MAX_FILE_BYTES: usize = 4 * sealane_policy::MAX_POLICY;
/// The endings of the files that are read in a folder.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

#[derive(Args, Debug)]
pub(crate) struct Files {
    /// YAML files, or folders whose .yaml, .yml and .json files are read, without subfolders; - is standard input.
    #[arg(value_name = "FILE")]
    paths: Vec<String>,
    /// The same as FILE; may be repeated.
    #[arg(short, long)]
    file: Vec<String>,
}

impl Files {
    /// Returns the name and the content of each file. One that is named twice is read once.
    pub(super) fn read(&self) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
        let mut all: Vec<(String, Vec<u8>)> = Vec::new();
        for path in self.file.iter().chain(&self.paths) {
            for name in names(path)? {
                if all.iter().all(|(known, _)| *known != name) {
                    let text = read(&name)?;
                    all.push((name, text));
                }
            }
        }
        Ok(all)
    }

    /// Returns the [`identity`] of each folder that is given.
    pub(super) fn folders(&self) -> Vec<String> {
        self.file
            .iter()
            .chain(&self.paths)
            .filter(|path| Path::new(path).is_dir())
            .filter_map(|p| identity(p))
            .collect()
    }

    /// Names the files as they were given.
    pub(super) fn label(&self) -> String {
        [&self.file[..], &self.paths].concat().join(", ")
    }
}

/// Returns the policy files in a folder by name, without hidden ones such as those of editors. Any other path
/// stands for itself.
pub(crate) fn names(folder: &str) -> anyhow::Result<Vec<String>> {
    if folder == "-" || !Path::new(folder).is_dir() {
        return Ok(vec![folder.to_owned()]);
    }
    let mut names = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| folder.to_owned())? {
        let entry = entry.with_context(|| folder.to_owned())?;
        let path = entry.path();
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        let is_policy =
            path.extension().is_some_and(|end| EXTENSIONS.iter().any(|known| end.eq_ignore_ascii_case(known)));
        if is_policy && !is_hidden && !path.is_dir() {
            names.push(path.display().to_string());
        }
    }
    ensure!(!names.is_empty(), "{folder}: the folder has no .yaml, .yml or .json file");
    names.sort();
    Ok(names)
}

/// Returns the name under which the cluster remembers a file: its machine and its real path. Standard input and pipes
/// have none.
fn identity(path: &str) -> Option<String> {
    let is_stream =
        path == "-" || ["/dev/stdin", "/dev/fd", "/proc"].iter().any(|top| Path::new(path).starts_with(top));
    let real = fs::canonicalize(path).ok().filter(|real| !is_stream && (real.is_file() || real.is_dir()))?;
    // Neither is unique alone: machines share default names, and clones share an id. machine-id(5) forbids showing it.
    let id = Sha256::digest([b"sealane ", fs::read("/etc/machine-id").unwrap_or_default().trim_ascii()].concat());
    let host = nix::sys::utsname::uname().ok()?;
    Some(format!("{} {}:{}", HEXLOWER.encode(id.get(..8)?), host.nodename().display(), real.display()))
}

/// Says that `documents` come from the file at `path`, if it has an [`identity`].
pub(crate) fn origin(path: &str, documents: &[v1::Document]) -> Option<v1::PolicyFile> {
    let documents = documents.iter().map(sealane_policy::document_key).collect();
    Some(v1::PolicyFile { name: identity(path)?, documents, changed: Vec::new() })
}

/// Reads a file, or standard input for "-".
pub(crate) fn read(file: &str) -> anyhow::Result<Vec<u8>> {
    input::read(Path::new(file), MAX_FILE_BYTES)
}
