//! Ends a session whose password or ServiceAccount may have left the policy since it logged in.
use super::Connection;
use crate::accept::Refused;
use sealane_policy::PolicySnapshot;

/// The passwords that a submitter had when a client began to log in with one of them.
pub(super) struct Passwords {
    submitter: String,
    verifiers: Vec<String>,
}

impl std::fmt::Debug for Passwords {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.submitter)
    }
}

impl Connection {
    /// Notes the passwords of the `policy` that verifies a login as `user`.
    pub(super) fn note_passwords(&mut self, policy: Option<&PolicySnapshot>, user: &str) {
        self.passwords = policy.and_then(|policy| {
            let submitter = policy.submitters().called(user)?;
            let verifiers = policy.submitters().verifiers(submitter);
            Some(Passwords { submitter: submitter.to_owned(), verifiers: verifiers.map(str::to_owned).collect() })
        });
    }

    /// Fails if one of the noted passwords is gone. The refusal is temporary, because the client may have used the
    /// other one, or may know the new one. A Submitter that is gone altogether is refused by relay control.
    pub(super) fn check_passwords(&self) -> Result<(), Refused> {
        let Some((noted, policy)) = self.passwords.as_ref().zip(self.context.policy()) else {
            return Ok(());
        };
        let submitters = policy.submitters();
        let name = &noted.submitter;
        let stays = |old: &String| submitters.verifiers(name).any(|now| now == old);
        if noted.verifiers.iter().all(stays) || submitters.called(name).is_none() {
            return Ok(());
        }
        Err(Refused::password_changed())
    }

    /// Fails if the Submitter no longer names the ServiceAccount that has logged in. Another one may name it now.
    pub(super) fn check_workload(&self) -> Result<(), Refused> {
        let (Some(account), Some(name)) = (&self.login.workload, self.session.submitter()) else {
            return Ok(());
        };
        match self.context.policy() {
            Some(policy) if policy.submitters().with_service_account(account, name).is_none() => {
                Err(Refused::grant_changed())
            }
            _ => Ok(()),
        }
    }
}
