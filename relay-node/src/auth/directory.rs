//! Logins with PLAIN or LOGIN, whose passwords either the policy or a directory verifies.
use super::authenticator::Authenticator;
use sealane_directory::{LoginAnswer, LoginName, Unavailable};
use sealane_policy::{DirectoryUser, PolicySnapshot};
use sealane_smtp::server::{AuthOutcome, Secret};
use std::{net::IpAddr, sync::Arc};

/// The result of a login with a password.
#[derive(Debug)]
pub(crate) struct PasswordLogin {
    pub(crate) outcome: AuthOutcome,
    /// The user, if a directory has accepted the password.
    pub(crate) user: Option<Arc<DirectoryUser>>,
    /// The reason for a rejection, for the log. It is empty if there are no details.
    pub(crate) reason: &'static str,
}

impl From<AuthOutcome> for PasswordLogin {
    fn from(outcome: AuthOutcome) -> Self {
        Self { outcome, user: None, reason: "" }
    }
}

/// Whether directories verify the password for this name. A submitter's own password takes
/// precedence, and is never sent to a directory.
fn is_for_directories(policy: &PolicySnapshot, name: &str) -> bool {
    let own = policy.submitters().called(name).and_then(|name| policy.submitters().verifiers(name).next());
    own.is_none() && policy.directories().submitters().next().is_some()
}

impl Authenticator {
    /// Like [`Self::log_in`], but the name may also be that of a directory's user.
    ///
    /// # Cancel safety
    /// As [`Self::log_in`].
    pub(crate) async fn check_password(
        &self,
        policy: Option<Arc<PolicySnapshot>>,
        from: IpAddr,
        name: String,
        password: Secret,
    ) -> PasswordLogin {
        if let Some(policy) = policy.as_deref().filter(|p| is_for_directories(p, &name))
            && let Some(name) = LoginName::new(&name)
        {
            return self.ask_directories(policy, from, &name, &password).await;
        }
        self.log_in(policy, from, name, password).await.into()
    }

    /// Tries the directories in turn, until one knows the name.
    async fn ask_directories(
        &self,
        policy: &PolicySnapshot,
        from: IpAddr,
        name: &LoginName,
        password: &Secret,
    ) -> PasswordLogin {
        // No submitter's name has a control character. A success here must not clear the failures
        // of a submitter whose name differs only in case, for example.
        let counted = format!("\0{}", name.as_str());
        if !self.throttle.delay_login(from, &counted).await {
            return AuthOutcome::Unavailable.into();
        }
        let mut has_failed = false;
        let mut rejection = None;
        for (submitter, directory) in policy.directories().submitters() {
            let asked = self.directories.log_in(policy, directory, name, &password.0, from);
            match asked.await {
                Ok(LoginAnswer::Accepted(user)) => {
                    self.throttle.record_login(from, &counted, true);
                    return PasswordLogin { user: Some(user), ..AuthOutcome::Accepted(submitter.to_owned()).into() };
                }
                Ok(LoginAnswer::Rejected(reason)) => {
                    rejection = Some(reason);
                    break;
                }
                // A directory may delay only wrong passwords, so this counts as a guess.
                Ok(LoginAnswer::TimedOut) => {
                    self.throttle.record_login(from, &counted, false);
                    return AuthOutcome::Unavailable.into();
                }
                Ok(LoginAnswer::Unknown) => {}
                Err(Unavailable) => has_failed = true,
            }
        }
        // A wrong password counts even if another directory is down, or guessing would be free then.
        if rejection.is_some() || !has_failed {
            self.throttle.record_login(from, &counted, false);
        }
        if has_failed {
            return AuthOutcome::Unavailable.into();
        }
        PasswordLogin {
            reason: rejection.unwrap_or("no directory has a user of this name who may log in"),
            ..AuthOutcome::Rejected.into()
        }
    }
}
