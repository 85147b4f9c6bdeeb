//! `sealane setup --gateway`: the policy of an encryption gateway in front of a tenant.
use super::{acme::read_ca, plan::quoted};
use anyhow::{Context, anyhow};
use clap::Args;
use std::path::PathBuf;

#[derive(Args, Debug, Default)]
pub(super) struct GatewayArgs {
    /// With a tenant: write the policy of an encryption gateway. The tag `[secure]` in any spelling, or a label, then
    /// protects a message and the conversation that follows. On a terminal, it asks for what is missing.
    #[arg(long, requires = "provider")]
    pub(super) gateway: bool,
    /// A sensitivity label that asks for encryption, by the id that `Get-Label` shows; may be given several times.
    /// Default: the name Confidential.
    #[arg(long, value_name = "ID", requires = "gateway")]
    pub(super) label: Vec<String>,
    /// Learn the S/MIME certificates that the CAs in this PEM file have issued to your partners.
    #[arg(long, value_name = "FILE", requires = "gateway")]
    pub(super) partner_cas: Option<PathBuf>,
}

#[derive(Debug, Clone)]
pub(super) struct Gateway {
    labels: Vec<String>,
    /// The partners' CAs, in PEM.
    partner_cas: Option<String>,
}

impl GatewayArgs {
    /// Returns `None` without `--gateway`.
    pub(super) fn settings(&self) -> anyhow::Result<Option<Gateway>> {
        let mut labels = Vec::from_iter(self.label.iter().map(|label| label.trim().to_owned()));
        labels.retain(|label| !label.is_empty());
        if labels.is_empty() {
            labels.push("Confidential".to_owned());
        }
        let partner_cas = self.partner_cas.as_deref().map(read_ca).transpose().context("--partner-cas")?;
        let gateway = Gateway { labels, partner_cas };
        let flow = format!("kind: Flow\nname: secure\nrules:\n{}", gateway.rules());
        sealane_policy::parse_with_passwords(flow, "").map_err(|error| anyhow!("--label: {}", error.reason))?;
        Ok(self.gateway.then_some(gateway))
    }
}

impl Gateway {
    /// Returns the fields of a domain's Protection document. `own` lists the site's addresses, and `replies` is the
    /// domain of reply addresses.
    pub(super) fn protection(&self, own: &str, replies: &str) -> String {
        let learn = self.partner_cas.as_deref().map(|pem| {
            let lines: String = pem.lines().map(|line| format!("      {}\n", line.trim())).collect();
            format!("  # A signed message teaches its certificate, if one of these CAs has issued it.\n  learn:\n    rootsPem: |\n{lines}")
        });
        format!(
            "# Mail is decrypted with the keys of your users: sealane keys add.\ndecrypt: true\n\
             # Outlook shows a signed invitation as plain text.\nexempt: [invitations]\nencrypt:\n  \
             # Mail without the tag is encrypted too, if its recipient has a key.\n  prefer: [\"*\"]\n  \
             # Mail to colleagues is not.\n  except: {own}\n  \
             # A recipient without a key reads tagged mail in a browser.\n  otherwise: pickup\n  \
             # So does a partner whose key has ended, with or without the tag.\n  neverDowngrade: true\n{}pickup:\n  \
             # After this time the link ends, and mail that nobody has opened bounces.\n  lifetime: 14d\n  \
             # The recipient can answer on the page.\n  answers: true\n  \
             # Replies to an answer go to this domain, so that the tenant sends them here. It needs no DNS records.\n  \
             replyDomain: {replies}\n  \
             # Larger mail becomes a link, because encryption adds two fifths to it.\n  above: 20MB\n  \
             # A sender who has asked for a read receipt gets one.\n  readReceipts: true\n",
            learn.unwrap_or_default()
        )
    }

    /// Returns the items of the Flow document.
    pub(super) fn rules(&self) -> String {
        let literal = |label: &String| if label.contains(['\'', '\\']) { quoted(label) } else { format!("'{label}'") };
        let labels = self.labels.iter().map(|label| format!("hasLabel({})", literal(label)));
        let condition = labels.chain(["header('Sensitivity') == 'company-confidential'".to_owned()]);
        format!(
            "  # [secure], (secure), Secure: and the like, also behind RE:.\n  \
             - {{ name: tag, if: \"hasTag('secure')\", encrypt: required }}\n  \
             # So does a sensitivity label, or the field Sensitivity. A label's id is safer than its name.\n  \
             - {{ name: label, if: {}, encrypt: required }}\n  \
             # What arrives protected gets the tag, so that replies and forwards are protected too.\n  \
             - {{ name: keep, listener: mx, if: arrivedProtected, subjectPrefix: \"[secure] \" }}\n",
            quoted(&condition.collect::<Vec<_>>().join(" || "))
        )
    }

    /// Returns header fields that have to ask for encryption, for the cases of an Expectation.
    pub(super) fn requests(&self) -> Vec<String> {
        let subjects =
            ["RE: (Secure) Results", "Secure: results"].map(|subject| format!("Subject: {}", quoted(subject)));
        let field = |label| quoted(&format!("MSIP_Label_1_Enabled=True; MSIP_Label_1_Name={label}"));
        subjects.into_iter().chain(self.labels.iter().map(|label| format!("msip_labels: {}", field(label)))).collect()
    }
}
