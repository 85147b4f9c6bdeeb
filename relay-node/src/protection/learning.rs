//! Learns partners' certificates from their signed mail, and finds them again for the mail to those partners.
//!
//! The control plane only stores them. A relay validates a certificate when it learns it and whenever it uses it,
//! so a root that leaves the policy takes its certificates with it.
use super::{
    OutboundMessage, Protector,
    addressee::Learnt,
    revocation_lists::{RevocationLists, Standing},
};
use futures_util::future::join_all;
use sealane_client::LearntKeyClient;
use sealane_content::{CertifiedPartner, Trust, certificate_fingerprint};
use sealane_policy::{PolicySnapshot, ProtectionRule};
use sealane_runtime::{blocking, world};
use sealane_types::Mailbox;
use sealane_wire::v1::{self, learnt_key::State};
use std::collections::HashMap;

/// The table in the control plane, and the CRLs for its certificates.
#[derive(Debug)]
pub(super) struct LearntKeys {
    pub(super) table: LearntKeyClient,
    pub(super) lists: RevocationLists,
}

fn entry(domain: &str, address: String) -> v1::LearntKey {
    v1::LearntKey { domain: domain.to_owned(), address, ..Default::default() }
}

impl LearntKeys {
    /// Judges a stored certificate.
    async fn judge(&self, stored: &v1::LearntKey, trust: &Trust, settings: &v1::Learning, may_wait: bool) -> Learnt {
        let chain: Vec<&[u8]> = stored.chain.iter().map(|der| &der[..]).collect();
        let validate = |(own, issuers): (&&[u8], _)| {
            CertifiedPartner::new(&stored.address, own, issuers, trust, world::now_ms() / 1000)
        };
        let Some(partner) = blocking::in_place(|| chain.split_first().and_then(validate)) else {
            return Learnt::Invalid;
        };
        let certificate = partner.certificate().to_vec();
        match self.lists.standing(&partner, settings, may_wait).await {
            Standing::Good => Learnt::Usable(certificate),
            Standing::Unknown(why) => Learnt::Unchecked(certificate, why),
            Standing::Revoked => {
                // Other relays, and this one after a restart, could be given an older list.
                let revoked = v1::LearntKey { state: State::Revoked.into(), chain: Vec::new(), ..stored.clone() };
                if let Err(error) = self.table.learn(&revoked).await {
                    tracing::warn!(
                        address = stored.address,
                        %error,
                        "the revocation of a learnt certificate is not recorded yet"
                    );
                }
                Learnt::Invalid
            }
        }
    }
}

impl Protector {
    /// Learns the certificate of the author of an incoming `message`, if `rule` allows that. A failure delays no mail:
    /// the partner's next message brings the certificate again.
    pub(crate) async fn learn(&self, policy: &PolicySnapshot, rule: &ProtectionRule, message: &[u8]) {
        let (Ok(keys), Some(service)) = (self.keys(policy, rule), &self.finder.learnt) else {
            return;
        };
        let Some((trust, settings)) = keys.learning() else {
            return;
        };
        let permit = self.permit(message.len()).await;
        let found = blocking::in_place(|| sealane_content::learn(message, trust, world::now_ms() / 1000));
        drop(permit);
        let Some((author, partner)) = found else {
            return;
        };
        let Some(author) = Mailbox::parse(&author).ok().filter(|author| policy.is_outsider(author)) else {
            return;
        };
        if service.lists.standing(&partner, settings, false).await == Standing::Revoked {
            return;
        }
        let ms = |seconds: i64| u64::try_from(seconds).unwrap_or(0).saturating_mul(1000);
        let key = v1::LearntKey {
            chain: partner.chain().map(|der| der.to_vec().into()).collect(),
            fingerprint: certificate_fingerprint(partner.certificate()).into(),
            not_before_ms: ms(partner.validity().0),
            not_after_ms: ms(partner.validity().1),
            ..entry(&rule.document().name, policy.domains().canonical(&author).text())
        };
        match service.table.learn(&key).await {
            Ok(true) => tracing::info!(domain = key.domain, address = key.address, "certificate learnt"),
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(address = key.address, %error, "a certificate is not learnt")
            }
        }
    }

    /// Gives the recipients that `lookup` covers their learnt certificates, unless the policy has a key for them.
    pub(super) async fn find_learnt(
        &self,
        policy: &PolicySnapshot,
        outbound: &mut OutboundMessage,
        lookup: super::Lookup,
    ) {
        let (Some(keys), Some(service)) = (self.usable_keys(policy, outbound), &self.finder.learnt) else {
            return;
        };
        let now = world::now_ms() / 1000;
        let mut wanted = Vec::new();
        for recipient in outbound.recipients.iter_mut().filter(|r| lookup.covers(r.owed.encryption)) {
            if let Some((domain, trust, settings)) = keys.learning(recipient)
                && policy.is_outsider(&recipient.mailbox)
                && !keys.has_key_of(recipient, now)
            {
                wanted.push((entry(domain.as_str(), recipient.address.text()), trust, settings, recipient));
            }
        }
        let entries: Vec<_> = wanted.iter().map(|(key, ..)| key.clone()).collect();
        let found = match service.table.find(&entries).await {
            Ok(found) => found,
            Err(error) => {
                tracing::warn!(%error, "learnt certificates cannot be looked up");
                return wanted.into_iter().for_each(|(.., recipient)| recipient.learnt = Learnt::Unreachable);
            }
        };
        let found: HashMap<_, _> = found.iter().map(|key| ((key.domain.as_str(), key.address.as_str()), key)).collect();
        let judged = wanted.into_iter().filter_map(|(key, trust, settings, recipient)| {
            let stored = *found.get(&(key.domain.as_str(), key.address.as_str()))?;
            Some(async move {
                recipient.learnt = service.judge(stored, trust, settings, lookup == super::Lookup::Delivery).await;
            })
        });
        join_all(judged.collect::<Vec<_>>()).await;
    }
}
