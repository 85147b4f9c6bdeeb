//! `sealane setup --microsoft-365` and `--google-workspace`: the policy for a tenant, and the steps at its provider.
//! docs/tenants.md names the sources of these steps.
use super::{
    first_policy::quoted_after,
    gateway::{Gateway, GatewayArgs},
    plan::{POLICY, list, quoted},
    random_text, split_route,
};
use anyhow::{Context, ensure};
use clap::Args;
use sealane_policy::TENANT_SECRET_FIELD;

/// The length of a generated secret.
const SECRET_LEN: usize = 40;
const SECRET_PREFIX: &str = "  secret: ";

#[derive(Args, Debug)]
pub(super) struct TenantArgs {
    /// The mailboxes are in Microsoft 365: write the policy for that, with pick-up on port 443, and print the steps to
    /// take there. Without the tenant's ID from Microsoft Entra, a secret identifies its mail. See docs/tenants.md.
    #[arg(long, value_name = "ID", group = "provider", conflicts_with = "restore")]
    microsoft_365: Option<Option<String>>,
    /// The same for Google Workspace, whose mail a secret always identifies.
    #[arg(long, group = "provider", conflicts_with = "restore")]
    google_workspace: bool,
    #[command(flatten)]
    pub(super) gateway: GatewayArgs,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Provider {
    Microsoft { id: Option<String> },
    Google,
}

/// A tenant that keeps the mailboxes of all domains.
#[derive(Debug, Clone)]
pub(super) struct Tenant {
    provider: Provider,
    /// At least one domain.
    domains: Vec<String>,
    /// The host at which it receives mail.
    host: String,
    port: Option<u16>,
    /// Whether `host` is derived from the domain, and DNS has not confirmed it.
    is_guessed: bool,
    gateway: Option<Gateway>,
}

/// Returns the host that Microsoft has given to a domain which was added before July 2026 (MC1048624).
fn derived_host(domain: &str) -> Option<String> {
    (domain.is_ascii() && !domain.contains('-'))
        .then(|| format!("{}.mail.protection.outlook.com", domain.replace('.', "-")))
}

impl TenantArgs {
    /// Looks up the host at Microsoft of the first of `domains`, unless another provider or a `route` is given.
    pub(super) async fn look_up(&self, domains: &[String], route: Option<&str>) -> Option<String> {
        let first = domains.first().filter(|_| self.microsoft_365.is_some() && route.is_none())?;
        Box::pin(sealane_doctor::microsoft_host(None, first, derived_host(first).as_deref())).await
    }

    /// Returns `None` without either option. `found` is the result of [`Self::look_up`].
    pub(super) fn settings(
        &self,
        domains: &[String],
        route: Option<&str>,
        found: Option<String>,
    ) -> anyhow::Result<Option<Tenant>> {
        let provider = match (&self.microsoft_365, self.google_workspace) {
            (Some(id), _) => {
                Provider::Microsoft { id: id.as_ref().map(|id| id.trim().trim_matches(['{', '}']).to_owned()) }
            }
            (None, true) => Provider::Google,
            (None, false) => return Ok(None),
        };
        let first = domains.first().context("a tenant needs --domain")?;
        let is_guessed = self.microsoft_365.is_some() && route.is_none() && found.is_none();
        let (host, port) = match (route.map(split_route).transpose()?, &provider) {
            (Some((host, port)), _) => (host.to_owned(), port),
            (None, Provider::Google) => ("aspmx.l.google.com".to_owned(), None),
            (None, Provider::Microsoft { .. }) => {
                let host = found.or_else(|| derived_host(first)).with_context(|| {
                    format!(
                        "the host of {first} at Microsoft cannot be derived from its name: give --route with the MX \
                         record that the Microsoft 365 admin center shows for it"
                    )
                })?;
                (host, None)
            }
        };
        let tenant =
            Tenant { provider, domains: domains.to_vec(), host, port, is_guessed, gateway: self.gateway.settings()? };
        // The policy's own check judges the id, before any file is written.
        let parsed = sealane_policy::parse_with_passwords(tenant.submitter(), "");
        ensure!(
            parsed.is_ok(),
            "--microsoft-365: that is no tenant id: copy it from the overview of the Microsoft Entra admin center"
        );
        Ok(Some(tenant))
    }
}

impl Tenant {
    /// Returns the provider's name in the policy, which is also that of the Submitter.
    fn name(&self) -> &'static str {
        match self.provider {
            Provider::Microsoft { .. } => "microsoft-365",
            Provider::Google => "google-workspace",
        }
    }

    pub(super) fn is_gateway(&self) -> bool {
        self.gateway.is_some()
    }

    fn id(&self) -> Option<&str> {
        match &self.provider {
            Provider::Microsoft { id } => id.as_deref(),
            Provider::Google => None,
        }
    }

    fn own_addresses(&self) -> String {
        list(&Vec::from_iter(self.domains.iter().map(|domain| format!("@{domain}"))))
    }

    /// Returns the field `route` of a Domain document. The relay shows its certificate for `hostname`, or else its first.
    pub(super) fn route(&self, domain: &str, hostname: Option<&str>) -> String {
        let port = self.port.map(|port| format!("  port: {port}\n")).unwrap_or_default();
        let certificate = match self.provider {
            Provider::Microsoft { .. } => {
                format!(
                    "  # Microsoft recognises the relays by this certificate.\n  clientCertificate: {}\n",
                    hostname.map_or("true".to_owned(), quoted)
                )
            }
            Provider::Google => String::new(),
        };
        format!(
            "# The tenant's MX record.\nroute:\n  host: {}\n{port}  # Fields that the provider would trust are removed.\n  \
             tenant: true\n{certificate}  # An ARC seal tells it what the relays have verified.\n  seal: {}\n",
            quoted(&self.host),
            quoted(domain)
        )
    }

    fn submitter(&self) -> String {
        let proof = match self.id() {
            Some(id) => format!("  id: {}", quoted(id)),
            None => format!("{SECRET_PREFIX}{}", quoted(&random_text(SECRET_LEN))),
        };
        format!(
            "kind: Submitter\nname: {0}\ntenant:\n  provider: {0}\n{proof}\nsenders: {1}\n",
            self.name(),
            self.own_addresses()
        )
    }

    /// Returns the tenant's Submitter, and the documents that protect its mail. Each call makes a new secret.
    pub(super) fn documents(&self) -> String {
        let own = self.own_addresses();
        let protection = |domain: &String| {
            let replies = quoted(&format!("secure.{domain}"));
            let fields = self.gateway.as_ref().map_or_else(
                || {
                    format!(
                        "# Once your users have keys (sealane keys add), this lets them read encrypted mail:\n\
                         # decrypt: true\nencrypt: {{ except: {own}, otherwise: pickup }}\n\
                         pickup: {{ answers: true, replyDomain: {replies} }}\n"
                    )
                },
                |gateway| gateway.protection(&own, &replies),
            );
            format!("---\nkind: Protection\nname: {}\n{fields}", quoted(domain))
        };
        let tag = "  - { name: tag, if: \"subject.contains('[secure]') || header('Sensitivity') == \
                   'company-confidential'\", encrypt: required }\n";
        format!(
            "---\n# The tenant's outgoing mail. See docs/tenants.md.\n{}{}---\nkind: Flow\nname: secure\n\
             # Mail with this tag is encrypted, or else the recipient reads it in a browser.\nrules:\n{}---\n\
             kind: Expectation\nname: tenant\ncases:\n{}",
            self.submitter(),
            self.domains.iter().map(protection).collect::<String>(),
            self.gateway.as_ref().map_or_else(|| tag.to_owned(), Gateway::rules),
            self.cases()
        )
    }

    /// Returns the cases of the Expectation. One that names the Submitter stands for mail with a valid proof, so that
    /// no case has to hold the secret.
    fn cases(&self) -> String {
        const FAR: &str = "someone@elsewhere.example";
        let address = |local: &str| quoted(&format!("{local}@{}", self.domains[0]));
        let own = &address("postmaster");
        let rewritten = &address("SRS0=HHH=TT=elsewhere.example=someone");
        let tenant = &format!("submitter: {}", self.name());
        let (certificate, received) = match self.provider {
            Provider::Microsoft { .. } => {
                ("mail.protection.outlook.com", "X-MS-Exchange-CrossTenant-AuthAs: Anonymous")
            }
            Provider::Google => ("smtp.gmail.com", "Received-SPF: fail"),
        };
        let with = |client: &str, fields: &str| format!("{client}, headers: {{ {fields} }}");
        let provider = &format!("client: 198.51.100.25, certificate: {certificate}");
        let another = &with(
            provider,
            &format!(
                "X-MS-Exchange-CrossTenant-Id: 11111111-1111-4111-8111-111111111111, {TENANT_SECRET_FIELD}: another"
            ),
        );
        let submitted = "{ origin: submitted }";
        let forwarded = "{ origin: forwarded }";
        let incoming = "{ origin: incoming }";
        let case = |client: &str, from: &str, to: &str, expect: &str| {
            format!("  - {{ {client}, from: {from}, to: {to}, expect: {expect} }}\n")
        };
        let mut lines = vec![
            "  # The tenant's own mail, its bounces, and the mail that it forwards.\n".to_owned(),
            case(tenant, own, FAR, submitted),
            case(&with(tenant, "Subject: \"[secure] Results\""), own, FAR, "{ encrypted: required }"),
            case(tenant, "\"\"", FAR, "accepted"),
            case(&with(tenant, received), FAR, "other@elsewhere.example", forwarded),
            "  # A forgery that the tenant forwards is not signed.\n".to_owned(),
            case(&with(tenant, &format!("From: {own}")), rewritten, FAR, forwarded),
            case(&with(tenant, received), own, FAR, forwarded),
            "  # Other tenants cannot relay, and their mail to us is ordinary incoming mail.\n".to_owned(),
            case(another, own, FAR, "refused"),
            case(another, FAR, "other@elsewhere.example", "refused"),
            case(provider, own, FAR, "refused"),
            case(another, FAR, own, incoming),
            case(another, "\"\"", own, incoming),
        ];
        if let Some(id) = self.id() {
            let stamp = format!("X-MS-Exchange-CrossTenant-Id: {}", quoted(id));
            lines.push("  # The id counts only with Microsoft's certificate.\n".to_owned());
            lines.push(case(&with(provider, &stamp), own, FAR, "accepted"));
            lines.push(case(&with("client: 198.51.100.25", &stamp), own, FAR, "refused"));
        }
        if let Some(gateway) = &self.gateway {
            lines.push("  # Each way of asking for encryption works.\n".to_owned());
            let asking = gateway.requests().into_iter();
            lines.extend(asking.map(|field| case(&with(tenant, &field), own, FAR, "{ encrypted: required }")));
        }
        lines.concat()
    }

    /// Returns what is left to do. `policy` is the text of the policy file, which an earlier run may have written.
    pub(super) fn steps(&self, hostname: &str, policy: &str) -> String {
        let has = |text: &str| policy.to_ascii_lowercase().contains(&text.to_ascii_lowercase());
        if !has(&format!("provider: {}", self.name())) || !self.id().is_none_or(has) {
            return format!(
                "\n{POLICY} was kept, and names no such tenant. To get a policy to copy from, \
                 and the steps at the provider,\nrun this command with --root and an empty directory.\n"
            );
        }
        let secret = quoted_after(SECRET_PREFIX, policy);
        let (place, steps) = match self.provider {
            Provider::Microsoft { .. } => {
                ("In Exchange Online PowerShell", self.microsoft_steps(hostname, secret.as_deref()))
            }
            Provider::Google => (
                "In the Admin console, under Apps > Google Workspace > Gmail",
                google_steps(hostname, secret.as_deref()),
            ),
        };
        let numbered: String = (1..).zip(steps).map(|(number, step)| format!("\n{number}. {step}\n")).collect();
        let host = &self.host;
        let route = if self.is_guessed && has(host) {
            format!(
                "Warning: mail for the tenant goes to {host}, which DNS has not confirmed. Newer domains have\na host \
                 under mx.microsoft. Take the MX record from the Microsoft 365 admin center, and give it with --route,\nor \
                 correct the route in {POLICY} and apply that."
            )
        } else {
            format!(
                "Mail for the tenant goes to {host}. If the provider shows another MX record, correct the route in {POLICY}."
            )
        };
        format!(
            "\n{route}\nThe relay's certificate must be from a public CA.\n{place}:\n{numbered}\nThen run: sealane doctor\n\
             Try the tenant with: sealane doctor --tenant MAILBOX\n"
        )
    }

    fn microsoft_steps(&self, hostname: &str, secret: Option<&str>) -> Vec<String> {
        let rule = secret.map(|secret| {
            format!(
                "Mark the tenant's outgoing mail, and wait half an hour until the rule is in force:\n   \
                 New-TransportRule -Name Sealane -SentToScope NotInOrganization -SetHeaderName {TENANT_SECRET_FIELD} \
                 -SetHeaderValue {secret}"
            )
        });
        let inbound = format!(
            "Recognise the relays as a partner, never as your organisation's server. Let Enhanced Filtering judge \
             the\n   sender behind them, and trust their seal. Add the sealers that Get-ArcConfig shows \
             already:\n   New-InboundConnector -Name 'From Sealane' -ConnectorType Partner -SenderDomains '*' \
             -RequireTls $true -TlsSenderCertificateName {hostname} -EFSkipLastIP $true\n   Set-ArcConfig \
             -Identity Default -ArcTrustedSealers {}",
            self.domains.join(",")
        );
        let others = [
            format!(
                "Send all outgoing mail through the relays, and never as winmail.dat, which a phone cannot open:\n   \
                 Set-RemoteDomain -Identity Default -TNEFEnabled $false\n   New-OutboundConnector -Name 'To Sealane' \
                 -ConnectorType Partner -RecipientDomains '*' -UseMXRecord $false -SmartHosts {hostname} -TlsSettings \
                 DomainValidation -TlsDomain {hostname}\n   Try it here with `sealane doctor --tenant MAILBOX`. If that \
                 fails, this undoes the step, and the tag then protects nothing:\n   \
                 Set-OutboundConnector 'To Sealane' -Enabled $false"
            ),
            "Publish the MX record, and wait for the old one to expire. Then close the tenant to all but the \
             relays:\n   Set-InboundConnector 'From Sealane' -RestrictDomainsToCertificate $true\n   \
             Run `doctor --tenant` again. If the connector now refuses the relay, mail waits: reopen it with $false."
                .to_owned(),
        ];
        [inbound].into_iter().chain(rule).chain(others).collect()
    }
}

fn google_steps(hostname: &str, secret: Option<&str>) -> Vec<String> {
    vec![
        format!(
            "Hosts > Add route: the single host {hostname}, port 25. Select \"Require mail to be transmitted over a \
             secure\n   transport (TLS) connection\", \"Require CA signed certificate\" and \"Validate \
             certificate hostname\"."
        ),
        format!(
            "Routing > Routing > Configure, for \"Outbound\" messages only: \"Change route\" to that host, and \"Add \
             custom\n   headers\" with {TENANT_SECRET_FIELD}: {}\n   Under \"Account types to affect\", \
             select users and groups.",
            secret.unwrap_or("the secret of the Submitter")
        ),
        "Spam, Phishing and Malware > Inbound gateway: add the public addresses of all relay nodes. Select \
         \"Automatically\n   detect external IP\" and \"Require TLS for connections from the email \
         gateways listed above\"."
            .to_owned(),
        "Publish the MX record, and wait for the old one to expire. Then close the tenant to all but the relays: \
         in\n   Inbound gateway, select \"Reject all mail not from gateway IPs\"."
            .to_owned(),
    ]
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::{
        super::{first_policy::FirstPolicy, probe::Probes},
        *,
    };
    use sealane_policy::{PolicySnapshot, parse_with_passwords};

    const ID: &str = "{3F2C1B7E-0a4d-4c58-9e61-7b2d8f0c5a13}";

    /// `option` is `google`, or else the value of `--microsoft-365`.
    fn tenant(option: &str, domain: &str) -> anyhow::Result<Tenant> {
        let args = TenantArgs {
            microsoft_365: (option != "google").then(|| Some(option.to_owned()).filter(|id| !id.is_empty())),
            google_workspace: option == "google",
            gateway: GatewayArgs { gateway: option != ID, ..Default::default() },
        };
        Ok(args.settings(&[domain.to_owned(), "example.net".to_owned()], None, None)?.unwrap())
    }

    #[test]
    fn the_policy_has_no_warning_and_meets_its_expectations() {
        for option in [ID, "", "google"] {
            let tenant = tenant(option, "example.org").unwrap();
            let first = FirstPolicy {
                domains: tenant.domains.clone(),
                tenant: Some(tenant.clone()),
                submitter: "app".into(),
                certified_name: Some("mx.example.org".into()),
                ..Default::default()
            };
            let text = first.text("password", &Probes::default());
            let documents = parse_with_passwords(&text, "f").unwrap().0;
            assert_eq!(sealane_admin_client::policy::warnings(&documents), [""; 0], "{text}");
            let policy = PolicySnapshot::new(1, documents).unwrap();
            assert!(policy.trials().count() > 12);
            assert_eq!(sealane_policy_check::failing_cases(&policy, 0), [""; 0]);
            let steps = tenant.steps("mx.example.org", &text);
            let secret = quoted_after(SECRET_PREFIX, &text);
            assert!(steps.contains("close the tenant"), "{steps}");
            let is_microsoft = option != "google";
            assert_eq!(steps.contains("with --route"), is_microsoft, "{steps}");
            assert_eq!(text.contains("clientCertificate: \"mx.example.org\""), is_microsoft, "{text}");
            assert_eq!(secret.is_some_and(|secret| steps.contains(&secret)), option != ID);
            assert!(tenant.steps("mx.example.org", "").contains("was kept"));
        }
    }

    #[test]
    fn a_wrong_id_and_a_host_that_cannot_be_derived_are_refused() {
        for (option, domain, expected) in
            [("a.onmicrosoft.com", "example.org", "is no tenant id"), (ID, "a-b.example", "--route")]
        {
            let error = format!("{:#}", tenant(option, domain).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
