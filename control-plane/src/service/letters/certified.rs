//! The `Certified` gRPC service, through which relays drive certified deliveries and administrators
//! fetch their proofs.
use crate::{
    evidence::files,
    letters::Letters,
    members::proposer::Proposer,
    raft::{Groups, unreadable},
    service::{CONFIRM_TIMEOUT, refusal},
};
use sealane_evidence::{
    PublicKey,
    certified::{Logged, Offer, Proof, Secret, tx},
    hex,
};
use sealane_runtime::blocking;
use sealane_state_machine::{
    ReadTables, TableError,
    evidence::{self, signer},
    letters::{certified, pickup},
};
use sealane_types::{GroupId, MessageId, ShardId};
use sealane_wire::v1::{self, certified_record::State, certified_server::Certified, command::Op};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

/// Maximum number of deliveries in one page of a listing.
const PAGE: usize = 200;
/// Maximum size of a recipient's answer, in bytes. It allows for a signed reply that quotes the
/// offer.
const MAX_ANSWER_BYTES: usize = 256 << 10;
/// Number of times, `POLL_INTERVAL` apart, that the local replica is polled for a committed entry.
const MAX_POLLS: u32 = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The implementation of the `Certified` service.
#[derive(Debug, Clone)]
pub(crate) struct CertifiedRpc {
    pub(crate) groups: Arc<Groups>,
    pub(crate) proposer: Proposer,
}

fn message(id: &[u8]) -> Result<MessageId, Status> {
    MessageId::from_slice(id).map_err(|e| Status::invalid_argument(format!("message: {e}")))
}

/// Validates an offer and fills in its derived fields, because the state machine stores it
/// unchecked.
fn check(o: &mut v1::OfferMessageOp) -> Result<(), Status> {
    let id = message(&o.message)?;
    let refused = |why| Err(Status::invalid_argument(format!("offer: {why}")));
    let Some(offer) = Offer::of_note(&o.offer) else {
        return refused("is none");
    };
    let key = Secret::read(&o.key).map(|key| key.commitment());
    if key != Some(offer.key) || offer.tx != tx(id, o.recipient) {
        return refused("is of another message or key");
    }
    if offer.answer_by > offer.release_by {
        return refused("ends before its answer may come");
    }
    o.offer_id = offer.id().to_vec().into();
    o.answer_by_ms = offer.answer_by.saturating_mul(1000);
    Ok(())
}

/// Builds the self-contained proof of a delivery for a third party. Every node produces the same
/// bytes at any time.
pub(crate) fn proof(meta: &impl ReadTables, r: &v1::CertifiedRecord) -> Result<String, TableError> {
    let keys = signer::TraceKeys::read(meta)?;
    let Some(head) = keys.checkpoint_of(meta, r)? else {
        return Ok(String::new());
    };
    let size = signer::proven_size(r);
    let logged = r
        .entries
        .iter()
        .map(|index| {
            let entry = evidence::entry(meta, *index)?.unwrap_or_default();
            let path = files::inclusion(meta, *index, size)?;
            Ok(Logged {
                entry: String::from_utf8_lossy(&entry).into_owned(),
                index: *index,
                path: path.iter().map(|hash| hex(hash)).collect(),
            })
        })
        .collect::<Result<Vec<_>, TableError>>()?;
    // The two differ for a delivery that was continued from a backup.
    let signers = [&r.offer, &head].map(|signed| keys.signer_of(signed));
    let mut lines: Vec<String> = signers.into_iter().flatten().map(PublicKey::line).collect();
    lines.dedup();
    let offer = r.offer.clone();
    let answer = r.answer.clone();
    Ok(Proof::new(offer, answer, logged, head, lines.join("\n")).write())
}

/// Refuses an offer that a relay has signed with a key from before a restore, which it keeps for up to
/// a minute. Nobody could sign the checkpoint for its proof.
fn check_key(meta: &impl ReadTables, offer: &str) -> Result<(), Status> {
    let keys = signer::TraceKeys::read(meta).map_err(unreadable)?;
    let key = Offer::of_note(offer).and_then(|offer| keys.named(&offer.log));
    if key.is_some_and(|key| keys.private(key).is_none()) {
        return Err(Status::unavailable("offer: its key is from before the restore"));
    }
    Ok(())
}

/// Withdraws a message's offers to these recipients before an administrator deletes or bounces it,
/// so that no receipt can follow. Returns `false` if a recipient has already accepted.
pub(crate) async fn withdraw(
    groups: &Groups,
    proposer: &Proposer,
    id: MessageId,
    recipients: &[u32],
) -> Result<bool, Status> {
    let meta = groups.meta();
    for recipient in recipients {
        // Check all recipients first, so that the other offers stay open if one was already
        // accepted.
        let found = meta.read(|meta| certified::find(meta, id, *recipient))?;
        if found.is_some_and(|record| record.state() == State::Released) {
            return Ok(false);
        }
    }
    for recipient in recipients {
        let follow = Op::FollowOffer(v1::FollowOfferOp {
            message: id.as_bytes().to_vec().into(),
            recipient: *recipient,
            withdrawn: true,
            ..Default::default()
        });
        if commit(proposer, follow).await?.state() == State::Released {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn commit(proposer: &Proposer, op: Op) -> Result<v1::CertifiedRecord, Status> {
    // Each step enters the evidence log with its time.
    proposer.groups.clock().confirmed_ms()?;
    proposer.ask_or(GroupId::META, op, refusal::failed_precondition).await
}

impl CertifiedRpc {
    async fn commit(&self, op: Op) -> Result<v1::CertifiedRecord, Status> {
        commit(&self.proposer, op).await
    }

    /// Returns whether the delivery exists. Only a confirmed leader denies it, because the relay
    /// then treats a recipient's answer as ordinary mail. Other nodes fail, so that it asks the next.
    async fn knows(&self, o: &v1::FollowOfferOp) -> Result<bool, Status> {
        let id = message(&o.message)?;
        let meta = self.groups.meta();
        let is_known = || certified::is_known(&meta.store().reader(), id, o.recipient).map_err(unreadable);
        if is_known()? {
            return Ok(true);
        }
        match timeout(CONFIRM_TIMEOUT, meta.confirm_leading()).await {
            Ok(Ok(())) => is_known(),
            _ => Err(Status::unavailable("this node may be behind the log: ask the leader of group 0")),
        }
    }

    /// Waits until the local replica has all log entries of `record`. It may lag behind the leader
    /// that recorded them.
    async fn caught_up(&self, record: &v1::CertifiedRecord) -> Result<(), Status> {
        let last = record.entries.iter().max().copied().unwrap_or_default();
        let meta = self.groups.meta();
        for _ in 0..MAX_POLLS {
            let size = evidence::size(&meta.store().reader()).map_err(unreadable)?;
            if size > last || record.entries.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Status::unavailable("this node is behind the log: ask again"))
    }

    /// Returns the record, after expiring it if its answer is overdue. Relays stop following a
    /// delivery once its message has ended, so nobody else may record the expiry.
    async fn settled(&self, record: &v1::CertifiedRecord) -> Result<v1::CertifiedRecord, Status> {
        let now = self.groups.clock().now().wall_ms;
        if !certified::is_open(record) || now <= record.to_letter().ends_at_ms() {
            return Ok(record.clone());
        }
        let follow = Op::FollowOffer(v1::FollowOfferOp {
            message: record.message.clone(),
            recipient: record.recipient,
            sent: false,
            ..Default::default()
        });
        self.commit(follow).await
    }

    fn reply(&self, record: v1::CertifiedRecord) -> Result<v1::CertifiedReply, Status> {
        let meta = self.groups.meta();
        crate::service::evidence::check_complete(&meta.store().reader())?;
        let proof = meta.read(|meta| proof(meta, &record))?;
        Ok(v1::CertifiedReply { record: Some(certified::shown(record)), proof })
    }
}

#[tonic::async_trait]
impl Certified for CertifiedRpc {
    async fn offer(&self, request: Request<v1::OfferMessageOp>) -> Result<Response<v1::CertifiedRecord>, Status> {
        let mut request = request.into_inner();
        check(&mut request)?;
        blocking::in_place(|| check_key(&self.groups.meta().store().reader(), &request.offer))?;
        let record = self.commit(Op::OfferMessage(request)).await?;
        Ok(Response::new(certified::shown(record)))
    }

    async fn follow(&self, request: Request<v1::FollowOfferOp>) -> Result<Response<v1::CertifiedRecord>, Status> {
        let request = request.into_inner();
        // Anyone can mail an answer to an offer that does not exist. Do not spend a Raft entry on
        // that.
        if !self.knows(&request).await? {
            return Ok(Response::new(v1::CertifiedRecord::default()));
        }
        let id = message(&request.message)?;
        let is_bounce = request.bounce.is_some();
        let record = self.commit(Op::FollowOffer(request)).await?;
        if is_bounce && record.bounce.is_some() {
            let letters = Letters::of(&self.proposer, id);
            letters.wake(record.recipient, record.letter.as_deref()).await;
        }
        Ok(Response::new(certified::shown(record)))
    }

    async fn answer(&self, request: Request<v1::AnswerOfferOp>) -> Result<Response<v1::CertifiedReply>, Status> {
        let request = request.into_inner();
        let id = message(&request.message)?;
        if request.answer.len() > MAX_ANSWER_BYTES {
            let why = format!("answer: has more than {} KiB", MAX_ANSWER_BYTES >> 10);
            return Err(Status::invalid_argument(why));
        }
        let letters = Letters::of(&self.proposer, id);
        if request.accepts {
            letters.note_hold(request.recipient).await?;
        }
        let record = self.commit(Op::AnswerOffer(request)).await?;
        letters.wake(record.recipient, record.letter.as_deref()).await;
        self.caught_up(&record).await?;
        self.reply(record).map(Response::new)
    }

    async fn find_offers(
        &self,
        request: Request<v1::FindOffersRequest>,
    ) -> Result<Response<v1::FindOffersReply>, Status> {
        let mailbox = request.into_inner().mailbox;
        let now_ms = self.groups.clock().wall_ms();
        let shards: Vec<_> = self.groups.iter().filter_map(|g| ShardId::new(g.id().0)).collect();
        let found = self.groups.meta().read(|meta| certified::recent::open_offers(meta, &shards, &mailbox, now_ms))?;
        let records = found.into_iter().map(certified::shown).collect();
        Ok(Response::new(v1::FindOffersReply { records }))
    }

    async fn list_certified(
        &self,
        request: Request<v1::ListCertifiedRequest>,
    ) -> Result<Response<v1::ListCertifiedReply>, Status> {
        let behind = request.into_inner().behind;
        let found = self.groups.meta().read(|meta| certified::list(meta, &behind, PAGE))?;
        let last = found.last().filter(|_| found.len() == PAGE);
        let next = last.map(certified::key).unwrap_or_default();
        let meta = self.groups.meta().store().reader();
        let has_link = |r: &&v1::CertifiedRecord| pickup::has_link(&meta, r).unwrap_or(false);
        let with_link = found.iter().filter(has_link).map(|r| r.offer_id.clone());
        let offers_with_link: Vec<_> = blocking::in_place(|| with_link.collect());
        let mut records = Vec::with_capacity(found.len());
        let mut may_write = true;
        for mut record in found {
            if may_write {
                match self.settled(&record).await {
                    Ok(settled) => record = settled,
                    // The group probably has no leader, so do not wait for the same timeout on
                    // every record.
                    Err(_) => may_write = false,
                }
            }
            record.summary = None;
            records.push(certified::shown(record));
        }
        Ok(Response::new(v1::ListCertifiedReply { next: next.into(), records, offers_with_link }))
    }

    async fn get_certified(
        &self,
        request: Request<v1::GetCertifiedRequest>,
    ) -> Result<Response<v1::CertifiedReply>, Status> {
        let request = request.into_inner();
        let id = message(&request.message)?;
        match self.groups.meta().read(|meta| certified::find(meta, id, request.recipient))? {
            Some(record) => {
                let mut record = self.settled(&record).await.unwrap_or(record);
                record.summary = None;
                self.caught_up(&record).await?;
                self.reply(record).map(Response::new)
            }
            None => Ok(Response::new(v1::CertifiedReply::default())),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use prost::Message;
    use sealane_evidence::{
        Keys, SigningKey,
        certified::{Outcome, ProofError, verify},
        note,
    };
    use sealane_state_machine::MemoryTables;

    fn apply(tables: &mut MemoryTables, index: u64, op: Op) {
        let command = v1::Command { now_ms: 1000, op: Some(op), ..Default::default() };
        let group = GroupId::META;
        let header = command.encode_to_vec();
        sealane_state_machine::apply(tables, group, index, &header, 0, &mut Vec::new()).unwrap();
    }

    /// The proof under test is that of an offer which the recipient refused.
    #[test]
    fn every_replica_gives_the_same_proof_at_any_time() {
        let id = MessageId::new(ShardId::new(1).unwrap(), 1, [1; 9]);
        let key = SigningKey::new("mail.example/trace", &[4; 32]).unwrap();
        let name = tx(id, 0);
        let secret = Secret::of(&key, &tx(id, 0));
        let offered = Offer {
            tx: name,
            from: "a@a.example".into(),
            to: "b@b.example".into(),
            sent: 1,
            content: [1; 32],
            sealed: [2; 32],
            key: secret.commitment(),
            log: key.public().id(),
            answer_by: 5,
            release_by: 9,
        };
        let mut tables = MemoryTables::default();
        let seed = |seed: u8| {
            Op::MakeTraceKey(v1::MakeTraceKeyOp {
                name: "mail.example/trace".into(),
                seed: vec![seed; 32].into(),
                ..Default::default()
            })
        };
        apply(&mut tables, 1, seed(4));
        let mut op = v1::OfferMessageOp {
            message: id.as_bytes().to_vec().into(),
            offer: note::sign(&offered.text(), &key),
            key: secret.bytes().to_vec().into(),
            ..Default::default()
        };
        check(&mut op).unwrap();
        let other = v1::OfferMessageOp { recipient: 1, ..op.clone() };
        assert!(check(&mut other.clone()).is_err(), "of another recipient");
        let answer = v1::AnswerOfferOp {
            message: op.message.clone(),
            offer_id: op.offer_id.clone(),
            answer: "refuse".into(),
            ..Default::default()
        };
        apply(&mut tables, 2, Op::OfferMessage(op));
        apply(&mut tables, 3, Op::AnswerOffer(answer));
        let prove = |tables: &MemoryTables| {
            let record = certified::find(tables, id, 0).unwrap().unwrap();
            proof(tables, &record).unwrap()
        };
        let first = prove(&tables);
        // The proof must not change when the log grows and the key is rotated.
        apply(&mut tables, 4, seed(5));
        apply(&mut tables, 5, Op::OfferMessage(other));
        assert_eq!(prove(&tables.clone()), first);
        let read = Proof::read(first.as_bytes()).unwrap();
        let keys = Keys::from(key.public().clone());
        let found = verify(&read, &keys, |_, _, _| Ok(("b".into(), false)));
        assert_eq!(found.unwrap().outcome, Outcome::Refused);
        let lies = verify(&read, &keys, |_, _, _| Ok(("b".into(), true)));
        assert!(matches!(lies, Err(ProofError::Invalid(_))));
    }
}
