//! The YAML form of a Submitter.
use super::{
    api_keys::{self, YamlApiKey},
    brake::YamlBrake,
    certificates, listeners,
    networks::with_prefix,
    password, priority,
    quota::YamlQuota,
    senders,
    tenant::YamlTenant,
};
use crate::{
    egress::YamlEgress,
    yaml::{
        ConversionError, KindName, Verifier, domain_name, each,
        names::stored_mailbox,
        words::{Word, Words},
        wrong,
    },
};
use schemars::JsonSchema;
use sealane_records::v1;
use serde::{Deserialize, Serialize};

/// A user, program or device that may send mail. See
/// docs/policy.md#submitter-users-programs-and-devices.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlSubmitter {
    kind: KindName,
    /// The submitter's name, which is also its login name.
    name: String,
    /// The password. It is hashed on the machine where you apply the file.
    #[serde(default, skip_serializing)]
    password: Option<String>,
    /// A second password that works too, while clients change over to `password`. See
    /// docs/policy.md#rotate-a-password.
    #[serde(default, skip_serializing)]
    previous_password: Option<String>,
    /// An alternative to `password`: the hashes that `sealane policy verifier` prints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    password_verifier: Option<String>,
    /// Trusted networks, such as `[10.0.8.0/24]`, no larger than `/8`. Clients there need TLS but
    /// no login. If several submitters' networks contain a client, the most specific one wins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    networks: Option<Words>,
    /// Client certificates that log in as this submitter. Give the SHA-256 of the public key in
    /// hex, or a host name, mail address or URI in a certificate issued by a CA in
    /// `login.clientCa`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    certificates: Option<Words>,
    /// The submitter's identities in tokens from configured issuers. Mail addresses match in any
    /// letter case, and other names exactly. As its login name, the client may send the submitter's
    /// name, or the token's subject, `email`, `preferred_username` or `upn`. See
    /// docs/configuration.md#logins-with-certificates-and-tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tokens: Option<Words>,
    /// The pods of your Kubernetes cluster that log in as this submitter: a namespace such as `shop`, or one of its
    /// ServiceAccounts such as `shop/web`. See docs/sidecar.md#in-a-pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    service_accounts: Option<Words>,
    /// All keys with which programs send as this submitter through the HTTP API. Applying the
    /// document removes those that the list lacks, so `[]` removes all. They do not go on record as
    /// revoked. Default: the stored keys. See docs/api-keys.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    api_keys: Option<Vec<YamlApiKey>>,
    /// The Directory whose users log in as this submitter, with their own passwords. See
    /// docs/directory.md#logins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    directory: Option<Word>,
    /// Makes the submitter a tenant of Microsoft 365 or Google Workspace, which relays on port 25 and may forward
    /// mail. See docs/tenants.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tenant: Option<Box<YamlTenant>>,
    /// The addresses that it may use in MAIL FROM: `user@domain`, `@domain`, `@.domain` for all
    /// subdomains, or `"*"`.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    senders: Words,
    /// The domain that completes an address such as `root`, and replaces a sender's host that has no dot. See
    /// docs/addresses.md#cron-jobs-and-scripts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    default_domain: Option<String>,
    /// Where the submitter may send: `submission` for ports 587 and 465, `mx` for port 25, or both.
    /// Port 25 knows it by its networks and certificates. Default: `submission`. See
    /// docs/addresses.md#exchange-and-other-mail-servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    listener: Option<Words>,
    /// `normal` or `bulk`. With `bulk`, other mail goes first. Default: `normal`. See
    /// docs/providers.md#send-bulk-mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    priority: Option<Word>,
    /// Whether it may also use senders of other organisations. Senders in your own domains still
    /// need `senders`. Your own domains are those with a Domain or Protection document, or with
    /// DKIM keys. Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    forwards: bool,
    /// Whether all its mail counts as forwarded, whatever its sender, as that of Sieve scripts must. Default: `false`.
    /// See docs/sendmail.md#dovecots-sieve.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    only_forwards: bool,
    /// With `true`, a message that it sends again within 24 hours is accepted only once. Default:
    /// `false`. See docs/idempotency.md#with-smtp.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    deduplicate: bool,
    /// With `true`, its mail to addresses that do not exist or have complained is refused. Default:
    /// `false`. See docs/suppression.md.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    suppress: bool,
    /// With `true`, the HTTP API leaves out suppressed recipients instead of refusing the request.
    /// Default: `false`. See docs/suppression.md#skip-suppressed-recipients.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    skip_suppressed: bool,
    /// How much of its mail may wait in the queue: `messages`, `size` or both. Further mail is
    /// deferred. See docs/statements.md#quotas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    quota: Option<Box<YamlQuota>>,
    /// The number of recipients beyond which the mail of one of its logins is held. See docs/brake.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    brake: Option<Box<YamlBrake>>,
    /// With `any`, the header may name any author. With `strict`, it may name only addresses in
    /// `senders`. Default: `any`. See docs/policy.md#authors-in-the-header.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    from: Option<Word>,
    /// The source address of its mail. It replaces the Destination's `egress` as a whole. See
    /// docs/policy.md#where-mail-comes-from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    egress: Option<Box<YamlEgress>>,
}

impl YamlSubmitter {
    pub(crate) fn into_wire(self, verifier: &mut Verifier<'_>) -> Result<v1::SubmitterDocument, ConversionError> {
        let Self {
            kind: _,
            name,
            password,
            previous_password: previous,
            password_verifier,
            networks,
            certificates: shown,
            tokens,
            service_accounts,
            api_keys,
            directory,
            tenant,
            senders,
            default_domain,
            listener,
            priority,
            forwards,
            only_forwards,
            deduplicate,
            suppress,
            skip_suppressed,
            quota,
            brake,
            from,
            egress,
        } = self;

        let [networks, shown, token_subjects, service_accounts] =
            [networks, shown, tokens, service_accounts].map(|known| known.map(Words::into_texts).unwrap_or_default());
        let known = [&networks, &shown, &token_subjects, &service_accounts];
        let directory = directory.map(|name| name.0).unwrap_or_default();
        let is_known = known.iter().any(|known| !known.is_empty()) || !directory.is_empty() || tenant.is_some();
        let password_verifier = match (password, password_verifier) {
            (None, _) if previous.is_some() => return wrong("previousPassword", "needs password"),
            _ if previous.as_deref() == Some("") => return wrong("previousPassword", "is empty"),
            (Some(p), None) if p.is_empty() => return wrong("password", "is empty"),
            (Some(password), None) => {
                let submitter = name.clone();
                verifier(password::Password { submitter, password, previous }).or_else(|e| wrong("password", e))?
            }
            (None, Some(v)) => v,
            (None, None) if is_known || api_keys.is_some() => String::new(),
            (None, None) => {
                return wrong(
                    "password",
                    "is missing: give password, passwordVerifier, networks, certificates, tokens, serviceAccounts or apiKeys",
                );
            }
            _ => return wrong("password", "give either password or passwordVerifier"),
        };
        let mut verifiers = v1::SubmitterDocument::default();
        password::store(&mut verifiers, &password_verifier);
        Ok(v1::SubmitterDocument {
            name,
            password_verifier: verifiers.password_verifier,
            scram_verifier: verifiers.scram_verifier,
            previous_password_verifier: verifiers.previous_password_verifier,
            previous_scram_verifier: verifiers.previous_scram_verifier,
            senders: each("senders", senders, stored_mailbox)?,
            default_domain: domain_name("defaultDomain", default_domain)?,
            listener: listeners::stored(listener)?,
            bulk: priority::stored(priority)?,
            forwards,
            only_forwards,
            deduplicate,
            suppress,
            skip_suppressed,
            quota: quota.map(|q| q.into_wire()).transpose()?,
            brake: brake.map(|b| b.into_wire()).transpose()?,
            author_check: senders::stored(from, &directory)?.into(),
            networks: networks.iter().map(|n| with_prefix(n)).collect(),
            certificates: shown.iter().map(|c| certificates::stored(c)).collect(),
            token_subjects,
            service_accounts,
            api_keys: api_keys::stored(api_keys)?,
            directory,
            tenant: tenant.map(|t| t.into_wire().map(Box::new)).transpose()?,
            egress: egress.map(|e| e.into_wire()).transpose()?,
        })
    }

    pub(crate) fn readable(x: &v1::SubmitterDocument) -> Self {
        Self {
            kind: KindName::Submitter,
            name: x.name.clone(),
            password: None,
            previous_password: None,
            password_verifier: (!x.password_verifier.is_empty()).then(|| password::stored_verifier(x)),
            networks: (!x.networks.is_empty()).then(|| Words::of(&x.networks)),
            certificates: (!x.certificates.is_empty()).then(|| Words::of(&x.certificates)),
            tokens: (!x.token_subjects.is_empty()).then(|| Words::of(&x.token_subjects)),
            service_accounts: (!x.service_accounts.is_empty()).then(|| Words::of(&x.service_accounts)),
            api_keys: api_keys::readable(x),
            directory: (!x.directory.is_empty()).then(|| Word(x.directory.clone())),
            tenant: x.tenant.as_ref().map(|t| Box::new(YamlTenant::readable(t))),
            senders: Words::of(&x.senders),
            default_domain: (!x.default_domain.is_empty()).then(|| x.default_domain.clone()),
            listener: listeners::readable(x),
            priority: priority::readable(x),
            forwards: x.forwards,
            only_forwards: x.only_forwards,
            deduplicate: x.deduplicate,
            suppress: x.suppress,
            skip_suppressed: x.skip_suppressed,
            quota: x.quota.as_ref().map(|q| Box::new(YamlQuota::readable(q))),
            brake: x.brake.as_ref().map(|b| Box::new(YamlBrake::readable(b))),
            from: senders::readable(x),
            egress: x.egress.as_ref().map(|e| Box::new(YamlEgress::readable(e))),
        }
    }
}
