//! `sealane certificate`: the certificate that the relays obtain by ACME.
use crate::{
    Connection, Output,
    connect::call_error,
    local_config::RelayConfig,
    output::{date, print},
};
use anyhow::ensure;
use clap::Subcommand;
use data_encoding::HEXLOWER;
use sealane_admin_client::acme::{self, Usage, describe};
use sealane_wire::v1::{self, acme_client::AcmeClient};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

#[derive(Subcommand, Debug)]
pub(crate) enum CertificateCommand {
    /// Show the certificate's names and dates, and why orders fail.
    Show,
    /// Order a certificate now, whatever the back-off. The CA's rate limits still apply.
    Renew {
        /// Also replace the keys of the certificate and the account, for example after a theft.
        /// Remove your TLSA records first, or senders that check them will defer all mail.
        #[arg(long)]
        new_keys: bool,
    },
}

pub(crate) async fn run(command: CertificateCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    match command {
        CertificateCommand::Show => {
            let entries = connection.entries()?;
            let state = acme::state(&entries).await.map_err(call_error)?;
            ensure!(
                state != v1::AcmeState::default(),
                "no relay has asked for a certificate: that needs certificate.acme in its configuration, and a policy"
            );
            print(output, &as_json(&state), || as_text(&state));
        }
        CertificateCommand::Renew { new_keys } => {
            let request = v1::AcmeRenew { new_keys };
            let state = connection.first(|c| async move { AcmeClient::new(c).renew(request).await });
            print(output, &as_json(&state.await?), || {
                "a relay will place the order within seconds: sealane certificate show".to_owned()
            });
        }
    }
    Ok(())
}

/// Returns what the configuration of this machine's `relay`, if there is one, says about ACME.
pub(crate) fn usage(relay: Option<&RelayConfig>) -> Usage {
    match relay.map(|relay| relay.certificate.acme()) {
        None => Usage::Unknown,
        Some(None) => Usage::Off,
        Some(Some(_)) => Usage::On,
    }
}

fn key_digest(state: &v1::AcmeState) -> Option<String> {
    (!state.public_key.is_empty()).then(|| HEXLOWER.encode(&Sha256::digest(&state.public_key)))
}

fn as_json(state: &v1::AcmeState) -> Value {
    let backoff =
        |b: &v1::AcmeBackoff| json!({ "error": b.error, "failures": b.failures, "retryAt": date(b.retry_at_ms) });
    let certificate = state.certificate.as_ref().map(|c| {
        json!({
            "names": c.names, "directory": c.directory, "notBefore": date(c.not_before_ms),
            "notAfter": date(c.not_after_ms), "issuedAt": date(c.issued_at_ms),
            "renewAt": date(c.renew_at_ms), "chain": c.chain_pem,
        })
    });
    let order = state.order.as_ref();
    let order = order.map(|o| json!({ "relay": o.relay, "names": o.names, "startedAt": date(o.started_ms) }));
    let failing =
        state.failing_names.iter().map(|f| json!({ "name": f.name, "failure": f.backoff.as_ref().map(backoff) }));
    json!({
        "directory": state.directory, "keySha256": key_digest(state), "certificate": certificate,
        "order": order, "failure": state.backoff.as_ref().map(backoff),
        "failingNames": failing.collect::<Vec<_>>(),
    })
}

fn as_text(state: &v1::AcmeState) -> String {
    let mut rows = vec![("directory", state.directory.clone())];
    rows.extend(key_digest(state).map(|digest| ("key SHA-256", digest)));
    match &state.certificate {
        Some(c) => rows.extend([
            ("names", c.names.join(", ")),
            ("valid until", date(c.not_after_ms)),
            ("renewal", date(c.renew_at_ms / 1000 * 1000)),
        ]),
        None => rows.push(("names", "none yet".to_owned())),
    }
    rows.extend(state.order.iter().map(|o| ("ordering", o.relay.clone())));
    rows.extend(state.backoff.iter().map(|b| ("order failed", describe(b))));
    for v1::AcmeFailingName { name, backoff } in &state.failing_names {
        let text = |b| ("name failed", format!("{name}: {}", describe(b)));
        rows.extend(backoff.as_ref().map(text));
    }
    let lines = rows.iter().map(|(label, text)| format!("{label:14}{text}"));
    lines.collect::<Vec<_>>().join("\n")
}
