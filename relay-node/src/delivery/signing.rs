//! DKIM signatures of mail that was written here.
use super::{
    ControlPlane, Lease,
    converse::{Content, Ending},
    survey::read,
};
use bytes::Bytes;
use sealane_dkim::{Key, Reader, Signer};
use sealane_policy::{PolicySnapshot, in_use};
use sealane_runtime::{pem, world};
use sealane_seven_bit::Converter;
use sealane_wire::v1;
use std::{
    collections::HashMap,
    ops::ControlFlow,
    sync::{Arc, Mutex, PoisonError},
};

/// Octets that are converted at once: they may become three times as many.
const STEP: usize = 64 << 10;

/// Keys that were read: an RSA key takes longer to read than to use.
#[derive(Debug, Default)]
pub(crate) struct Signing(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// Of the policy that they are from.
    revision: u64,
    by_document: HashMap<String, Arc<Vec<Signer>>>,
}

impl Signing {
    /// The keys of a document that are in use.
    fn signers(&self, revision: u64, document: &v1::DkimKeyDocument) -> Arc<Vec<Signer>> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.revision != revision {
            *known = Known {
                revision,
                ..Known::default()
            };
        }
        let of_document = known.by_document.entry(document.name.clone());
        let signers = of_document.or_insert_with(|| Arc::new(signers(document)));
        signers.clone()
    }

    /// DKIM-Signature fields for the message of this lease as `content` says that it is sent;
    /// empty: it is not signed.
    pub(super) async fn sign<C: ControlPlane>(
        &self,
        lease: &Lease,
        content: &Content<'_, C>,
        policy: &PolicySnapshot,
    ) -> Result<Bytes, Ending> {
        let mut message = Reader::default();
        let mut converter = content.plan.cloned().map(Converter::new);
        let mut converted = Vec::new();
        let mut signers = None;
        let whole = read(lease, content, |piece| {
            match &mut converter {
                None => message.push(piece),
                Some(converter) => {
                    for step in piece.chunks(STEP) {
                        converter.push(step, &mut converted);
                        message.push(&converted);
                        converted.clear();
                    }
                }
            }
            if signers.is_none()
                && let Some(authors) = message.authors()
            {
                let found = self.whose(lease, &authors, policy);
                if found.is_empty() {
                    return ControlFlow::Break(());
                }
                signers = Some(found);
            }
            ControlFlow::Continue(())
        });
        if !whole.await? {
            return Ok(Bytes::new());
        }
        if let Some(converter) = &mut converter {
            converter.finish(&mut converted);
            message.push(&converted);
        }
        let Some(content) = message.finish() else {
            return Ok(Bytes::new());
        };
        // A message without a body may have no empty line that ends its header.
        let signers = signers.unwrap_or_else(|| self.whose(lease, &content.authors, policy));
        let now = world::now_ms() / 1000;
        let mut fields = String::new();
        for signer in signers.iter() {
            match signer.sign(&content, now) {
                Some(field) => fields.push_str(&field),
                None => {
                    tracing::error!(message_id = %lease.key.id, domain = signer.domain, selector = signer.selector, "DKIM key failed: the message goes without its signature");
                }
            }
        }
        Ok(fields.into())
    }

    /// The keys of the first author's domain, if who brought the message may send from the domains
    /// of all authors.
    fn whose(
        &self,
        lease: &Lease,
        authors: &[String],
        policy: &PolicySnapshot,
    ) -> Arc<Vec<Signer>> {
        let domains = authors
            .iter()
            .map(|a| a.rsplit_once('@').map_or("", |(_, domain)| domain));
        let may = |domain: &str| lease.own || policy.may_send_from(&lease.submitter, domain);
        let first = domains.clone().next().filter(|_| domains.clone().all(may));
        match first.and_then(|domain| policy.dkim_keys(domain)) {
            Some(document) => self.signers(policy.revision(), document),
            None => Arc::default(),
        }
    }
}

/// Whether it is worth reading the message.
pub(super) fn may_be_signed(lease: &Lease, policy: &PolicySnapshot) -> bool {
    (lease.own || !lease.submitter.is_empty()) && policy.has_dkim_keys()
}

fn signers(document: &v1::DkimKeyDocument) -> Vec<Signer> {
    let signer = |key: &v1::DkimKey| {
        let read = pem::private_key(key.private_key.as_bytes())
            .map_err(|e| e.to_string())
            .and_then(|der| Key::from_der(der.secret_der()).map_err(|e| e.to_string()));
        match read {
            Ok(private) => Some(Signer {
                domain: document.name.clone(),
                selector: key.selector.clone(),
                key: private,
            }),
            Err(why) => {
                tracing::error!(
                    domain = document.name,
                    selector = key.selector,
                    why,
                    "DKIM key unreadable: nothing is signed with it"
                );
                None
            }
        }
    };
    let keys = document.keys.iter().filter(|k| in_use(k));
    keys.filter_map(signer).collect()
}
