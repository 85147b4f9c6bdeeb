//! Requests per-destination quotas (connection slots and rate tokens) from the quota coordinator.
use crate::members::{Members, NodeChannel};
use anyhow::Context;
use sealane_mutants::mutant;
use sealane_wire::v1::{self, queue_client::QueueClient};
use std::{collections::HashMap, time::Duration};
use tokio::time::{Instant, timeout};

/// Timeout for one call. It is short so that another node can be tried before our slots expire.
const CALL_TIMEOUT: Duration = Duration::from_millis(700);
/// How long requests may fail before the relay counts as cut off. It covers an election.
const MAX_OUTAGE: Duration = Duration::from_secs(5);
/// How long a node that did not answer is avoided. Other nodes pass requests on meanwhile.
const DETOUR_PERIOD: Duration = Duration::from_secs(30);

/// The quotas granted by the quota coordinator in one reply.
#[derive(Debug, Clone)]
pub struct GrantedQuotas {
    /// The time just before the request was sent. The grant's validity counts from here.
    pub asked: Instant,
    /// How long the connection slots are valid.
    pub valid: Duration,
    /// One quota for each need in the request, in the same order.
    pub shares: Vec<v1::Share>,
}

/// A client of the quota coordinator that finds it again after a leader change, and goes through
/// another node if it cannot reach it. It makes one request at a time, because a new request
/// invalidates the replies to earlier ones.
#[derive(Debug)]
pub struct CoordinatorClient {
    members: Members,
    session: u64,
    sequence: u64,
    /// The address to ask next: that of the quota coordinator, or of a node that has passed a request on.
    coordinator: Option<String>,
    /// The addresses that did not answer within the last [`DETOUR_PERIOD`], and when.
    silent: HashMap<String, Instant>,
    /// Round-robin index of the node to ask while the coordinator is unknown.
    turn: usize,
    /// The highest Raft term of group 0 in any grant so far. Grants from older terms are ignored.
    term: u64,
    clients: HashMap<String, QueueClient<NodeChannel>>,
    /// When the first request was sent of those that have failed since the last grant.
    failing_since: Option<Instant>,
}

impl CoordinatorClient {
    /// Creates a client with a random session id that identifies this run of the process.
    pub fn new(members: Members) -> Self {
        Self {
            members,
            session: rand::random(),
            sequence: 0,
            coordinator: None,
            silent: HashMap::new(),
            turn: 0,
            term: 0,
            clients: HashMap::new(),
            failing_since: None,
        }
    }

    /// Whether the latest request has failed.
    pub fn is_failing(&self) -> bool {
        self.failing_since.is_some()
    }

    /// Whether requests have failed for so long that the relay should leave delivery to the others.
    pub fn is_cut_off(&self) -> bool {
        self.failing_since.is_some_and(|since| since.elapsed() >= MAX_OUTAGE)
    }

    /// Requests one quota for each need. An error means that no coordinator granted anything; slots
    /// from earlier grants stay valid until they expire.
    ///
    /// # Cancel safety
    /// A cancelled request is treated like one whose reply was lost.
    pub async fn request_quotas(&mut self, needs: Vec<v1::ShareNeed>) -> anyhow::Result<GrantedQuotas> {
        let expected = needs.len();
        let mut last = None;
        self.failing_since.get_or_insert_with(Instant::now);
        self.silent.retain(|_, at| at.elapsed() < DETOUR_PERIOD);
        // Three attempts cover a dead node, a node that redirects us, and the coordinator itself.
        for _ in 0..3 {
            self.sequence += 1;
            let request = v1::ShareRequest {
                session: self.session,
                sequence: self.sequence,
                needs: needs.clone(),
                forward: !self.silent.is_empty() && !mutant!(AsksCoordinatorOnly),
            };
            let address = self.address()?;
            let asked = Instant::now();
            match self.ask(&address, request).await {
                Ok(reply) if reply.dealer && reply.term >= self.term => {
                    anyhow::ensure!(reply.shares.len() == expected, "a share per need");
                    self.term = reply.term;
                    self.failing_since = None;
                    self.silent.remove(&address);
                    self.coordinator = self.usable(reply.dealer_address).or(Some(address));
                    return Ok(GrantedQuotas {
                        asked,
                        valid: Duration::from_millis(reply.valid_ms),
                        shares: reply.shares,
                    });
                }
                Ok(reply) => {
                    last = Some(anyhow::anyhow!("{address} has granted nothing"));
                    self.silent.remove(&address);
                    self.coordinator = self.usable(reply.dealer_address);
                    if self.coordinator.is_none() {
                        break;
                    }
                }
                Err(e) => {
                    last = Some(e);
                    self.coordinator = None;
                    self.clients.remove(&address);
                    self.silent.insert(address, Instant::now());
                }
            }
        }
        Err(last.unwrap_or_else(|| anyhow::anyhow!("no coordinator was found")))
    }

    /// Returns the coordinator's address from a reply, unless it is empty or avoided.
    fn usable(&self, address: String) -> Option<String> {
        Some(address).filter(|address| !address.is_empty() && !self.silent.contains_key(address))
    }

    /// Returns the address to ask. While none is known, all are tried in turn, the silent ones too.
    fn address(&mut self) -> anyhow::Result<String> {
        if let Some(address) = &self.coordinator {
            return Ok(address.clone());
        }
        let all = self.members.addresses();
        let address = all.get(self.turn % all.len().max(1)).context("no control-plane node is known")?;
        self.turn = self.turn.wrapping_add(1);
        Ok(address.clone())
    }

    async fn ask(&mut self, address: &str, request: v1::ShareRequest) -> anyhow::Result<v1::ShareReply> {
        let client = match self.clients.get_mut(address) {
            Some(client) => client,
            None => {
                let client = QueueClient::new(self.members.dial(address)?);
                self.clients.entry(address.to_owned()).or_insert(client)
            }
        };
        let reply = timeout(CALL_TIMEOUT, client.deal_shares(request)).await;
        Ok(reply.context("no answer")??.into_inner())
    }
}
