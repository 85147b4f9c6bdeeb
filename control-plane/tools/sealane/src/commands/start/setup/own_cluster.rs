//! Calls to the cluster that setup has just started, and its first policy.
use super::{
    notices,
    plan::{CA, LOOPBACK, PKI},
    providers,
};
use crate::{
    Connection,
    commands::receive_and_send::policy::{apply, files},
};
use anyhow::{Context, anyhow};
use sealane_admin_client::policy::Draft;
use sealane_wire::v1::{self, admin_client::AdminClient};
use std::{path::Path, process::Command};

/// Returns the connection to this machine's control plane, with the identity that setup has issued.
pub(super) fn connection() -> Connection {
    Connection {
        control: vec![LOOPBACK.to_owned()],
        cert: Some(format!("{PKI}/admin.crt").into()),
        key: Some(format!("{PKI}/admin.key").into()),
        ca: Some(CA.into()),
        ..Connection::default()
    }
}

pub(super) async fn status() -> anyhow::Result<v1::ClusterStatusReply> {
    let own = connection();
    let status = own.first(|c| async move { AdminClient::new(c).cluster_status(v1::ClusterStatusRequest {}).await });
    status.await
}

/// A policy file that has been parsed.
pub(super) struct PolicyFile {
    name: String,
    pub(super) documents: Vec<v1::Document>,
}

impl PolicyFile {
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let name = path.display().to_string();
        let parse = || anyhow::Ok(Draft::parse(&files::read(&name)?, &name)?.into_documents(&[])?);
        let documents = parse().map_err(|error| with_advice(&error, &name))?;
        Ok(Self { name, documents })
    }

    /// Applies this file and those of the providers and the notices in one change, so that any failure leaves the cluster
    /// without a policy, and setup can be run again.
    pub(super) async fn apply_first(&self) -> anyhow::Result<()> {
        let providers = Self::read(Path::new(providers::POLICY))?;
        let notices = Self::read(Path::new(notices::POLICY))?;
        // A document of this file takes the place of one with the same name in the others.
        let origin = |file: &Self| files::origin(&file.name, &providers::lacking(&self.documents, &file.documents));
        let origins = [origin(&providers), origin(&notices), files::origin(&self.name, &self.documents)];
        let others = providers::lacking(&self.documents, &[providers.documents, notices.documents].concat());
        let request = v1::PolicyApplyRequest {
            documents: [self.documents.clone(), others].concat(),
            prune: true,
            files: origins.into_iter().flatten().collect(),
            ..Default::default()
        };
        let applied = Box::pin(apply::send(&connection(), request)).await;
        let all = format!("{}, {} or {}", self.name, providers.name, notices.name);
        applied.map(drop).map_err(|error| with_advice(&error, &all))
    }
}

fn with_advice(error: &anyhow::Error, files: &str) -> anyhow::Error {
    anyhow!("{error:#}\nCorrect {files}, then run this command again")
}

/// Runs `sealane policy apply` as a subprocess, exactly as an administrator would.
pub(super) fn apply_file(file: &str) -> anyhow::Result<()> {
    let me = std::env::current_exe().context("locating this program")?;
    let done = Command::new(me)
        .args(["--control", LOOPBACK])
        .args(["--cert", &format!("{PKI}/admin.crt")])
        .args(["--key", &format!("{PKI}/admin.key"), "--ca", CA])
        .args(["policy", "apply", "-f", file])
        .output()
        .context("applying the policy")?;
    if !done.status.success() {
        let error = anyhow!("{}", String::from_utf8_lossy(&done.stderr).trim());
        return Err(with_advice(&error, file));
    }
    Ok(())
}
