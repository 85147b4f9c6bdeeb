//! The `checks` section of the configuration, as the checks `mail_auth` and `hooks` use it.
use crate::{
    accept::Client,
    config::{ChecksConfig, RelayNodeConfig},
    resolve::Resolver,
};
use sealane_mail_checks::{Checker, Hook};
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::time::timeout;

/// The SPF, DKIM, DMARC and ARC verifier and the hooks of this process. The default has neither.
#[derive(Debug, Default)]
pub(crate) struct Inspector {
    checker: Option<Checker>,
    hooks: Vec<ConfiguredHook>,
    resolver: Option<Arc<Resolver>>,
    /// The timeout for the look-up of a client's host name.
    dns_timeout: Duration,
}

#[derive(Debug)]
struct ConfiguredHook {
    hook: Hook,
    filters_mx: bool,
    filters_submissions: bool,
}

impl Inspector {
    pub(crate) fn new(config: &RelayNodeConfig, resolver: Arc<Resolver>) -> anyhow::Result<Self> {
        let ChecksConfig {
            senders, timeout, ..
        } = config.checks;
        let hooks = crate::config::hooks(config)?.into_iter();
        let hooks = hooks.zip(&config.checks.hooks);
        let hooks = hooks.map(|(hook, config)| ConfiguredHook {
            hook,
            filters_mx: config.mx,
            filters_submissions: config.submissions,
        });
        Ok(Self {
            checker: senders.then(|| Checker::new(resolver.clone(), timeout.0)),
            hooks: hooks.collect(),
            resolver: Some(resolver),
            dns_timeout: timeout.0,
        })
    }

    /// Returns the verifier of SPF, DKIM, DMARC and ARC, if it applies to mail from `client`.
    pub(super) fn checker(&self, client: &Client) -> Option<&Checker> {
        self.checker.as_ref().filter(|_| !client.is_submission())
    }

    /// Returns the hooks that judge mail from `client`.
    pub(super) fn hooks(&self, client: &Client) -> Vec<&Hook> {
        let applies = |hook: &&ConfiguredHook| {
            if client.is_submission() {
                hook.filters_submissions
            } else {
                hook.filters_mx
            }
        };
        self.hooks.iter().filter(applies).map(|h| &h.hook).collect()
    }

    /// Whether any hook can edit mail from `client`.
    pub(super) fn has_editing_hook(&self, client: &Client) -> bool {
        self.hooks(client).iter().any(|hook| hook.settings().edits)
    }

    /// Returns the client's forward-confirmed host name. A DNS failure counts as no name, so that
    /// it never defers mail.
    pub(super) async fn client_name(&self, client: Option<IpAddr>) -> Option<String> {
        let names = self.resolver.as_ref()?.confirmed_names(client?);
        let names = timeout(self.dns_timeout, names).await;
        names.ok()?.ok()?.into_iter().next()
    }
}
