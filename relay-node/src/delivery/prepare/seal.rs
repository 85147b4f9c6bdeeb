//! The ARC seal (RFC 8617) that a route asks for on incoming mail. It tells the next hop what SPF, DKIM and DMARC gave
//! before we changed the message. These results come from the entry record, which no header field can forge.
use super::signing::{Signing, key_name, read_as_sent};
use crate::{
    delivery::send::converse::{Content, Ending},
    queue::lease::{ControlPlane, Lease},
};
use sealane_dkim::{Algorithm, NotSealed, Reader, Signer};
use sealane_mail_checks::Finding;
use sealane_policy::PolicySnapshot;
use sealane_runtime::{blocking, world};
use sealane_wire::v1::{self, Omission};

/// An ARC set.
#[derive(Debug)]
pub(super) struct Seal {
    pub(super) fields: String,
    /// The DNS name of its key.
    pub(super) key: String,
}

/// Whether the message came from another server. All other mail gets DKIM signatures instead.
pub(super) fn is_incoming(lease: &Lease) -> bool {
    !lease.may_be_protected() && !lease.envelope.own
}

impl Signing {
    /// Seals the message in the form that `content` describes, with a key of `domain`. `hostname` is this relay's.
    pub(super) async fn seal<C: ControlPlane>(
        &self,
        lease: &Lease,
        content: &Content<'_, C>,
        policy: &PolicySnapshot,
        (domain, hostname): (&str, &str),
    ) -> Result<Result<Seal, Omission>, Ending> {
        let signers = policy.dkim_keys().of(domain).map(|document| self.signers(policy.cache_key(), document));
        // Verifiers of ARC know only RSA.
        let signer = signers.iter().flat_map(|all| all.iter()).find(|signer| signer.key.algorithm() == Algorithm::Rsa);
        let is_checked = |arrival: &&v1::EntryRecord| arrival.checks.iter().any(|check| check.method == "spf");
        let (signer, arrival) = match (signer, lease.arrival.as_deref().filter(is_checked)) {
            (_, None) => return Ok(Err(Omission::NotChecked)),
            (None, _) => return Ok(Err(Omission::NoSealingKey)),
            _ if lease.content.binary && content.plan.is_none() => {
                return Ok(Err(Omission::BinaryContent));
            }
            (Some(signer), Some(arrival)) => (signer, arrival),
        };
        let message = read_as_sent(lease, content, |_| false).await?;
        Ok(blocking::in_place(|| seal(signer, message, lease, arrival, hostname)))
    }
}

fn seal(
    signer: &Signer,
    message: Reader,
    lease: &Lease,
    arrival: &v1::EntryRecord,
    hostname: &str,
) -> Result<Seal, Omission> {
    let (chain, content) = message.chain().zip(message.finish()).ok_or(Omission::HeaderTooLong)?;
    // The results are about the author that arrived. A rule or a hook may have written another.
    let checked = arrival.author.rsplit_once('<').and_then(|(_, rest)| rest.strip_suffix('>'));
    let is_rewritten = lease.envelope.flow.as_ref().is_some_and(|flow| !flow.author.is_empty());
    if is_rewritten || !matches!(content.authors.as_deref(), Ok([only]) if Some(only.as_str()) == checked) {
        return Err(Omission::AuthorChanged);
    }
    let has_sender = !lease.envelope.reverse_path.is_null();
    let findings = arrival
        .checks
        .iter()
        .filter_map(|check| Finding::of_recorded(&check.method, &check.result, &check.about, has_sender));
    let results: String = findings.map(|finding| finding.to_string()).collect();
    let has_passed = arrival.checks.iter().any(|check| check.method == "arc" && check.result == "pass");
    match signer.seal(&content, &chain, has_passed, &format!("{hostname}{results}"), world::now_ms() / 1000) {
        Ok(fields) => Ok(Seal { fields, key: key_name(signer) }),
        Err(NotSealed::ChainEnded) => Err(Omission::ChainEnded),
        Err(NotSealed::Unusable) => Err(Omission::UnusableDkimKey),
    }
}
