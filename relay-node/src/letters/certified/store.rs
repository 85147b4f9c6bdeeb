//! The client for the control plane's records of certified deliveries.
use sealane_client::{AnyNode, NodeChannel};
use sealane_wire::v1::{self, certified_client::CertifiedClient};
use std::time::Duration;

/// The timeout for one call, which includes a commit to the Raft log.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a gRPC response, in bytes.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// A gRPC client that tries the control-plane nodes in turn until one succeeds.
#[derive(Debug)]
pub(super) struct Cluster(pub(super) AnyNode);

impl Cluster {
    async fn ask<T, F>(&self, call: impl Fn(CertifiedClient<NodeChannel>) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let call = |channel| call(CertifiedClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES));
        self.0.ask(CALL_TIMEOUT, call).await
    }

    /// Records a new offer, or returns the existing record for this message and recipient.
    pub(super) async fn offer(&self, offer: v1::OfferMessageOp) -> anyhow::Result<v1::CertifiedRecord> {
        let call = |mut client: CertifiedClient<NodeChannel>| {
            let offer = offer.clone();
            async move { client.offer(offer).await }
        };
        self.ask(call).await
    }

    /// Returns the current record of an offer. If `delivery.sent` is set, also marks the offer as
    /// sent.
    pub(super) async fn follow(&self, delivery: v1::FollowOfferOp) -> anyhow::Result<v1::CertifiedRecord> {
        let call = |mut client: CertifiedClient<NodeChannel>| {
            let delivery = delivery.clone();
            async move { client.follow(delivery).await }
        };
        self.ask(call).await
    }

    /// Returns some open offers to `mailbox`.
    pub(super) async fn find_offers(&self, mailbox: &str) -> anyhow::Result<Vec<v1::CertifiedRecord>> {
        let call = |mut client: CertifiedClient<NodeChannel>| {
            let mailbox = mailbox.to_owned();
            async move { client.find_offers(v1::FindOffersRequest { mailbox }).await }
        };
        Ok(self.ask(call).await?.records)
    }

    /// Records a recipient's answer to an offer.
    pub(super) async fn answer(&self, answer: v1::AnswerOfferOp) -> anyhow::Result<v1::CertifiedReply> {
        let call = |mut client: CertifiedClient<NodeChannel>| {
            let answer = answer.clone();
            async move { client.answer(answer).await }
        };
        self.ask(call).await
    }
}
