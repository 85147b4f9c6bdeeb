//! The collector's services for logs and metrics.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use data_encoding::HEXLOWER;
use opentelemetry_proto::tonic::collector::logs::v1::{
    ExportLogsServiceRequest, ExportLogsServiceResponse,
    logs_service_server::{LogsService, LogsServiceServer},
};
use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsServiceRequest, ExportMetricsServiceResponse,
    metrics_service_server::{MetricsService, MetricsServiceServer},
};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

/// A log record as exported.
#[derive(Debug, Clone)]
pub struct LogRecord {
    pub message: String,
    /// The trace id, or empty outside a trace.
    pub trace: String,
}

#[derive(Debug, Default)]
pub(super) struct Received {
    pub(super) logs: Vec<LogRecord>,
    pub(super) metrics: BTreeSet<String>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Recorder(Arc<Mutex<Received>>);

impl Recorder {
    pub(super) fn routes(&self) -> Routes {
        Routes::new(LogsServiceServer::new(self.clone())).add_service(MetricsServiceServer::new(self.clone()))
    }

    pub(super) fn received(&self) -> MutexGuard<'_, Received> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[tonic::async_trait]
impl LogsService for Recorder {
    async fn export(
        &self,
        request: Request<ExportLogsServiceRequest>,
    ) -> Result<Response<ExportLogsServiceResponse>, Status> {
        let scopes = request.into_inner().resource_logs.into_iter().flat_map(|resource| resource.scope_logs);
        let records = scopes.flat_map(|scope| scope.log_records);
        self.received().logs.extend(records.map(|record| LogRecord {
            message: record.body.map(super::text).unwrap_or_default(),
            trace: HEXLOWER.encode(&record.trace_id),
        }));
        Ok(Response::new(ExportLogsServiceResponse::default()))
    }
}

#[tonic::async_trait]
impl MetricsService for Recorder {
    async fn export(
        &self,
        request: Request<ExportMetricsServiceRequest>,
    ) -> Result<Response<ExportMetricsServiceResponse>, Status> {
        let scopes = request.into_inner().resource_metrics.into_iter().flat_map(|resource| resource.scope_metrics);
        let metrics = scopes.flat_map(|scope| scope.metrics);
        self.received().metrics.extend(metrics.map(|m| m.name));
        Ok(Response::new(ExportMetricsServiceResponse::default()))
    }
}
