//! Keeps the control plane's record of the documents that come from RelayPolicies.
//! `sealane_plan::policy::owners` decides what it holds.
use crate::control_client::{CallError, ControlPlane};
use sealane_crd::PolicyOwnership;
use sealane_plan::policy::{PolicyInput, owners};
use sealane_wire::v1::{self, PolicyOwner, policy_owners::Scope};

/// The record of owners during one pass.
///
/// With `Exclusive` the record only protects users from changes that would be undone. The policy is
/// then applied without it if necessary, as to a control plane that is too old to keep one. With
/// `Shared` it tells which documents to remove, so a failure stops the change.
#[derive(Debug)]
pub(super) struct Ownership<'a> {
    control: &'a ControlPlane,
    mode: PolicyOwnership,
    /// The record as it was last read or written, or `None` after a tolerated failure.
    record: Option<v1::PolicyOwners>,
    wanted: Vec<PolicyOwner>,
}

impl<'a> Ownership<'a> {
    /// Reads the record. Call it before reading the policy, which must not be the older of the two.
    pub(super) async fn read(
        control: &'a ControlPlane,
        mode: PolicyOwnership,
        policies: &[PolicyInput],
    ) -> Result<Self, String> {
        Ok(Self {
            control,
            mode,
            record: tolerate(mode, control.policy_owners().await)?,
            wanted: owners::wanted(policies),
        })
    }

    fn recorded(&self) -> &[PolicyOwner] {
        self.record.as_ref().map_or(&[], |record| &record.owners)
    }

    /// Drops from `live` the documents that the operator must leave alone.
    pub(super) fn retain_managed(&self, live: &mut Vec<v1::Document>) {
        if self.mode == PolicyOwnership::Shared {
            owners::retain_owned(live, self.recorded(), &self.wanted);
        }
    }

    /// Records the owners for a change of the `live` documents that is about to be applied.
    pub(super) async fn begin_change(&mut self, live: &[v1::Document]) -> Result<(), String> {
        let owners = owners::while_changing(self.recorded(), &self.wanted, live);
        self.write(owners).await
    }

    /// Records the owners that the RelayPolicies declare, once their documents are live.
    pub(super) async fn confirm(&mut self) -> Result<(), String> {
        self.write(self.wanted.clone()).await
    }

    async fn write(&mut self, owners: Vec<PolicyOwner>) -> Result<(), String> {
        let Some(mut record) = self.record.take() else {
            return Ok(());
        };
        record.owners = owners;
        record.set_scope(scope_of(self.mode));
        let revision = tolerate(self.mode, self.control.set_policy_owners(&record).await)?;
        self.record = revision.map(|revision| v1::PolicyOwners { revision, ..record });
        Ok(())
    }
}

fn scope_of(mode: PolicyOwnership) -> Scope {
    match mode {
        PolicyOwnership::Exclusive => Scope::WholePolicy,
        PolicyOwnership::Shared => Scope::Listed,
    }
}

fn tolerate<T>(mode: PolicyOwnership, result: Result<T, CallError>) -> Result<Option<T>, String> {
    match (result, mode) {
        (Ok(value), _) => Ok(Some(value)),
        (Err(error), PolicyOwnership::Exclusive) => {
            log_failure(&error);
            Ok(None)
        }
        (Err(error @ CallError::Refused(_)), PolicyOwnership::Shared) => {
            Err(format!("policyOwnership: Shared needs control-plane nodes that all can record owners: {error}"))
        }
        (Err(error), PolicyOwnership::Shared) => Err(error.to_string()),
    }
}

fn log_failure(error: &CallError) {
    // An older control plane refuses in every pass, which is routine.
    tracing::debug!(%error, "the owners of the policy's documents were not recorded");
}

/// What happens to the record in a pass that applies nothing.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Idle {
    /// A RelayPolicy is invalid, or a release is incomplete. The live documents stay protected.
    Renew(PolicyOwnership),
    /// The RelayCluster is paused, so the operator undoes nothing.
    Suspend,
    /// No RelayPolicy is left. The live documents pass to the command line.
    Release,
}

/// Updates the record in a pass that applies nothing. After a failure the next pass tries again.
pub(crate) async fn update_owners(control: &ControlPlane, idle: Idle) {
    let updated = async {
        let mut record = control.policy_owners().await?;
        if record.owners.is_empty() {
            return Ok(());
        }
        match idle {
            Idle::Renew(mode) => record.set_scope(scope_of(mode)),
            Idle::Suspend => record.set_scope(Scope::Nothing),
            Idle::Release => {
                record.set_scope(Scope::Nothing);
                record.owners.clear();
            }
        }
        control.set_policy_owners(&record).await.map(drop)
    };
    if let Err(error) = updated.await {
        log_failure(&error);
    }
}
