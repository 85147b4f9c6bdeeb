//! The control-plane operations that TLS reporting needs.
use anyhow::Context;
use sealane_client::{Members, NodeChannel};
use sealane_wire::v1::{self, transport_client::TransportClient};
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for one call, which may include a commit to the Raft log.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The storage for TLS session counts and reports.
pub(crate) trait Store: Send + Sync {
    fn count(
        &self,
        sessions: v1::CountTlsSessionsRequest,
    ) -> impl Future<Output = anyhow::Result<()>> + Send;
    /// Takes a report that is due to be sent, if there is one.
    fn take(
        &self,
        request: v1::TakeTlsReportRequest,
    ) -> impl Future<Output = anyhow::Result<Option<v1::TlsReportRecord>>> + Send;
    fn finish(
        &self,
        request: v1::FinishTlsReportRequest,
    ) -> impl Future<Output = anyhow::Result<()>> + Send;
    /// Stores a report that another organization sent us.
    fn add(&self, report: v1::ReceivedTlsReport)
    -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// A gRPC client that tries the control-plane nodes in turn until one succeeds.
#[derive(Debug)]
pub(crate) struct Cluster(pub(crate) Members);

impl Cluster {
    async fn ask<T, F>(&self, call: impl Fn(TransportClient<NodeChannel>) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let mut last = anyhow::anyhow!("no control-plane node is known");
        for address in self.0.addresses().iter() {
            let client = TransportClient::new(self.0.dial(address)?);
            match timeout(CALL_TIMEOUT, call(client))
                .await
                .context("no answer")
            {
                Ok(Ok(reply)) => return Ok(reply.into_inner()),
                Ok(Err(status)) => last = anyhow::Error::new(status).context(address.clone()),
                Err(error) => last = error.context(address.clone()),
            }
        }
        Err(last)
    }
}

impl Store for Cluster {
    async fn count(&self, sessions: v1::CountTlsSessionsRequest) -> anyhow::Result<()> {
        let call = |mut c: TransportClient<NodeChannel>| {
            let request = sessions.clone();
            async move { c.count_tls_sessions(request).await }
        };
        self.ask(call).await.map(drop)
    }

    async fn take(
        &self,
        request: v1::TakeTlsReportRequest,
    ) -> anyhow::Result<Option<v1::TlsReportRecord>> {
        let call = |mut c: TransportClient<NodeChannel>| {
            let request = request.clone();
            async move { c.take_tls_report(request).await }
        };
        Ok(self.ask(call).await?.report)
    }

    async fn finish(&self, request: v1::FinishTlsReportRequest) -> anyhow::Result<()> {
        let call = |mut c: TransportClient<NodeChannel>| {
            let request = request.clone();
            async move { c.finish_tls_report(request).await }
        };
        self.ask(call).await.map(drop)
    }

    async fn add(&self, report: v1::ReceivedTlsReport) -> anyhow::Result<()> {
        let call = |mut c: TransportClient<NodeChannel>| {
            let report = Some(report.clone());
            async move { c.add_tls_report(v1::AddTlsReportRequest { report }).await }
        };
        self.ask(call).await.map(drop)
    }
}
