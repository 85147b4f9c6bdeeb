//! The control-plane operations that reporting needs.
use sealane_client::{AnyNode, NodeChannel};
use sealane_wire::v1::{self, transport_client::TransportClient};
use std::time::Duration;

/// The timeout for one call, which may include a commit to the Raft log.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The storage for counts and reports.
pub(crate) trait Store: Send + Sync {
    fn count(&self, sessions: v1::CountTlsSessionsRequest) -> impl Future<Output = anyhow::Result<()>> + Send;
    /// Takes a report that is due to be sent, if there is one.
    fn take(
        &self,
        request: v1::TakeTlsReportRequest,
    ) -> impl Future<Output = anyhow::Result<Option<v1::OutgoingReportRecord>>> + Send;
    fn finish(&self, request: v1::FinishTlsReportRequest) -> impl Future<Output = anyhow::Result<()>> + Send;
    /// Stores a report that another organization sent us.
    fn add(&self, request: v1::AddTlsReportRequest) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// Whether the control plane has refused a request, so that a repetition would be refused too.
pub(super) fn is_refusal(error: &anyhow::Error) -> bool {
    let status = error.downcast_ref::<tonic::Status>();
    status.is_some_and(|status| status.code() == tonic::Code::InvalidArgument)
}

/// A gRPC client that tries the control-plane nodes in turn until one succeeds.
#[derive(Debug)]
pub(crate) struct Cluster(pub(crate) AnyNode);

impl Cluster {
    async fn ask<T, F>(&self, call: impl Fn(TransportClient<NodeChannel>) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let call = |channel| call(TransportClient::new(channel));
        self.0.ask(CALL_TIMEOUT, call).await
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

    async fn take(&self, request: v1::TakeTlsReportRequest) -> anyhow::Result<Option<v1::OutgoingReportRecord>> {
        let call = |mut c: TransportClient<NodeChannel>| {
            let request = request.clone();
            async move { c.take_tls_report(request).await }
        };
        Ok(self.ask(call).await?.report.map(|record| *record))
    }

    async fn finish(&self, request: v1::FinishTlsReportRequest) -> anyhow::Result<()> {
        let call = |mut c: TransportClient<NodeChannel>| {
            let request = request.clone();
            async move { c.finish_tls_report(request).await }
        };
        self.ask(call).await.map(drop)
    }

    async fn add(&self, request: v1::AddTlsReportRequest) -> anyhow::Result<()> {
        let call = |mut c: TransportClient<NodeChannel>| {
            let request = request.clone();
            async move { c.add_tls_report(request).await }
        };
        self.ask(call).await.map(drop)
    }
}
