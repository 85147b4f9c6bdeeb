//! `sealane whoami`, and what the command line does differently for a helpdesk or a role with
//! limits. The control plane enforces the roles. This module only makes its refusals clear.
use crate::{
    Command, Connection, Output,
    commands::protect_and_prove::pki::PkiCommand,
    connect::{Unreachable, call_error},
    output::print,
};
use anyhow::anyhow;
use sealane_cluster_admin::access;
use sealane_runtime::identity::{Identity, Role};
use sealane_types::AccessScope;
use serde_json::json;

impl Connection {
    /// Whether the identity is limited to domains or submitters. It then gets no totals of the queue.
    pub(crate) fn is_limited(&self) -> bool {
        self.identity().is_ok_and(|id| id.scope().is_limited())
    }

    /// Returns the identity if it is a helpdesk or has limits, neither of which older nodes know.
    pub(crate) fn restricted_identity(&self) -> Option<Identity> {
        let is_restricted = |id: &Identity| id.workload().role == Role::Helpdesk || id.scope().is_limited();
        self.identity().ok().filter(is_restricted)
    }
}

/// Refuses to a restricted identity the commands that would take a node's refusal for a sign of an
/// older version, or of a node that is down.
pub(crate) fn check(command: &Command, connection: &Connection) -> anyhow::Result<()> {
    let path = match command {
        Command::Audit(_) => "/sealane.v1.Admin/ListAudit",
        Command::Certificate(_) => "/sealane.v1.Acme/GetState",
        Command::Doctor(_) | Command::Keys(_) | Command::Notices(_) => "/sealane.v1.Policy/Get",
        Command::Encryption(_) => "/sealane.v1.Encryption/GetEncryption",
        Command::Pki(PkiCommand::Revocation(_)) => "/sealane.v1.Pki/ListRevocations",
        Command::Tls(_) => "/sealane.v1.Transport/ListTlsReports",
        _ => return Ok(()),
    };
    let Some(identity) = connection.restricted_identity() else {
        return Ok(());
    };
    let role = identity.workload().role;
    let allowed = access::TABLE.check(path, role, &identity.scope());
    allowed.map_err(|denial| anyhow!(denial.explain(role, path)))
}

/// Adds a possible cause to the error that no node answered: an older node closes the connection of
/// a restricted identity without giving a reason.
pub(crate) fn explain(error: anyhow::Error, connection: &Connection) -> anyhow::Error {
    if error.is::<Unreachable>() && connection.restricted_identity().is_some() {
        return error
            .context("the nodes are down, or too old for the role helpdesk and for limits, and then need an upgrade");
    }
    error
}

/// Prints the caller's identity as the control plane sees it.
pub(crate) async fn whoami(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let cluster = connection.cluster().await?;
    let caller = cluster.caller().await.map_err(call_error)?;
    let scope = AccessScope::new(&caller.domains, &caller.submitters)?;
    let value = json!({
        "cluster": caller.cluster, "role": caller.role, "name": caller.name,
        "domains": caller.domains, "submitters": caller.submitters,
    });
    print(output, &value, || {
        format!("{} has the role {} in the cluster {}, for {scope}", caller.name, caller.role, caller.cluster)
    });
    Ok(())
}
