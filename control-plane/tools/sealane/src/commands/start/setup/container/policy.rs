//! The policy of a container: the mounted documents, and those of the variables that they do not replace.
use super::{
    super::{first_policy::FirstPolicy, notices, own_cluster, probe::Probes, providers},
    settings::Settings,
};
use crate::{
    UsageError,
    commands::receive_and_send::policy::{apply, current, files},
};
use anyhow::ensure;
use sealane_admin_client::policy::Draft;
use sealane_config::relay::ClientAddress;
use sealane_policy::{document_key, trusts_addresses};
use sealane_wire::v1::{self, document::Kind};
use serde_json::json;
use std::path::Path;

/// The file, and the folder of files, that may be mounted.
pub(super) const MOUNTED: [&str; 2] = ["/config/policy.yaml", "/config/policy"];
/// The name under which the cluster remembers what has brought these documents. A container's own name changes.
const ORIGIN: &str = "the container";

pub(super) struct Policy {
    mounted: Option<Draft>,
    generated: Draft,
}

/// Returns the text of the documents that follow from the variables.
fn generated(settings: &Settings, has_acme: bool, mounted: &[v1::Document]) -> anyhow::Result<String> {
    // The Expectation about a Submitter must not hold for the one that replaces it.
    let is_replaced = |user| mounted.iter().any(|document| document_key(document) == format!("Submitter/{user}"));
    let login = settings.login.as_ref().filter(|login| !is_replaced(&login.user));
    let first = FirstPolicy {
        domains: settings.domains.clone(),
        route: settings.route.clone(),
        // Otherwise anybody could send to these domains through the smart host, with our login.
        only_sends: settings.route.is_none(),
        submitter: login.map(|login| login.user.clone()).unwrap_or_default(),
        // An application in a container often sends as `root@` and the container's name.
        default_domain: settings.domains.first().cloned(),
        mta_sts_mx: has_acme.then(|| settings.hostname.clone()),
        ..FirstPolicy::default()
    };
    // The route is not probed. If it were down at one start, the policy would become weaker.
    let safe = v1::RouteProbeResult { is_verified: true, refuses_unknown: true, ..Default::default() };
    let probes = Probes::from_iter(settings.domains.iter().map(|domain| (domain.clone(), Ok(safe.clone()))));
    let mut texts = vec![first.text(login.map_or("", |login| &login.password), &probes)];
    let postmaster = Vec::from_iter(settings.domains.first().map(|domain| format!("postmaster@{domain}")));
    texts.push(notices::document(if settings.notify.is_empty() { &postmaster } else { &settings.notify })?.0);
    texts.push(match &settings.smart_host {
        Some(smart_host) => {
            let login =
                smart_host.login.as_ref().map(|login| json!({ "username": login.user, "password": login.password }));
            let (host, port) = (&smart_host.host, smart_host.port);
            let route = json!({ "host": host, "port": port, "implicitTls": port == 465, "login": login });
            json!({ "kind": "Destination", "name": "*", "route": route, "tls": { "level": "secure" } }).to_string()
        }
        None => providers::TEXT.to_owned(),
    });
    Ok(texts.join("\n---\n"))
}

impl Policy {
    pub(super) fn read(settings: &Settings, has_acme: bool) -> anyhow::Result<Self> {
        let mut drafts = Vec::new();
        for path in MOUNTED.into_iter().filter(|path| Path::new(path).exists()) {
            for name in files::names(path)? {
                drafts.push(Draft::parse(&files::read(&name)?, &name)?);
            }
        }
        let missing = "SEALANE_PASSWORD is missing: applications log in with it, and no network is trusted";
        ensure!(settings.login.is_some() || !drafts.is_empty(), UsageError(missing.to_owned()));
        let mounted = Draft::join(drafts)?;
        let documents = mounted.as_ref().map_or(&[][..], Draft::documents);
        if settings.client_address.parse() != Ok(ClientAddress::Kept) {
            let trusting = documents.iter().filter(|document| trusts_addresses(document)).map(document_key);
            apply::warn(
                trusting.map(|key| format!("{key} trusts addresses, which Docker's proxy can give to anybody")),
            );
        }
        let generated = generated(settings, has_acme, documents)?;
        Ok(Self { generated: Draft::parse(generated.as_bytes(), "the policy of the variables")?, mounted })
    }

    /// Applies all documents in one change, and removes those that an earlier start has brought and this one lacks.
    pub(super) async fn apply(self) -> anyhow::Result<()> {
        let connection = own_cluster::connection();
        let stored = current(&connection).await?.documents;
        apply::warn(self.mounted.iter().flat_map(Draft::warnings));
        let mut documents = self.mounted.map(|draft| draft.into_documents(&stored)).transpose()?.unwrap_or_default();
        // A DKIM key is made once. After that it belongs to `sealane dkim`, whose rotations a start must not undo.
        let (keys, others): (Vec<_>, Vec<_>) = providers::lacking(&documents, &self.generated.into_documents(&stored)?)
            .into_iter()
            .partition(|document| matches!(document.kind, Some(Kind::DkimKey(_))));
        documents.extend(others);
        let origin = v1::PolicyFile {
            name: ORIGIN.to_owned(),
            documents: documents.iter().map(document_key).collect(),
            changed: Vec::new(),
        };
        documents.extend(providers::lacking(&stored, &keys));
        let request = v1::PolicyApplyRequest { documents, files: vec![origin], prune: true, ..Default::default() };
        let reply = Box::pin(apply::send(&connection, request)).await?;
        for (keys, what) in [
            (&reply.updated, "is updated"),
            (&reply.removed, "is removed"),
            (&reply.undone, "was changed by a command, which this start has undone: mount the document instead"),
            (&reply.left_over, "is no longer mounted, and stays in force until sealane policy apply --remove"),
        ] {
            apply::warn(keys.iter().map(|key| format!("{key} {what}")));
        }
        apply::warn(&reply.warnings);
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::{super::settings::tests::parse, *};
    use sealane_policy::PolicySnapshot;

    #[test]
    fn the_variables_give_a_valid_policy_that_trusts_no_network() {
        for more in [
            "",
            "PASSWORD=\" #: x;ROUTE=imap.a.example:2525",
            "PASSWORD=p;SMART_HOST=c.example:465;SMART_HOST_USER=u;SMART_HOST_PASSWORD=1;NOTIFY=me@c.example",
        ] {
            let text = generated(&parse(more).unwrap(), false, &[]).unwrap();
            let documents = Draft::parse(text.as_bytes(), "t").unwrap().documents().to_vec();
            assert!(!documents.iter().any(trusts_addresses));
            let receives = documents.iter().any(|document| matches!(document.kind, Some(Kind::Domain(_))));
            assert_eq!(receives, more.contains("ROUTE"));
            let policy = PolicySnapshot::new(1, documents).unwrap();
            assert_eq!(policy.submitters().can_log_in("app"), !more.is_empty());
            assert_eq!(sealane_policy_check::failing_cases(&policy, 0), [""; 0]);
        }
    }
}
