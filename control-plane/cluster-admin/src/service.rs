//! The `ClusterAdmin` gRPC service, which runs the operations of [`Cluster`] in its caller's name.
use crate::{Change, Cluster, Gateway, Selection, access, queue::parse_id};
use futures_util::{StreamExt, stream, stream::BoxStream};
use prost::Message;
use sealane_runtime::grpc::Peer;
use sealane_wire::v1::{self, change_messages_request::Action, cluster_admin_server::ClusterAdmin};
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

/// The number of messages, destinations or records in a reply, if the request gives no limit.
const DEFAULT_LIMIT: u32 = 100;
const MAX_AUDIT_RECORDS: u32 = 1000;
/// Maximum size of the records in an audit reply, in bytes. It is below the 4 MiB that gRPC clients
/// accept by default, and above the size of one record.
const MAX_AUDIT_BYTES: usize = 7 << 19;

type Reply<T> = Result<Response<T>, Status>;

#[derive(Debug)]
pub(crate) struct ClusterAdminRpc(pub(crate) Arc<Gateway>);

impl ClusterAdminRpc {
    /// Splits a request into the cluster as its caller reaches it, and its message.
    fn parts<T>(&self, request: Request<T>) -> Result<(Cluster, T), Status> {
        let cluster = self.0.cluster(&Peer::of(request.extensions())?);
        Ok((cluster, request.into_inner()))
    }
}

fn or_default(limit: u32) -> u32 {
    if limit == 0 { DEFAULT_LIMIT } else { limit }
}

#[tonic::async_trait]
impl ClusterAdmin for ClusterAdminRpc {
    type ReadMessageStream = Streaming<v1::ContentPiece>;
    type ChangeQueueStream = BoxStream<'static, Result<v1::ChangeQueueReply, Status>>;
    type ListEventsStream = BoxStream<'static, Result<v1::EventBatch, Status>>;

    async fn get_caller(&self, request: Request<v1::GetCallerRequest>) -> Reply<v1::Caller> {
        let caller = Peer::of(request.extensions())?;
        let (name, console) = match caller.person() {
            Some(person) => (person.name(), caller.certificate.identity.as_str()),
            None => (caller.workload.name.as_str(), ""),
        };
        Ok(Response::new(v1::Caller {
            cluster: caller.workload.cluster.clone(),
            role: caller.workload.role.as_str().to_owned(),
            name: name.to_owned(),
            domains: caller.scope().domains().map(str::to_owned).collect(),
            submitters: caller.scope().submitters().map(str::to_owned).collect(),
            console: console.to_owned(),
        }))
    }

    async fn get_status(&self, request: Request<v1::ClusterStatusRequest>) -> Reply<v1::StatusOverview> {
        let survey = self.parts(request)?.0.reach().await?;
        Ok(Response::new(v1::StatusOverview {
            status: survey.status(),
            full: survey.full(),
            gaps: Some(survey.gaps(&[], survey.holders().into_keys())),
        }))
    }

    async fn list_nodes(&self, request: Request<v1::ListNodesRequest>) -> Reply<v1::NodeOverview> {
        Ok(Response::new(self.parts(request)?.0.list_nodes().await?))
    }

    async fn list_queue(&self, request: Request<v1::ListQueueRequest>) -> Reply<v1::QueuePage> {
        let (cluster, request) = self.parts(request)?;
        let limit = or_default(request.limit) as usize;
        Ok(Response::new(cluster.list_queue(&request, limit).await?))
    }

    async fn summarize_queue(&self, request: Request<v1::SummarizeQueueRequest>) -> Reply<v1::QueueSummary> {
        let (cluster, request) = self.parts(request)?;
        let summary = cluster.summarize_queue_of(&request.submitter, or_default(request.limit));
        Ok(Response::new(summary.await?))
    }

    async fn show_message(&self, request: Request<v1::ShowMessageRequest>) -> Reply<v1::ShowMessageReply> {
        let (cluster, request) = self.parts(request)?;
        Ok(Response::new(cluster.show_message(&request.id).await?))
    }

    async fn read_message(&self, request: Request<v1::ReadMessageRequest>) -> Reply<Self::ReadMessageStream> {
        let (cluster, request) = self.parts(request)?;
        Ok(Response::new(cluster.read_message(&request).await?))
    }

    async fn change_queue(&self, request: Request<v1::ChangeQueueRequest>) -> Reply<Self::ChangeQueueStream> {
        let caller = Peer::of(request.extensions())?;
        let role = caller.workload.role;
        let scope = caller.scope().clone();
        let (cluster, request) = self.parts(request)?;
        let change = change(&request)?;
        access::check_action(role, &scope, change.action)?;
        let selection =
            if request.ids.is_empty() { cluster.select(&change).await? } else { Selection::of_ids(&request.ids)? };
        let batches = selection.batches().into_iter();
        let first =
            v1::ChangeQueueReply { batch: None, selected: selection.ids().count() as u64, gaps: Some(selection.gaps) };
        let state = (cluster, change, batches);
        let rest = stream::try_unfold(state, |(cluster, change, mut batches)| async move {
            let Some(batch) = batches.next() else {
                return Ok(None);
            };
            let reply =
                v1::ChangeQueueReply { batch: Some(cluster.change(&change, &batch).await?), ..Default::default() };
            Ok(Some((reply, (cluster, change, batches))))
        });
        Ok(Response::new(stream::iter([Ok(first)]).chain(rest).boxed()))
    }

    async fn list_messages(&self, request: Request<v1::ListMessagesRequest>) -> Reply<v1::MessagePage> {
        let (cluster, request) = self.parts(request)?;
        Ok(Response::new(cluster.list_messages(&request).await?))
    }

    async fn forget_address(&self, request: Request<v1::ForgetAddressRequest>) -> Reply<v1::ForgottenRecords> {
        let (cluster, request) = self.parts(request)?;
        Ok(Response::new(cluster.forget_address(&request).await?))
    }

    async fn list_events(&self, request: Request<v1::ListEventsRequest>) -> Reply<Self::ListEventsStream> {
        let (cluster, request) = self.parts(request)?;
        let events = cluster.list_events(&request).await?;
        let batches = stream::try_unfold(events, |mut events| async move {
            let batch = events.next_batch().await?;
            Ok::<_, Status>(batch.map(|batch| (batch, events)))
        });
        Ok(Response::new(batches.boxed()))
    }

    async fn list_recent_events(&self, request: Request<v1::ListRecentEventsRequest>) -> Reply<v1::RecentEvents> {
        let (cluster, request) = self.parts(request)?;
        Ok(Response::new(cluster.list_recent_events(&request).await?))
    }

    async fn find_message(&self, request: Request<v1::MessageHistoryRequest>) -> Reply<v1::FoundMessages> {
        let (cluster, request) = self.parts(request)?;
        Ok(Response::new(cluster.find_message(&request).await?))
    }

    async fn open_evidence(&self, request: Request<v1::OpenEvidenceRequest>) -> Reply<v1::OpenEvidenceReply> {
        let (cluster, request) = self.parts(request)?;
        parse_id("id", &request.id)?;
        let (evidence, _unreached) = cluster.open_evidence_with(&request).await?;
        Ok(Response::new(evidence))
    }

    async fn list_failing_routes(&self, request: Request<v1::ListFailingRoutesRequest>) -> Reply<v1::FailingRoutes> {
        Ok(Response::new(self.parts(request)?.0.failing_routes().await?))
    }

    async fn list_webhooks(&self, request: Request<v1::ListWebhooksRequest>) -> Reply<v1::WebhookOverview> {
        let (cluster, _) = self.parts(request)?;
        Ok(Response::new(cluster.list_webhooks().await?))
    }

    async fn summarize_tls(&self, request: Request<v1::TlsHistoryRequest>) -> Reply<v1::TlsSummary> {
        let (cluster, request) = self.parts(request)?;
        Ok(Response::new(cluster.summarize_tls(&request).await?))
    }

    async fn summarize_traffic(&self, request: Request<v1::SummarizeTrafficRequest>) -> Reply<v1::TrafficSummary> {
        let (cluster, request) = self.parts(request)?;
        Ok(Response::new(cluster.summarize_traffic(&request).await?))
    }

    async fn list_audit(&self, request: Request<v1::AuditTrailRequest>) -> Reply<v1::AuditTrail> {
        let (cluster, request) = self.parts(request)?;
        let limit = or_default(request.limit).min(MAX_AUDIT_RECORDS);
        let mut trail = cluster.audit_trail(limit as usize).await?;
        let mut bytes = 0;
        let too_much = trail.records.iter().rposition(|record| {
            bytes += record.encoded_len();
            bytes > MAX_AUDIT_BYTES
        });
        trail.records.drain(..too_much.map_or(0, |last| last + 1));
        Ok(Response::new(trail))
    }
}

/// Validates a request before anything is selected.
fn change(request: &v1::ChangeQueueRequest) -> Result<Change, Status> {
    let destination = request.destination.trim().trim_end_matches('.');
    let selectors = [
        !request.ids.is_empty(),
        !destination.is_empty() || !request.submitter.is_empty() || request.recovered || request.braked_login.is_some(),
        request.all,
    ];
    let problem = match request.action() {
        _ if selectors.into_iter().filter(|given| *given).count() != 1 => {
            "ids, destination, all: give exactly one of them. submitter, recovered and braked_login count as a destination"
        }
        Action::Unspecified => "action: HOLD, RELEASE, RETRY, RETURN, DELETE, UNPROTECT or EXTEND",
        action if request.recovered && action != Action::Release => "recovered: only with RELEASE",
        action if request.manual && (action != Action::Release || !request.ids.is_empty()) => {
            "manual: only with RELEASE, and without ids"
        }
        Action::Release if request.braked_login.is_some() => "braked_login: Brakes.EndBrake releases that mail",
        _ if !request.ids.is_empty() && (request.since_ms > 0 || request.until_ms > 0) => {
            "since_ms, until_ms: not with ids"
        }
        Action::Hold if request.reason.trim().is_empty() => "reason: say why it is held",
        action => {
            return Ok(Change {
                only_held: false,
                braked_login: request.braked_login.clone(),
                since_ms: request.since_ms,
                until_ms: Some(request.until_ms).filter(|until_ms| *until_ms > 0),
                action,
                reason: request.reason.clone(),
                destination: destination.to_ascii_lowercase(),
                submitter: request.submitter.clone(),
                only_recovered: request.recovered,
                only_manual: request.manual,
                extend_for_ms: request.extend_for_ms,
            });
        }
    };
    Err(Status::invalid_argument(problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_needs_an_action_and_exactly_one_selector() {
        for (action, ids, destination, all, expected) in [
            (Action::Delete, 0, "Bank.Example.\n", false, Some("bank.example")),
            (Action::Delete, 0, "", true, Some("")),
            (Action::Delete, 1, "", false, Some("")),
            (Action::Delete, 0, "", false, None),
            (Action::Delete, 0, ".", false, None),
            (Action::Delete, 1, "", true, None),
            (Action::Delete, 0, "bank.example", true, None),
            (Action::Hold, 0, "", true, None),
            (Action::Unspecified, 0, "", true, None),
        ] {
            let request = v1::ChangeQueueRequest {
                action: action.into(),
                reason: String::new(),
                ids: vec![String::new(); ids],
                destination: destination.into(),
                all,
                ..Default::default()
            };
            let found = change(&request).ok().map(|change| change.destination);
            assert_eq!(found.as_deref(), expected, "{request:?}");
        }
    }
}
