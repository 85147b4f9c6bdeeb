//! The `LearntKeys` gRPC service: the certificates that relays have learnt from partners' signed mail.
use crate::{members::proposer::Proposer, raft::Group, service::caller::actor};
use sealane_policy::user_key_name;
use sealane_state_machine::policy::learnt_keys;
use sealane_types::GroupId;
use sealane_wire::v1::{self, LearntKey, command::Op, learnt_key_op::Change, learnt_keys_server::LearntKeys};
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

/// The number of buckets in a page of the listing.
const PAGE_BUCKETS: u16 = 64;
/// How long a look-up waits for the use of its keys to be recorded. A later one tries again.
const USE_TIMEOUT: Duration = Duration::from_millis(500);

type Reply<T> = Result<Response<T>, Status>;

/// The implementation of the `LearntKeys` service.
#[derive(Debug)]
pub(crate) struct LearntKeysRpc {
    pub(crate) proposer: Proposer,
}

fn canonical(address: &str) -> Result<String, Status> {
    let address = address.trim().trim_start_matches('<').trim_end_matches('>');
    user_key_name(address).ok_or_else(|| Status::invalid_argument("address: not a whole one, such as ann@example.org"))
}

impl LearntKeysRpc {
    /// Returns group 0, if this node's replica is recent enough to answer.
    fn replica(&self, leader_only: bool) -> Result<Group, Status> {
        let groups = &self.proposer.groups;
        let meta = self.proposer.groups.meta();
        let may_lag = !leader_only && (groups.holds(GroupId::META) || meta.view().leader_contact);
        if meta.leads().is_some() || may_lag {
            Ok(meta.clone())
        } else {
            Err(Status::unavailable("this node does not lead group 0"))
        }
    }

    async fn change(&self, change: Change, actor: String) -> Result<u32, Status> {
        let op = Op::LearntKey(Box::new(v1::LearntKeyOp { change: Some(change), actor }));
        let counted: v1::Counted = Box::pin(self.proposer.ask(GroupId::META, op)).await?;
        Ok(counted.effective)
    }

    /// Removes the entries of an address for `message forget`, and returns their number.
    pub(super) async fn forget(&self, request: &v1::ForgetAddressRequest, actor: String) -> Result<u32, Status> {
        let meta = self.replica(true)?;
        let address = canonical(&request.address)?;
        match meta.read(|tables| learnt_keys::of_address(tables, &address))?.len() {
            count if count == 0 || request.dry_run => Ok(u32::try_from(count).unwrap_or(u32::MAX)),
            _ => self.change(Change::Forget(LearntKey { address, ..Default::default() }), actor).await,
        }
    }
}

#[tonic::async_trait]
impl LearntKeys for LearntKeysRpc {
    async fn learn(&self, request: Request<LearntKey>) -> Reply<v1::LearntKeysChanged> {
        let new = request.into_inner();
        let meta = self.replica(true)?;
        let now_ms = self.proposer.groups.clock().wall_ms();
        // Most signed mail brings a certificate that is known.
        if meta.read(|tables| learnt_keys::learning(tables, &new, now_ms))?.is_some() {
            let changed = self.change(Change::Learn(new.clone()), String::new()).await?;
            if changed > 0 {
                return Ok(Response::new(v1::LearntKeysChanged { changed, kept: None }));
            }
        }
        let kept = meta.read(|tables| learnt_keys::entry(tables, &new))?;
        let kept = kept.map(|entry| LearntKey { chain: Vec::new(), ..entry });
        Ok(Response::new(v1::LearntKeysChanged { changed: 0, kept }))
    }

    async fn use_learnt_keys(&self, request: Request<v1::UseLearntKeysRequest>) -> Reply<v1::LearntKeyPage> {
        let mut request = request.into_inner();
        if request.keys.len() > LearntKey::MAX_BATCH {
            return Err(Status::invalid_argument("keys: too many"));
        }
        let meta = self.replica(request.leader_only)?;
        let now_ms = self.proposer.groups.clock().wall_ms();
        let found: Vec<_> =
            meta.read(|tables| request.keys.iter().map(|wanted| learnt_keys::entry(tables, wanted)).collect())?;
        let mut due =
            found.iter().map(|entry| entry.as_ref().is_some_and(|entry| learnt_keys::is_use_due(entry, now_ms)));
        request.keys.retain(|_| due.next().unwrap_or(false));
        if !request.keys.is_empty() {
            let _ = timeout(USE_TIMEOUT, self.change(Change::MarkUsed(request), String::new())).await;
        }
        // An entry that has ended has no certificate, and tells the relay why there is no key.
        let keys = found.into_iter().flatten().collect();
        Ok(Response::new(v1::LearntKeyPage { keys, ..Default::default() }))
    }

    async fn list_learnt_keys(&self, request: Request<v1::ListLearntKeysRequest>) -> Reply<v1::LearntKeyPage> {
        let request = request.into_inner();
        if request.addresses.len() > LearntKey::MAX_BATCH {
            return Err(Status::invalid_argument("addresses: too many"));
        }
        let meta = self.replica(false)?;
        let address = (!request.address.is_empty()).then(|| canonical(&request.address)).transpose()?;
        let first = u16::try_from(request.page_token).unwrap_or(learnt_keys::BUCKETS);
        let end = first.saturating_add(PAGE_BUCKETS).min(learnt_keys::BUCKETS);
        let page = meta.read(|tables| {
            let mut page = v1::LearntKeyPage::default();
            let without_chain = |entry| LearntKey { chain: Vec::new(), ..entry };
            if !request.addresses.is_empty() {
                for address in &request.addresses {
                    page.keys.extend(learnt_keys::of_address(tables, address)?);
                }
                page.has_certificates = true;
                return Ok(page);
            }
            if let Some(address) = address {
                page.keys.extend(learnt_keys::of_address(tables, &address)?.into_iter().map(without_chain));
                return Ok(page);
            }
            for bucket in first..end {
                page.keys.extend(learnt_keys::of_bucket(tables, bucket)?.into_iter().map(without_chain));
            }
            page.next_page_token = (end % learnt_keys::BUCKETS).into();
            Ok(page)
        });
        page.map(Response::new)
    }

    async fn block_learnt_keys(&self, request: Request<v1::BlockLearntKeysRequest>) -> Reply<v1::LearntKeysChanged> {
        let actor = actor(&request);
        let mut block = request.into_inner();
        block.address = canonical(&block.address)?;
        let changed = self.change(Change::Block(block), actor).await?;
        Ok(Response::new(v1::LearntKeysChanged { changed, kept: None }))
    }
}
