//! The `Books` gRPC service. The node that signs a statement asks the shards' leaders itself,
//! because it must not sign what a caller gives it.
use crate::{
    daily_accounts::{led_shards, statement},
    evidence::newest_key,
    raft::{Groups, unreadable},
};
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use sealane_cluster_admin::cause;
use sealane_evidence::daily_accounts::{Day, Statement};
use sealane_runtime::{
    blocking,
    grpc::{self, Peer},
    identity::Identity,
};
use sealane_state_machine::{TableError, history::daily_accounts};
use sealane_wire::v1::{self, books_client::BooksClient, books_server::Books};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};
use tonic::{Request, Response, Status};

/// Timeout for a quorum to confirm that this node leads a shard.
const SHARD_QUORUM_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for a node to return the accounts of its shards.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the nodes are asked while a shard is missing. All rounds and the pauses between them
/// end before the ten seconds for which `sealane` waits.
const MAX_ROUNDS: u32 = 3;
/// Pause between two rounds, in which a shard can elect a leader.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// Maximum size of a node's accounts, in bytes. An account takes about 50 in each shard.
const MAX_DAY_BYTES: usize = 64 << 20;

/// The implementation of the `Books` service.
#[derive(Debug, Clone)]
pub(crate) struct BooksRpc {
    pub(crate) groups: Arc<Groups>,
    pub(crate) identity: Identity,
    pub(crate) cluster_name: String,
}

impl BooksRpc {
    /// Returns a day's accounts in the shards that this node leads. They include every entry that
    /// was acknowledged before the call.
    async fn read_here(&self, day: Day) -> Result<Vec<v1::ShardDay>, Status> {
        let mut confirmations = Vec::new();
        for shard in led_shards(&self.groups) {
            confirmations.push(async move {
                let confirmed = timeout(SHARD_QUORUM_TIMEOUT, shard.confirm_leading()).await;
                matches!(confirmed, Ok(Ok(()))).then_some(shard)
            });
        }
        let confirmed = join_all(confirmations).await;
        let mut days = Vec::new();
        for shard in confirmed.into_iter().flatten() {
            let accounts = shard.read(|tables| daily_accounts::day(tables, day.0))?;
            days.push(v1::ShardDay { shard: shard.id().0, ..accounts });
        }
        Ok(days)
    }

    /// Like [`Self::read_here`], for any node.
    async fn read_at(&self, node: &v1::NodeRecord, day: Day) -> Result<Vec<v1::ShardDay>, Status> {
        if node.id == self.groups.node_id() {
            return self.read_here(day).await;
        }
        let channel = grpc::channel(&node.address, &self.identity);
        let channel = channel.map_err(|e| Status::unavailable(format!("{e:#}")))?;
        let mut client = BooksClient::new(channel).max_decoding_message_size(MAX_DAY_BYTES);
        let request = v1::ReadDayRequest { cluster_id: self.groups.cluster_id().to_owned(), day: day.0 };
        let reply = timeout(READ_TIMEOUT, client.read_day(request)).await;
        let reply = reply.map_err(|_| Status::unavailable("no answer"))??;
        Ok(reply.into_inner().shards)
    }

    /// Returns a day's accounts in every shard, or fails with the shards that are missing.
    async fn read_everywhere(&self, day: Day) -> Result<Vec<v1::ShardDay>, Status> {
        let mut missing: Vec<u32> = (1..=self.groups.shards()).collect();
        let mut found = BTreeMap::new();
        let mut failures = BTreeMap::new();
        for round in 0..MAX_ROUNDS {
            if round > 0 {
                sleep(ROUND_PAUSE).await;
            }
            let registry = self.groups.registry();
            let mut calls = FuturesUnordered::new();
            for node in registry.nodes.values() {
                if !registry.refused(node.id) {
                    calls.push(async move { (node, self.read_at(node, day).await) });
                }
            }
            while let Some((node, answer)) = calls.next().await {
                match answer {
                    Ok(days) => found.extend(days.into_iter().map(|day| (day.shard, day))),
                    Err(status) => {
                        failures.insert(node.id, format!("; {}: {}", node.name, cause(&status)));
                    }
                }
                missing.retain(|shard| !found.contains_key(shard));
                if missing.is_empty() {
                    return Ok(found.into_values().collect());
                }
            }
        }
        let failures: String = failures.into_values().collect();
        Err(Status::unavailable(format!(
            "no statement is given without the shards {missing:?}, for which no leader answers{failures}"
        )))
    }
}

#[tonic::async_trait]
impl Books for BooksRpc {
    async fn get_statement(
        &self,
        request: Request<v1::GetStatementRequest>,
    ) -> Result<Response<v1::SignedStatement>, Status> {
        let caller = Peer::of(request.extensions())?;
        let request = request.into_inner();
        // A caller that may not ask is refused before the shards are read.
        let asked = statement::submitters(caller.scope(), request.submitters, &[])?;
        let day = request.day.parse::<Day>();
        let day = day.map_err(|e| Status::invalid_argument(format!("day: {e}")))?;
        let now_ms = self.groups.clock().confirmed_ms()?;
        let today = Day::of(now_ms);
        if day > today {
            let why = format!("day: {day} has not begun, since it is {today} in UTC");
            return Err(Status::invalid_argument(why));
        }
        let shards = self.read_everywhere(day).await?;
        let only = statement::submitters(caller.scope(), asked, &shards)?;
        let head = Statement {
            server: self.cluster_name.clone(),
            cluster_id: self.groups.cluster_id().to_owned(),
            day,
            issued_ms: now_ms,
            only,
            ..Default::default()
        };
        let note = blocking::in_place(|| -> Result<String, Status> {
            let statement = statement::add_up(head, &shards)?;
            let key = newest_key(&self.groups.meta().store().reader()).map_err(unreadable)?;
            let why = "there is no trace key yet: it is generated when the first relay starts";
            Ok(statement.sign(&key.ok_or_else(|| Status::unavailable(why))?))
        })?;
        Ok(Response::new(v1::SignedStatement { note }))
    }

    async fn read_day(&self, request: Request<v1::ReadDayRequest>) -> Result<Response<v1::ReadDayReply>, Status> {
        let request = request.into_inner();
        if request.cluster_id != self.groups.cluster_id() {
            return Err(Status::permission_denied("cluster_id: another cluster"));
        }
        let shards = self.read_here(Day(request.day)).await?;
        Ok(Response::new(v1::ReadDayReply { shards }))
    }

    async fn get_usage(&self, request: Request<v1::GetUsageRequest>) -> Result<Response<v1::GetUsageReply>, Status> {
        let submitter = request.into_inner().submitter;
        let led = blocking::in_place(|| -> Result<Vec<v1::ShardUsage>, TableError> {
            let mut led = Vec::new();
            for shard in led_shards(&self.groups) {
                let account = daily_accounts::waiting(&shard.store().reader(), &submitter)?;
                led.push(v1::ShardUsage {
                    shard: shard.id().0,
                    messages: account.waiting_messages,
                    bytes: account.waiting_bytes,
                });
            }
            Ok(led)
        });
        Ok(Response::new(v1::GetUsageReply { shards: self.groups.shards(), led: led.map_err(unreadable)? }))
    }
}
