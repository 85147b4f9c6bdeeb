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
use sealane_client::{LearntKeyClient, Offer};
use sealane_content::{CertifiedPartner, NotLearnt, Trust, certificate_fingerprint};
use sealane_policy::{PolicySnapshot, ProtectionRule};
use sealane_runtime::{blocking, world};
use sealane_types::{Mailbox, sanitize};
use sealane_wire::v1::{self, learnt_key::State};
use std::collections::HashMap;

/// Maximum length of the record of what a message has taught, in bytes.
const MAX_RECORD_BYTES: usize = 300;

/// The table in the control plane, and the CRLs for its certificates.
#[derive(Debug)]
pub(super) struct LearntKeys {
    pub(super) table: LearntKeyClient,
    pub(super) lists: RevocationLists,
}

pub(super) fn entry(domain: &str, address: String) -> v1::LearntKey {
    v1::LearntKey { domain: domain.to_owned(), address, ..Default::default() }
}

impl LearntKeys {
    /// Offers a certificate to the table, and describes the result.
    async fn store(&self, key: &v1::LearntKey) -> Result<&'static str, NotLearnt> {
        let failed = |error: anyhow::Error| {
            tracing::warn!(address = key.address, %error, "a certificate is not learnt");
            NotLearnt::Because("the cluster could not store it".to_owned())
        };
        let why = match self.table.learn(key).await.map_err(failed)? {
            Offer::Stored => {
                tracing::info!(domain = key.domain, address = key.address, "certificate learnt");
                return Ok("learnt");
            }
            Offer::Kept(Some(old)) => match (old.state(), old.fingerprint == key.fingerprint) {
                (State::Usable, true) => return Ok("known already"),
                (State::Usable, false) => "a certificate that is at least as new is known",
                (State::Revoked, _) => "it is no newer than one that its issuer has revoked",
                (State::Blocked, _) => "it is no newer than one that sealane keys remove has blocked",
            },
            Offer::Kept(None) => "the table has no room for it",
        };
        Err(NotLearnt::Because(why.to_owned()))
    }

    /// Judges a stored certificate.
    async fn judge(&self, stored: &v1::LearntKey, trust: &Trust, settings: &v1::Learning, may_wait: bool) -> Learnt {
        if stored.state() == State::Blocked {
            return Learnt::Nothing;
        }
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
            Standing::OnHold => Learnt::Invalid,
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
    /// Learns the certificate of the author of an incoming `message`, if `rule` allows that. Returns the text for its
    /// record, which is empty if it is not signed. A failure delays no mail: the partner's next message brings the
    /// certificate again.
    pub(crate) async fn learn(&self, policy: &PolicySnapshot, rule: &ProtectionRule, message: &[u8]) -> String {
        match self.try_to_learn(policy, rule, message).await {
            Ok(result) => result.to_owned(),
            Err(NotLearnt::Unsigned) => String::new(),
            Err(NotLearnt::Because(why)) => sanitize(format!("not learnt: {why}").as_bytes(), MAX_RECORD_BYTES),
        }
    }

    async fn try_to_learn(
        &self,
        policy: &PolicySnapshot,
        rule: &ProtectionRule,
        message: &[u8],
    ) -> Result<&'static str, NotLearnt> {
        let because = |why: &str| NotLearnt::Because(why.to_owned());
        let keys =
            self.keys(policy, rule).map_err(|_| because("the keys of the Protection document cannot be read"))?;
        let (Some((trust, settings)), Some(service)) = (keys.learning(), &self.finder.learnt) else {
            return Ok("");
        };
        let permit = self.permit(message.len()).await;
        let (author, partner) = blocking::in_place(|| sealane_content::learn(message, trust, world::now_ms() / 1000))?;
        drop(permit);
        let author = Mailbox::parse(&author).map_err(|_| because("the From address is not valid in SMTP"))?;
        if !policy.is_outsider(&author) {
            return Err(because("the author is in one of our domains"));
        }
        if service.lists.standing(&partner, settings, false).await == Standing::Revoked {
            return Err(because("its issuer has revoked it"));
        }
        let ms = |seconds: i64| u64::try_from(seconds).unwrap_or(0).saturating_mul(1000);
        let key = v1::LearntKey {
            chain: partner.chain().map(|der| der.to_vec().into()).collect(),
            fingerprint: certificate_fingerprint(partner.certificate()).into(),
            not_before_ms: ms(partner.validity().0),
            not_after_ms: ms(partner.validity().1),
            ..entry(&rule.document().name, policy.domains().canonical(&author).text())
        };
        service.store(&key).await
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
