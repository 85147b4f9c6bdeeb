//! The `Transport` gRPC service, through which relays share MTA-STS policies, TLS and DMARC
//! reports, TLS refusals, warm-up counts and refresh tokens.
use crate::{
    caller_view::CallerView, members::proposer::Proposer, policy_view::PolicyView, queue::dispatch::Dispatch,
    raft::Groups, relay_reports::RelayReports, service::refusal,
};
use sealane_runtime::identity::WorkloadId;
use sealane_state_machine::queries;
use sealane_types::{DomainName, GroupId};
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer, transport_server::Transport};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

/// The implementation of the `Transport` service.
#[derive(Debug, Clone)]
pub(crate) struct TransportRpc {
    pub(crate) groups: Arc<Groups>,
    pub(crate) proposer: Proposer,
    pub(crate) dispatch: Dispatch,
    pub(crate) policy: PolicyView,
    pub(crate) relay_reports: Arc<RelayReports>,
}

fn domain(text: &str) -> Result<String, Status> {
    let parsed = DomainName::parse(text).map_err(|e| Status::invalid_argument(format!("domain: {e}")))?;
    Ok(parsed.as_str().to_ascii_lowercase())
}

impl TransportRpc {
    /// Returns the host names of the relays, and the egress addresses that `days` name. The other egress
    /// addresses may be those of another team.
    fn own_sources(&self, days: &[v1::ReceivedDmarcDay]) -> Vec<String> {
        let rows = days.iter().flat_map(|day| &day.reports).flat_map(|r| &r.rows);
        let named: BTreeSet<IpAddr> = rows.filter_map(|row| row.source_ip.parse().ok()).collect();
        let policy = self.policy.current().parsed;
        let egress =
            policy.egress_addresses().iter().filter(|address| address.parse().is_ok_and(|ip| named.contains(&ip)));
        let relays = self.dispatch.relays().into_iter().map(|relay| relay.name);
        let relays = self.relay_reports.of(relays, Instant::now());
        let hostnames = relays.into_iter().map(|report| report.hostname);
        hostnames.chain(egress.cloned()).collect()
    }

    async fn decide(&self, op: Op) -> Result<Answer, Status> {
        self.proposer.ask_or(GroupId::META, op, refusal::invalid_argument).await
    }
}

#[tonic::async_trait]
impl Transport for TransportRpc {
    async fn get_sts_policy(
        &self,
        request: Request<v1::GetStsPolicyRequest>,
    ) -> Result<Response<v1::GetStsPolicyReply>, Status> {
        let domain = domain(&request.into_inner().domain)?;
        let policy = self.groups.meta().read(|meta| queries::sts_policy(meta, &domain))?;
        Ok(Response::new(v1::GetStsPolicyReply { policy }))
    }

    async fn put_sts_policy(
        &self,
        request: Request<v1::PutStsPolicyRequest>,
    ) -> Result<Response<v1::PutStsPolicyReply>, Status> {
        let request = request.into_inner();
        let op = Op::StsPolicy(v1::StsPolicyOp { domain: domain(&request.domain)?, policy: request.policy });
        let v1::StsPolicyKept { kept } = self.proposer.ask_or(GroupId::META, op, refusal::invalid_argument).await?;
        Ok(Response::new(v1::PutStsPolicyReply { kept }))
    }

    async fn count_tls_sessions(
        &self,
        request: Request<v1::CountTlsSessionsRequest>,
    ) -> Result<Response<v1::CountTlsSessionsReply>, Status> {
        let caller = request.extensions().get::<WorkloadId>();
        let relay = caller.map(|c| c.name.clone()).unwrap_or_default();
        let op = Op::AddReportData(v1::AddReportDataOp {
            relay,
            sessions: Some(request.into_inner()),
            ..Default::default()
        });
        self.decide(op).await?;
        Ok(Response::new(v1::CountTlsSessionsReply {}))
    }

    async fn take_tls_report(
        &self,
        request: Request<v1::TakeTlsReportRequest>,
    ) -> Result<Response<v1::TakeTlsReportReply>, Status> {
        let now = self.groups.clock().wall_ms();
        let kind = request.get_ref().kind();
        // Check the local replica first. Usually no report is due, and nothing needs to be written.
        if !self.groups.meta().read(|meta| queries::report_is_due(meta, kind, now))? {
            return Ok(Response::new(v1::TakeTlsReportReply::default()));
        }
        let op = Op::TakeReport(v1::TakeReportOp { message_id: request.into_inner().message_id, kind: kind.into() });
        self.proposer.ask_or(GroupId::META, op, refusal::invalid_argument).await.map(Response::new)
    }

    async fn finish_tls_report(
        &self,
        request: Request<v1::FinishTlsReportRequest>,
    ) -> Result<Response<v1::FinishTlsReportReply>, Status> {
        let v1::FinishTlsReportRequest { day, domain, kind } = request.into_inner();
        let op = Op::FinishReport(v1::FinishReportOp { day, domain, kind });
        self.decide(op).await?;
        Ok(Response::new(v1::FinishTlsReportReply {}))
    }

    async fn add_tls_report(
        &self,
        request: Request<v1::AddTlsReportRequest>,
    ) -> Result<Response<v1::AddTlsReportReply>, Status> {
        let v1::AddTlsReportRequest { report, dmarc } = request.into_inner();
        if report.is_none() && dmarc.is_none() {
            return Err(Status::invalid_argument("report: missing"));
        }
        let op = Op::AddReportData(v1::AddReportDataOp {
            received: report,
            received_dmarc: dmarc.map(Box::new),
            ..Default::default()
        });
        self.decide(op).await?;
        Ok(Response::new(v1::AddTlsReportReply {}))
    }

    async fn list_tls_reports(
        &self,
        request: Request<v1::ListTlsReportsRequest>,
    ) -> Result<Response<v1::ListTlsReportsReply>, Status> {
        let domain = request.into_inner().domain;
        Ok(Response::new(self.groups.meta().read(|meta| queries::received_tls_reports(meta, &domain))?))
    }

    async fn list_dmarc_reports(
        &self,
        request: Request<v1::ListDmarcReportsRequest>,
    ) -> Result<Response<v1::ListDmarcReportsReply>, Status> {
        let scope = CallerView::of(&request)?.scope;
        let now = self.groups.clock().wall_ms();
        let is_visible = |domain: &str| scope.covers_domain(domain);
        let meta = self.groups.meta();
        let mut page = meta.read(|meta| queries::received_dmarc_reports(meta, request.get_ref(), now, is_visible))?;
        page.own_sources = self.own_sources(&page.days);
        Ok(Response::new(page))
    }

    async fn note_tls_refusals(
        &self,
        request: Request<v1::NoteTlsRefusalsRequest>,
    ) -> Result<Response<v1::NoteTlsRefusalsReply>, Status> {
        self.decide(Op::NoteTlsRefusals(request.into_inner())).await?;
        Ok(Response::new(v1::NoteTlsRefusalsReply {}))
    }

    async fn list_tls_refusals(
        &self,
        _request: Request<v1::ListTlsRefusalsRequest>,
    ) -> Result<Response<v1::ListTlsRefusalsReply>, Status> {
        let now = self.groups.clock().wall_ms();
        Ok(Response::new(self.groups.meta().read(|meta| queries::tls_refusals(meta, now))?))
    }

    async fn count_warm_up(
        &self,
        request: Request<v1::CountWarmUpRequest>,
    ) -> Result<Response<v1::CountWarmUpReply>, Status> {
        let mut asked = request.into_inner();
        asked.destination = domain(&asked.destination)?;
        // Avoid a write if the limit is already reached. If the local replica lags, the state
        // machine still enforces it.
        if self.groups.meta().read(|meta| queries::warm_up_is_full(meta, &asked))? {
            return Ok(Response::new(v1::CountWarmUpReply::default()));
        }
        let op = Op::CountWarmUp(asked);
        let counted: v1::Counted = self.proposer.ask_or(GroupId::META, op, refusal::invalid_argument).await?;
        Ok(Response::new(v1::CountWarmUpReply { counted: counted.effective > 0 }))
    }

    async fn use_refresh_token(
        &self,
        request: Request<v1::RefreshTokenOp>,
    ) -> Result<Response<v1::RefreshTokenRecord>, Status> {
        let asked = request.into_inner();
        let op = Op::RefreshToken(asked.clone());
        let record: v1::RefreshTokenRecord = self.proposer.ask_or(GroupId::META, op, refusal::invalid_argument).await?;
        if matches!(asked.step, Some(v1::refresh_token_op::Step::Lease(holder)) if holder != record.holder) {
            return Err(Status::unavailable("another relay node is using the refresh token"));
        }
        Ok(Response::new(record))
    }

    async fn list_warm_ups(
        &self,
        request: Request<v1::ListWarmUpsRequest>,
    ) -> Result<Response<v1::ListWarmUpsReply>, Status> {
        let domain = domain(&request.into_inner().destination)?;
        let now = self.groups.clock().wall_ms();
        let warm_ups = self.groups.meta().read(|meta| queries::warm_ups(meta, &domain, now))?;
        Ok(Response::new(v1::ListWarmUpsReply { warm_ups }))
    }
}
