//! The gRPC services of a node, and their message size limits.
use super::{
    parts::{MailPath, NodeHandles},
    tasks::Tasks,
};
use crate::{
    queue::{
        deliver::DeliverStreams,
        submit::{Admission, SubmitStreams},
    },
    raft::{self, RaftTransport},
    relay_reports::RelayReports,
    service::{
        admin::AdminRpc,
        backup::BackupRpc,
        cluster::{
            ClusterRpc, acme::AcmeRpc, capacity::CapacityRpc, clock::ClockRpc, encryption::EncryptionRpc,
            monitoring::MonitoringRpc, pki::PkiRpc, relay_health::RelayHealthRpc, throttle::ThrottleRpc,
            transport::TransportRpc,
        },
        evidence::EvidenceRpc,
        history::{
            HistoryRpc, daily_accounts::BooksRpc, events::EventLogRpc, search::SearchRpc, webhooks::WebhooksRpc,
        },
        large_request::LargeRequestRouter,
        letters::{certified::CertifiedRpc, pickup::PickupRpc},
        policy::{PolicyRpc, learnt_keys::LearntKeysRpc, suppressions::SuppressionsRpc},
        queue::{QueueRpc, brakes::BrakesRpc},
    },
};
use sealane_cluster_admin::{Gateway, access};
use sealane_runtime::{grpc, world::Listener};
use sealane_wire::v1::books_server::BooksServer;
use sealane_wire::v1::{
    acme_server::AcmeServer, admin_server::AdminServer, backup_server::BackupServer, brakes_server::BrakesServer,
    capacity_server::CapacityServer, certified_server::CertifiedServer, clock_server::ClockServer,
    cluster_server::ClusterServer, encryption_server::EncryptionServer, event_log_server::EventLogServer,
    evidence_server::EvidenceServer, history_server::HistoryServer, learnt_keys_server::LearntKeysServer,
    monitoring_server::MonitoringServer, pickup_server::PickupServer, pki_server::PkiServer,
    policy_server::PolicyServer, queue_server::QueueServer, relay_health_server::RelayHealthServer,
    search_server::SearchServer, suppressions_server::SuppressionsServer, throttle_server::ThrottleServer,
    transport_server::TransportServer, webhooks_server::WebhooksServer,
};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic_health::server::HealthReporter;

/// Maximum size of a gRPC message in bytes, except for those that carry a whole policy.
const MAX_MESSAGE: usize = 8 << 20;
/// Maximum size of a reply with backup data or evidence, in bytes. A backup batch may hold the
/// largest policy document on top of other records.
const MAX_EXPORTED: usize = 16 << 20;
/// Maximum size of a relay's report on its health, in bytes.
const MAX_RELAY_REPORT: usize = 64 << 10;

/// Serves all services until `stop`. Returns the handle that sets the status of the health service.
pub(super) fn start(
    tasks: &Tasks,
    common: &NodeHandles,
    mail: &MailPath,
    listener: Listener,
    stop: CancellationToken,
) -> HealthReporter {
    let (reporter, health) = tonic_health::server::health_reporter();
    let routes = with_reflection(routes(common, mail).add_service(health));
    let handler = gateway(common, routes).into_handler();
    let identity = common.identity.clone();
    let server = grpc::serve_handler(listener, handler, access::TABLE, identity, stop);
    tasks.spawn("gRPC server", async move {
        if let Err(e) = server.await {
            tracing::error!(error = %format!("{e:#}"), "gRPC server ended");
        }
    });
    reporter
}

/// Returns what forwards calls to the other members, and merges their replies with those of `local`.
fn gateway(common: &NodeHandles, local: Routes) -> Gateway {
    let groups = common.groups.clone();
    let members = move || {
        let registry = groups.registry();
        let living = registry.nodes.values().filter(|n| !registry.refused(n.id));
        living.map(|n| (n.id, n.address.clone())).collect()
    };
    Gateway {
        node_id: common.groups.node_id(),
        identity: common.identity.clone(),
        members: Box::new(members),
        local,
        access: access::TABLE,
    }
}

/// Adds both versions of the reflection service, because many clients know only `v1alpha`.
fn with_reflection(routes: Routes) -> Routes {
    const VALID: &str = "the descriptors were compiled with this program";
    let described = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(sealane_wire::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    routes.add_service(described().build_v1().expect(VALID)).add_service(described().build_v1alpha().expect(VALID))
}

/// Builds the routes of Sealane's services that answer from this node's state.
fn routes(common: &NodeHandles, mail: &MailPath) -> Routes {
    let config = &common.config;
    let proposer = &common.proposer;
    let groups = &common.groups;
    let policy = &common.policy;
    let cluster = ClusterServer::new(ClusterRpc {
        reachability: common.reachability.clone(),
        store: common.store.clone(),
        proposer: proposer.clone(),
    });
    let admin = AdminServer::new(AdminRpc {
        groups: groups.clone(),
        policy: policy.clone(),
        dispatch: mail.dispatch.clone(),
        recorder: mail.recorder.clone(),
        cluster_name: common.cluster_name.clone(),
        proposer: proposer.clone(),
        reachability: common.reachability.clone(),
        store: common.store.clone(),
        data_dir: config.data_dir.clone(),
        key_file: config.encryption.key_file.clone(),
        advertised: config.advertised(),
        ports: common.ports.clone(),
    });
    let backup = BackupServer::new(BackupRpc::new(
        groups.clone(),
        proposer.clone(),
        common.cluster_name.clone(),
        common.closing.clone(),
    ))
    .max_encoding_message_size(MAX_EXPORTED);
    let history = HistoryServer::new(HistoryRpc { groups: groups.clone(), dispatch: mail.dispatch.clone() });
    let evidence = EvidenceServer::new(EvidenceRpc::new(
        groups.clone(),
        proposer.clone(),
        common.cluster_name.clone(),
        &common.witnesses,
        common.timestamper.clone(),
    ));
    let certified = CertifiedServer::new(CertifiedRpc { groups: groups.clone(), proposer: proposer.clone() });
    let applying = PolicyServer::new(PolicyRpc {
        view: policy.clone(),
        reachability: common.reachability.clone(),
        dispatch: mail.dispatch.clone(),
        proposer: proposer.clone(),
    });
    let relay_reports = std::sync::Arc::new(RelayReports::default());
    let relay_health =
        RelayHealthServer::new(RelayHealthRpc { reports: relay_reports.clone(), dispatch: mail.dispatch.clone() });
    let raft = RaftTransport::server(groups.clone(), common.checked_peers.clone(), config.disk_reserve.0);
    Routes::new(raft)
        .add_service(cluster.max_decoding_message_size(raft::MAX_MESSAGE))
        .add_service(TransportServer::new(TransportRpc {
            groups: groups.clone(),
            proposer: proposer.clone(),
            dispatch: mail.dispatch.clone(),
            policy: policy.clone(),
            relay_reports,
        }))
        .add_service(EncryptionServer::new(EncryptionRpc::new(
            config.name.clone(),
            config.encryption.clone(),
            common.store.clone(),
            proposer.clone(),
        )))
        .add_service(WebhooksServer::new(WebhooksRpc {
            hostname: config.hostname.clone(),
            groups: groups.clone(),
            node: config.name.clone(),
        }))
        .add_service(CapacityServer::new(CapacityRpc::new(groups.clone(), common.store.clone(), config)))
        .add_service(ClockServer::new(ClockRpc { proposer: proposer.clone() }))
        .add_service(relay_health.max_decoding_message_size(MAX_RELAY_REPORT))
        .add_service(MonitoringServer::new(MonitoringRpc {
            proposer: proposer.clone(),
            policy: policy.clone(),
            node: config.name.clone(),
        }))
        .add_service(BrakesServer::new(BrakesRpc {
            proposer: proposer.clone(),
            policy: policy.clone(),
            dispatch: mail.dispatch.clone(),
            counts: Default::default(),
        }))
        .add_service(AcmeServer::new(AcmeRpc { proposer: proposer.clone() }))
        .add_service(BooksServer::new(BooksRpc {
            groups: groups.clone(),
            identity: common.identity.clone(),
            cluster_name: common.cluster_name.clone(),
        }))
        .add_service(PickupServer::new(PickupRpc { groups: groups.clone(), proposer: proposer.clone() }))
        .add_service(PkiServer::new(PkiRpc { proposer: proposer.clone() }))
        .add_service(SearchServer::new(SearchRpc {
            policy: policy.clone(),
            groups: groups.clone(),
            proposer: proposer.clone(),
            indexes: common.search.clone(),
            history: config.history.clone(),
            dispatch: mail.dispatch.clone(),
        }))
        .add_service(LearntKeysServer::new(LearntKeysRpc { proposer: proposer.clone() }))
        .add_service(SuppressionsServer::new(SuppressionsRpc {
            groups: groups.clone(),
            proposer: proposer.clone(),
            policy: policy.clone(),
        }))
        .add_service(EventLogServer::new(EventLogRpc { groups: groups.clone() }))
        .add_service(ThrottleServer::new(ThrottleRpc { groups: groups.clone(), proposer: proposer.clone() }))
        .add_service(
            QueueServer::new(queue(common, mail))
                .max_decoding_message_size(MAX_MESSAGE)
                .max_encoding_message_size(MAX_MESSAGE),
        )
        .add_service(LargeRequestRouter {
            method: access::APPLY_POLICY,
            usual: applying.clone(),
            long: applying.max_decoding_message_size(sealane_policy::MAX_REQUEST),
        })
        .add_service(admin.max_encoding_message_size(MAX_MESSAGE))
        .add_service(history.max_encoding_message_size(MAX_MESSAGE))
        .add_service(evidence.max_encoding_message_size(MAX_EXPORTED))
        .add_service(certified.max_encoding_message_size(MAX_EXPORTED))
        .add_service(LargeRequestRouter {
            method: access::RESTORE_POLICY,
            usual: backup.clone().max_decoding_message_size(MAX_MESSAGE),
            long: backup.max_decoding_message_size(sealane_policy::MAX_REQUEST),
        })
}

fn queue(common: &NodeHandles, mail: &MailPath) -> QueueRpc {
    let groups = &common.groups;
    let lease = common.config.lease.0;
    let admission = Admission {
        in_flight: usize::try_from(common.config.in_flight.0).unwrap_or(usize::MAX),
        keeps_subjects: common.config.history.subjects,
        closing: common.closing.clone(),
    };
    QueueRpc {
        groups: groups.clone(),
        submit: SubmitStreams::new(
            groups.clone(),
            common.policy.clone(),
            mail.advertisements.clone(),
            common.metrics.clone(),
            mail.dispatch.clone(),
            lease,
            admission,
        ),
        deliver: DeliverStreams::new(groups.clone(), mail.dispatch.clone(), lease, mail.recorder.clone()),
        coordinator: mail.coordinator.clone(),
    }
}
