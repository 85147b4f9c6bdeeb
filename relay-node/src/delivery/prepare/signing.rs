//! DKIM signing of submissions, of answers from the pick-up page, and of mail that the cluster generates.
use super::{rewrite::may_be_rewritten, survey::read};
use crate::{
    delivery::{
        plan::flow,
        report::metrics::UnsignedCause,
        send::converse::{Content, Ending},
    },
    queue::{
        lease::{ControlPlane, Lease},
        signing::SigningQueue,
    },
};
use bytes::Bytes;
use sealane_dkim::{Key, NoAuthor, Reader, Signer};
use sealane_policy::{PolicySnapshot, in_use};
use sealane_runtime::{
    blocking::{self, MAX_INLINE_BYTES},
    pem, world,
};
use sealane_seven_bit::Converter;
use sealane_types::{DomainName, Mailbox, MessageId};
use sealane_wire::v1;
use std::{
    collections::HashMap,
    ops::ControlFlow,
    sync::{Arc, Mutex, PoisonError},
};

/// The number of bytes that are re-encoded at once. Re-encoding may triple their size.
const CONVERT_BYTES: usize = 64 << 10;
/// The size of the largest message that enters the signing queue, in bytes.
const MAX_QUEUED_BYTES: u64 = 256 << 10;

/// The DKIM signatures of a message. There may be none.
#[derive(Debug, Clone, Default)]
pub(crate) struct DkimSignatures {
    /// The DKIM-Signature fields.
    pub(super) fields: Bytes,
    /// The DNS names of their keys.
    pub(super) keys: Vec<String>,
}

/// The DKIM signer, with a cache of parsed keys, because an RSA key takes longer to parse than to
/// use.
#[derive(Debug, Default)]
pub(crate) struct Signing(Mutex<SignerCache>);

#[derive(Debug, Default)]
struct SignerCache {
    /// The revision of the policy that the cached keys come from.
    revision: u64,
    by_document: HashMap<String, Arc<Vec<Signer>>>,
}

impl Signing {
    /// Returns the signers for the active keys of a DKIM key document, from the cache if possible.
    pub(super) fn signers(&self, revision: u64, document: &v1::DkimKeyDocument) -> Arc<Vec<Signer>> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.revision != revision {
            *known = SignerCache { revision, ..SignerCache::default() };
        }
        let of_document = known.by_document.entry(document.name.clone());
        let signers = of_document.or_insert_with(|| Arc::new(signers(document)));
        signers.clone()
    }

    /// Returns the DKIM-Signature fields for the message in the form that `content` describes. They
    /// are empty if no author's domain has an active key. The inner error says why a message that
    /// should be signed is not.
    pub(crate) async fn sign<C: ControlPlane>(
        &self,
        lease: &Lease,
        content: &Content<'_, C>,
        policy: &PolicySnapshot,
    ) -> Result<Result<DkimSignatures, UnsignedCause>, Ending> {
        let is_binary = lease.content.binary && content.plan.is_none();
        let choose = |authors| match self.choose_signers(lease, authors, policy) {
            // Only text can be signed (RFC 6376 section 5.3).
            Ok(Some(_)) if is_binary => Err(UnsignedCause::BinaryContent),
            chosen => chosen,
        };
        let mut chosen = None;
        let message = read_as_sent(lease, content, |message| {
            if chosen.is_none() {
                chosen = message.authors().map(choose);
            }
            matches!(chosen, Some(Ok(None) | Err(_)))
        })
        .await?;
        let Some(content) = message.finish() else {
            return Ok(Err(UnsignedCause::HeaderTooLong));
        };
        // A message without a body may have no empty line that ends its header.
        let chosen = chosen.unwrap_or_else(|| choose(content.authors.clone()));
        Ok(chosen.and_then(|signers| match signers {
            Some(signers) => blocking::in_place(|| signatures(lease.key.id, &signers, &content)),
            None => Ok(DkimSignatures::default()),
        }))
    }

    /// Returns the DKIM-Signature fields for the stored content of a message, or `None` if it is left
    /// to [`Self::sign`], which also reports failures.
    ///
    /// # Cancel safety
    /// Cancelling discards the signatures.
    pub(crate) async fn sign_in_queue(
        &self,
        queue: &SigningQueue,
        lease: &Lease,
        policy: &PolicySnapshot,
    ) -> Option<DkimSignatures> {
        let may_change = lease.content.binary || lease.content.long_lines || may_be_rewritten(lease, policy);
        // Bulk mail must not delay other mail.
        if may_change || lease.content.size > MAX_QUEUED_BYTES || policy.submitters().is_bulk(&lease.envelope.submitter)
        {
            return None;
        }
        let id = lease.key.id;
        let (pieces, _reservation) = queue.cache.get(id)?;
        let mut rest = pieces.first().filter(|_| pieces.len() == 1)?.clone();
        let mut reader = Reader::default();
        reader.push(&rest.split_to(rest.len().min(MAX_INLINE_BYTES)));
        let chosen = self.choose_signers(lease, reader.authors()?, policy);
        let signers = chosen.ok()??;
        let _thread = queue.thread().await?;
        let signed = blocking::run(move || {
            reader.push(&rest);
            signatures(id, &signers, &reader.finish()?).ok()
        });
        signed.await.ok()?
    }

    /// Returns the signers of the first author whose domain has active keys, or `None` if there is
    /// no such author. Unless the cluster generated the message, the submitter must be allowed to
    /// send from the domains of all authors, or a Flow rule must have written the author. Mail that
    /// the submitter may only be forwarding is signed only in the latter case, or as an automatic reply, because
    /// otherwise an outsider chose its From address.
    fn choose_signers(
        &self,
        lease: &Lease,
        authors: Result<Vec<String>, NoAuthor>,
        policy: &PolicySnapshot,
    ) -> Result<Option<Arc<Vec<Signer>>>, UnsignedCause> {
        let authors = authors.map_err(|why| match why {
            NoAuthor::NoAddress => UnsignedCause::NoFromAddress,
            NoAuthor::SeveralFields => UnsignedCause::SeveralFromFields,
            NoAuthor::HeaderTooLong => UnsignedCause::HeaderTooLong,
        })?;
        let domains: Option<Vec<_>> = authors.iter().map(|a| domain_of(a)).collect();
        let domains = domains.ok_or(UnsignedCause::InvalidFromDomain)?;
        let mut documents = domains.iter().filter_map(|d| policy.dkim_keys().of(d.as_str()));
        let Some(document) = documents.find(|d| d.keys.iter().any(in_use)) else {
            return Ok(None);
        };
        let sender = &lease.envelope.reverse_path;
        let plan = lease.plan.as_deref();
        let is_forwarded = policy.is_outsiders_mail(&lease.envelope.submitter, sender, plan)
            && !plan.is_some_and(|plan| plan.is_automatic_reply);
        let allowed = |d: &DomainName| {
            (!is_forwarded && policy.submitters().may_send_from(&lease.envelope.submitter, d.as_str()))
                || flow::is_author_domain(lease, d)
                || plan.is_some_and(|plan| plan.is_pickup_answer && plan.protecting_domain == d.as_str())
        };
        if !lease.envelope.own && !domains.iter().all(allowed) {
            return Err(UnsignedCause::SenderNotAllowed);
        }
        Ok(Some(self.signers(policy.cache_key(), document)))
    }
}

/// Reads the message in the form that `content` describes, or only until `is_enough`.
pub(super) async fn read_as_sent<C: ControlPlane>(
    lease: &Lease,
    content: &Content<'_, C>,
    mut is_enough: impl FnMut(&Reader) -> bool,
) -> Result<Reader, Ending> {
    let mut message = Reader::default();
    let mut converter = content.plan.cloned().map(Converter::new);
    let mut converted = Vec::new();
    let whole = read(lease, content, |piece| {
        match &mut converter {
            None => message.push(piece),
            Some(converter) => {
                for step in piece.chunks(CONVERT_BYTES) {
                    converter.push(step, &mut converted);
                    message.push(&converted);
                    converted.clear();
                }
            }
        }
        if is_enough(&message) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    if whole.await?
        && let Some(converter) = &mut converter
    {
        converter.finish(&mut converted);
        message.push(&converted);
    }
    Ok(message)
}

/// Returns the DNS name of a signer's key.
pub(super) fn key_name(signer: &Signer) -> String {
    format!("{}._domainkey.{}", signer.selector, signer.domain)
}

/// Returns the domain of an address in the policy's form: lower case, with A-labels (RFC 5890).
fn domain_of(address: &str) -> Option<DomainName> {
    let (_, domain) = address.rsplit_once('@')?;
    // Substitute a dummy local part, because a header allows local parts that the envelope parser
    // rejects.
    let mailbox = Mailbox::parse(&format!("x@{domain}")).ok()?;
    mailbox.domain().cloned()
}

/// Returns one DKIM-Signature field for each signer that succeeds. It is an error if none does.
fn signatures(
    id: MessageId,
    signers: &[Signer],
    content: &sealane_dkim::Content,
) -> Result<DkimSignatures, UnsignedCause> {
    let now = world::now_ms() / 1000;
    let mut fields = String::new();
    let mut keys = Vec::new();
    for signer in signers {
        match signer.sign(content, now) {
            Some(field) => {
                fields.push_str(&field);
                keys.push(key_name(signer));
            }
            None => {
                tracing::error!(
                    message_id = %id,
                    domain = signer.domain,
                    selector = signer.selector,
                    "DKIM key failed: the message goes without its signature"
                );
            }
        }
    }
    if fields.is_empty() {
        return Err(UnsignedCause::UnusableKey);
    }
    Ok(DkimSignatures { fields: fields.into(), keys })
}

/// Returns whether the message could get a DKIM signature. This cheap test avoids reading the
/// content of other messages.
pub(crate) fn may_be_signed(lease: &Lease, policy: &PolicySnapshot) -> bool {
    (lease.envelope.own || lease.may_be_protected()) && policy.dkim_keys().any()
}

fn signers(document: &v1::DkimKeyDocument) -> Vec<Signer> {
    let signer = |key: &v1::DkimKey| {
        let read = pem::private_key(key.private_key.as_bytes())
            .map_err(|e| e.to_string())
            .and_then(|der| Key::from_der(der.secret_der()).map_err(|e| e.to_string()));
        match read {
            Ok(private) => Some(Signer { domain: document.name.clone(), selector: key.selector.clone(), key: private }),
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
