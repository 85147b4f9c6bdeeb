//! The `checks` section of the configuration, as the checks `mail_auth` and `hooks` use it.
use crate::{
    accept::Client,
    config::{ChecksConfig, Configured, HookConfig, HookListener, Hooks, RelayNodeConfig},
    reports::DmarcCounter,
    resolve::Resolver,
};
use sealane_mail_checks::{Checker, Hook, PolicyService};
use sealane_smtp::server::Listener;
use std::{
    net::IpAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::time::timeout;

/// The SPF, DKIM, DMARC and ARC verifier and the hooks of this process.
#[derive(Debug)]
pub(crate) struct Inspector {
    checker: Option<Checker>,
    /// The results of DMARC, for the reports to the authors' domains.
    pub(crate) dmarc_counter: DmarcCounter,
    hooks: Hooks,
    /// The maximum size of a message whose body a hook has replaced, in bytes.
    pub(super) max_message_bytes: usize,
    forgery_warning: OnceLock<()>,
    resolver: Arc<Resolver>,
    /// The timeout for the look-up of a client's host name.
    dns_timeout: Duration,
}

impl Inspector {
    pub(crate) fn new(config: &RelayNodeConfig, resolver: Arc<Resolver>) -> anyhow::Result<Self> {
        let ChecksConfig { senders, timeout, .. } = config.checks;
        Ok(Self {
            checker: senders.then(|| Checker::new(resolver.clone(), timeout.0)),
            dmarc_counter: DmarcCounter::default(),
            hooks: crate::config::hooks(config)?,
            max_message_bytes: usize::try_from(config.max_message_size.0).unwrap_or(usize::MAX),
            forgery_warning: OnceLock::new(),
            resolver,
            dns_timeout: timeout.0,
        })
    }

    /// Returns the verifier of SPF, DKIM, DMARC and ARC, if it applies to mail from `client`.
    pub(super) fn checker(&self, client: &Client) -> Option<&Checker> {
        self.checker.as_ref().filter(|_| !client.is_submission() && client.pickup.is_none())
    }

    /// Returns the hooks that judge the content of mail from `client`.
    pub(super) fn filters(&self, client: &Client) -> Vec<&Configured<Hook>> {
        applying(&self.hooks.filters, client)
    }

    /// Returns the policy services that judge the recipients of `client`.
    pub(super) fn services(&self, client: &Client) -> Vec<&Configured<PolicyService>> {
        applying(&self.hooks.services, client)
    }

    /// Returns the hooks whose latest call has failed.
    pub(crate) fn failures(&self) -> Vec<sealane_wire::v1::HookFailure> {
        let filters = self.hooks.filters.iter().map(|(hook, _)| (hook.settings(), &hook.last_failure));
        let services = self.hooks.services.iter().map(|(hook, _)| (hook.settings(), &hook.last_failure));
        let failures = filters.chain(services).filter_map(|(settings, failure)| {
            Some(sealane_wire::v1::HookFailure {
                cause: failure.cause()?,
                hook: settings.name.clone(),
                fails_open: settings.fails_open,
            })
        });
        failures.collect()
    }

    /// Whether any hook can edit mail from `client`.
    pub(super) fn has_editing_hook(&self, client: &Client) -> bool {
        self.filters(client).iter().any(|(_, config)| config.edits())
            || self.services(client).iter().any(|(_, config)| config.edits())
    }

    /// Warns once if a hook could sign a forgery from `client`. `sealane doctor` does too, but only on
    /// a machine that has the relay's configuration.
    pub(super) fn warn_of_forgeries(&self, hook: &HookConfig, client: &Client) {
        if client.is_trusted() && hook.may_sign_forgeries() && self.forgery_warning.set(()).is_ok() {
            tracing::warn!(
                hook = hook.name,
                submitter = client.submitter.as_deref(),
                "a hook takes a trusted client for a login, and may sign forgeries that it passes on: \
                 set trustIsLogin"
            );
        }
    }

    /// Returns the client's forward-confirmed host name. A DNS failure counts as no name, so that
    /// it never defers mail.
    pub(super) async fn client_name(&self, client: Option<IpAddr>) -> Option<String> {
        let names = self.resolver.confirmed_names(client?);
        let names = timeout(self.dns_timeout, names).await;
        names.ok()?.ok()?.into_iter().next()
    }
}

/// Returns those of the `hooks` that are configured for the listener and the kind of `client`.
fn applying<'a, T>(hooks: &'a [Configured<T>], client: &Client) -> Vec<&'a Configured<T>> {
    let listener = match client.listener {
        Listener::Mx => HookListener::Mx,
        Listener::Submission => HookListener::Submission,
        Listener::Submissions => HookListener::Submissions,
        Listener::SmtpsRelay => HookListener::SmtpsRelay,
        Listener::Https => HookListener::Https,
    };
    let filters_client = |config: &HookConfig| {
        if client.is_trusted() {
            config.filters_trusted_clients()
        } else if client.is_submission() {
            config.submissions
        } else {
            config.mx
        }
    };
    hooks.iter().filter(|(_, config)| config.is_on(listener) && filters_client(config)).collect()
}
