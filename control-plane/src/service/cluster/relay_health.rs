//! The `RelayHealth` service, which passes the relays' reports on to administrators.
use crate::{queue::dispatch::Dispatch, relay_reports::RelayReports, service::queue::relay_name};
use sealane_types::Mailbox;
use sealane_wire::v1::{self, relay_health_server::RelayHealth};
use std::sync::Arc;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

#[derive(Debug)]
pub(crate) struct RelayHealthRpc {
    pub(crate) reports: Arc<RelayReports>,
    pub(crate) dispatch: Dispatch,
}

#[tonic::async_trait]
impl RelayHealth for RelayHealthRpc {
    async fn put_relay_report(
        &self,
        request: Request<v1::RelayReport>,
    ) -> Result<Response<v1::PutRelayReportReply>, Status> {
        let report = v1::RelayReport { relay: relay_name(&request)?, ..request.into_inner() };
        self.reports.put(report, Instant::now());
        Ok(Response::new(v1::PutRelayReportReply { tenant_test: self.reports.test(Instant::now()) }))
    }

    async fn test_tenant(&self, request: Request<v1::TenantTest>) -> Result<Response<v1::TestTenantReply>, Status> {
        let test = request.into_inner();
        Mailbox::parse(&test.mailbox).map_err(|why| Status::invalid_argument(format!("mailbox: {why}")))?;
        if !self.reports.ask_for_test(test, Instant::now()) {
            return Err(Status::failed_precondition("another test of a tenant is running"));
        }
        Ok(Response::new(v1::TestTenantReply {}))
    }

    async fn list_relay_reports(
        &self,
        _: Request<v1::ListRelayReportsRequest>,
    ) -> Result<Response<v1::RelayReports>, Status> {
        let connected = self.dispatch.relays().into_iter().map(|relay| relay.name);
        let mut reports = self.reports.of(connected, Instant::now());
        for report in &mut reports {
            let processes = self.dispatch.relay_processes(&report.relay);
            report.processes = u32::try_from(processes).unwrap_or(u32::MAX);
        }
        Ok(Response::new(v1::RelayReports { reports }))
    }
}
